//! A suite of checks for every backend, with a named check for each clause of the contract of
//! [`Node`](crate::node::Node).
//!
//! A custom backend must pass it to be a valid node. The suite reports which clause is broken, what
//! was expected and what was found. It does not need a runtime, one of our servers or a wall clock,
//! because time comes from the subject's [`Env`](crate::env::Env).
//!
//! # How to use it
//! Provide a function that creates a new client of **one store**. The suite calls it several times
//! for one namespace (a prefix of keys, of random lower-case letters, digits and hyphens), since
//! most clauses are about several clients of one store, and once for another.
//!
//! ```
//! use std::collections::HashMap;
//! use std::sync::{Arc, Mutex};
//!
//! use redlock::backend::memory::MemoryNode;
//! use redlock::testing::{conformance, real_env};
//!
//! # fn main() -> std::io::Result<()> {
//! let env = real_env()?;
//! // A table in memory is its own store: one for each namespace.
//! // A client of a server would set its prefix instead.
//! let tables = Mutex::new(HashMap::<String, Arc<MemoryNode>>::new());
//! let of_nodes = env.clone();
//! let subject = conformance::Subject::new(env, move |namespace: &str| {
//!     let mut tables = tables.lock().expect("nobody panics under it");
//!     let new = || MemoryNode::new("memory", of_nodes.clone());
//!     tables.entry(namespace.to_owned()).or_insert_with(new).clone()
//! });
//!
//! conformance::assert_conforms(&subject);
//! # Ok(())
//! # }
//! ```
//!
//! [`run`] returns the [`Report`] instead, and [`suite`] the individual [`Check`]s. Checks on one
//! store run concurrently, each on names of its own; those that disturb the store (see
//! [`Subject::pausing`]) run sequentially afterwards. On a store that rounds TTLs to whole seconds,
//! the suite takes a few seconds, elsewhere less than one. A slow machine does not cause failures,
//! but if a round trip takes more than 300 ms, entries of the wait queue may expire, and their
//! checks show less.
//!
//! # Threads and tokio
//! On real time, clients race from threads of their own, so a request that reads and then writes
//! without a transaction fails, even behind a blocking driver. On virtual time, requests overlap
//! only where they await.
//!
//! A node may use tokio's timers, sockets and tasks. The suite opens and polls it in the context of
//! the runtime of [`real_env`](super::real_env()). Virtual time has no runtime. [`run`] blocks its
//! thread, so open connections in the subject's function, and not on the runtime of a
//! `#[tokio::test]`.
//!
//! # What it does to the store
//! The suite takes and releases names in its namespaces, leaves fencing counters behind, takes some
//! counters to their maximum, and changes the marker of a node that has one (like an operator who
//! confirms that nobody holds a lock). Use a store that serves nobody else and is thrown away
//! afterwards.
//!
//! # What it does not show
//! Safety under faults that the suite cannot inject: lost replies, a server that forgets what it
//! has confirmed, clocks that jump. A store that passes keeps the contract while it works; its
//! durability claims need separate tests. A race can also miss a gap of a few microseconds between
//! a read and a write.

mod atomicity;
mod check;
mod client;
mod deadlines;
mod describing;
mod durability;
mod extending;
mod fencing;
mod fixture;
mod holding;
mod inspecting;
mod names;
mod periods;
mod queueing;
mod racer;
mod releasing;
mod report;
mod revoking;
mod sending;
mod sharing;
mod silence;
mod stage;
mod subject;
mod watching;

pub use check::{Check, Need, Outcome};
pub use report::{Entry, Report};
pub use subject::Subject;

/// Every check, in the order in which they are reported.
pub fn suite() -> Vec<Check> {
    [
        holding::checks(),
        atomicity::checks(),
        extending::checks(),
        releasing::checks(),
        revoking::checks(),
        queueing::checks(),
        periods::checks(),
        sharing::checks(),
        deadlines::checks(),
        sending::checks(),
        fencing::checks(),
        inspecting::checks(),
        describing::checks(),
        names::checks(),
        watching::checks(),
        silence::checks(),
        durability::checks(),
    ]
    .concat()
}

/// Runs every check on `subject`. Blocks until all have ended; a check that hangs times out after a
/// minute of the subject's time.
///
/// On real time the checks run on threads of their own, so this may be called from anywhere.
pub fn run(subject: &Subject) -> Report {
    stage::run(subject, suite())
}

/// Runs every check on `subject`, for a `#[test]`.
///
/// # Panics
/// With the whole report if a check has failed.
#[track_caller]
pub fn assert_conforms(subject: &Subject) {
    run(subject).assert_ok();
}
