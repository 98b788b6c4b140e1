//! The real driver, locks, renewal and guards on virtual time, over nodes, clocks and a network that misbehave: one seed a run.
//!
//! A run draws everything from its seed: its plan, how many nodes and clients there are and how each client is configured, what
//! goes wrong, and every single delay. The same seed is the same run, to the last event; [`Outcome::trace`] shows it. What
//! must hold is judged by invariants that see every event, with the true time at hand that no client knows.
//!
//! # How to add to it
//! - **A plan**, in `plans/`, has a name, a `setting` that draws the world (from `quiet`), and a `course`: the listed `troubles`, or a
//!   script of its own. Seeds take turns in the plans of `plans::ALL`.
//! - **An invariant**, in `invariants/`, is a rule that sees every `Event`. It excuses nothing silently: `is_excused` is for holds whose
//!   clock stood still or whose nodes' clocks were set as one.
//! - **A situation**, in `situations.rs`, is one that a set of runs must have come to.
//!
//! What clients do is in `life.rs` and `candidates.rs`, what goes wrong is a `Trouble`. A plan that does not notice that a mechanism's
//! safeguard is off proves nothing.
//!
//! # Limits
//! Nodes are tables in memory with a marker, not Redis. Of a message's duplicates none is overtaken by what was sent later (no
//! client sends anything twice). Who campaigns has a clock that does not stand still, and nodes whose clocks nobody sets. In `clocks` all clients set the same share aside for drift.

mod candidates;
mod event;
mod invariants;
mod ledger;
mod life;
mod many;
mod office;
mod outcome;
mod plans;
mod run;
mod scene;
mod script;
mod sets;
mod setting;
mod situations;
mod spy;
mod troubles;
mod watched;
mod world;

pub use many::{Summary, first_violation, first_violation_in, plan_names, run_many, run_many_in};
pub use outcome::{Outcome, Run, Violation, command};
pub use run::run;
pub use situations::Record;
