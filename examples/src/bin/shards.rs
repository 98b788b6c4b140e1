//! Spreads shards over replicas: the first replica serves them all, until a second one joins and
//! gets its share. `src/shards.rs` has the recipe, and its limits.
//!
//! In production each replica is a process of its own, and only needs `serve_shards`.
//!
//! ```sh
//! cargo run -p redlock-examples --bin shards
//! ```

use std::time::Duration;

use redlock::{Locks, Term};
use redlock_examples::Nodes;
use redlock_examples::shards::{owner, serve_shards};
use tokio::sync::watch;

const SHARDS: usize = 6;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The replica that last started to work on each shard. Only this demonstration needs it.
type Workers = watch::Sender<[Option<&'static str>; SHARDS]>;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    let workers = Workers::new([None; SHARDS]);

    // Each replica has its own connections, as if it were a process of its own.
    let first = Locks::builder().nodes(nodes.urls()).build().await?;
    let second = Locks::builder().nodes(nodes.urls()).build().await?;

    let join_later = async {
        wait_until_spread(&workers, &["web-0"]).await?;
        run_replica(&second, "web-1", &workers).await
    };
    let shut_down = async {
        wait_until_spread(&workers, &["web-0", "web-1"]).await?;
        tokio::join!(first.shutdown(SHUTDOWN_TIMEOUT), second.shutdown(SHUTDOWN_TIMEOUT));
        Ok(())
    };
    tokio::try_join!(run_replica(&first, "web-0", &workers), join_later, shut_down)?;

    println!("done");
    Ok(())
}

async fn run_replica(locks: &Locks, name: &'static str, workers: &Workers) -> anyhow::Result<()> {
    println!("{name}: starts");
    serve_shards(locks, name, SHARDS, |shard, term| serve(name, shard, term, workers)).await
}

async fn serve(name: &'static str, shard: usize, term: Term, workers: &Workers) -> anyhow::Result<()> {
    println!("{name}: serves shard {shard}");
    workers.send_modify(|workers| workers[shard] = Some(name));

    // The replica works on the shard here. It fences reads and writes by `term.epoch()`.
    term.stop_requested().await;

    println!("{name}: leaves shard {shard}");
    Ok(())
}

/// Waits until each shard is served by its owner among these replicas.
async fn wait_until_spread(workers: &Workers, replicas: &[&str]) -> anyhow::Result<()> {
    let owners: [_; SHARDS] = std::array::from_fn(|shard| owner(replicas, shard));
    workers.subscribe().wait_for(|workers| *workers == owners).await?;

    println!("all shards are served by {}", replicas.join(" and "));
    Ok(())
}
