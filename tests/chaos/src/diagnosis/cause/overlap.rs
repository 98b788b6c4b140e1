//! The cause of two holders. Two majorities share a node, so one holder never had a majority or has
//! lost it.

use std::cmp::Reverse;
use std::mem::discriminant;

use redlock_testkit::network::Value;

use super::quorum::Decisions;
use super::{Finding, elapsed, expiry, missing_key, nodes, stale_reply};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, first_sent};
use crate::diagnosis::operation::{Effect, UNKNOWN};
use crate::diagnosis::ownership::{End, Loss, losses};
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::{Access, Status, Trace};

pub(super) fn find<'t>(trace: &'t Trace<'t>, [first, second]: [Hold<'t>; 2], at: u64) -> Option<Finding> {
    // A client that never set a key is measured by the key of the other one.
    let first_key = trace.lock_key(&first);
    let second_key = trace.lock_key(&second);
    let first = Acquisition::find(trace, first, first_key.or(second_key)?);
    let second = Acquisition::find(trace, second, second_key.or(first_key)?);

    // The holder with the fewest grants is the first suspect.
    let mut holders = [&second, &first];
    holders.sort_by_key(|holder| (holder.votes.granted, Reverse(holder.votes.not_asked)));

    // The layout of a shared lock differs from one library to the next.
    let is_exclusive = !first.hold.is_shared && !second.hold.is_shared;
    if is_exclusive {
        if let Some(finding) = holders.iter().find_map(|holder| without_majority(trace, holder)) {
            return Some(finding);
        }
        if let Some(finding) = different_keys(&first, &second) {
            return Some(finding);
        }
    }

    let mut lost_majorities = Vec::new();
    for holder in holders {
        let Some(losses) = losses(trace, holder, at) else { continue };
        if is_exclusive || matches!(losses[0].end, End::FoundFree(_)) {
            lost_majorities.push((holder, losses));
        }
    }

    // The later loss may be a consequence of the earlier one.
    lost_majorities.sort_by_key(|(_, losses)| losses[0].at);
    lost_majorities.iter().find_map(|(holder, losses)| lost_key(trace, holder, losses, at))
}

/// A holder that had no majority when it entered.
fn without_majority<'t>(trace: &'t Trace<'t>, holder: &Acquisition<'t>) -> Option<Finding> {
    if !holder.lacks_majority() || may_have_hidden_grants(trace, holder) {
        return None;
    }

    if let Some(finding) = stale_reply::find(trace, holder) {
        return Some(finding);
    }

    if holder.attempt.is_empty() {
        if may_have_lost_attempt(trace, &holder.hold) {
            return None;
        }

        let text =
            format!("client {} started work without an attempt to set {}", holder.hold.client, holder.key);
        return Some(Finding::new(CauseKind::NoAcquire, text, []));
    }

    if holder.votes.granted >= holder.majority() {
        return released_before_entry(trace, holder);
    }

    Some(too_few_grants(trace, holder))
}

/// Whether a dropped command, or one with an unknown effect, can have acquired the lock.
fn may_have_hidden_grants(trace: &Trace<'_>, holder: &Acquisition<'_>) -> bool {
    let hold = &holder.hold;
    let asked_at = first_sent(&holder.attempt).unwrap_or(0);
    if !trace.has_all_of(hold.client, asked_at.saturating_sub(trace.timeline.ttl)) {
        return true;
    }

    let since = if holder.attempt.is_empty() { 0 } else { trace.timeline.previous_entry(hold) };
    trace.sent_by(hold.client, since, hold.entered).any(|access| access.operation.effect == Effect::Unknown)
}

/// Whether faults may have kept a whole attempt from the proxies.
fn may_have_lost_attempt(trace: &Trace<'_>, hold: &Hold<'_>) -> bool {
    let timeline = &trace.timeline;
    let since = hold.entered.saturating_sub(timeline.ttl / 2);

    (0..timeline.run.nodes.len())
        .all(|node| timeline.may_be_unreachable(hold.client, node, since, hold.entered))
}

fn released_before_entry<'t>(trace: &'t Trace<'t>, holder: &Acquisition<'t>) -> Option<Finding> {
    let hold = &holder.hold;
    let since = trace.timeline.previous_entry(hold);
    let release =
        trace.on_key(hold.client, holder.key, since, hold.entered).rfind(|access| access.is_delete())?;

    let early = elapsed(release.sent, hold.entered)?;
    let text = format!("client {} released {} {early} before it started work", hold.client, holder.key);
    Some(Finding::new(CauseKind::EarlyRelease, text, holder.attempt.iter().copied().chain([release])))
}

fn too_few_grants(trace: &Trace<'_>, holder: &Acquisition<'_>) -> Finding {
    let mut text = format!(
        "client {} started work with {} of {} grants ({})",
        holder.hold.client,
        holder.votes.granted,
        holder.voters,
        holder.votes.others()
    );

    // A way to count is named only if no other one fits as well.
    if holder.votes.not_asked == 0
        && let [rule] = &Decisions::new(trace, holder).best_rules()[..]
    {
        text += &format!("; the clients decide as if {rule}");
    }

    Finding::new(CauseKind::TooFewGrants, text, holder.attempt.iter().copied())
}

fn different_keys<'t>(first: &Acquisition<'t>, second: &Acquisition<'t>) -> Option<Finding> {
    if first.key == second.key || first.grants.is_empty() || second.grants.is_empty() {
        return None;
    }

    let text = format!(
        "the clients locked different keys: client {} set {}, and client {} set {}",
        first.hold.client, first.key, second.hold.client, second.key
    );
    Some(Finding::new(CauseKind::DifferentKeys, text, first.grants.iter().chain(&second.grants).copied()))
}

/// A holder that lost its majority. The first of the `losses` ended it.
fn lost_key<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    losses: &[Loss<'t>],
    at: u64,
) -> Option<Finding> {
    let fatal = &losses[0];
    let alike: Vec<_> = losses.iter().filter(|loss| is_alike(loss.end, fatal.end)).collect();
    let place = nodes(alike.iter().map(|loss| loss.last_write.node));

    let mut finding = match fatal.end {
        End::Expired(access) if access.client == holder.hold.client => {
            return expiry::find(trace, holder, fatal, at);
        }
        End::Expired(access) => shortened(holder, access, &place)?,
        End::Deleted(access) => deleted(trace, holder, access, &place)?,
        End::Overwritten(access) => overwritten(trace, holder, access, &place)?,
        End::FoundFree(access) => missing_key::find(trace, holder, access, &alike)?,
        End::Unknown => return None,
    };

    finding.add_evidence(alike.iter().filter_map(|loss| loss.end.access()));
    finding.add_evidence(holder.grants.iter().copied());
    Some(finding)
}

/// Whether the same client ended two keys in the same way.
fn is_alike<'t>(end: End<'t>, other: End<'t>) -> bool {
    let Some(access) = end.access() else { return false };
    let Some(other_access) = other.access() else { return false };

    discriminant(&end) == discriminant(&other) && access.client == other_access.client
}

fn shortened(holder: &Acquisition<'_>, access: &Access<'_>, place: &str) -> Option<Finding> {
    // The holder's own TTL may have ended just as early.
    let own_expiry = holder.grants.first()?.expires_at()?;
    if access.expires_at()? >= own_expiry {
        return None;
    }

    let text = format!(
        "client {} changed the TTL of client {}'s key {} on {place}, and the key expired",
        access.client, holder.hold.client, holder.key
    );
    Some(Finding::new(CauseKind::TtlShortened, text, []))
}

/// The earlier commands of the same client on the same node and key. The latest comes first.
fn preceding<'t>(trace: &'t Trace<'t>, access: &'t Access<'t>) -> impl Iterator<Item = &'t Access<'t>> {
    trace
        .on_node(access.node, access.key(), 0, access.sent)
        .filter(|earlier| earlier.client == access.client && earlier.index < access.index)
        .rev()
}

/// The command just before a write, if that is a read.
fn preceding_read<'t>(trace: &'t Trace<'t>, write: &'t Access<'t>) -> Option<&'t Access<'t>> {
    preceding(trace, write).next().filter(|access| access.operation.effect == Effect::Read)
}

fn preceding_attempt<'t>(trace: &'t Trace<'t>, write: &'t Access<'t>) -> Option<&'t Access<'t>> {
    preceding(trace, write).find(|access| access.is_acquire())
}

pub(super) fn has_same_value(holder: &Acquisition<'_>, access: &Access<'_>) -> bool {
    let Some(value) = access.operation.value else { return false };

    // The excerpts of long or binary values can be equal by chance.
    if value.ends_with(UNKNOWN) || value.contains(char::REPLACEMENT_CHARACTER) {
        return false;
    }

    holder.value() == Some(value)
}

pub(super) fn same_value(holder: &Acquisition<'_>, client: usize, consequence: &str) -> Finding {
    let victim = holder.hold.client;
    let users = if client == victim {
        format!("two acquires of client {client}")
    } else {
        format!("clients {client} and {victim}")
    };

    let value = holder.value().unwrap_or_default();
    let text = format!("{users} use the same value `{value}`, so {consequence}");
    Finding::new(CauseKind::SameValue, text, [])
}

fn deleted<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    delete: &'t Access<'t>,
    place: &str,
) -> Option<Finding> {
    let client = delete.client;
    if client == holder.hold.client {
        return deleted_by_holder(trace, holder, delete, place);
    }

    let deletion = format!("deleted client {}'s key {} on {place}", holder.hold.client, holder.key);
    let has_check = delete.operation.checks_owner || preceding_read(trace, delete).is_some();
    if has_check && preceding_attempt(trace, delete).is_some_and(|attempt| has_same_value(holder, attempt)) {
        let consequence = format!("the owner check of client {client} passed, and it {deletion}");
        return Some(same_value(holder, client, &consequence));
    }

    unchecked_delete(trace, delete, &deletion)
}

fn deleted_by_holder<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    delete: &'t Access<'t>,
    place: &str,
) -> Option<Finding> {
    let client = delete.client;
    let key = holder.key;

    let releases_this_hold = holder.grants.iter().all(|grant| grant.sent < delete.sent);
    if releases_this_hold {
        let early = elapsed(delete.sent, holder.hold.ended)?;
        let text = format!(
            "client {client} deleted its key {key} on {place} while it still worked, {early} before its \
             hold ended"
        );
        return Some(Finding::new(CauseKind::EarlyRelease, text, []));
    }

    let deletion = format!("arrived late and deleted the key {key} of its own next acquire on {place}");
    if delete.operation.checks_owner && has_same_value(holder, delete) {
        let text = format!("client {client} used the same value twice, and its first release {deletion}");
        return Some(Finding::new(CauseKind::SameValue, text, []));
    }

    unchecked_delete(trace, delete, &deletion)
}

/// A delete that does not check the owner in the same step. `deletion` is its effect in words.
fn unchecked_delete<'t>(trace: &'t Trace<'t>, delete: &'t Access<'t>, deletion: &str) -> Option<Finding> {
    if delete.operation.checks_owner {
        return None;
    }

    let client = delete.client;
    let command = delete.command_name();
    let attempt = preceding_attempt(trace, delete);
    let own_value = attempt.and_then(|attempt| attempt.operation.value);

    if let Some(read) = preceding_read(trace, delete)
        && let Some(Value::Text(value)) = read.result
        && own_value == Some(value.as_str())
    {
        let gap = elapsed(read.executed(), delete.executed())?;
        let text = format!(
            "client {client} checked the owner with {}, and {gap} later its separate {command} {deletion}",
            read.command_name()
        );
        return Some(Finding::new(CauseKind::CheckThenDelete, text, [read]));
    }

    if let Some(attempt) = attempt
        && attempt.status == Status::Refused
        && !trace.timeline.worked_between(client, attempt.sent, delete.sent)
    {
        let text = format!(
            "client {client} cleaned up a failed attempt with {command} and no owner check, which {deletion}"
        );
        return Some(Finding::new(CauseKind::DeleteAfterFailedAttempt, text, [attempt]));
    }

    let text = format!("client {client} released with {command} and no owner check, which {deletion}");
    Some(Finding::new(CauseKind::DeleteWithoutCheck, text, []))
}

fn overwritten<'t>(
    trace: &'t Trace<'t>,
    holder: &Acquisition<'t>,
    set: &'t Access<'t>,
    place: &str,
) -> Option<Finding> {
    let client = set.client;
    let victim = holder.hold.client;
    let key = holder.key;
    let command = if set.is_script() { "SET in a script" } else { &set.command.name };
    let effect = if client == victim {
        format!("overwrote its own key {key} from another acquire on {place}")
    } else {
        format!("overwrote client {victim}'s key {key} on {place}")
    };

    if client != victim && trace.timeline.is_working(client, set.sent) {
        let text = format!("client {client} renewed with {command} and no owner check, which {effect}");
        return Some(Finding::new(CauseKind::RenewalOverwrites, text, []));
    }

    let Some(read) = preceding_read(trace, set) else {
        let text = format!("client {client} acquired with {command} without NX, which {effect}");
        return Some(Finding::new(CauseKind::SetWithoutNx, text, []));
    };

    // These are the replies of `GET`, `EXISTS` and `TTL` for a missing key.
    let is_free = matches!(read.result, Some(Value::Nil | Value::Integer(0 | -2)));
    let state = if is_free { "free" } else { "set" };

    let gap = elapsed(read.executed(), set.executed())?;
    let text = format!(
        "client {client} found the key {state} with {}, and {gap} later its separate {command} without NX \
         {effect}",
        read.command_name()
    );
    Some(Finding::new(CauseKind::CheckThenSet, text, [read]))
}
