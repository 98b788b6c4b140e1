//! Tests complete files and environments: their meaning, and the errors.

mod accepted;
mod access;
#[cfg(feature = "serde")]
mod deserialize;
#[cfg(feature = "etcd")]
mod etcd;
#[cfg(feature = "file")]
mod file;
mod leaks;
mod lists;
#[cfg(feature = "memcached")]
mod memcache;
mod pasted;
mod refused;
mod spellings;
mod typed;
#[cfg(all(feature = "etcd", feature = "memcached", feature = "zookeeper"))]
mod urls;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::ffi::OsString;
use std::path::Path;

use super::*;
use crate::backend::redis::RedisConfig;

/// Reads the environment that `lookup` simulates.
fn from_variables(lookup: impl Fn(&str) -> Option<OsString>) -> Result<Option<Config>, ConfigError> {
    environment::load(lookup, &Reader::new())
}

/// Reads a file `etc.toml` with this text.
fn load(text: &str) -> Result<Config, ConfigError> {
    Config::from_toml_str(text, Path::new("etc.toml"))
}

/// As [`load`], for a text that ends in a table for one store. That table gets due's prefix.
fn load_with_prefix(text: &str) -> Result<Config, ConfigError> {
    load(&with_prefix(text))
}

fn with_prefix(text: &str) -> String {
    format!("{text}\nprefix = 'due:lock'")
}

/// The Redis nodes of a configuration.
fn redlock(text: &str) -> Vec<RedisConfig> {
    let master = |node| match node {
        NodeConfig::Redis(node) => *node,
        other => panic!("expected a Redis, found {other:?}"),
    };
    load(text).unwrap().nodes.into_iter().map(master).collect()
}
