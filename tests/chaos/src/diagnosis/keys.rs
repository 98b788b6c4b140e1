//! Asks the nodes for the keys that keep the clients waiting.

use std::collections::BTreeSet;
use std::time::Duration;

use super::BlockingKey;
use super::operation::{Effect, UNKNOWN};
use super::trace::{Access, Key, Status, Trace};
use crate::fleet::ask;

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_KEYS: usize = 4;
/// The last byte of a value that is fetched.
const LAST_BYTE: &str = "95";

/// A key on one node.
pub(super) struct StoredKey {
    pub(super) node: usize,
    pub(super) database: u32,
    pub(super) name: String,
    pub(super) value: Option<String>,
    /// `None` if the key never expires.
    pub(super) ttl_millis: Option<u64>,
}

impl StoredKey {
    pub(super) fn key(&self) -> Key<'_> {
        Key { database: self.database, name: &self.name }
    }

    pub(super) fn outlasts(&self, millis: u64) -> bool {
        self.ttl_millis.is_none_or(|ttl| ttl > millis)
    }

    pub(super) fn summary(&self) -> BlockingKey {
        BlockingKey {
            node: self.node,
            key: self.name.clone(),
            value: self.value.clone(),
            ttl_millis: self.ttl_millis,
        }
    }
}

/// Returns the existing keys among those that the clients last failed to get. It only reads.
pub(super) fn inspect(trace: &Trace<'_>, urls: &[String]) -> Vec<StoredKey> {
    let last_hold = trace.timeline.holds.last();
    let last_entry = last_hold.map_or(0, |hold| hold.entered);
    let lock_name = last_hold.map(|hold| hold.name);

    let mut wanted = BTreeSet::new();
    for access in trace.between(last_entry, u64::MAX).iter().rev() {
        // The excerpt of a long key names no key on the node.
        let is_whole_key = !access.operation.key.ends_with(UNKNOWN);
        if is_whole_key && may_request_lock(access, lock_name) {
            wanted.insert(access.key());
        }

        if wanted.len() == MAX_KEYS {
            break;
        }
    }

    wanted.into_iter().flat_map(|key| read(key, urls)).collect()
}

fn may_request_lock(access: &Access<'_>, lock_name: Option<&str>) -> bool {
    let has_name = lock_name.is_some_and(|name| access.operation.key.contains(name));

    match access.operation.effect {
        Effect::Create(_) => has_name || access.status == Status::Refused,
        Effect::Unknown | Effect::Read => has_name,
        _ => false,
    }
}

/// Reads a key from each node that has it.
pub(super) fn read(key: Key<'_>, urls: &[String]) -> Vec<StoredKey> {
    urls.iter().enumerate().filter_map(|(node, url)| read_from_node(key, node, url)).collect()
}

fn read_from_node(key: Key<'_>, node: usize, url: &str) -> Option<StoredKey> {
    let url = with_database(url, key.database);

    // The reply is -1 for a key without a TTL, and -2 for a missing key.
    let reply = ask(&url, &["PTTL", key.name], TIMEOUT).ok()?;
    let ttl_millis = match reply.as_i64()? {
        ..-1 => return None,
        -1 => None,
        millis => Some(millis.unsigned_abs()),
    };

    let value = read_value(&url, key.name);
    Some(StoredKey { node, database: key.database, name: key.name.to_owned(), value, ttl_millis })
}

/// The start of a key's value. `None` unless the key holds a string.
fn read_value(url: &str, key: &str) -> Option<String> {
    let reply = ask(url, &["GETRANGE", key, "0", LAST_BYTE], TIMEOUT).ok()?;
    Some(String::from_utf8_lossy(reply.as_bytes()?).into_owned())
}

/// Replaces the path and the query of a URL.
fn with_database(url: &str, database: u32) -> String {
    // The search begins after the password, which may contain a slash.
    let after_scheme = url.find("//").map_or(0, |index| index + 2);
    let host_start = url.rfind('@').unwrap_or(after_scheme);
    let host_end = url[host_start..].find(['/', '?']).map_or(url.len(), |index| host_start + index);

    format!("{}/{database}", &url[..host_end])
}
