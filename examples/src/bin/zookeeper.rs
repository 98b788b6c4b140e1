//! A lock on a ZooKeeper ensemble: contenders take turns, and one member fails meanwhile.
//!
//! The ensemble is one node with one vote, because its members agree among themselves. The example
//! starts three members.
//!
//! ```sh
//! cargo run -p redlock-examples --bin zookeeper
//! ```

use std::sync::mpsc;
use std::time::Duration;

use anyhow::Context as _;
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock::{BuildError, ExtendError, Locks};
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let ensemble = ZooKeeperEnsemble::start(3)
        .context("this example needs ZooKeeper and a Java runtime: `apt-get install zookeeperd`")?;
    println!("ZooKeeper: three members started for this example");

    let locks = connect(&ensemble.url()).await?;
    let guard = locks.lock("deployment").acquire().await?;
    println!("held, valid for another {:.0?}", guard.remaining());

    // Collects the tokens in the order of the holders.
    let (sender, tokens) = mpsc::channel();
    sender.send(guard.fencing_token())?;

    // Three clients wait for the lock. ZooKeeper tells each when it is its turn.
    let mut waiting = JoinSet::new();
    for number in 1..=3 {
        let others = connect(&ensemble.url()).await?;
        let sender = sender.clone();
        waiting.spawn(async move {
            let guard = others.lock("deployment").wait_at_most(Duration::from_secs(60)).acquire().await?;
            println!("contender {number}: has it");
            sender.send(guard.fencing_token())?;
            guard.release().await?;
            others.shutdown(Duration::from_secs(3)).await;
            anyhow::Ok(())
        });
    }

    let leader = ensemble.leader().context("the ensemble has a leader")?;
    ensemble.member((leader + 1) % ensemble.len()).kill();
    println!("one member crashes");

    // The guard renews the lock by itself. This loop only shows when renewal works again.
    while let Err(error) = guard.extend().await {
        if let ExtendError::Lost(reason) = error {
            anyhow::bail!("the lock was lost: {reason}");
        }
    }
    println!("still held: two of three members are a majority");

    guard.release().await?;
    println!("released");
    while let Some(contender) = waiting.join_next().await {
        contender??;
    }

    anyhow::ensure!(tokens.try_iter().is_sorted_by(|one, next| one < next), "tokens must rise");
    println!("fencing tokens have risen from holder to holder");

    locks.shutdown(Duration::from_secs(3)).await;
    Ok(())
}

/// One URL names all members: `zookeeper://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181`.
async fn connect(url: &str) -> Result<Locks, BuildError> {
    // ZooKeeper is slow, and the timeout also covers the election of a new leader.
    let node_timeout = Duration::from_secs(3);
    Locks::builder().nodes([url]).ttl(Duration::from_secs(15)).node_timeout(node_timeout).build().await
}
