//! Nodes that forget and whose clocks are wrong, and locks that are given back to them: single cases on virtual time, beside what the
//! simulation draws at random and `restart_guard` and `clocks` show on real servers.

mod clocks;
mod connecting;
mod fixture;
mod init;
mod max_ttl;
mod memories;
mod outlook;
mod restore;
