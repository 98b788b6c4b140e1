//! The cause of a fencing token that did not increase.

use redlock_testkit::network::Value;

use super::{Finding, elapsed, nodes, overlap};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, rounds};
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

pub(super) fn find<'t>(trace: &'t Trace<'t>, earlier: Hold<'t>, later: Hold<'t>) -> Option<Finding> {
    let (client, token) = (later.client, later.token?);
    let Some(source) = Source::find(trace, later) else { return without_source(trace, later) };
    let previous = Source::find(trace, earlier);
    let acquisition = trace.lock_key(&later).map(|key| Acquisition::find(trace, later, key));
    let counter = source.access.key();
    let finding = acquisition.and_then(|acquisition| wrong_time(trace, &source, &acquisition, earlier));
    let finding = finding.or_else(|| reset(trace, &source, previous.as_ref()?)).or_else(|| {
        let highest = source.round.iter().filter(|one| one.delivered.is_some_and(|at| at < later.entered));
        let highest = highest.filter_map(|access| number(access)).max()?;
        let text = format!(
            "client {client} took token {token}, although another node had returned {highest} for {counter}"
        );
        (highest > token && highest > earlier.token?)
            .then(|| Finding::new(CauseKind::TokenNotHighest, text, []))
    });
    let finding = finding.or_else(|| differ(trace, &source, previous.as_ref()?)).or_else(|| {
        let text = format!(
            "client {client} derived token {token} from a read of {counter}, which does not increment it"
        );
        (source.access.operation.effect == Effect::Read)
            .then(|| Finding::new(CauseKind::TokenNotIncremented, text, []))
    });
    let Some(mut finding) = finding else {
        // Two holders at once take their tokens in any order.
        return (earlier.ended > later.entered)
            .then(|| overlap::find(trace, [earlier, later], later.entered))?;
    };
    finding
        .evidence
        .extend([Some(&source), previous.as_ref()].into_iter().flatten().map(|source| source.access.index));
    Some(finding)
}

fn number(access: &Access<'_>) -> Option<u64> {
    match access.result? {
        Value::Integer(number) => u64::try_from(*number).ok(),
        Value::Text(text) => text.parse().ok(),
        _ => None,
    }
}

/// The commands of a client between its previous entry and this one.
fn before_entry<'t>(trace: &'t Trace<'t>, hold: Hold<'t>) -> impl Iterator<Item = &'t Access<'t>> {
    let previous = trace.timeline.hold_before(hold.client, hold.entered).map_or(0, |hold| hold.entered);
    trace.between(previous, hold.entered).iter().filter(move |access| access.client == hold.client)
}

impl<'t> Source<'t> {
    fn find(trace: &'t Trace<'t>, hold: Hold<'t>) -> Option<Self> {
        let token = hold.token?;
        let find = |effect, expected: u64| {
            let all = rounds(before_entry(trace, hold).filter(|access| access.operation.effect == effect));
            all.into_iter().rev().find_map(|round| {
                let access = *round.iter().find(|access| number(access) == Some(expected))?;
                Some(Self { hold, token, access, round })
            })
        };
        find(Effect::Increment, token)
            .or_else(|| find(Effect::Read, token))
            .or_else(|| find(Effect::Read, token.checked_sub(1)?))
    }
}

fn without_source<'t>(trace: &'t Trace<'t>, hold: Hold<'t>) -> Option<Finding> {
    let may_count = |access: &Access<'_>| {
        let is_array = access.reply.as_ref().is_some_and(|reply| reply.is_aggregate);
        is_array
            || number(access).is_some_and(|number| number > 1)
            || matches!(access.operation.effect, Effect::Increment | Effect::Unknown)
    };
    let mut own =
        trace.between(0, hold.entered).iter().filter(|access| access.client == hold.client).peekable();
    let asks_time = trace.exchanges.iter().any(|exchange| exchange.command.name == "TIME");
    (own.peek().is_some() && !own.any(may_count) && !asks_time).then(|| {
        let (client, token) = (hold.client, hold.token.unwrap_or_default());
        let text = format!(
            "client {client} did not get token {token} from Redis: it never read or incremented a counter"
        );
        Finding::new(CauseKind::TokenNotFromRedis, text, [])
    })
}

fn wrong_time<'t>(
    trace: &'t Trace<'t>,
    source: &Source<'t>,
    acquisition: &Acquisition<'t>,
    earlier: Hold<'t>,
) -> Option<Finding> {
    let (client, token, taken) = (source.hold.client, source.token, source.access.executed());
    let asked = acquisition.grants.iter().map(|grant| grant.sent).min()?;
    let grants = acquisition.grants.iter().copied();
    let other = if earlier.client == client {
        "another of its tasks".to_owned()
    } else {
        format!("client {}", earlier.client)
    };
    if taken < asked && taken < earlier.entered {
        let gap = elapsed(taken, asked)?;
        let text = format!(
            "client {client} took token {token} before it asked for the lock, and {other} held the lock in between ({gap})"
        );
        return Some(Finding::new(CauseKind::TokenBeforeLock, text, grants));
    }
    let loss = losses(trace, acquisition, earlier.entered)?[0];
    (matches!(loss.end, End::Expired(_)) && loss.at < source.hold.entered).then(|| {
        let late = between(loss.at, source.hold.entered);
        let text = format!("client {client} started work {late} after its key had expired, with token {token}, and {other} held the lock in between");
        Finding::new(CauseKind::TokenAfterExpiry, text, grants)
    })
}

/// A counter that went back on one node.
fn reset<'t>(trace: &'t Trace<'t>, source: &Source<'t>, previous: &Source<'t>) -> Option<Finding> {
    let counter = source.access.key();
    let went_back = |new: &&'t Access<'t>| {
        let old = previous.round.iter().find(|old| old.node == new.node && old.key() == counter)?;
        let is_lower = number(new)? < number(old)?
            || number(new) == number(old) && new.operation.effect == Effect::Increment;
        (is_lower && old.executed() < new.executed()).then_some((*old, *new))
    };
    let pairs: Vec<_> = source.round.iter().filter_map(went_back).collect();
    let &(old, new) = pairs.first()?;
    let writes = trace.between(old.sent, new.executed()).iter().filter(|access| {
        access.node == new.node
            && access.key() == counter
            && access.status == Status::Applied
            && access.index != new.index
    });
    let has_expired = |access: &Access<'_>| matches!(access.operation.ttl(), Some(Ttl::Nanos(ttl)) if access.executed().saturating_add(ttl / 10 * 9) <= new.executed());
    let write =
        writes.clone().rfind(|access| access.operation.effect == Effect::Delete || has_expired(access));
    let write = write
        .or_else(|| writes.clone().rfind(|access| matches!(access.operation.effect, Effect::Overwrite(_))));
    let fault = trace.timeline.faults.iter().rfind(|fault| {
        fault.kind.loses_data()
            && fault.target == Target::Node(new.node)
            && fault.overlaps(old.sent, new.executed())
    });
    let reason = match (fault, write) {
        (Some(fault), _) => format!(", after the fault `{}`", fault.kind),
        (None, Some(write)) => match write.operation.ttl() {
            Some(Ttl::Nanos(ttl)) if has_expired(write) => {
                format!(", because client {} had given it a TTL of {}", write.client, between(0, ttl))
            }
            Some(_) => format!(", after client {} had overwritten it", write.client),
            None => format!(", because client {} had deleted it", write.client),
        },
        (None, None) => String::new(),
    };
    let (place, from, to) = (nodes(pairs.iter().map(|(_, new)| new.node)), number(old)?, number(new)?);
    let text = format!("the token counter {counter} returned {to} after {from} on {place}{reason}");
    Some(Finding::new(CauseKind::CounterReset, text, write))
}

/// Two tokens from the counters of different nodes.
fn differ<'t>(trace: &'t Trace<'t>, source: &Source<'t>, previous: &Source<'t>) -> Option<Finding> {
    let (counter, old, new) = (source.access.key(), previous.access, source.access);
    if old.key() != counter || old.node == new.node {
        return None;
    }
    let is_write_back = |access: &&Access<'_>| {
        access.client == old.client
            && access.key() == counter
            && (access.operation.sets_key() || access.operation.effect == Effect::Unknown)
    };
    let is_stored = trace.between(old.sent, previous.hold.ended).iter().any(|access| is_write_back(&access));
    let reason = if is_stored { "" } else { ", and the first token was not written back to the other nodes" };
    let text = format!(
        "the token counter {counter} differs between the nodes: client {} got token {} from node {}, then client {} got {} from node {}{reason}",
        old.client, previous.token, old.node, new.client, source.token, new.node
    );
    Some(Finding::new(CauseKind::CountersDiffer, text, []))
}
