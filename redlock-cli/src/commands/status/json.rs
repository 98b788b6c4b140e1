//! The output of `--json`. Keys are never renamed or removed, but new ones may be added.

use redlock::node::{MemoryStatus, NodeError};
use redlock::{FleetView, LockView, NodeState};
use serde_json::{Value, json};

use super::table::winner;
use crate::duration::millis;
use crate::lock_json::{holder, summary};
use crate::readiness;
use crate::source::LockSource;

pub(super) fn render(view: &FleetView, source: &LockSource) -> String {
    let document = json!({
        "quorum": { "nodes": view.quorum.nodes(), "needed": view.quorum.size() },
        "reached": view.reached(),
        "readiness": readiness::json(&view.readiness),
        "node_set": view.node_set,
        "nodes": view.nodes.iter().map(|one| node(one, view.node_set)).collect::<Vec<_>>(),
        "locks": view.locks.iter().map(|one| lock(one, source)).collect::<Vec<_>>(),
        "periods": view.periods.as_deref().ok().map(crate::periods::json),
    });
    format!("{document:#}\n")
}

fn node(node: &NodeState, configured: u64) -> Value {
    json!({
        "address": &*node.address,
        "state": node_state(node),
        "node_set": node.node_set(),
        "is_of_another_set": node.is_of_another_set(configured),
        "quarantined_for_ms": node.quarantined_for.map(millis),
        "version": node.identity.as_ref().ok().and_then(|identity| identity.version.as_deref()),
        "clock_ahead_us": node.clock_ahead,
        "error": node.identity.as_ref().err().map(NodeError::to_string),
    })
}

fn node_state(node: &NodeState) -> &'static str {
    if node.identity.is_err() {
        return "unreached";
    }
    if node.quarantined_for.is_some() {
        return "quarantined";
    }

    match node.memory_status {
        MemoryStatus::Marked(_) => "admitted",
        MemoryStatus::Unmarked(_) => "new",
        MemoryStatus::Unguarded => "unguarded",
        _ => "unknown",
    }
}

fn lock(lock: &LockView, source: &LockSource) -> Value {
    let mut whole = summary(lock, source);
    whole["nodes"] = nodes(lock);
    whole
}

/// The state of a lock on each node.
fn nodes(lock: &LockView) -> Value {
    let winner = winner(lock);
    let nodes = lock.nodes.iter().map(|node| {
        let reply = node.answer.as_ref().ok();
        let vote = match reply {
            Some(reply) if reply.held => "held",
            Some(_) => "free",
            None => "none",
        };
        json!({
            "address": &*node.address,
            "vote": vote,
            "readers": reply.map(|reply| reply.readers.len()),
            "is_holders": reply.is_some_and(|reply| winner.is_some() && reply.owner == winner),
            "remaining_ms": reply.and_then(|reply| reply.remaining).map(millis),
            "token": reply.and_then(|reply| reply.counter),
            "holder": reply.and_then(|reply| reply.description.as_ref()).map(|text| holder(&text.into())),
            "error": node.answer.as_ref().err().map(NodeError::to_string),
        })
    });
    nodes.collect()
}
