//! Checks that a fault outlasted a lock of the program. Otherwise it names the options that give
//! such a fault.

use std::collections::BTreeSet;
use std::time::Duration;

use super::indexed::{Fault, IndexedHistory};
use crate::fault::FaultKind;
use crate::fault::sizing::longer_ttl;
use crate::history::{History, ProgramRun, Run, Target, Workload, nanos};
use crate::text::{option_value, readable};

pub(super) fn untested(
    history: &History,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
) -> Option<String> {
    let ttl = Duration::from_millis(history.run.ttl_millis);
    if !program.reports_validity {
        return Some(format!("locks with a TTL above --ttl {}", option_value(ttl)));
    }

    // A program that has only sent `valid 0` has no validity to outlast.
    let validity = Duration::from_millis(program.max_validity_millis);
    if validity.is_zero() {
        return None;
    }

    if let Some(needed) = longer_ttl(ttl, validity) {
        return Some(format!(
            "lock expiry, because the faults were sized for a TTL of {}, and the program reported a validity \
             of {}. To test it, use {}",
            readable(ttl),
            readable(validity),
            options_for(needed, history, program)
        ));
    }

    if was_outlasted(&history.run, indexed, nanos(validity)) {
        return None;
    }

    Some(format!(
        "lock expiry, because no holder was paused or cut off for its validity of {}. To test it, {}",
        readable(validity),
        advice_for_more_faults(history, program)
    ))
}

/// Longer faults are also rarer, which can explain a run with little evidence.
pub(super) fn resize_warning(run: &Run) -> Option<String> {
    let Workload::Program(ProgramRun { is_ttl_fitted: true, .. }) = run.workload else { return None };
    let ttl = Duration::from_millis(run.ttl_millis);

    Some(format!(
        "the program reported a validity above CHAOS_TTL_MS, so the faults were sized as with --ttl {}",
        option_value(ttl)
    ))
}

/// `--ttl`, and the options that must grow with it.
fn options_for(ttl: Duration, history: &History, program: &ProgramRun) -> String {
    let mut options = format!("--ttl {}", option_value(ttl));

    if Duration::from_millis(history.run.max_ttl_millis) < ttl {
        options += &format!(" --max-ttl {}", option_value(ttl));
    }

    if program.once_per_millis.is_some_and(|period| Duration::from_millis(period) < 2 * ttl) {
        options += &format!(" --once-per {}, and give the job that period", option_value(2 * ttl));
    }

    options
}

fn advice_for_more_faults(history: &History, program: &ProgramRun) -> String {
    if !history.run.faults.iter().any(|kind| kind == FaultKind::ClientPause.name()) {
        return "add --faults client-pause".to_owned();
    }

    match program.until_handovers {
        Some(_) => "run without --for and --until-handovers".to_owned(),
        None => "run to the end, without --for".to_owned(),
    }
}

/// Whether faults kept a holder from renewing its lock for a whole validity.
fn was_outlasted(run: &Run, indexed: &IndexedHistory<'_>, validity: u64) -> bool {
    let blocking: Vec<_> = indexed.faults.iter().filter(|fault| blocks_renewal(fault)).collect();

    blocking.iter().any(|fault| {
        let until = fault.at.saturating_add(validity);
        (0..run.clients).any(|client| {
            is_cut_off(run, &blocking, client, fault.at, until) && had_lock(indexed, client, fault)
        })
    })
}

/// A killed client does not count, because its work cannot outlive the lock.
fn blocks_renewal(fault: &Fault<'_>) -> bool {
    use FaultKind::{Amnesia, ClientPause, Kill, LateGrant, Outage, Partition, Pause, Stall};

    fault.counts()
        && matches!(
            fault.kind.parse(),
            Ok(Amnesia | ClientPause | Kill | LateGrant | Outage | Partition | Pause | Stall)
        )
}

/// Whether a client could reach no majority throughout an interval.
fn is_cut_off(run: &Run, faults: &[&Fault<'_>], client: usize, from: u64, to: u64) -> bool {
    let mut unreachable = BTreeSet::new();

    for fault in faults.iter().filter(|fault| fault.at <= from && fault.healed_at >= Some(to)) {
        let node = match fault.target {
            Target::Client(target) if target == client => return true,
            Target::Way { client: target, node } if target == client => node,
            Target::Node(node) => node,
            _ => continue,
        };
        unreachable.insert(node);
    }

    2 * unreachable.len() >= run.nodes.len()
}

/// Whether a client had a lock at the start of a fault.
fn had_lock(indexed: &IndexedHistory<'_>, client: usize, fault: &Fault<'_>) -> bool {
    // These faults begin at the grant, before the program can report it.
    if fault.kind.parse().is_ok_and(FaultKind::waits_for_step) {
        return fault.target == Target::Client(client);
    }

    indexed
        .holds
        .iter()
        .any(|hold| hold.client == client && (hold.acquired_at..=hold.certain_until).contains(&fault.at))
}
