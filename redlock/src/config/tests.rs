//! Tests complete files and environments: their meaning, and the errors.

mod accepted;
mod access;
#[cfg(feature = "serde")]
mod deserialize;
#[cfg(feature = "file")]
mod file;
mod leaks;
mod lists;
mod pasted;
mod refused;
mod spellings;
#[cfg(all(feature = "etcd", feature = "memcached", feature = "zookeeper"))]
mod stores;
mod typed;
#[cfg(all(feature = "etcd", feature = "memcached", feature = "zookeeper"))]
mod urls;

use std::ffi::OsString;
use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::backend::redis::RedisConfig;

fn from_variables(variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
    environment::load(lookup(variables), &Reader::new()).map(Option::unwrap)
}

/// Simulates an environment. The names in `variables` omit `REDLOCK_`.
fn lookup(variables: &[(&str, &str)]) -> impl Fn(&str) -> Option<OsString> {
    const SETTINGS: [&str; 5] = ["CONFIG", "NODES", "NODE_SET", "MAX_EXPIRATION", "TRUST_AOF"];
    const ACCESS: [&str; 4] = ["USERNAME", "PASSWORD", "PASSWORD_FILE", "CA_FILE"];

    move |name| {
        let name = name.strip_prefix("REDLOCK_").unwrap();
        assert!(SETTINGS.contains(&name) || ACCESS.contains(&name), "{name} was asked for");
        variables.iter().find(|(key, _)| *key == name).map(|(_, value)| value.into())
    }
}

/// A temporary folder with these files, each of which contains a password.
fn folder_with(files: &[&str]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for file in files {
        std::fs::write(folder.path().join(file), "hunter2\n").unwrap();
    }
    folder
}

fn load_in(folder: &TempDir, text: &str) -> Result<Config, ConfigError> {
    Config::from_toml_str(text, &folder.path().join("etc.toml"))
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
