//! A client of one node, with the user and password of the fleet's configuration.

use std::net::TcpStream;
use std::time::Duration;

use redlock_chaos::fleet::{Fleet, ask};
use redlock_testkit::support::LIMIT;

/// A key that clients may write.
pub(crate) const KEY: &str = "redlock:a";

/// Settings that outlast a stall of the machine.
pub(crate) const PATIENT: &str =
    "expiration = \"30s\"\nmaxExpiration = \"30s\"\nnodeTimeout = \"10s\"\nconnectTimeout = \"10s\"\n";

/// The URLs in the fleet's configuration.
pub(crate) fn urls(fleet: &dyn Fleet) -> Vec<String> {
    let text = fleet.config(&fleet.addresses());
    let table: toml::Table = text.parse().unwrap();
    let nodes = table["lock"]["redlock"]["nodes"].as_array().unwrap();
    nodes.iter().map(|url| url.as_str().unwrap().to_owned()).collect()
}

/// The reply as text, or `None` for nil.
pub(crate) fn get(fleet: &dyn Fleet, node: usize, command: &[&str]) -> Option<String> {
    ask(&urls(fleet)[node], command, LIMIT).unwrap().into_string()
}

pub(crate) fn set(fleet: &dyn Fleet, node: usize, key: &str, value: &str) {
    assert_eq!(get(fleet, node, &["SET", key, value]).as_deref(), Some("OK"));
}

pub(crate) fn value(fleet: &dyn Fleet, node: usize) -> Option<String> {
    get(fleet, node, &["GET", KEY])
}

/// A field of the reply to `INFO`.
pub(crate) fn info(fleet: &dyn Fleet, node: usize, name: &str) -> String {
    let info = get(fleet, node, &["INFO"]).unwrap();
    let line = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    line.unwrap().trim().to_owned()
}

/// Whether the node answers within a moment.
pub(crate) fn answers(fleet: &dyn Fleet, node: usize) -> bool {
    ask(&urls(fleet)[node], &["TIME"], Duration::from_millis(500)).is_ok()
}

pub(crate) fn connects(address: &str) -> bool {
    TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(5)).is_ok()
}
