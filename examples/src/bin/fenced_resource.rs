//! A resource that refuses late writes by former holders, which no lock can prevent.
//!
//! A process may be paused between its read and its write, and lose its lock meanwhile. So every
//! holder sends its fencing token with each read and each write. The resource stores the token, and
//! refuses smaller ones. `docs/fencing.md` has the same for PostgreSQL and Redis.
//!
//! ```sh
//! cargo run -p redlock-examples --bin fenced_resource
//! ```

use std::time::Duration;

use redlock::{FencingToken, Locks};
use redlock_examples::Nodes;
use redlock_examples::fencing::{self, StoreError};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(5)?;
    let mut account = Account { balance: 100, token: None };

    // Two clients, as if in two processes: they share nothing but the nodes.
    let first = Locks::builder().nodes(nodes.urls()).build().await?;
    let second = Locks::builder().nodes(nodes.urls()).build().await?;

    // Without renewal, this client behaves like a paused process.
    let lock = first.lock("account:7").ttl(Duration::from_secs(1)).renew_at_most(Duration::from_millis(1));
    let paused = lock.acquire().await?;
    let old_token = fencing::token(&paused)?;
    let old_balance = account.read(old_token)?;
    println!("first: reads {old_balance} with token {old_token}, and is paused");

    // This waits until the lock of the first holder has expired.
    let guard = second.lock("account:7").wait_at_most(Duration::from_secs(30)).acquire().await?;
    let token = fencing::token(&guard)?;
    let balance = account.read(token)?;
    println!("second: reads {balance} with token {token}");

    // The second holder has not written yet. Only the token of its read keeps this write out.
    println!("first: wakes, and adds 10");
    match account.write(old_token, old_balance + 10) {
        Ok(()) => anyhow::bail!("the late write was accepted"),
        Err(error) => println!("first: {error}"),
    }

    account.write(token, balance + 20)?;
    println!("second: adds 20; the balance is {}", account.read(token)?);

    guard.finish().await;
    drop(paused);
    first.shutdown(Duration::from_secs(1)).await;
    second.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

/// The protected resource. In a real store, `read` and `write` must each be one atomic step.
struct Account {
    balance: i64,
    /// The greatest token of any read or write.
    token: Option<FencingToken>,
}

impl Account {
    fn read(&mut self, token: FencingToken) -> Result<i64, StoreError> {
        self.fence(token)?;
        Ok(self.balance)
    }

    fn write(&mut self, token: FencingToken, balance: i64) -> Result<(), StoreError> {
        self.fence(token)?;
        self.balance = balance;
        Ok(())
    }

    /// Accepts an equal token, because one holder sends several requests.
    fn fence(&mut self, token: FencingToken) -> Result<(), StoreError> {
        if self.token > Some(token) {
            return Err(StoreError::StaleToken);
        }

        self.token = Some(token);
        Ok(())
    }
}
