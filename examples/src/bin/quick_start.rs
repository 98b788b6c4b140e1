//! Two clients want one lock on a quorum of nodes, and take turns.
//!
//! Start it twice at once, and all four take turns (on Windows, only with `REDLOCK_NODES`).

use std::{env, error::Error, process::ExitCode, time::Duration};

use redlock::{BuildError, Held, Locks, RunError, backend::file::FileConfig};

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error:#}");
        return ExitCode::FAILURE;
    }

    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error>> {
    let (alice, bob) = if let Ok(nodes) = env::var("REDLOCK_NODES") {
        (connect(&nodes).await?, connect(&nodes).await?)
    } else {
        println!("REDLOCK_NODES is not set: using embedded nodes, for this machine only.");
        embedded_clients().await?
    };
    let quorum = alice.quorum();
    println!("A lock needs the votes of {} of {} nodes.", quorum.size(), quorum.nodes());

    let (first, second) = tokio::join!(take_turn("alice", &alice), take_turn("bob", &bob));
    first?;
    second?;

    for client in [alice, bob] {
        client.shutdown(Duration::from_secs(1)).await;
    }
    println!("Next, watch the lock survive the loss of nodes: cargo demo");
    Ok(())
}

async fn connect(nodes: &str) -> Result<Locks, BuildError> {
    Locks::builder().nodes(nodes.split(',')).build().await
}

async fn take_turn(name: &str, locks: &Locks) -> Result<(), RunError> {
    println!("  {name:5} waits for the lock");
    // Waits up to 10 s for a majority, renews the lock while the work runs, and cancels the work if
    // it is lost.
    locks.lock("cache").wait_at_most(Duration::from_secs(10)).run(|held| work(name, held)).await
}

async fn work(name: &str, held: Held) {
    // Each holder gets a greater token. A database that checks it can refuse the late write of an
    // earlier holder.
    let token = held.fencing_token().map_or("none".to_owned(), |token| token.to_string());
    println!("  {name:5} holds it: valid for {:.1} s, fencing token {token}", held.remaining().as_secs_f64());
    tokio::time::sleep(Duration::from_secs(1)).await;
    println!("  {name:5} releases it");
}

/// Two clients of three nodes that need no server: directories, or memory on Windows.
async fn embedded_clients() -> Result<(Locks, Locks), BuildError> {
    if cfg!(windows) {
        let locks = Locks::builder().memory().memory().memory().build().await?;
        return Ok((locks.clone(), locks));
    }

    Ok((open_directories().await?, open_directories().await?))
}

async fn open_directories() -> Result<Locks, BuildError> {
    // The directories are private, so each user of the machine needs other names.
    let home = env::home_dir().unwrap_or_default();
    let user = home.file_name().unwrap_or_default().display();

    let mut builder = Locks::builder();
    for number in 1..=3 {
        let directory = env::temp_dir().join(format!("redlock-quick-start-{user}-{number}"));
        builder = builder.file(FileConfig::new(directory));
    }
    builder.build().await
}
