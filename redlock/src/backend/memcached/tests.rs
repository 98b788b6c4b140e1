//! A vote on memcached takes several commands. These tests use a scripted server to inject faults
//! between those commands.

mod evictions;
mod fixture;
mod markers;
mod server;
mod sessions;
mod votes;
