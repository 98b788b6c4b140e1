//! Recognizes a client that keeps a connection after a timeout, and then reads the replies to
//! earlier commands.
//!
//! A client that matches replies to commands keeps its connections too. So the decisions must
//! contradict the replies, and only on such connections.

use super::{Finding, nodes};
use crate::diagnosis::CauseKind;
use crate::diagnosis::attempt::{Acquisition, Round, Votes, first_sent, rounds};
use crate::diagnosis::trace::{Access, Trace};

/// The number of holds that are searched for a wrong entry without a timeout.
const MAX_HOLDS: usize = 100;

/// `entry` has no majority.
pub(super) fn find<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'t>) -> Option<Finding> {
    let timeouts = timeouts(trace, entry);
    let first_timeout = first_sent(&timeouts)?;

    // Each such connection can supply one false grant.
    let could_see_majority = entry.grants.len() + timeouts.len() >= entry.majority();
    if !could_see_majority || errs_without_timeout(trace, entry) {
        return None;
    }

    let late_grants = late_grants(trace, entry, first_timeout);
    let ignored_refusals = entry.votes.granted == 0 && entry.votes.refused >= entry.majority();
    let counted_late_grants = late_grants.len() + entry.grants.len() >= entry.majority();
    if !ignored_refusals && !counted_late_grants && !discarded_majority(trace, entry, first_timeout) {
        return None;
    }

    let text = format!(
        "client {} started work without a majority, and decides as if it read the replies to earlier \
         commands: it kept its {} to {} after its command of {} had timed out",
        entry.hold.client,
        if timeouts.len() == 1 { "connection" } else { "connections" },
        nodes(timeouts.iter().map(|access| access.node)),
        trace.timeline.time(first_timeout),
    );
    let evidence = timeouts.into_iter().chain(late_grants).chain(entry.attempt.iter().copied());
    Some(Finding::new(CauseKind::StaleReply, text, evidence))
}

/// The grants for earlier attempts that reached the client during this one.
fn late_grants<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'_>, since: u64) -> Round<'t> {
    let hold = &entry.hold;
    let asked_at = first_sent(&entry.attempt).unwrap_or(hold.entered);

    trace
        .on_key(hold.client, entry.key, since, u64::MAX)
        .filter(|access| access.is_grant() && access.sent < asked_at)
        .filter(|grant| grant.delivered.is_some_and(|at| (asked_at..=hold.entered).contains(&at)))
        .collect()
}

/// Whether the client got a majority in some attempt, and released it as if it had been refused.
fn discarded_majority(trace: &Trace<'_>, entry: &Acquisition<'_>, since: u64) -> bool {
    let timeline = &trace.timeline;
    let client = entry.hold.client;
    let requests = trace.on_key(client, entry.key, since, u64::MAX).filter(|access| access.is_acquire());

    for attempt in rounds(requests) {
        let Some(release) = prompt_release(trace, attempt[0]) else { continue };

        // Work and a pause are good reasons for a release.
        let sent = attempt[0].sent;
        let was_paused = timeline.pause(client, sent, release.sent).is_some();
        if was_paused || timeline.worked_between(client, sent, release.sent) {
            continue;
        }

        if Votes::count(trace, &attempt, entry.voters, release.sent).granted >= entry.majority() {
            return true;
        }
    }

    false
}

/// The release that followed a request within a quarter of the TTL.
fn prompt_release<'t>(trace: &'t Trace<'t>, request: &Access<'_>) -> Option<&'t Access<'t>> {
    let until = request.sent.saturating_add(trace.timeline.ttl / 4);

    trace
        .on_key(request.client, request.key(), request.sent, until)
        .find(|access| access.is_delete() && access.index > request.index)
}

/// The first command that timed out on each current connection.
fn timeouts<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'_>) -> Round<'t> {
    (0..trace.timeline.run.nodes.len()).filter_map(|node| timeout_on_node(trace, entry, node)).collect()
}

/// The first command whose reply came only after the client had waited and sent another.
fn timeout_on_node<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'_>, node: usize) -> Option<&'t Access<'t>> {
    let hold = &entry.hold;
    let mut commands: Vec<_> =
        trace.sent_by(hold.client, 0, hold.entered).filter(|access| access.node == node).collect();

    let current_connection = commands.last()?.connection;
    commands.retain(|access| access.connection == current_connection);

    for (&command, &next) in commands.iter().zip(&commands[1..]) {
        // A pipeline also sends before the reply, but it does not wait first.
        let has_waited = next.sent - command.sent >= trace.timeline.ttl / 100;
        if has_waited && !command.is_delivered_by(next.sent) && command.is_delivered_by(hold.entered) {
            return Some(command);
        }
    }

    None
}

/// Whether a client entered without a majority although none of its connections had timed out.
fn errs_without_timeout<'t>(trace: &'t Trace<'t>, entry: &Acquisition<'t>) -> bool {
    let holds = trace.timeline.holds.iter().filter(|hold| hold.name == entry.hold.name);
    let recorded = holds.filter(|hold| trace.has_all_of(hold.client, 0));

    for hold in recorded.take(MAX_HOLDS) {
        let other = Acquisition::find(trace, *hold, entry.key);
        if other.lacks_majority() && timeouts(trace, &other).is_empty() {
            return true;
        }
    }

    false
}
