//! Names the things that a run of a program did not test, and the clients that stopped taking part.

use super::expiry;
use super::indexed::IndexedHistory;
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, ProgramRun, Workload, from_millis};
use crate::text::between;

/// A client is idle if it holds nothing for `IDLE_TTLS`, while the others have `IDLE_TURNS` holds
/// for each client.
const IDLE_TTLS: u64 = 5;
const IDLE_TURNS: usize = 5;

pub(super) fn untested(history: &History, indexed: &IndexedHistory<'_>) -> Option<String> {
    let Workload::Program(program) = history.run.workload else { return None };

    match (expiry::untested(history, &program, indexed), untested_by_holds(history, &program, indexed)) {
        (Some(expiry), Some(others)) => Some(format!("{others}. Also not tested: {expiry}")),
        (expiry, others) => expiry.or(others),
    }
}

fn untested_by_holds(
    history: &History,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
) -> Option<String> {
    let ttl = from_millis(history.run.ttl_millis);
    let longest_hold = indexed.holds.iter().map(|hold| hold.certain_until - hold.acquired_at).max()?;

    let was_renewed = longest_hold > ttl.max(from_millis(program.max_validity_millis));
    if program.reports_validity && was_renewed {
        return None;
    }

    let mut untested = if program.reports_validity {
        "lock renewal, because no client held a lock for longer than its TTL".to_owned()
    } else {
        untested_without_validity(indexed)
    };

    // A second holder shows only if it enters during a hold, and short holds rarely overlap.
    if longest_hold < ttl / 4 && !history.events.iter().any(extends_hold) {
        untested += ". The holds were also too short to test quorum and release";
    }

    Some(untested)
}

fn untested_without_validity(indexed: &IndexedHistory<'_>) -> String {
    let has_tokens = indexed.holds.iter().any(|hold| hold.token.is_some());
    let rules = if has_tokens { "expiry and token order" } else { "expiry" };

    format!(
        "lock renewal, and {rules} after a client's pause. To test them, let your program report how long \
         its lock is still valid (see --help)"
    )
}

fn extends_hold(event: &Event) -> bool {
    matches!(event, Event::Client { what: ClientEvent::Delayed { .. }, .. })
}

/// A warning for each client of a program that stopped taking part.
pub(super) fn idle_clients(history: &History, indexed: &IndexedHistory<'_>) -> Vec<String> {
    // The rule of liveness covers each built-in client.
    if history.run.workload == Workload::BuiltIn {
        return Vec::new();
    }

    (0..history.run.clients).filter_map(|client| idle_client(history, indexed, client)).collect()
}

fn idle_client(history: &History, indexed: &IndexedHistory<'_>, client: usize) -> Option<String> {
    let (_, end) = history.span();
    if let Some(warning) = idle_before(history, indexed, client, end, "the end") {
        return Some(warning);
    }

    // A kill ends a hang, and would hide it.
    indexed
        .faults_of_client(client)
        .filter(|fault| fault.kind == FaultKind::ClientKill.name())
        .find_map(|kill| idle_before(history, indexed, client, kill.at, "the tool killed it"))
}

/// The warning for a client that was idle up to an `event` at the time `to`.
fn idle_before(
    history: &History,
    indexed: &IndexedHistory<'_>,
    client: usize,
    to: u64,
    event: &str,
) -> Option<String> {
    let from = end_of_last_work(history, indexed, client, to);
    if to.saturating_sub(from) / IDLE_TTLS < from_millis(history.run.ttl_millis) {
        return None;
    }

    let missed_turns = indexed
        .entries()
        .filter(|&(_, at)| from < at && at <= to && !is_hindered(indexed, client, at))
        .count();
    if missed_turns < IDLE_TURNS * history.run.clients {
        return None;
    }

    Some(format!(
        "client {client} reported no hold for {} before {event}, while the others had at least \
         {missed_turns}; it may hang, or lose every race",
        between(from, to)
    ))
}

/// The end of the last hold or late work that a client had begun by a time. Otherwise the start of
/// the run.
fn end_of_last_work(history: &History, indexed: &IndexedHistory<'_>, client: usize, begun_by: u64) -> u64 {
    let (mut latest, _) = history.span();

    for hold in &indexed.holds {
        if hold.client == client && hold.acquired_at <= begun_by {
            latest = latest.max(hold.certain_until);
        }
    }
    for work in &indexed.late_work {
        if work.client == client && work.from <= begun_by {
            latest = latest.max(work.to);
        }
    }

    latest
}

/// Whether a fault kept a client from competing at this time.
fn is_hindered(indexed: &IndexedHistory<'_>, client: usize, at: u64) -> bool {
    indexed
        .faults_of_client(client)
        .any(|fault| fault.at <= at && fault.healed_at.is_some_and(|healed_at| at < healed_at))
}
