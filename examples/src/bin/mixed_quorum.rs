//! A quorum over stores of different kinds: two Redis masters and a memcached. One of them fails
//! while the lock is held.
//!
//! Each node has one vote, whatever its kind, and two of three must grant. Such a quorum can use
//! stores that are already in operation, and a bug in one kind of store does not take down all
//! nodes.
//!
//! ```sh
//! cargo run -p redlock-examples --bin mixed_quorum
//! ```

use std::time::Duration;

use anyhow::Context as _;
use redlock::Locks;
use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let redis = RedisFleet::start_with(2, &RedisServer::options().persistent())
        .context("this example needs Redis: install redis-server")?;
    let memcached = MemcachedServer::start().context("this example needs memcached: install it")?;
    println!("nodes: two Redis masters and a memcached started for this example");

    let mut nodes = redis.admin_urls();
    nodes.push(memcached.url());
    // New nodes grant nothing for as long as an old lock may last. `init` skips that wait, because
    // nobody holds a lock here.
    let locks = Locks::builder().nodes(nodes).ttl(Duration::from_secs(5)).init().await?;
    println!("quorum: {} of {}", locks.quorum().size(), locks.quorum().nodes());

    let guard = locks.lock("invoice:42").acquire().await?;
    let first = guard.fencing_token();
    println!("held, valid for another {:.1?}", guard.remaining());

    redis.iter().take(1).for_each(RedisServer::kill);
    println!("a Redis crashes");
    guard.extend().await?;
    println!("extended by the other two, valid for another {:.1?}", guard.remaining());
    guard.release().await?;

    // Any two majorities share a node. So tokens rise, whichever nodes grant.
    let guard = locks.lock("invoice:42").wait_at_most(Duration::from_secs(30)).acquire().await?;
    anyhow::ensure!(guard.fencing_token() > first, "tokens must rise");
    println!("held again, with a greater fencing token");
    guard.release().await?;

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}
