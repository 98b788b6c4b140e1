//! The messages for settings that cannot work. No server is needed to refuse them.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};
use redlock::config::Config;
use redlock::testing::real_env;
use redlock::{Protections, StoreConfigError};
use redlock_testkit::support::Certificates;

/// Adds the key by which a configuration file finds the faulty line.
fn describe(error: &StoreConfigError) -> String {
    match error {
        StoreConfigError::Setting { key, .. } => format!("{error} [{key}]"),
        _ => error.to_string(),
    }
}

fn redis(config: RedisConfig) -> String {
    describe(&RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err())
}

fn cluster(config: RedisConfig) -> String {
    describe(&RedisClusterNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err())
}

fn zookeeper(config: ZooKeeperConfig) -> String {
    describe(&ZooKeeperNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err())
}

fn redis_table(keys: &str) -> String {
    Config::from_toml_str(&format!("[lock.redis]\n{keys}"), Path::new("etc.toml")).unwrap_err().to_string()
}

#[test]
fn unusable_setting_is_explained() {
    let files = Certificates::new();
    let single = || RedisConfig::new("a.test");

    let mut messages = String::new();
    for (case, message) in [
        ("no host", redis(RedisConfig::new(""))),
        ("long prefix", redis(single().prefix("p".repeat(RedisConfig::MAX_PREFIX + 1)))),
        ("no time to connect", redis(single().connect_timeout(Duration::ZERO))),
        ("Cluster as a single server", redis(RedisConfig::cluster(["a.test", "b.test"]).unwrap())),
        ("single server as a Cluster", cluster(single())),
        ("Cluster with a master", redis_table("addrs = ['a']\ncluster = true\nmasterName = 'm'")),
        ("several addresses without a Cluster", redis_table("addrs = ['a', 'b']\ncluster = false")),
        ("TLS without an authority", zookeeper(ZooKeeperConfig::from_url("zookeepers://a.test").unwrap())),
        (
            "TLS with an invalid host",
            zookeeper(ZooKeeperConfig::new(["a..b"]).unwrap().ca_file(files.path("ca.crt"))),
        ),
    ] {
        writeln!(messages, "{case}: {message}").unwrap();
    }

    insta::assert_snapshot!(messages);
}
