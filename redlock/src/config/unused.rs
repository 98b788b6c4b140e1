//! Refuses the keys for a login and TLS in `[lock.redlock]` where they would not protect a node.
//!
//! They apply only to Redis. Applying them to the other stores would change the permissions of
//! existing users' znodes, and with them who can take their locks.

use super::document::Table;
use super::{ConfigError, ConfigErrorKind};
use crate::api::builder::NodeConfig;
use crate::backend::access::login::Password;

const LOGIN_KEYS: [&str; 3] = ["username", "password", "passwordFile"];
const TLS_KEYS: [&str; 3] = ["caFile", "certFile", "keyFile"];

/// Fails if no node uses one of these keys, or if a password would travel without the TLS that
/// they ask for. The errors name none of their values.
pub(super) fn refuse(table: &Table<'_>, nodes: &[NodeConfig]) -> Result<(), ConfigError> {
    if nodes.iter().any(|node| matches!(node, NodeConfig::Redis(_))) {
        return refuse_plain_password(table, nodes);
    }

    let mut keys = set_keys(table, &[LOGIN_KEYS, TLS_KEYS].concat());

    // On any store, this file completes a URL that has a user but no password.
    if nodes.iter().any(reads_password_file) {
        keys.retain(|&key| key != "passwordFile");
    }

    let problem = format!(
        "none of the nodes is Redis, so the client would connect without {}; {}",
        keys.join(", "),
        advice(nodes)
    );
    fail_at_first(table, &keys, problem)
}

fn refuse_plain_password(table: &Table<'_>, nodes: &[NodeConfig]) -> Result<(), ConfigError> {
    let Some(index) = nodes.iter().position(sends_plain_password) else { return Ok(()) };

    let problem = format!(
        "it applies only to Redis, so node {} would get its password in plain text; ask for TLS with the scheme of \
         that URL, as in memcacheds://",
        index + 1
    );
    fail_at_first(table, &set_keys(table, &TLS_KEYS), problem)
}

fn set_keys(table: &Table<'_>, keys: &[&'static str]) -> Vec<&'static str> {
    keys.iter().copied().filter(|key| matches!(table.non_empty(key), Ok(Some(_)))).collect()
}

/// Reports the problem at the first of these keys. Succeeds if there is none.
fn fail_at_first(table: &Table<'_>, keys: &[&str], problem: String) -> Result<(), ConfigError> {
    match keys.first().and_then(|key| table.get(key)) {
        Some(entry) => Err(entry.error(ConfigErrorKind::InvalidValue, problem)),
        None => Ok(()),
    }
}

fn reads_password_file(node: &NodeConfig) -> bool {
    let mut node = node.clone();
    node.access_mut().is_some_and(|access| matches!(access.login.password, Some(Password::File(_))))
}

/// Whether this is a server of another store than Redis, with a password and without TLS.
fn sends_plain_password(node: &NodeConfig) -> bool {
    if matches!(node, NodeConfig::Redis(_)) {
        return false;
    }

    let mut node = node.clone();
    node.access_mut().is_some_and(|access| access.login.password.is_some() && access.tls.is_none())
}

fn advice(nodes: &[NodeConfig]) -> String {
    const IN_URL: &str = "delete these keys, put a login into each URL, and ask for TLS with its scheme";

    let Some(table) = nodes.iter().find_map(own_table) else {
        return "a directory needs no login or TLS, so delete these keys".to_owned();
    };

    // A table describes one node, so it cannot replace a quorum.
    if nodes.len() > 1 {
        return IN_URL.to_owned();
    }

    // The other tables have other defaults, and another prefix would mean other locks.
    let path = if table == "zookeeper" { ", after any path of the URL" } else { "" };
    format!(
        "{IN_URL}; or move the node and these keys to [lock.{table}], and set the same expiration, restartGuard \
         and prefix there. That prefix is \"redlock\" unless you have set one{path} (see docs/configuration.md)"
    )
}

/// The table in which the keys would apply to this node.
fn own_table(node: &NodeConfig) -> Option<&'static str> {
    match node {
        #[cfg(feature = "memcached")]
        NodeConfig::Memcached(_) => Some("memcache"),
        #[cfg(feature = "etcd")]
        NodeConfig::Etcd(_) => Some("etcd"),
        #[cfg(feature = "zookeeper")]
        NodeConfig::ZooKeeper(_) => Some("zookeeper"),
        _ => None,
    }
}
