//! Remembers whether this client's nodes were in use before.
//!
//! Nodes that restart without persistence look new. They can only be told apart by what this client
//! saw earlier, or by keys that are left on them.
//!
//! A client that finds all nodes empty at startup tells other clients so with a *founding marker*,
//! whose incarnation equals the fleet's random id. A client that was already running when the nodes
//! restarted does not write one. This only affects the advice in messages, not safety.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::compact::join_all;
use crate::engine::deadline::before;
use crate::engine::fleet::readiness::Usage;
use crate::env::Env;
use crate::id::{Incarnation, Marker, MemoryStatus};
use crate::node::{IdStatus, Identity, NamePage, Node, NodeFuture, PeriodScope};

/// The timeout for listing the contents of nodes that look new.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Evidence of whether the nodes have been used. It is never cleared, even if they restart.
#[derive(Debug, Default)]
pub(crate) struct UsageRecord {
    /// This client, or the client that created the fleet, has seen the nodes without any marker.
    was_empty: AtomicBool,
    /// This client has seen an admitted or restarted node, a grant, or a stored name.
    was_used: AtomicBool,
    /// The next inspection of the markers may write the founding marker.
    may_found: AtomicBool,
}

impl UsageRecord {
    /// The conclusion from the evidence so far. Any sign of use takes precedence over having seen
    /// the nodes empty.
    pub(crate) fn get(&self) -> Usage {
        let was_used = self.was_used.load(Ordering::Relaxed);
        let was_empty = self.was_empty.load(Ordering::Relaxed);
        if was_used {
            return Usage::Used;
        }

        if was_empty { Usage::New } else { Usage::Unknown }
    }

    pub(crate) fn note_use(&self) {
        // Every grant calls this, so avoid a write that threads would contend for.
        if !self.was_used.load(Ordering::Relaxed) {
            self.was_used.store(true, Ordering::Relaxed);
        }
    }

    /// Lets the next inspection of the markers write the founding marker. Call it once, at the
    /// start.
    pub(crate) fn allow_founding_marker(&self) {
        self.may_found.store(true, Ordering::Relaxed);
    }

    /// Returns the incarnation for the founding marker, which equals `own_fleet`, the fleet id that
    /// this client generated. Returns `None` unless the nodes are new and this is the first call
    /// after `allow_founding_marker`.
    pub(crate) fn take_founding_incarnation(&self, own_fleet: u64) -> Option<Incarnation> {
        // Clear the flag, so that this incarnation is never handed out twice.
        let may_found = self.may_found.swap(false, Ordering::Relaxed);
        if !may_found || self.get() != Usage::New {
            return None;
        }

        Some(Incarnation::new(own_fleet))
    }

    /// Records what the markers show. Does not contact the nodes.
    pub(crate) fn observe_markers(&self, nodes: &[Arc<dyn Node>]) {
        let mut is_unmarked = false;
        let mut is_quarantined = false;
        for node in nodes {
            match node.memory_status() {
                MemoryStatus::Marked(marker) if marker.floor.is_none() => is_quarantined = true,
                // The node is admitted, or it had a marker before.
                MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)) => return self.note_use(),
                MemoryStatus::Unmarked(None) => is_unmarked = true,
                MemoryStatus::Unguarded | MemoryStatus::Unknown => {}
            }
        }

        // A quarantine without a founding marker does not prove that the nodes are new. The client
        // that started it may hold locks that they have forgotten.
        let has_founding_marker =
            nodes.iter().filter_map(|node| node.memory_status().marker()).any(is_founding);
        if has_founding_marker || (is_unmarked && !is_quarantined) {
            self.was_empty.store(true, Ordering::Relaxed);
        }
    }

    /// Records what the probe of an etcd or ZooKeeper shows.
    pub(super) fn observe_id(&self, identity: &Identity) {
        let has_counters = identity.ceiling.is_some_and(|bound| bound > 0);
        match identity.id_status {
            Some(IdStatus::Missing | IdStatus::Young(_)) if !has_counters => {
                self.was_empty.store(true, Ordering::Relaxed);
            }
            Some(status) if status.is_quarantined() => self.note_use(),
            _ => {}
        }
    }

    /// Searches nodes that look new for locks and period records. This is meant for operators,
    /// because most clients lack permission to list keys.
    pub(super) async fn search_new_nodes(&self, env: &dyn Env, nodes: &[Arc<dyn Node>]) {
        let mut searches = Vec::new();
        for node in nodes {
            if !matches!(node.memory_status(), MemoryStatus::Unmarked(_) | MemoryStatus::Marked(_)) {
                continue;
            }

            if node.abilities().has_periods {
                searches.push(self.search(Arc::clone(node).list_periods(PeriodScope::AllPrefixes)));
            }
            searches.push(self.search(Arc::clone(node).list()));
        }

        let deadline = env.now().saturating_add(LIST_TIMEOUT);
        before(env, Some(deadline), join_all(searches)).await;
    }

    /// Marks the nodes as used if the listing contains any name. Errors are ignored.
    async fn search(&self, list: NodeFuture<NamePage>) {
        /// Bounds the work on a server with many other keys.
        const MAX_PAGES: usize = 100;
        let mut request = list;
        for _ in 0..MAX_PAGES {
            match request.await {
                Ok(page) if !page.names.is_empty() => return self.note_use(),
                Ok(NamePage { next: Some(next), .. }) => request = next,
                Ok(_) | Err(_) => return,
            }
        }
    }
}

/// Whether the writer of this marker had found all nodes empty.
fn is_founding(marker: Marker) -> bool {
    marker.incarnation.get() == marker.node_set.fleet
}
