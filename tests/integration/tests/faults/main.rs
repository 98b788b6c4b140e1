//! Locks on real servers that fail, and the fixtures that inject the faults.

mod clocks;
mod hostile;
mod network;
mod quorum_under_faults;
mod restart_guard;
mod servers;
mod sweep;

redlock_testkit::prepare_environment!();
