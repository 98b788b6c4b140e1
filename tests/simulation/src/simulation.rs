//! The library on virtual time, over nodes, clocks and a network with faults. One seed is one run.
//!
//! The seed decides the plan, the nodes, the clients, their calls, the faults and every delay.
//! Invariants see every event together with the truth, which no client knows. [`replay`] describes
//! a run line by line.
//!
//! | part | job |
//! |---|---|
//! | `plans/` | draw a `Setting`, and play its faults. Three of four seeds have the plan `mixed` |
//! | `workload/` | calls the public API, and reports each request and result (`call.rs`) |
//! | `faults.rs`, `network.rs` | inject faults |
//! | `operators/` | change the node set, edit lists, move addresses, restart servers, run `init` and `wait`, and follow the advice in messages |
//! | `recovery.rs` | ends every run: the service must return by itself |
//! | `strays.rs` | lets nodes miss the releases of long keys, which must disappear afterwards |
//! | `deductions.rs` | lets nodes shorten the validity of their grants, as behind Sentinel |
//! | `address.rs` | connects a process to the server behind an address |
//! | `reader.rs`, `eager.rs` | run the callbacks of `Node::submit`, also before it returns |
//! | `spy.rs`, `watched.rs` | report requests at the client and at the node |
//! | `scene/`, `health.rs`, `sets.rs` | keep the truth |
//! | `invariants/` | judge each event; `ledger.rs` calls them |
//! | `situations.rs` | counts the cases that a set of runs must reach |
//!
//! tests/simulation/README.md lists the limits. Groups share their servers, under different
//! prefixes.
//!
//! To add a feature:
//!
//! 1. Add its switch to `workload/features.rs`, and its request or result to `call.rs`.
//! 2. Make the call in `workload/`. `Caller::drive` adds cancellation and stalls.
//! 3. If a new `Node` method takes a lock name, add the group's prefix in `spy.rs`.
//! 4. Write its promise as a function in `invariants/`, and add a situation that shows that it ran.
//! 5. Break the feature by hand, and check that a seed fails.
//!
//! Draw a new kind of fault with `World::side_dice`, so that most seeds keep their runs. Give each
//! fault that a seed has found a scripted test in `past_faults/`.
//!
//! `known_seeds.rs` keeps a failing seed for each safeguard. If a change outdates one,
//! `./run-tests --quick mutants` fails and names a new seed.

mod address;
mod call;
mod deductions;
mod eager;
mod event;
mod faults;
mod health;
mod invariants;
mod journal;
mod known_seeds;
mod ledger;
mod many;
mod network;
mod operators;
mod outcome;
mod plans;
mod reader;
mod recovery;
mod run;
mod scene;
mod script;
mod sets;
mod setting;
mod situations;
mod spy;
mod strays;
mod watched;
mod workload;
mod world;

pub use known_seeds::{KNOWN_SEEDS, KnownSeed, known_seed};
pub use many::{
    Summary, first_violation, first_violation_in, plan_names, run_many, run_many_in, seeds_with, violation_of,
};
pub use outcome::{Outcome, Run, Violation, command};
pub use run::{replay, run, run_with_forced_init};
pub use situations::Record;
