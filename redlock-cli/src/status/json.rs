//! The output of `--json`. Keys are never renamed or removed, but new ones may be added.

use redlock::node::{MemoryStatus, NodeError};
use redlock::{FencingToken, FleetView, Holder, Holding, LockView, NodeState};
use serde_json::{Value, json};

use super::table::winner;
use crate::duration::millis;
use crate::readiness;

pub(super) fn render(view: &FleetView) -> String {
    let document = json!({
        "quorum": { "nodes": view.quorum.nodes(), "needed": view.quorum.size() },
        "reached": view.reached(),
        "readiness": readiness::json(&view.readiness),
        "node_set": view.node_set,
        "nodes": view.nodes.iter().map(|one| node(one, view.node_set)).collect::<Vec<_>>(),
        "locks": view.locks.iter().map(lock).collect::<Vec<_>>(),
        "periods": view.periods.as_deref().ok().map(crate::periods::json),
    });
    format!("{document:#}\n")
}

fn node(node: &NodeState, configured: u64) -> Value {
    let state = match (&node.identity, node.quarantined_for, node.standing) {
        (Err(_), _, _) => "unreached",
        (_, Some(_), _) => "quarantined",
        (_, _, MemoryStatus::Marked(_)) => "admitted",
        (_, _, MemoryStatus::Unmarked(_)) => "new",
        (_, _, MemoryStatus::Unguarded) => "unguarded",
        _ => "unknown",
    };
    json!({
        "address": &*node.address,
        "state": state,
        "node_set": node.node_set(),
        "is_of_another_set": node.is_of_another_set(configured),
        "quarantined_for_ms": node.quarantined_for.map(millis),
        "version": node.identity.as_ref().ok().and_then(|identity| identity.version.as_deref()),
        "clock_ahead_us": node.clock_ahead,
        "error": node.identity.as_ref().err().map(NodeError::to_string),
    })
}

fn lock(lock: &LockView) -> Value {
    let mut whole = summary(lock);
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

/// The holder of a lock, according to all nodes together.
pub(crate) fn summary(lock: &LockView) -> Value {
    let holding = lock.holder();
    let state = match &holding {
        Some(holding) if holding.is_revoked => "revoked",
        Some(_) => "held",
        None if !lock.is_held_by_nobody() => "unknown",
        None if lock.is_free() => "free",
        None => "undecided",
    };
    let permit = lock.name.permit();
    json!({
        // A name that is not UTF-8 is escaped here. `name_hex` has its bytes.
        "name": str::from_utf8(lock.name.as_bytes()).map_or_else(|_| lock.name.to_string(), str::to_owned),
        "name_hex": hex(lock.name.as_bytes()),
        "semaphore": permit.as_ref().map(|(semaphore, _)| semaphore.to_string()),
        "slot": permit.map(|(_, slot)| slot),
        "state": state,
        "leader": lock.leader().map(|leader| json!({
            "candidate": leader.candidate.as_str(),
            "epoch": leader.epoch.get(),
            "value": leader.value,
        })),
        "holder": holding.as_ref().and_then(|holding| holding.holder.as_ref()).map(holder),
        "held_for_ms": holding.as_ref().and_then(|holding| holding.held_for).map(millis),
        "remaining_ms": holding.as_ref().and_then(|holding| holding.remaining).map(millis),
        "token": holding.as_ref().and_then(|holding| holding.token).map(FencingToken::get),
        "votes": holding.as_ref().map_or(0, |holding| holding.votes),
        "shared": holding.as_ref().is_some_and(|holding| holding.readers > 0),
        "readers": lock.readers().iter().map(reader).collect::<Vec<_>>(),
        "waiters": lock.waiters(),
    })
}

fn reader(reader: &Holding) -> Value {
    json!({
        "state": if reader.is_revoked { "revoked" } else { "held" },
        "holder": reader.holder.as_ref().map(holder),
        "held_for_ms": reader.held_for.map(millis),
        "remaining_ms": reader.remaining.map(millis),
        "votes": reader.votes,
    })
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn holder(holder: &Holder) -> Value {
    json!({ "host": holder.host, "pid": holder.pid, "since_ms": holder.since, "text": holder.text })
}
