//! Fencing counters on Redis: damaged ones fail closed, and unused ones expire.
//!
//! The conformance suite checks the counting. The scenarios and the simulation check that tokens
//! rise despite node failures.

mod counters;
mod memory;
