//! Keeps new locks off a server that has evicted items.
//!
//! Most servers run without `-M` and never fill up, so the setting alone is no reason to refuse
//! them. Instead, each acquire waits for a `stats` that follows its `add` on the same connection.
//! If the lock was free because the server had evicted it, that happened before the `add`. The
//! counters only grow, so any later reading shows it, and concurrent acquires can
//! [share one](super::connection). An earlier reading would prove nothing.
//!
//! The counters do not say which item was evicted, or when. A server therefore stays refused until
//! it restarts.

use super::config::MemcachedConfig;
use super::stats::Stats;
use crate::node::{Code, Finding};
use crate::protocol::safety::eviction::may_have_evicted;

/// The default of `ext_item_size`. A lock is smaller than that, so it stays in memory.
const DEFAULT_EXT_ITEM_SIZE: u64 = 512;

/// Whether an acquire must read the counters of a server with these settings.
pub(super) fn needs_counters(settings: &Stats, config: &MemcachedConfig) -> bool {
    !config.allow_eviction && settings.field("evictions") != Some("off")
}

pub(super) fn has_evicted(stats: &Stats) -> bool {
    let dropped_by_moves = ["slab_reassign_evictions_nomem", "slab_reassign_busy_deletes"];
    may_have_evicted(stats.number("evictions"), dropped_by_moves.map(|name| stats.number(name)))
}

/// The error about a server that has evicted items. It leaves out their number, so that it stays
/// the same and is logged only once.
pub(super) fn refusal() -> Finding {
    Code::Eviction
        .error(
            "has evicted items since its start, and may have evicted a held lock (evictions, \
             slab_reassign_evictions_nomem or slab_reassign_busy_deletes is not 0)",
        )
        .with_advice(
            "restart it with -M -o no_slab_reassign, and use it only for locks; \
             or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)",
        )
}

/// Reports what the server does when its memory is full, and whether that has happened.
pub(super) fn findings(stats: &Stats, settings: &Stats, config: &MemcachedConfig) -> Vec<Finding> {
    if has_evicted(stats) {
        return vec![if config.allow_eviction { warning(config) } else { refusal() }];
    }

    if moves_locks_to_disk(stats, settings) {
        return vec![drops_from_disk()];
    }

    match settings.field("evictions") {
        Some("off") if settings.field("slab_reassign") == Some("yes") => {
            vec![Finding::never_evicts(), moves_pages()]
        }
        Some("off") => vec![Finding::never_evicts()],
        Some(_) => vec![warning(config)],
        None => vec![Finding::unreadable("evictions", "the server does not report this setting")],
    }
}

/// Whether extstore is in use, and takes items as small as a lock.
fn moves_locks_to_disk(stats: &Stats, settings: &Stats) -> bool {
    let has_extstore = stats.field("extstore_limit_maxbytes").is_some();
    has_extstore && settings.number("ext_item_size").is_some_and(|size| size < DEFAULT_EXT_ITEM_SIZE)
}

/// extstore drops items even with `-M`, and does not count them as evictions.
fn drops_from_disk() -> Finding {
    Code::Eviction
        .error("moves small items to disk, where it can drop a held lock (extstore with ext_item_size below 512)")
        .with_advice(
            "restart it with -o ext_item_size=512; \
             or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)",
        )
}

fn warning(config: &MemcachedConfig) -> Finding {
    let consequence = if config.allow_eviction {
        "can then grant a held lock to a second holder (allowEviction)"
    } else {
        "then takes no new locks until it restarts"
    };

    Code::Eviction
        .warning(format!("evicts items when its memory is full, and {consequence}"))
        .with_advice("start it with -M, which refuses new items instead, and use it only for locks")
}

fn moves_pages() -> Finding {
    Code::SlabReassign
        .note("moves memory between item sizes (slab_reassign yes), and may drop items to do so when it is full")
        .with_advice("start it with -o no_slab_reassign, or give it far more memory than it uses")
}
