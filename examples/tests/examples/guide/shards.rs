//! The recipe that spreads shards over replicas, on a real server.
//!
//! Number the replicas from 0, for example by the ordinal of a StatefulSet. Each shard then has a home replica, which
//! campaigns with a higher priority. Any other leader is a substitute, and resigns after `substitute_time`. The
//! recipe needs the crate `futures`.
//!
//! * A replica that starts gets its shards within `substitute_time`. One that has lost them in an outage has no
//!   priority, so each other replica may take a turn first.
//! * While a replica is down, the work of its shards is cancelled and restarted at that interval. One substitute may
//!   get all of them.
//! * Choose about five minutes. Below two minutes, the changes can raise the alert `RedlockLeaderFlaps`.
//! * Priorities need Redis or Valkey nodes. Wrong or repeated replica numbers spoil the balance, but never give a
//!   shard two leaders.
//! * Each election adds about 20 series to the metrics of each replica.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use redlock::testing::servers::RedisFleet;
use redlock::{Locks, Term};
use redlock_testkit::support::{self, eventually};
use tokio::runtime::Runtime;

const REPLICAS: usize = 3;

/// The latest replica and term of each shard.
type Leaders = Arc<Mutex<Vec<Option<(usize, Term)>>>>;

async fn run_replica(
    locks: Locks,
    replica: usize,
    leaders: Leaders,
    substitute_time: Duration,
) -> Result<()> {
    let replicas = REPLICAS;
    let shards = leaders.lock().unwrap().len();
    let serve_shard = |shard: usize, term| {
        leaders.lock().unwrap()[shard] = Some((replica, term));
        pending::<Result<()>>()
    };

    let elections = (0..shards).map(|shard| {
        let is_home = shard % replicas == replica;
        let election = locks.election(format!("shard:{shard}")).priority(u64::from(is_home));
        election.keep_running(move |term| async move {
            tokio::select! {
                result = serve_shard(shard, term) => result,
                () = tokio::time::sleep(substitute_time), if !is_home => Ok(()),
            }
        })
    });
    futures::future::try_join_all(elections).await?;
    Ok(())
}

/// Whether each shard has a valid leader, and `is_right` accepts the shard and its replica.
fn are_led(leaders: &Leaders, is_right: fn(usize, usize) -> bool) -> bool {
    leaders.lock().unwrap().iter().enumerate().all(|(shard, leader)| {
        leader.as_ref().is_some_and(|(replica, term)| term.is_valid() && is_right(shard, *replica))
    })
}

fn is_home(shard: usize, replica: usize) -> bool {
    shard % REPLICAS == replica
}

fn spread_and_fail_over(shards: usize, substitute_time: Duration) {
    let fleet = RedisFleet::start(1).unwrap();
    let runtime = Runtime::new().unwrap();
    let leaders = Leaders::new(Mutex::new(vec![None; shards]));
    let start = |replica| {
        runtime.spawn(run_replica(support::connect(&fleet), replica, Arc::clone(&leaders), substitute_time))
    };

    let first = start(0);
    eventually("the first replica has all shards", || are_led(&leaders, |_, replica| replica == 0));

    start(1);
    start(2);
    eventually("the shards are spread", || are_led(&leaders, is_home));

    first.abort();
    eventually("the others take over", || are_led(&leaders, |_, replica| replica != 0));

    start(0);
    eventually("the shards return", || are_led(&leaders, is_home));
}

#[test]
fn shards_spread_and_fail_over() {
    spread_and_fail_over(6, Duration::from_secs(1));
}

#[test]
#[ignore = "second tier: needs real time"]
fn many_shards_spread_and_fail_over() {
    spread_and_fail_over(256, Duration::from_secs(5));
}
