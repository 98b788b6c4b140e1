//! The cause of two holders. Two majorities share a node, so one holder never had a majority or has lost it.

use std::mem::discriminant;

use redlock_testkit::network::Value;

use super::quorum::Decisions;
use super::{Finding, elapsed, expiry, missing_key, nodes, stale_reply};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::Acquisition;
use crate::diagnosis::operation::{Effect, UNKNOWN};
use crate::diagnosis::ownership::{End, Loss, losses};
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::{Access, Status, Trace};

pub(super) fn find<'t>(trace: &'t Trace<'t>, holds: [Hold<'t>; 2], at: u64) -> Option<Finding> {
    let keys = holds.each_ref().map(|hold| trace.lock_key(hold));
    let acquisitions =
        [0, 1].map(|one| Some(Acquisition::find(trace, holds[one], keys[one].or(keys[1 - one])?)));
    let [Some(first), Some(second)] = acquisitions else { return None };
    // The layout of a shared lock differs from one library to the next.
    let is_exclusive = holds.iter().all(|hold| !hold.is_shared);
    let mut both = [&second, &first];
    both.sort_by_key(|one| (one.votes.granted, usize::MAX - one.votes.not_asked));
    if is_exclusive {
        let finding = both.iter().find_map(|one| too_few_grants(trace, one));
        if let Some(finding) = finding.or_else(|| different_keys(&first, &second)) {
            return Some(finding);
        }
    }
    let mut lost: Vec<_> = both.into_iter().filter_map(|one| Some((one, losses(trace, one, at)?))).collect();
    lost.sort_by_key(|(_, losses)| losses[0].at);
    let is_relevant = |losses: &[Loss<'_>]| is_exclusive || matches!(losses[0].end, End::FoundFree(_));
    lost.iter()
        .filter(|(_, losses)| is_relevant(losses))
        .find_map(|(holder, losses)| lost_key(trace, holder, losses, at))
}

fn too_few_grants<'t>(trace: &'t Trace<'t>, acquisition: &Acquisition<'t>) -> Option<Finding> {
    let Acquisition { hold, key, voters, attempt, votes, grants } = acquisition;
    let (client, timeline) = (hold.client, &trace.timeline);
    let since =
        attempt.iter().map(|access| access.sent).min().map_or(0, |sent| sent.saturating_sub(timeline.ttl));
    if grants.len() + votes.unknown >= acquisition.majority() || !trace.has_all_of(client, since) {
        return None;
    }
    let previous = timeline.hold_before(client, hold.entered).map_or(0, |hold| hold.entered);
    let own = || trace.between(previous, hold.entered).iter().filter(|access| access.client == client);
    let earlier = trace.between(if attempt.is_empty() { 0 } else { previous }, hold.entered);
    if earlier.iter().any(|access| access.client == client && access.operation.effect == Effect::Unknown) {
        return None;
    }
    if let Some(finding) = stale_reply::find(trace, acquisition) {
        return Some(finding);
    }
    if attempt.is_empty() {
        let text = format!("client {client} started work without an attempt to set {key}");
        return Some(Finding::new(CauseKind::NoAcquire, text, []));
    }
    if votes.granted >= acquisition.majority() {
        let is_release =
            |access: &&Access<'_>| access.key() == *key && access.operation.effect == Effect::Delete;
        let release = own().rfind(is_release)?;
        let text = format!(
            "client {client} released {key} {} before it started work",
            elapsed(release.sent, hold.entered)?
        );
        return Some(Finding::new(CauseKind::EarlyRelease, text, attempt.iter().copied().chain([release])));
    }
    let text = format!(
        "client {client} started work with {} of {voters} grants ({})",
        votes.granted,
        votes.others()
    );
    let text = match &Decisions::new(trace, acquisition).rules()[..] {
        [rule] if votes.not_asked == 0 => format!("{text}; the clients decide as if {rule}"),
        _ => text,
    };
    Some(Finding::new(CauseKind::TooFewGrants, text, attempt.iter().copied()))
}

fn different_keys<'t>(first: &Acquisition<'t>, second: &Acquisition<'t>) -> Option<Finding> {
    (first.key != second.key && !first.grants.is_empty() && !second.grants.is_empty()).then(|| {
        let text = format!(
            "the clients locked different keys: client {} set {}, and client {} set {}",
            first.hold.client, first.key, second.hold.client, second.key
        );
        Finding::new(CauseKind::DifferentKeys, text, first.grants.iter().chain(&second.grants).copied())
    })
}

fn lost_key<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    losses: &[Loss<'t>],
    at: u64,
) -> Option<Finding> {
    let fatal = losses[0];
    let by = |loss: &Loss<'t>| match loss.end {
        End::Expired(access) | End::Deleted(access) | End::Overwritten(access) | End::FoundFree(access) => {
            Some(access)
        }
        End::Unknown => None,
    };
    let culprit = by(&fatal)?;
    let alike = losses.iter().filter(|loss| discriminant(&loss.end) == discriminant(&fatal.end));
    let alike: Vec<_> =
        alike.filter(|loss| by(loss).is_some_and(|access| access.client == culprit.client)).collect();
    let place = nodes(alike.iter().map(|loss| loss.last_write.node));
    let mut finding = match fatal.end {
        End::Expired(access) if access.client == holder.hold.client => {
            return expiry::find(trace, holder, &fatal, at);
        }
        End::Expired(access) => shortened(holder, access, &place),
        End::Deleted(access) => deleted(trace, holder, access, &place),
        End::Overwritten(access) => overwritten(trace, holder, access, &place),
        End::FoundFree(access) => missing_key::find(trace, holder, access, &alike),
        End::Unknown => None,
    }?;
    finding.evidence.extend(
        alike.into_iter().filter_map(by).chain(holder.grants.iter().copied()).map(|access| access.index),
    );
    Some(finding)
}

fn shortened<'t>(holder: &Acquisition<'t>, access: &'t Access<'t>, place: &str) -> Option<Finding> {
    let (client, victim, key) = (access.client, holder.hold.client, holder.key);
    let text = format!(
        "client {client} changed the TTL of client {victim}'s key {key} on {place}, and the key expired"
    );
    // The holder's own TTL may have ended just as early.
    let ttl = |access: &Access<'_>| expiry::ttl(access).map(|ttl| access.executed().saturating_add(ttl));
    (ttl(access)? < ttl(holder.grants.first()?)?).then(|| Finding::new(CauseKind::TtlShortened, text, []))
}

/// The command of the same client on the same node and key that precedes an access.
fn preceding<'t>(
    trace: &'t Trace<'t>,
    access: &Access<'_>,
    test: impl Fn(&Access<'_>) -> bool,
) -> Option<&'t Access<'t>> {
    let is_same = |one: &Access<'_>| {
        one.client == access.client && one.node == access.node && one.key() == access.key()
    };
    trace.between(0, access.sent).iter().rfind(|one| one.index < access.index && is_same(one) && test(one))
}

pub(super) fn has_same_value(holder: &Acquisition<'_>, access: &Access<'_>) -> bool {
    // The excerpts of long or binary values can be equal by chance.
    let is_whole = |value: &&str| !value.ends_with(UNKNOWN) && !value.contains(char::REPLACEMENT_CHARACTER);
    access.operation.value.filter(is_whole).is_some_and(|value| Some(value) == holder.value())
}

pub(super) fn same_value(holder: &Acquisition<'_>, client: usize, consequence: &str) -> Finding {
    let (victim, value) = (holder.hold.client, holder.value().unwrap_or_default());
    let users = if client == victim {
        format!("two acquires of client {client}")
    } else {
        format!("clients {client} and {victim}")
    };
    let text = format!("{users} use the same value `{value}`, so {consequence}");
    Finding::new(CauseKind::SameValue, text, [])
}

fn deleted<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    delete: &'t Access<'t>,
    place: &str,
) -> Option<Finding> {
    let (client, victim, key, means) = (delete.client, holder.hold.client, holder.key, delete.means());
    if client == victim && holder.grants.iter().all(|grant| grant.sent < delete.sent) {
        let early = elapsed(delete.sent, holder.hold.ended)?;
        let text = format!(
            "client {client} deleted its key {key} on {place} while it still worked, {early} before its hold ended"
        );
        return Some(Finding::new(CauseKind::EarlyRelease, text, []));
    }
    let deletion = if client == victim {
        format!("arrived late and deleted the key {key} of its own next acquire on {place}")
    } else {
        format!("deleted client {victim}'s key {key} on {place}")
    };
    let read = preceding(trace, delete, |_| true).filter(|read| read.operation.effect == Effect::Read);
    let attempt = preceding(trace, delete, |access| access.is_acquire());
    let checks_owner = delete.operation.checks_owner;
    if client != victim
        && attempt.is_some_and(|attempt| has_same_value(holder, attempt))
        && (checks_owner || read.is_some())
    {
        return Some(same_value(
            holder,
            client,
            &format!("the owner check of client {client} passed, and it {deletion}"),
        ));
    }
    if checks_owner {
        let text = format!("client {client} used the same value twice, and its first release {deletion}");
        return (client == victim && has_same_value(holder, delete))
            .then(|| Finding::new(CauseKind::SameValue, text, []));
    }
    let own_value = attempt.and_then(|attempt| attempt.operation.value);
    if let Some(read) = read
        .filter(|read| matches!(read.result, Some(Value::Text(value)) if Some(value.as_str()) == own_value))
    {
        let gap = elapsed(read.executed(), delete.executed())?;
        let text = format!(
            "client {client} checked the owner with {}, and {gap} later its separate {means} {deletion}",
            read.means()
        );
        return Some(Finding::new(CauseKind::CheckThenDelete, text, [read]));
    }
    let last_hold = trace.timeline.hold_before(client, delete.sent);
    if let Some(attempt) = attempt
        .filter(|one| one.status == Status::Refused && last_hold.is_none_or(|hold| hold.ended < one.sent))
    {
        let text = format!(
            "client {client} cleaned up a failed attempt with {means} and no owner check, which {deletion}"
        );
        return Some(Finding::new(CauseKind::DeleteAfterFailedAttempt, text, [attempt]));
    }
    let text = format!("client {client} released with {means} and no owner check, which {deletion}");
    Some(Finding::new(CauseKind::DeleteWithoutCheck, text, []))
}

fn overwritten<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    set: &'t Access<'t>,
    place: &str,
) -> Option<Finding> {
    let (client, victim, key) = (set.client, holder.hold.client, holder.key);
    let command = if set.is_script() { "SET in a script" } else { &set.command.name };
    let effect = if client == victim {
        format!("overwrote its own key {key} from another acquire on {place}")
    } else {
        format!("overwrote client {victim}'s key {key} on {place}")
    };
    if trace
        .timeline
        .hold_before(client, set.sent)
        .is_some_and(|hold| client != victim && hold.ended > set.sent)
    {
        let text = format!("client {client} renewed with {command} and no owner check, which {effect}");
        return Some(Finding::new(CauseKind::RenewalOverwrites, text, []));
    }
    let Some(read) = preceding(trace, set, |_| true).filter(|read| read.operation.effect == Effect::Read)
    else {
        let text = format!("client {client} acquired with {command} without NX, which {effect}");
        return Some(Finding::new(CauseKind::SetWithoutNx, text, []));
    };
    let is_free = matches!(read.result, Some(Value::Nil | Value::Integer(0 | -2)));
    let (gap, state) = (elapsed(read.executed(), set.executed())?, if is_free { "free" } else { "set" });
    let text = format!(
        "client {client} found the key {state} with {}, and {gap} later its separate {command} without NX {effect}",
        read.means()
    );
    Some(Finding::new(CauseKind::CheckThenSet, text, [read]))
}
