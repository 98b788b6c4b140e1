//! Rebuilds a cache under a lock. Start it twice at once, and the second one waits (on Windows, only with nodes).

use std::{env, error::Error, process::ExitCode, time::Duration};

use redlock::{Locks, backend::file::FileConfig};

#[tokio::main]
async fn main() -> ExitCode {
    let Err(error) = run().await else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

async fn run() -> Result<(), Box<dyn Error>> {
    let locks = if let Ok(nodes) = env::var("REDLOCK_NODES") {
        Locks::builder().nodes(nodes.split(',')).build().await?
    } else if cfg!(windows) {
        println!("REDLOCK_NODES is not set: locking in memory, for this process only");
        Locks::builder().memory().build().await?
    } else {
        let directory = env::temp_dir().join("redlock-quick-start");
        println!("REDLOCK_NODES is not set: locking in {}, for this machine only", directory.display());
        Locks::builder().file(FileConfig::new(directory)).build().await?
    };

    // Waits up to 10 s for the lock, renews it while the work runs, and cancels the work if it is lost.
    locks.lock("cache").wait_at_most(Duration::from_secs(10)).run(|_held| rebuild_cache()).await?;

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

async fn rebuild_cache() {
    println!("holding the lock: rebuilding the cache");
    tokio::time::sleep(Duration::from_secs(1)).await;
    println!("done");
}
