//! Runs the examples and the recipes of the manual on real servers.

#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.

mod fencing;
mod guide;
mod nodes;
mod run_all;
mod service;
