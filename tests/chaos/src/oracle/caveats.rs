//! Names the things that a run of a program did not test, and the clients that stopped taking part.

use super::expiry;
use super::indexed::IndexedHistory;
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, ProgramRun, Target, Workload, from_millis};
use crate::text::between;

/// A client is idle if it holds nothing for `IDLE_TTLS`, while the others have `IDLE_TURNS` holds for each client.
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
    let longest = indexed.holds.iter().map(|hold| hold.certain_until - hold.acquired_at).max()?;
    let renewal = if program.reports_validity {
        (longest <= ttl.max(from_millis(program.max_validity_millis)))
            .then_some("lock renewal, because no client held a lock for longer than its TTL")?
            .to_owned()
    } else {
        let has_tokens = indexed.holds.iter().any(|hold| hold.token.is_some());
        format!(
            "lock renewal, and {} after a client's pause. To test them, let your program report how long its lock is \
             still valid (see --help)",
            if has_tokens { "expiry and token order" } else { "expiry" }
        )
    };
    // A second holder shows only if it enters during a hold, and short holds rarely overlap.
    let is_delay = |event: &Event| matches!(event, Event::Client { what: ClientEvent::Delayed { .. }, .. });
    Some(if longest < ttl / 4 && !history.events.iter().any(is_delay) {
        format!("{renewal}. The holds were also too short to test quorum and release")
    } else {
        renewal
    })
}

pub(super) fn idle_clients(history: &History, indexed: &IndexedHistory<'_>) -> Vec<String> {
    if history.run.workload == Workload::BuiltIn {
        return Vec::new();
    }
    (0..history.run.clients).filter_map(|client| idle_client(history, indexed, client)).collect()
}

fn idle_client(history: &History, indexed: &IndexedHistory<'_>, client: usize) -> Option<String> {
    let (run, (start, end)) = (&history.run, history.span());
    let faults = || indexed.faults.iter().filter(|fault| fault.target == Target::Client(client));
    let held = indexed.holds.iter().map(|hold| (hold.client, hold.acquired_at, hold.certain_until));
    let late = indexed.late_work.iter().map(|work| (work.client, work.from, work.to));
    let own: Vec<_> = held.chain(late).filter(|&(holder, ..)| holder == client).collect();
    // A kill ends a hang, and would hide it.
    let kills = faults().filter(|fault| fault.kind == FaultKind::ClientKill.name());
    let mut ends = [(end, "the end")].into_iter().chain(kills.map(|kill| (kill.at, "the tool killed it")));
    ends.find_map(|(to, event)| {
        let from = own.iter().filter(|&&(_, from, _)| from <= to).map(|&(.., to)| to).fold(start, u64::max);
        let is_hindered = |at| faults().any(|fault| (fault.at..fault.healed_at.unwrap_or(0)).contains(&at));
        let missed = indexed.entries().filter(|&(_, at)| from < at && at <= to && !is_hindered(at)).count();
        let is_long = to.saturating_sub(from) / IDLE_TTLS >= from_millis(run.ttl_millis);
        (is_long && missed >= IDLE_TURNS * run.clients).then(|| {
            format!(
                "client {client} reported no hold for {} before {event}, while the others had at least {missed}; \
                 it may hang, or lose every race",
                between(from, to)
            )
        })
    })
}
