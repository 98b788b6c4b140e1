//! Explains how to follow advice that names a key of the configuration file, if the user has no
//! such file.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use redlock::preflight::Report;

static SOURCE: OnceLock<&str> = OnceLock::new();

/// Records what names the nodes in place of a file: a list, or `--local`.
pub(crate) fn record_source(source: &'static str) {
    SOURCE.get_or_init(|| source);
}

/// The keys that the errors of a report's nodes advise.
pub(crate) fn advised_keys(report: &Report) -> Vec<&'static str> {
    report.findings().iter().filter_map(|finding| finding.error()?.advised_key()).collect()
}

/// One sentence for each of these advised keys, without a full stop.
pub(crate) fn for_keys(keys: impl IntoIterator<Item = &'static str>) -> Vec<String> {
    let Some(source) = SOURCE.get() else { return Vec::new() };

    BTreeSet::from_iter(keys).into_iter().map(|key| needs_file(key, source)).collect()
}

/// Appends the sentences for these advised keys to an error message.
pub(crate) fn append(mut message: String, keys: impl IntoIterator<Item = &'static str>) -> String {
    for hint in for_keys(keys) {
        message.extend(["; ", &hint]);
    }
    message
}

fn needs_file(key: &str, source: &str) -> String {
    let hint = format!(
        "{key} has no flag: put it into a file below the lines `[lock.redlock]` and `nodes = [\"URL\", ...]`, \
         and give --config FILE instead of {source}"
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
