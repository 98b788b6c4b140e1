//! Each store on real servers.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

#[macro_use]
mod every_store;

mod basics;
mod busy;
mod conformance;
mod connecting;
mod emptied;
mod etcd_node;
mod file_node;
mod formats;
mod hosting;
mod init;
mod memcached_node;
mod minorities;
mod new_ensembles;
mod outages;
mod preflight;
mod promises;
mod redis_node;
mod settings;
mod slow_replies;
mod topology;
mod zookeeper_node;

redlock_testkit::prepare_environment!();
