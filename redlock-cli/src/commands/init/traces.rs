//! Finds what other clients have left on the nodes, and says what `init` puts at risk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use redlock::node::{MemoryStatus, Node, NodeError};
use redlock::{Holder, LockName, LocksBuilder};
use tokio::task::JoinSet;

use super::records::RecordSearch;
use super::state::State;
use crate::exit::CliError;
use crate::log;
use crate::output;
use crate::permits::readable_name;

/// The number of locks that are shown.
const MAX_NAMED_LOCKS: usize = 10;
/// The time that a node gets to describe a holder.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The locks and records that any node shows.
pub(super) struct Traces<'a> {
    /// The held locks, each with one node that has it.
    held: BTreeMap<LockName, &'a Arc<dyn Node>>,
    /// The errors of used nodes that have not listed their locks.
    unlisted: Vec<NodeError>,
    pub(super) records: RecordSearch,
}

impl<'a> Traces<'a> {
    pub(super) async fn find(builder: &LocksBuilder, nodes: &'a [Arc<dyn Node>]) -> Result<Self, CliError> {
        let records = RecordSearch::start(nodes);
        let mut traces = Self { held: BTreeMap::new(), unlisted: Vec::new(), records };
        for (node, list) in nodes.iter().zip(builder.held_locks(nodes).await?) {
            match list {
                Ok(names) => traces.held.extend(names.into_iter().map(|name| (name, node))),
                // A new node that cannot list is harmless. One that does not reply may have a
                // restored lock.
                Err(error)
                    if !error.kind.is_transient() && node.memory_status() == MemoryStatus::Unmarked(None) => {
                }
                Err(error) => traces.unlisted.push(error),
            }
        }
        Ok(traces)
    }

    /// A sentence that names the held locks, if there are any.
    pub(super) fn held(&self) -> Option<String> {
        let names = self.held.keys().take(MAX_NAMED_LOCKS).map(readable_name).collect::<Vec<_>>().join(", ");
        match self.held.len() {
            0 => None,
            1 => Some(format!("the lock {names} is held")),
            count @ 2..=MAX_NAMED_LOCKS => Some(format!("{count} locks are held: {names}")),
            count => Some(format!("{count} locks are held, among them {names}")),
        }
    }

    /// The reason why a lock may be held: a node shows one, or has not replied.
    pub(super) fn obstacle(&self) -> Option<String> {
        if let Some(held) = self.held() {
            return Some(held);
        }

        let error = self.unlisted.iter().find(|error| error.kind.is_transient())?;
        Some(format!("locks may be held: {error}"))
    }

    /// Shows the locks with their holders, and warns of the locks that nodes may have forgotten.
    pub(super) async fn report(&self, nodes: &[State]) {
        if !self.unlisted.is_empty() {
            let nodes = self.unlisted.iter().map(|error| &*error.node).collect::<Vec<_>>().join(", ");
            output::line(format_args!("Locks could not be listed on {nodes}; some may be held there."));
        }
        output::line(
            "Only locks with the configured prefix were checked, but init affects all prefixes, except on ZooKeeper.",
        );
        if let Some(held) = self.held() {
            output::line("Held now:");
            for (name, holder) in self.first_holders().await {
                output::line(format_args!("  {}  {holder}", readable_name(&name)));
            }
            log::info(format_args!(
                "warning: {held}. init will not modify nodes while a lock is held, unless --force is given"
            ));
        }
        warn_of_forgotten_locks(nodes, !self.held.is_empty());
    }

    /// The holders of the locks that are shown.
    async fn first_holders(&self) -> BTreeMap<LockName, String> {
        let mut reads = JoinSet::new();
        for (name, &node) in self.held.iter().take(MAX_NAMED_LOCKS) {
            let name = name.clone();
            let node = Arc::clone(node);
            reads.spawn(async move { (name.clone(), holder(&node, &name).await) });
        }
        reads.join_all().await.into_iter().collect()
    }
}

/// The holder according to one node. A quorum may have forgotten it.
async fn holder(node: &Arc<dyn Node>, name: &LockName) -> String {
    let reply = tokio::time::timeout(INSPECT_TIMEOUT, Arc::clone(node).inspect(name.clone())).await;
    if let Ok(Ok(found)) = reply {
        if !found.readers.is_empty() {
            return format!("readers: {}", found.readers.len());
        }
        if let Some(description) = &found.description {
            return Holder::from(description).to_string();
        }
    }

    "an unidentified client".to_owned()
}

fn warn_of_forgotten_locks(nodes: &[State], has_holders: bool) {
    let waiting: Vec<_> =
        nodes.iter().filter(|node| awaits_admission(node.status)).map(|node| node.address.as_str()).collect();
    if waiting.is_empty() {
        return;
    }

    if has_holders || nodes.iter().any(|node| node.was_used) {
        log::info(format_args!(
            "warning: clients have used these nodes, and {} may have forgotten locks that are still held. init cannot \
             see those locks, and lets a second client take them. Stop all clients first, or use `redlock wait` instead",
            waiting.join(", ")
        ));
    } else {
        output::line(
            "Servers that restarted without persistence look new too. If a client still holds a lock from before, \
             init lets a second client take it.",
        );
    }
}

fn awaits_admission(status: MemoryStatus) -> bool {
    match status {
        MemoryStatus::Marked(marker) => marker.floor.is_none(),
        status => matches!(status, MemoryStatus::Unmarked(_)),
    }
}
