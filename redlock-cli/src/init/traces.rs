//! Finds what earlier clients have left on the nodes, and says what `init` puts at risk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use redlock::node::{MemoryStatus, Node};
use redlock::{Holder, LockName, LocksBuilder};

use crate::exit::{self, CliError};
use crate::output;
use crate::permits::readable_name;

/// The number of locks that are shown.
const MAX_NAMED: usize = 10;
/// The time that a node gets to describe a holder.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Shows the locks that any node knows with their holders, and warns of the locks that nodes may have forgotten.
pub(super) async fn report(builder: &LocksBuilder, nodes: &[Arc<dyn Node>]) -> Result<(), CliError> {
    let mut held = BTreeMap::new();
    let mut unlisted = Vec::new();
    for (node, list) in nodes.iter().zip(builder.held_locks(nodes).await?) {
        match list {
            Ok(names) => held.extend(names.into_iter().map(|name| (name, node))),
            Err(_) if node.standing() == MemoryStatus::Unmarked(None) => {}
            Err(error) => unlisted.push(error.node),
        }
    }
    if !unlisted.is_empty() {
        let nodes = unlisted.join(", ");
        output::line(format_args!("Locks could not be listed on {nodes}; some may be held there."));
    }
    output::line(
        "Only locks with the prefix of this configuration were looked for; init affects all prefixes.",
    );
    warn_of_holders(&held).await;
    warn_of_forgotten_locks(nodes, !held.is_empty());
    Ok(())
}

async fn warn_of_holders(held: &BTreeMap<LockName, &Arc<dyn Node>>) {
    let names = held.keys().take(MAX_NAMED).map(readable_name).collect::<Vec<_>>().join(", ");
    let found = match held.len() {
        0 => return,
        1 => format!("the lock {names} is held"),
        count @ 2..=MAX_NAMED => format!("{count} locks are held: {names}"),
        count => format!("{count} locks are held, among them {names}"),
    };
    output::line("Held now:");
    for (name, node) in held.iter().take(MAX_NAMED) {
        output::line(format_args!("  {}  {}", readable_name(name), holder(node, name).await));
    }
    exit::say(format_args!(
        "warning: {found}. If init changes a node, holders may lose their locks, or share them with other clients"
    ));
}

/// The holder according to one node. A quorum may have forgotten it.
async fn holder(node: &Arc<dyn Node>, name: &LockName) -> String {
    let reply = tokio::time::timeout(INSPECT_TIMEOUT, Arc::clone(node).inspect(name.clone())).await;
    match reply.ok().and_then(Result::ok) {
        Some(found) if !found.readers.is_empty() => format!("readers: {}", found.readers.len()),
        found => match found.and_then(|found| found.description) {
            Some(description) => Holder::from(&description).to_string(),
            None => "an unidentified client".to_owned(),
        },
    }
}

fn warn_of_forgotten_locks(nodes: &[Arc<dyn Node>], has_holders: bool) {
    let is_waiting = |node: &&Arc<dyn Node>| match node.standing() {
        MemoryStatus::Marked(marker) => marker.floor.is_none(),
        status => matches!(status, MemoryStatus::Unmarked(_)),
    };
    let waiting: Vec<_> = nodes.iter().filter(is_waiting).map(|node| node.address()).collect();
    let has_marker = |node: &Arc<dyn Node>| {
        matches!(node.standing(), MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)))
    };
    if waiting.is_empty() {
        return;
    }
    if has_holders || nodes.iter().any(has_marker) {
        exit::say(format_args!(
            "warning: clients have used these nodes, and {} may have forgotten locks that are still held. init cannot \
             see those locks, and lets a second client take them. Stop all clients first, or let the quarantine end",
            waiting.join(", ")
        ));
    } else {
        output::line(
            "Servers that restarted without persistence look new too. If a client still holds a lock from before, \
             init lets a second client take it.",
        );
    }
}
