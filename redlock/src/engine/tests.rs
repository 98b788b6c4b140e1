//! The rules by which the engine collects evidence and orders its steps, one test each.
//!
//! Many are a second line of defence, so no scenario fails without them.

mod advice;
mod clocks;
mod fixture;
mod fleets;
mod forks;
mod leases;
mod long_keys;
mod markers;
mod node_sets;
mod periods;
mod queries;
mod races;
mod round_trips;
mod server;
mod settings;
mod threads;
mod user_code;
mod vetting;
