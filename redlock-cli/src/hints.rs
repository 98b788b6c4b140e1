//! Explains how to follow advice that names a key of the configuration file, if the user has only a
//! list of nodes.

use std::sync::atomic::{AtomicBool, Ordering};

/// The keys that advice names, and that have neither a flag nor a variable.
const FILE_ONLY_KEYS: [&str; 2] = ["restartGuard", "waitQueue"];

static USES_LIST: AtomicBool = AtomicBool::new(false);

/// Records that the nodes come from `--nodes` or its variable.
pub(crate) fn record_node_list() {
    USES_LIST.store(true, Ordering::Relaxed);
}

/// One sentence for each such key in a text, without a full stop.
pub(crate) fn for_text(text: &str) -> Vec<String> {
    if !USES_LIST.load(Ordering::Relaxed) {
        return Vec::new();
    }

    let mut hints = Vec::new();
    for key in FILE_ONLY_KEYS {
        if text.contains(key) {
            hints.push(needs_file(key));
        }
    }

    // Many messages have the word "quorum", so only advice to set it counts.
    if text.contains("set quorum =") {
        hints.push(needs_file("quorum"));
    }

    // In `[lock.redlock]`, this key applies only to Redis.
    if text.contains("certFile") {
        let other_stores = "Other stores than Redis need their own table, such as [lock.etcd], with prefix = \"redlock\", \
             or \"PATH/redlock\" if a ZooKeeper URL has a path";
        hints.push(format!("{}. {other_stores}", needs_file("certFile")));
    }

    if text.contains("caFile") && !text.contains("REDLOCK_CA_FILE") {
        hints.push("caFile has no flag: set REDLOCK_CA_FILE".to_owned());
    }
    hints
}

fn needs_file(key: &str) -> String {
    format!(
        "{key} has no flag: put it into a file below the lines `[lock.redlock]` and `nodes = [\"URL\", ...]`, \
         and give --config FILE instead of the list of nodes"
    )
}
