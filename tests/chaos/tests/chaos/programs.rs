//! Tests of runs with a user's program.

mod bugs;
mod completeness;
mod containers;
mod effects;
mod errors;
mod evidence;
mod explanations;
mod libraries;
mod liveness;
mod overload;
mod period;
mod postgres;
mod processes;
mod rules;
mod run;
mod sentinel;
mod sizing;
mod stop;
