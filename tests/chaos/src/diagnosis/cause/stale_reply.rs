//! Recognizes a client that keeps a connection after a timeout, and then reads the replies to earlier commands.
//!
//! A client that matches replies to commands keeps its connections too. So the decisions must contradict the
//! replies, and only on such connections.

use super::{Finding, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, Votes, rounds};
use crate::diagnosis::operation::Effect;
use crate::diagnosis::trace::{Access, Trace};

/// The number of holds that are searched for a wrong entry without a timeout.
const MAX_HOLDS: usize = 100;

/// `entry` has no majority.
pub(super) fn find<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'t>) -> Option<Finding> {
    let (client, timeline) = (entry.hold.client, &trace.timeline);
    let timeouts = timeouts(trace, entry);
    let first = timeouts.iter().map(|access| access.sent).min()?;
    if entry.grants.len() + timeouts.len() < entry.majority() || errs_without_timeout(trace, entry) {
        return None;
    }
    let is_own = |access: &&Access<'_>| access.client == client && access.key() == entry.key;
    let own = || trace.between(first, u64::MAX).iter().filter(is_own);
    let is_refused = entry.votes.granted == 0 && entry.votes.refused >= entry.majority();
    let asked = entry.attempt.iter().map(|access| access.sent).min().unwrap_or(entry.hold.entered);
    let arrives_in_attempt = |access: &&Access<'_>| {
        access.is_grant()
            && access.sent < asked
            && access.delivered.is_some_and(|at| (asked..=entry.hold.entered).contains(&at))
    };
    let late_grants: Round<'t> = own().filter(arrives_in_attempt).collect();
    let is_discarded = |attempt: &Round<'t>| {
        let sent = attempt[0].sent;
        let mut next = trace.between(sent, sent.saturating_add(timeline.ttl / 4)).iter().filter(is_own);
        next.find(|one| one.operation.effect == Effect::Delete && one.index > attempt[0].index).is_some_and(
            |release| {
                Votes::count(trace, attempt, entry.voters, release.sent).granted >= entry.majority()
                    && timeline.hold_before(client, release.sent).is_none_or(|hold| hold.ended < sent)
                    && timeline.pause(client, sent, release.sent).is_none()
            },
        )
    };
    let is_contradicted = is_refused
        || late_grants.len() + entry.grants.len() >= entry.majority()
        || rounds(own().filter(|access| access.is_acquire())).iter().any(is_discarded);
    let text = format!(
        "client {client} started work without a majority, and decides as if it read the replies to earlier commands: it kept its {} to {} after its command of {} had timed out",
        if timeouts.len() == 1 { "connection" } else { "connections" },
        nodes(timeouts.iter().map(|access| access.node)),
        timeline.time(first),
    );
    let evidence = timeouts.into_iter().chain(late_grants).chain(entry.attempt.iter().copied());
    is_contradicted.then(|| Finding::new(CauseKind::StaleReply, text, evidence))
}

/// The first command on each current connection whose reply came only after the client had waited and sent another.
fn timeouts<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'_>) -> Round<'t> {
    let (client, entered) = (entry.hold.client, entry.hold.entered);
    let on_node = |node| {
        let all = trace.between(0, entered).iter().filter(|one| one.client == client && one.node == node);
        let connection = all.clone().next_back()?.connection;
        let commands = all.filter(|access| access.connection == connection);
        let timed_out = |(command, next): &(&Access<'_>, &Access<'_>)| {
            let has_waited = next.sent - command.sent >= trace.timeline.ttl / 100;
            has_waited && command.delivered.is_some_and(|at| next.sent < at && at <= entered)
        };
        commands.clone().zip(commands.skip(1)).find(timed_out).map(|(command, _)| command)
    };
    (0..trace.timeline.run.nodes.len()).filter_map(on_node).collect()
}

fn errs_without_timeout<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'t>) -> bool {
    let holds = trace.timeline.holds.iter().filter(|hold| hold.name == entry.hold.name);
    let recorded = holds.filter(|hold| trace.has_all_of(hold.client, 0)).take(MAX_HOLDS);
    recorded.map(|hold| Acquisition::find(trace, *hold, entry.key)).any(|other| {
        other.grants.len() + other.votes.unknown < other.majority() && timeouts(trace, &other).is_empty()
    })
}
