//! Data loss, wrong clocks and restored locks, as single cases on virtual time. The simulation
//! draws such cases at random, and `restart_guard` and `clocks` use real servers.

mod clocks;
mod connecting;
mod fixture;
mod init;
mod max_ttl;
mod memories;
mod prediction;
mod releases;
mod restore;
