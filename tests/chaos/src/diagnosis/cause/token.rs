//! The cause of a fencing token that did not increase.

use redlock_testkit::network::Value;

use super::{Finding, nodes, overlap};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, first_sent, rounds};
use crate::diagnosis::operation::{Effect, Ttl};
use crate::diagnosis::ownership::{End, losses};
use crate::diagnosis::timeline::Hold;
use crate::diagnosis::trace::{Access, Status, Trace};
use crate::history::Target;
use crate::text::between;

/// The origin of a hold's token.
struct Source<'t> {
    hold: Hold<'t>,
    token: u64,
    /// The command that returned the token, or the number before it.
    access: &'t Access<'t>,
    /// The same command on all nodes.
    round: Round<'t>,
}

impl<'t> Source<'t> {
    fn find(trace: &'t Trace<'t>, hold: Hold<'t>) -> Option<Self> {
        let token = hold.token?;

        // A client that only reads the counter may add 1 by itself.
        Self::with_reply(trace, hold, Effect::Increment, token)
            .or_else(|| Self::with_reply(trace, hold, Effect::Read, token))
            .or_else(|| Self::with_reply(trace, hold, Effect::Read, token.checked_sub(1)?))
    }

    /// The last command with this effect and this reply, between the client's previous entry and
    /// this one.
    fn with_reply(trace: &'t Trace<'t>, hold: Hold<'t>, effect: Effect, reply: u64) -> Option<Self> {
        let token = hold.token?;
        let accesses = trace.sent_by(hold.client, trace.timeline.previous_entry(&hold), hold.entered);
        let rounds = rounds(accesses.filter(|access| access.operation.effect == effect));

        for round in rounds.into_iter().rev() {
            if let Some(&access) = round.iter().find(|access| number(access) == Some(reply)) {
                return Some(Self { hold, token, access, round });
            }
        }

        None
    }
}

pub(super) fn find<'t>(trace: &'t Trace<'t>, earlier: Hold<'t>, later: Hold<'t>) -> Option<Finding> {
    let Some(source) = Source::find(trace, later) else { return without_source(trace, later) };
    let previous = Source::find(trace, earlier);

    let finding = wrong_time(trace, &source, earlier)
        .or_else(|| counter_reset(trace, &source, previous.as_ref()?))
        .or_else(|| not_highest(&source, earlier))
        .or_else(|| counters_differ(trace, &source, previous.as_ref()?))
        .or_else(|| not_incremented(&source));

    if let Some(mut finding) = finding {
        finding.add_evidence([source.access]);
        finding.add_evidence(previous.map(|previous| previous.access));
        return Some(finding);
    }

    // Two holders at once take their tokens in any order.
    if earlier.ended > later.entered {
        return overlap::find(trace, [earlier, later], later.entered);
    }

    None
}

fn number(access: &Access<'_>) -> Option<u64> {
    match access.result? {
        Value::Integer(number) => u64::try_from(*number).ok(),
        Value::Text(text) => text.parse().ok(),
        _ => None,
    }
}

fn without_source(trace: &Trace<'_>, hold: Hold<'_>) -> Option<Finding> {
    let client = hold.client;
    let token = hold.token?;

    let accesses: Vec<_> = trace.sent_by(client, 0, hold.entered).collect();
    if accesses.is_empty() || accesses.iter().any(|access| may_return_counter(access)) {
        return None;
    }

    // The token may come from the clock of a node.
    if trace.exchanges.iter().any(|exchange| exchange.command.name == "TIME") {
        return None;
    }

    let text = format!(
        "client {client} did not get token {token} from Redis: it never read or incremented a counter"
    );
    Some(Finding::new(CauseKind::TokenNotFromRedis, text, []))
}

fn may_return_counter(access: &Access<'_>) -> bool {
    if matches!(access.operation.effect, Effect::Increment | Effect::Unknown) {
        return true;
    }

    // The replies 0 and 1 usually mean failure and success.
    let is_array = access.reply.as_ref().is_some_and(|reply| reply.is_aggregate);
    is_array || number(access).is_some_and(|number| number > 1)
}

/// A token that was taken before the lock, or used after its expiry.
fn wrong_time<'t>(trace: &'t Trace<'t>, source: &Source<'t>, earlier: Hold<'t>) -> Option<Finding> {
    let key = trace.lock_key(&source.hold)?;
    let acquisition = Acquisition::find(trace, source.hold, key);
    let asked_at = first_sent(&acquisition.grants)?;
    let taken_at = source.access.executed();

    let client = source.hold.client;
    let token = source.token;
    let other = if earlier.client == client {
        "another of its tasks".to_owned()
    } else {
        format!("client {}", earlier.client)
    };

    if taken_at < asked_at && taken_at < earlier.entered {
        let gap = between(taken_at, asked_at);
        let text = format!(
            "client {client} took token {token} before it asked for the lock, and {other} held the lock in \
             between ({gap})"
        );
        return Some(Finding::new(CauseKind::TokenBeforeLock, text, acquisition.grants));
    }

    let fatal = losses(trace, &acquisition, earlier.entered)?[0];
    if !matches!(fatal.end, End::Expired(_)) || fatal.at >= source.hold.entered {
        return None;
    }

    let late = between(fatal.at, source.hold.entered);
    let text = format!(
        "client {client} started work {late} after its key had expired, with token {token}, and {other} \
         held the lock in between"
    );
    Some(Finding::new(CauseKind::TokenAfterExpiry, text, acquisition.grants))
}

/// A counter that went back on one node.
fn counter_reset<'t>(trace: &'t Trace<'t>, source: &Source<'t>, previous: &Source<'t>) -> Option<Finding> {
    let counter = source.access.key();

    let mut resets = Vec::new();
    for &new in &source.round {
        if let Some(&old) = previous.round.iter().find(|old| old.node == new.node && old.key() == counter)
            && went_back(old, new)
        {
            resets.push((old, new));
        }
    }

    let &(old, new) = resets.first()?;
    let place = nodes(resets.iter().map(|(_, new)| new.node));
    let mut text =
        format!("the token counter {counter} returned {} after {} on {place}", number(new)?, number(old)?);

    let write = resetting_write(trace, old, new);
    let mut faults = trace.timeline.faults_of(Target::Node(new.node), old.sent, new.executed());
    if let Some(fault) = faults.rfind(|fault| fault.kind.loses_data()) {
        text += &format!(", after the fault `{}`", fault.kind);
    } else if let Some(write) = write {
        text += &format!(", {}", describe_reset(write, new.executed()));
    }

    Some(Finding::new(CauseKind::CounterReset, text, write))
}

fn went_back(old: &Access<'_>, new: &Access<'_>) -> bool {
    let Some(old_number) = number(old) else { return false };
    let Some(new_number) = number(new) else { return false };
    if old.executed() >= new.executed() {
        return false;
    }

    // A read may return the same number again, but an increment must not.
    match new.operation.effect {
        Effect::Increment => new_number <= old_number,
        _ => new_number < old_number,
    }
}

/// The last write that removed a counter between two of its replies, or else the last one that
/// overwrote it.
fn resetting_write<'t>(trace: &'t Trace<'t>, old: &Access<'_>, new: &Access<'_>) -> Option<&'t Access<'t>> {
    let writes: Vec<_> = trace
        .on_node(old.node, old.key(), old.sent, new.executed())
        .filter(|access| access.status == Status::Applied && access.index != new.index)
        .collect();

    let removal = writes.iter().rfind(|write| write.is_delete() || may_have_expired(write, new.executed()));
    let overwrite = writes.iter().rfind(|write| matches!(write.operation.effect, Effect::Overwrite(_)));
    removal.or(overwrite).copied()
}

/// Whether nine tenths of a write's TTL have passed. The rest allows for the error of the measured
/// times.
fn may_have_expired(write: &Access<'_>, now: u64) -> bool {
    let Some(ttl) = write.operation.ttl_nanos() else { return false };
    write.executed().saturating_add(ttl / 10 * 9) <= now
}

fn describe_reset(write: &Access<'_>, now: u64) -> String {
    let client = write.client;

    match write.operation.ttl() {
        Some(Ttl::Nanos(ttl)) if may_have_expired(write, now) => {
            format!("because client {client} had given it a TTL of {}", between(0, ttl))
        }
        Some(_) => format!("after client {client} had overwritten it"),
        None => format!("because client {client} had deleted it"),
    }
}

/// A client that ignored a reply with which its token would have been in order.
fn not_highest(source: &Source<'_>, earlier: Hold<'_>) -> Option<Finding> {
    let received =
        source.round.iter().filter(|access| access.delivered.is_some_and(|at| at < source.hold.entered));
    let highest = received.filter_map(|access| number(access)).max()?;
    if highest <= source.token || highest <= earlier.token? {
        return None;
    }

    let text = format!(
        "client {} took token {}, although another node had returned {highest} for {}",
        source.hold.client,
        source.token,
        source.access.key()
    );
    Some(Finding::new(CauseKind::TokenNotHighest, text, []))
}

fn not_incremented(source: &Source<'_>) -> Option<Finding> {
    if source.access.operation.effect != Effect::Read {
        return None;
    }

    let text = format!(
        "client {} derived token {} from a read of {}, which does not increment it",
        source.hold.client,
        source.token,
        source.access.key()
    );
    Some(Finding::new(CauseKind::TokenNotIncremented, text, []))
}

/// Two tokens from the counters of different nodes.
fn counters_differ(trace: &Trace<'_>, source: &Source<'_>, previous: &Source<'_>) -> Option<Finding> {
    let old = previous.access;
    let new = source.access;
    let counter = new.key();
    if old.key() != counter || old.node == new.node {
        return None;
    }

    let may_be_stored = trace
        .on_key(old.client, counter, old.sent, previous.hold.ended)
        .any(|access| access.operation.sets_key() || access.operation.effect == Effect::Unknown);
    let reason =
        if may_be_stored { "" } else { ", and the first token was not written back to the other nodes" };

    let text = format!(
        "the token counter {counter} differs between the nodes: client {} got token {} from node {}, then \
         client {} got {} from node {}{reason}",
        old.client, previous.token, old.node, new.client, source.token, new.node
    );
    Some(Finding::new(CauseKind::CountersDiffer, text, []))
}
