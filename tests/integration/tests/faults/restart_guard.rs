//! The restart guard on real servers: detecting data loss, agreeing on settings, and trusting an
//! AOF.
//!
//! The scenarios and the simulation show that a node that lost its data grants nothing too early,
//! keeps tokens rising, and gets held locks back.

mod absences;
mod aof;
mod init;
mod io_threads;
mod markers;
mod plans;
mod replay;
mod replicas;
mod rewrite;
mod rolling;
mod roster;
mod switched;
mod unguardable;
mod wrapped;

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Incarnation, Marker, MemoryStatus};
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LONG, eventually};

/// The key of a server's marker.
const MARKER: &str = "#redlock:marker";

/// Keeps quarantines short. A stall can fail a single attempt or end a lock with this TTL.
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
    match locks.nodes()[node].memory_status() {
        MemoryStatus::Marked(marker) => Some(marker),
        _ => None,
    }
}

fn is_admitted(locks: &Locks, node: usize) -> bool {
    marker(locks, node).is_some_and(|marker| marker.floor.is_some())
}

/// The incarnation of the first node.
fn incarnation(locks: &Locks) -> Option<Incarnation> {
    Arc::clone(&locks.nodes()[0]).incarnation()
}

/// Waits until the client has validated the first node, and returns its incarnation.
fn judged(locks: &Locks) -> Option<Incarnation> {
    eventually("it has been judged", || {
        // A request makes the client notice a change.
        let _ = block_on(locks.lock("any").try_acquire());
        incarnation(locks).is_some()
    });
    incarnation(locks)
}

/// Waits until the first node's incarnation differs from `earlier`.
#[track_caller]
fn eventually_forgotten(locks: &Locks, earlier: Option<Incarnation>) {
    assert!(earlier.is_some());
    eventually("it has another memory", || judged(locks) != earlier);
}

/// A client of one server, which `init` admits. No test waits for its quarantine, so the TTL can
/// suit a busy machine.
fn locks_on(server: &RedisServer, trust_aof: bool, init: bool) -> Locks {
    let builder = builder_of(vec![server.url()], LONG).trust_aof(trust_aof);
    if init { block_on(builder.init()) } else { block_on(builder.build()) }.unwrap()
}
