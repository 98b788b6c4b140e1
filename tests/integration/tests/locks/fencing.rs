//! Fencing counters on Redis servers: they fail closed where somebody has damaged them, and take no memory for ever.
//!
//! How they count is a matter of the conformance suite; that tokens rise whatever becomes of nodes, one of the scenarios and the simulation.

mod counters;
mod memory;
