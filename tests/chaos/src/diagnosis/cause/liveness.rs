//! The reason why no client entered after the faults.

use std::collections::BTreeSet;

use redlock_testkit::network::Value;

use super::{Finding, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{applied, rounds};
use crate::diagnosis::keys::Key;
use crate::diagnosis::operation::{Effect, Ttl};
use crate::diagnosis::trace::{self, Access, Status, Trace};
use crate::fault::FaultKind;
use crate::history::Target;
use crate::oracle::Violation;
use crate::text::between;

pub(super) fn find<'t>(trace: &'t Trace<'t>, violation: &Violation, keys: &[Key]) -> Option<Finding> {
    let (timeline, repaired) = (&trace.timeline, violation.span.0);
    // The first half of the wait may still show the effects of the faults.
    let recent = trace.between(repaired.midpoint(timeline.end), u64::MAX);
    let mut finding = blocked(trace, violation, recent, keys)
        .or_else(|| silent(trace, recent, repaired))
        .or_else(|| failing(recent))
        .or_else(|| without_entry(trace, recent))
        .unwrap_or_default();
    if let Some(last) = timeline.holds.last() {
        let (entered, wait) = (timeline.time(last.entered), between(repaired, timeline.end));
        finding.notes.push(format!(
            "client {} was the last to get the lock, at {entered}; the tool waited for {wait} after the faults",
            last.client
        ));
    }
    Some(finding)
}

fn blocked<'t>(
    trace: &'t Trace<'t>,
    violation: &Violation,
    recent: &'t [Access<'t>],
    keys: &[Key],
) -> Option<Finding> {
    let is_of = |one: &Key, key: trace::Key<'_>| one.name == key.name && one.database == key.database;
    // A counter also has no TTL, but it refuses nobody. Its key is longer than that of its lock.
    let refuses = |access: &&Access<'_>| match access.operation.effect {
        Effect::Create(_) => access.status == Status::Refused,
        Effect::Read => !recent.iter().any(Access::is_acquire),
        Effect::Unknown if violation.blocked_lock.is_some() => {
            keys.iter().all(|one| access.operation.key.len() <= one.name.len())
        }
        _ => false,
    };
    let key = recent
        .iter()
        .rev()
        .take(100)
        .filter(refuses)
        .map(Access::key)
        .find(|&key| keys.iter().any(|one| is_of(one, key)))?;
    let (voters, max_ttl) = (trace.voters(key), trace.timeline.run.max_ttl_millis);
    let matching = |test: &dyn Fn(&Key) -> bool| {
        let found: Vec<_> = keys.iter().filter(|one| is_of(one, key) && test(one)).collect();
        (2 * found.len() >= voters).then_some(found)
    };
    let place = |found: &[&Key]| nodes(found.iter().map(|one| one.node));
    if let Some(found) = matching(&|one| one.ttl_millis.is_none()) {
        let (origin, evidence) = origin(trace, key, found[0]);
        return Some(Finding::new(
            CauseKind::NoTtl,
            format!("the key {key} has no TTL on {}{origin}", place(&found)),
            evidence,
        ));
    }
    if let Some(found) = matching(&|one| one.ttl_millis.is_none_or(|ttl| ttl > max_ttl)) {
        let (origin, evidence) = origin(trace, key, found[0]);
        let left = between(0, found.iter().filter_map(|one| one.ttl_millis).min()?.saturating_mul(1_000_000));
        let text = format!("the key {key} expires only in {left} on {}{origin}", place(&found));
        return Some(Finding::new(CauseKind::LongTtl, text, evidence));
    }
    let found = matching(&|_| true)?;
    let on_key = || recent.iter().filter(|access| access.key() == key && access.status == Status::Applied);
    let renewal = on_key().rfind(|access| matches!(access.operation.effect, Effect::Expire(_)))?;
    let (client, place) = (renewal.client, place(&found));
    let is_waiting = recent.iter().any(|one| one.client == client && one.key() == key && one.is_acquire());
    let text = if on_key().any(Access::is_acquire) {
        return None;
    } else if is_waiting && !renewal.operation.checks_owner {
        format!(
            "the key {key} never expires on {place}, because waiting clients renew it with {} and no owner check",
            renewal.means()
        )
    } else {
        format!("client {client} keeps renewing {key} on {place} outside any hold, and never releases it")
    };
    Some(Finding::new(CauseKind::KeptAlive, text, [renewal]))
}

/// Describes the command that set a key, and why the key was not released.
fn origin<'t>(trace: &'t Trace<'t>, key: trace::Key<'_>, found: &Key) -> (String, Vec<&'t Access<'t>>) {
    let on_node = || trace.accesses.iter().filter(|access| access.node == found.node && access.key() == key);
    let has_value =
        |access: &Access<'_>| found.value.is_none() || access.operation.value == found.value.as_deref();
    let Some(set) = on_node().rfind(|access| access.is_grant() && has_value(access)) else {
        return Default::default();
    };
    let (client, timeline) = (set.client, &trace.timeline);
    let later = || on_node().filter(|access| access.client == client && access.index > set.index);
    let next_attempt = later().find(|access| access.is_acquire()).map_or(u64::MAX, |access| access.sent);
    let later = || later().take_while(|access| access.sent < next_attempt);
    let expiry = later()
        .filter(|one| one.operation.ttl().is_some() && one.status == Status::Applied)
        .last()
        .unwrap_or(set);
    let words = &expiry.command.arguments;
    let option =
        words.iter().position(|word| ["EX", "PX"].iter().any(|name| word.eq_ignore_ascii_case(name)));
    let how = match (expiry.operation.ttl(), option.filter(|_| !expiry.is_script())) {
        (Some(Ttl::None), _) => format!("with {} and no expiry", expiry.means()),
        (_, Some(index)) => {
            format!("with `{}`", words[index..].iter().take(2).cloned().collect::<Vec<_>>().join(" "))
        }
        (Some(Ttl::Nanos(ttl)), None) => format!("with a TTL of {} by {}", between(0, ttl), expiry.means()),
        _ => format!("with {}", expiry.means()),
    };
    let is_killed = timeline.faults.iter().any(|fault| {
        fault.kind == FaultKind::ClientKill
            && fault.target == Target::Client(client)
            && fault.overlaps(set.sent, next_attempt)
    });
    let release = later().find(|access| access.operation.effect == Effect::Delete);
    let end = match release.map(|release| release.status) {
        Some(Status::Refused) => "its release was refused",
        Some(Status::Error) => "its release failed with an error",
        Some(Status::NoReply) => "its release got no reply",
        Some(_) => "the key outlived its release",
        None if is_killed => "was killed before its release",
        None if later().any(|access| access.operation.effect == Effect::Unknown) => "it is still there",
        None => "no release reached the node",
    };
    let text = format!(": client {client} set it at {} {how}, and {end}", timeline.time(set.sent));
    (text, [set, expiry].into_iter().chain(release).collect())
}

fn silent<'t>(trace: &'t Trace<'t>, recent: &[Access<'_>], repaired: u64) -> Option<Finding> {
    let last = trace
        .exchanges
        .last()
        .filter(|last| recent.is_empty() && last.sent < repaired.midpoint(trace.timeline.end))?;
    let text = format!("no client sent a command after {}", trace.timeline.time(last.sent));
    let is_unanswered = |client| {
        trace.exchanges.iter().rfind(|one| one.client == client).is_some_and(|one| one.delivered.is_none())
    };
    let waiting = (0..trace.timeline.run.clients).filter(|&client| is_unanswered(client));
    let notes = waiting.map(|client| format!("the last command of client {client} got no reply")).collect();
    Some(Finding { notes, ..Finding::new(CauseKind::NoCommands, text, []) })
}

fn failing<'t>(recent: &'t [Access<'t>]) -> Option<Finding> {
    let failed: BTreeSet<_> =
        recent.iter().filter(|one| one.status == Status::Error).map(|one| one.node).collect();
    let all: BTreeSet<_> = recent.iter().map(|access| access.node).collect();
    let last = recent.iter().rfind(|access| access.status == Status::Error)?;
    let Some(Value::Error(error)) = last.result else { return None };
    let is_same = |access: &&Access<'_>| {
        access.command.name == last.command.name && access.command.script == last.command.script
    };
    let always_fails = |node: &usize| {
        recent
            .iter()
            .filter(is_same)
            .all(|one| one.node != *node || one.status == Status::Error || one.reply.is_none())
    };
    let failed: Vec<_> = failed.into_iter().filter(always_fails).collect();
    (2 * failed.len() >= all.len()).then(|| {
        let text = format!("every {} fails on {} with `{error}`", last.command.name, nodes(failed));
        Finding::new(CauseKind::ErrorReplies, text, [last])
    })
}

fn without_entry<'t>(trace: &'t Trace<'t>, recent: &'t [Access<'t>]) -> Option<Finding> {
    let last = recent.iter().rfind(|access| access.operation.sets_key())?;
    let (key, voters) = (last.key(), trace.voters(last.key()));
    let attempts = |client| {
        rounds(recent.iter().filter(|one| one.client == client && one.key() == key && one.is_acquire()))
    };
    let all: Vec<_> = (0..trace.timeline.run.clients).flat_map(attempts).collect();
    let widest = all.iter().max_by_key(|round| round.len())?;
    if 2 * widest.len() <= voters {
        let text = format!(
            "no client asks more than {} of {voters} nodes for {key}, although all nodes are back",
            widest.len()
        );
        return Some(Finding::new(CauseKind::TooFewNodes, text, widest.iter().copied()));
    }
    let best = all.iter().max_by_key(|round| applied(round).len())?;
    let (client, grants) = (best[0].client, applied(best).len());
    let text = format!("client {client} got {grants} of {voters} grants for {key}, but did not start work");
    (2 * grants > voters).then(|| Finding::new(CauseKind::GrantsUnused, text, best.iter().copied()))
}
