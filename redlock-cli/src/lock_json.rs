//! Locks and holders as JSON, for `status` and `list`. Keys are never renamed or removed.

use redlock::{FencingToken, HoldReason, Holder, Holding, LockView};
use serde_json::{Value, json};

use crate::duration::millis;
use crate::source::LockSource;

/// The holder of a lock, according to all nodes together.
pub(crate) fn summary(lock: &LockView, source: &LockSource) -> Value {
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
        "name_hex": hex::encode(lock.name.as_bytes()),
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
        "reason": holding.as_ref().map(|holding| reason(holding, source)),
        "votes": holding.as_ref().map_or(0, |holding| holding.votes),
        "shared": holding.as_ref().is_some_and(|holding| holding.readers > 0),
        "readers": lock.readers().iter().map(|one| reader(one, source)).collect::<Vec<_>>(),
        "waiters": lock.waiters(),
    })
}

fn reader(reader: &Holding, source: &LockSource) -> Value {
    json!({
        "state": if reader.is_revoked { "revoked" } else { "held" },
        "holder": reader.holder.as_ref().map(holder),
        "held_for_ms": reader.held_for.map(millis),
        "remaining_ms": reader.remaining.map(millis),
        "reason": reason(reader, source),
        "votes": reader.votes,
    })
}

fn reason(holding: &Holding, source: &LockSource) -> Value {
    let (code, silence, former) = match &holding.reason {
        HoldReason::AbandonedStep => ("abandoned_step", None, None),
        HoldReason::NotRenewed { since, .. } => ("not_renewed", Some(*since), None),
        HoldReason::TakeoverDelay { since, .. } => ("takeover_delay", Some(*since), None),
        HoldReason::Revoked { holder, .. } => ("revoked", None, holder.as_deref()),
        _ => ("live", None, None),
    };
    json!({
        "code": code,
        "why": source.explain(holding),
        "not_renewed_for_ms": silence.map(millis),
        "revoked_holder": former.map(holder),
    })
}

pub(crate) fn holder(holder: &Holder) -> Value {
    json!({ "host": holder.host, "pid": holder.pid, "since_ms": holder.since, "text": holder.text })
}
