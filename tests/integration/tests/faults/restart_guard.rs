//! The restart guard on real servers: what shows that a node has forgotten, what clients must agree on, and what may be trusted.
//!
//! That nodes which have forgotten grant nothing too early, give tokens that rise, and are given back what is held, is shown by the
//! scenarios and the simulation.

mod absences;
mod aof;
mod init;
mod markers;
mod plans;
mod reconnect;
mod replay;
mod replicas;
mod rewrite;
mod rolling;
mod roster;
mod splits;
mod switched;
mod wrapped;

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Incarnation, Marker, MemoryStatus};
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LONG, eventually};

/// Where a server keeps what it is to its clients.
const MARKER: &str = "#redlock:marker";

/// Short, so that a quarantine is. A stall can fail a single attempt or end a lock with this TTL.
const MAX_TTL: Duration = Duration::from_secs(3);

fn start(count: usize) -> RedisFleet {
    RedisFleet::start(count).unwrap()
}

/// Locks with the restart guard, whose quarantines are short.
fn builder(fleet: &RedisFleet) -> LocksBuilder {
    builder_of(fleet.urls(), MAX_TTL)
}

/// Admitted nodes.
fn connect(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).init()).unwrap()
}

fn marker(locks: &Locks, node: usize) -> Option<Marker> {
    match locks.nodes()[node].standing() {
        MemoryStatus::Marked(marker) => Some(marker),
        _ => None,
    }
}

fn is_admitted(locks: &Locks, node: usize) -> bool {
    marker(locks, node).is_some_and(|marker| marker.floor.is_some())
}

/// What the first node's memory is known by.
fn incarnation(locks: &Locks) -> Option<Incarnation> {
    Arc::clone(&locks.nodes()[0]).incarnation()
}

/// What these locks make of the first node's memory, once they have looked at it.
fn judged(locks: &Locks) -> Option<Incarnation> {
    eventually("it has been judged", || {
        // Whoever asks notices.
        let _ = block_on(locks.lock("any").try_acquire());
        incarnation(locks).is_some()
    });
    incarnation(locks)
}

/// Waits until the first node has another memory than this one.
#[track_caller]
fn eventually_forgotten(locks: &Locks, earlier: Option<Incarnation>) {
    assert!(earlier.is_some());
    eventually("it has another memory", || judged(locks) != earlier);
}

/// The locks of one server, with its node admitted or as it is. They are held on a busy machine too: nobody waits for a quarantine.
fn locks_on(server: &RedisServer, trust_aof: bool, init: bool) -> Locks {
    let builder = builder_of(vec![server.url()], LONG).trust_aof(trust_aof);
    if init { block_on(builder.init()) } else { block_on(builder.build()) }.unwrap()
}
