//! Parses and formats the texts that all kinds of fleets share.

use redlock::testing::servers::ServerError;

use super::{Fleet, FleetError};

/// The prefixes of the library's internal keys, and of the locks among them.
const INTERNAL_PREFIX: &str = "#redlock:";
const ESCAPED_PREFIX: &str = "#redlock:esc:";

/// The configuration for these URLs, in the form of [`Fleet::config`].
pub(super) fn config(urls: &[String], prefix: &str) -> String {
    table("redlock", "nodes", urls, prefix)
}

/// The configuration of a store, with its addresses as the value of `key`.
pub(super) fn table(store: &str, key: &str, addresses: &[String], prefix: &str) -> String {
    // These JSON strings and arrays are also valid TOML.
    let value = serde_json::Value::from(addresses);
    let prefix = serde_json::Value::from(prefix);
    format!("[lock]\ndefault = \"{store}\"\n\n[lock.{store}]\n{key} = {value}\nprefix = {prefix}\n")
}

/// Replaces the address in a URL.
pub(super) fn redirected(url: &str, reached_at: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("redis", url));
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let login = match authority.rsplit_once('@') {
        Some((login, _)) => format!("{login}@"),
        None => String::new(),
    };

    format!("{scheme}://{login}{reached_at}{path}")
}

/// Whether this is the key of a lock under this prefix.
pub(super) fn is_lock_key(key: &str, prefix: &str) -> bool {
    let plain = match key.strip_prefix(ESCAPED_PREFIX) {
        Some(plain) => plain,
        None if key.starts_with(INTERNAL_PREFIX) => return false,
        None => key,
    };

    prefix.is_empty() || plain.strip_prefix(prefix).is_some_and(|rest| rest.starts_with(':'))
}

/// Reads the server's name and version from the reply to `INFO`.
pub(super) fn program(info: &str) -> String {
    match (field(info, "valkey_version"), field(info, "redis_version")) {
        (Some(version), _) => format!("valkey {version}"),
        (None, Some(version)) => format!("redis {version}"),
        (None, None) => "unknown".to_owned(),
    }
}

/// The value of the line `NAME:VALUE` in a reply to `INFO`.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

/// A node by its number, from 0.
pub(super) fn pick<'a, T>(fleet: &dyn Fleet, nodes: &'a [T], node: usize) -> Result<&'a T, FleetError> {
    nodes.get(node).ok_or_else(|| FleetError::Failed {
        node: format!("node {node}"),
        detail: format!("there is none; this fleet of kind `{}` has {}, from 0", fleet.kind(), nodes.len()),
    })
}

/// The commands that make Redis refuse writes for lack of memory, and accept them again.
/// The default policy evicts nothing.
pub(super) const FILL: [&str; 4] = ["CONFIG", "SET", "maxmemory", "1"];
pub(super) const FREE: [&str; 4] = ["CONFIG", "SET", "maxmemory", "0"];

/// The error of `StartEmpty` on a running node.
pub(super) const STILL_RUNNING: &str = "it is running; kill it first";
/// The error of an action that needs a running node.
pub(super) const NOT_RUNNING: &str = "it is not running; start it first";

pub(super) fn server_failure(node: &str, error: impl Into<anyhow::Error>) -> FleetError {
    match error.into().downcast() {
        Ok(ServerError::NotRunning { .. }) => failure(node, NOT_RUNNING),
        Ok(error) => failure(node, &error.to_string()),
        Err(error) => failure(node, &format!("{error:#}")),
    }
}

pub(super) fn failure(node: &str, detail: &str) -> FleetError {
    FleetError::Failed { node: node.to_owned(), detail: detail.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_keys_exclude_internal_keys() {
        for (key, prefix, expected) in [
            ("redlock:a", "redlock", true),
            ("redlock2:a", "redlock", false),
            ("a", "redlock", false),
            ("a", "", true),
            ("#redlock:marker", "", false),
            ("#redlock:aux:{redlock:a}", "redlock", false),
            ("#redlock:esc:#redlock:marker", "#redlock", true),
            ("#redlock:esc:#redlock:marker", "", true),
        ] {
            assert_eq!(is_lock_key(key, prefix), expected, "{key} under {prefix:?}");
        }
    }

    #[test]
    fn redirect_changes_only_the_address() {
        for (url, expected) in [
            ("redis://h", "redis://p:1"),
            ("redis://h:6379/3", "redis://p:1/3"),
            ("redis://user:a%40b@h:6379/3", "redis://user:a%40b@p:1/3"),
            ("redis://:x@[::1]:6379", "redis://:x@p:1"),
        ] {
            assert_eq!(redirected(url, "p:1"), expected);
        }
    }
}
