//! The README's program: issues the next invoice number, as a file in the folder `invoices`. Copies
//! that share this folder never issue the same number.
//!
//! ```sh
//! REDLOCK_NODES=redis://127.0.0.1 cargo run -p redlock-examples --bin invoice
//! ```

use std::{env, fs, time::Duration};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = env::var("REDLOCK_NODES")?; // redis://a,redis://b,redis://c
    let locks = redlock::Locks::builder().nodes(nodes.split(',')).build().await?;
    fs::create_dir_all("invoices")?;

    // `run` waits for the lock, renews it, and releases it.
    let invoice = locks.lock("invoices").run(|held| async move {
        // The lock outlasts this step, even if the process dies.
        let step = held.long_step(Duration::from_secs(15)).await?;
        let number = fs::read_dir("invoices")?.count() + 1;
        fs::write(format!("invoices/{number}.txt"), "Total: 42 EUR\n")?;
        step.done();
        anyhow::Ok(number)
    });
    let number = invoice.await;

    locks.shutdown(Duration::from_secs(5)).await;
    println!("issued invoice {}", number??);
    Ok(())
}
