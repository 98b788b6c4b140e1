//! Warns of keys in `[lock.redlock]` that apply only to Redis, if none of its nodes is one.
//!
//! They are not applied to the other stores, because that would change the permissions of existing
//! users' znodes, and with them who can take their locks.

use super::document::Table;
use crate::api::builder::NodeConfig;
use crate::backend::common::login::Password;
use crate::node::{Code, Finding};

const KEYS: [&str; 6] = ["username", "password", "passwordFile", "caFile", "certFile", "keyFile"];

/// The keys for a login and TLS that are set, but that no node uses.
pub(super) fn keys(table: &Table<'_>, nodes: &[NodeConfig]) -> Vec<&'static str> {
    if nodes.iter().any(|node| matches!(node, NodeConfig::Redis(_))) {
        return Vec::new();
    }

    let mut keys = KEYS.to_vec();
    keys.retain(|key| matches!(table.non_empty(key), Ok(Some(_))));

    // On any store, this file completes a URL that has a user but no password.
    if nodes.iter().any(reads_password_file) {
        keys.retain(|&key| key != "passwordFile");
    }
    keys
}

fn reads_password_file(node: &NodeConfig) -> bool {
    let mut node = node.clone();
    node.access_mut().is_some_and(|access| matches!(access.login.password, Some(Password::File(_))))
}

/// The warning about these keys, if there are any. It names none of their values.
pub(super) fn warning(keys: &[&str], nodes: &[NodeConfig]) -> Option<Finding> {
    let verb = match keys {
        [] => return None,
        [_] => "has",
        _ => "have",
    };
    let what =
        format!("{} in [lock.redlock] {verb} no effect, because none of the nodes is Redis", keys.join(", "));
    Some(Code::UnusedSetting.warning(what).with_advice(advice(nodes)))
}

fn advice(nodes: &[NodeConfig]) -> String {
    const IN_URL: &str = "put a login into each URL, and ask for TLS with its scheme";

    let Some(table) = nodes.iter().find_map(own_table) else {
        return "a directory needs no login or TLS, so remove them".to_owned();
    };

    // A table describes one node, so it cannot replace a quorum.
    if nodes.len() > 1 {
        return IN_URL.to_owned();
    }

    // The other tables have other defaults, and another prefix would mean other locks.
    let path = if table == "zookeeper" { ", after any path of the URL" } else { "" };
    format!(
        "{IN_URL}; or move the node and these keys to [lock.{table}], and set the same expiration, restartGuard \
         and prefix there. That prefix is \"redlock\" unless you have set one{path} (see docs/store-tables.md)"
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
