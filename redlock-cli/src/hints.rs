//! Explains how to follow advice that names a key of the configuration file, if the user has only a
//! list of nodes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use redlock::preflight::Report;

static USES_LIST: AtomicBool = AtomicBool::new(false);

/// Records that the nodes come from `--nodes` or its variable.
pub(crate) fn record_node_list() {
    USES_LIST.store(true, Ordering::Relaxed);
}

/// The keys that the errors of a report's nodes advise.
pub(crate) fn advised_keys(report: &Report) -> Vec<&'static str> {
    report.findings().iter().filter_map(|finding| finding.error()?.advised_key()).collect()
}

/// One sentence for each of these advised keys, without a full stop.
pub(crate) fn for_keys(keys: impl IntoIterator<Item = &'static str>) -> Vec<String> {
    if !USES_LIST.load(Ordering::Relaxed) {
        return Vec::new();
    }

    BTreeSet::from_iter(keys).into_iter().map(needs_file).collect()
}

/// Appends the sentences for these advised keys to an error message.
pub(crate) fn append(mut message: String, keys: impl IntoIterator<Item = &'static str>) -> String {
    for hint in for_keys(keys) {
        message.extend(["; ", &hint]);
    }
    message
}

fn needs_file(key: &str) -> String {
    let hint = format!(
        "{key} has no flag: put it into a file below the lines `[lock.redlock]` and `nodes = [\"URL\", ...]`, \
         and give --config FILE instead of the list of nodes"
    );
    if key != "certFile" {
        return hint;
    }

    // In `[lock.redlock]`, this key applies only to Redis.
    format!(
        "{hint}. Other stores than Redis need their own table, such as [lock.etcd], with prefix = \"redlock\", \
         or \"PATH/redlock\" if a ZooKeeper URL has a path"
    )
}
