//! Keeps new locks off a server that has evicted items.
//!
//! Most servers run without `-M` and never fill up, so the setting alone is no reason to refuse
//! them. Instead, each acquire sends `stats` behind its `add`, in the same pipeline. If the lock
//! was free because the server had evicted it, the counters in that reply show an eviction.
//!
//! The counters do not say which item was evicted, or when. A server therefore stays refused until
//! it restarts.

use super::config::MemcachedConfig;
use super::link::{field, number};
use crate::node::{Code, Finding};
use crate::protocol::safety::eviction::may_have_evicted;

type Stats = [(String, String)];

/// Whether an acquire must read the counters of a server with these settings.
pub(super) fn needs_counters(settings: &Stats, config: &MemcachedConfig) -> bool {
    !config.allow_eviction && field(settings, "evictions") != Some("off")
}

pub(super) fn has_evicted(stats: &Stats) -> bool {
    may_have_evicted(number(stats, "evictions"), number(stats, "slab_reassign_evictions_nomem"))
}

/// The error about a server that has evicted items. It leaves out their number, so that it stays
/// the same and is logged only once.
pub(super) fn refusal() -> Finding {
    Code::Eviction
        .error(
            "has evicted items since its start, and may have evicted a held lock (evictions or \
             slab_reassign_evictions_nomem is not 0)",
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

    match field(settings, "evictions") {
        Some("off") if field(settings, "slab_reassign") == Some("yes") => {
            vec![Finding::never_evicts(), moves_pages()]
        }
        Some("off") => vec![Finding::never_evicts()],
        Some(_) => vec![warning(config)],
        None => vec![Finding::unreadable("evictions", "the server does not report this setting")],
    }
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
