//! Asks the nodes for the keys that keep the clients waiting.

use std::collections::BTreeSet;
use std::time::Duration;

use super::BlockingKey;
use super::operation::{Effect, UNKNOWN};
use super::trace::{self, Access, Status, Trace};
use crate::fleet::ask;

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_KEYS: usize = 4;
/// The last byte of a value that is fetched.
const LAST_BYTE: &str = "95";

/// A key on one node.
pub(super) struct Key {
    pub(super) node: usize,
    pub(super) database: u32,
    pub(super) name: String,
    pub(super) value: Option<String>,
    /// `None` if the key never expires.
    pub(super) ttl_millis: Option<u64>,
}

impl Key {
    pub(super) fn summary(&self) -> BlockingKey {
        let Self { node, ttl_millis, .. } = *self;
        BlockingKey { node, key: self.name.clone(), value: self.value.clone(), ttl_millis }
    }
}

/// Returns the existing keys among those that the clients last failed to get. It only reads.
pub(super) fn inspect(trace: &Trace<'_>, urls: &[String]) -> Vec<Key> {
    let last_entry = trace.timeline.holds.last().map_or(0, |hold| hold.entered);
    let has_name = |access: &Access<'_>| {
        trace.timeline.holds.last().is_some_and(|hold| access.operation.key.contains(hold.name))
    };
    let is_wanted = |access: &&Access<'_>| match access.operation.effect {
        Effect::Create(_) => access.status == Status::Refused || has_name(access),
        Effect::Unknown | Effect::Read => has_name(access),
        _ => false,
    };
    let mut wanted = BTreeSet::new();
    for access in trace.between(last_entry, u64::MAX).iter().rev().filter(is_wanted) {
        if wanted.len() < MAX_KEYS && !access.operation.key.ends_with(UNKNOWN) {
            wanted.insert(access.key());
        }
    }
    wanted.into_iter().flat_map(|key| read(key, urls)).collect()
}

/// Reads a key from each node that has it.
pub(super) fn read(key: trace::Key<'_>, urls: &[String]) -> Vec<Key> {
    let found = urls.iter().enumerate().filter_map(|(node, url)| {
        let url = with_database(url, key.database);
        let ttl_millis = match ask(&url, &["PTTL", key.name], TIMEOUT).ok()?.as_i64()? {
            -1 => None,
            millis => Some(u64::try_from(millis).ok()?),
        };
        let value = ask(&url, &["GETRANGE", key.name, "0", LAST_BYTE], TIMEOUT).ok();
        let value =
            value.and_then(|value| value.as_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned()));
        Some(Key { node, database: key.database, name: key.name.to_owned(), value, ttl_millis })
    });
    found.collect()
}

fn with_database(url: &str, database: u32) -> String {
    let host = url.rfind('@').or_else(|| url.find("//").map(|index| index + 2)).unwrap_or(0);
    let end = url[host..].find(['/', '?']).map_or(url.len(), |index| host + index);
    format!("{}/{database}", &url[..end])
}
