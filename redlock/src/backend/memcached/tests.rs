//! A vote on memcached takes several commands. These tests interfere between them, on a scripted server.

mod fixture;
mod markers;
mod server;
mod sessions;
mod votes;
