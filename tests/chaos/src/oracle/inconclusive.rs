//! Explains why a run cannot pass even without a violation, and says what to change.

use super::indexed::{Effect, IndexedHistory};
use super::{Figures, evidence, late_work, liveness};
use crate::fault::FaultKind;
use crate::history::{ProgramRun, Run, Target, Workload};
use crate::text::count;

/// A run that only `--check` evaluates needs this many faults, and this many commands after the first of them.
const MIN_FAULTS: usize = 3;
const MIN_COMMANDS: usize = 10;

pub(super) fn reason(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Option<String> {
    let Workload::Program(program) = &run.workload else { return few_handovers(run, indexed, figures) };
    let faults = indexed.faults.iter().filter(|fault| fault.counts()).count();
    let (servers, destination) = match run.fleet.as_str() {
        "sentinel" => ("the sentinels in CHAOS_SENTINELS", "the master that CHAOS_SENTINELS name"),
        _ => (
            "the nodes in REDLOCK_NODES",
            "the addresses in REDLOCK_NODES, and not to servers that it learns from them",
        ),
    };
    if program.connected == 0 {
        Some(format!("the program never connected to {servers}"))
    } else if program.is_check_interrupted {
        Some("the data check did not finish".to_owned())
    } else if let Some(client) = evading_client(indexed) {
        Some(format!(
            "client {client} kept working while it was paused or killed, so its work runs outside the program's \
             processes; start the service itself in the foreground or as `docker run IMAGE`, or leave client-kill, \
             client-pause and stall out of --faults"
        ))
    } else if faults == 0 && figures.faults_without_effect > 0 || bypasses_nodes(indexed) {
        Some(format!(
            "{} had no visible effect; the program must keep sending its lock commands to {destination}",
            count(figures.faults_without_effect, "fault", "faults")
        ))
    } else if faults == 0 {
        Some("no fault was injected; run for longer with --for".to_owned())
    } else if indexed.names.is_empty() && indexed.checks > 0 {
        without_reports(run, program, faults)
    } else {
        with_reports(run, program, indexed).or_else(|| few_handovers(run, indexed, figures))
    }
}

fn evading_client(indexed: &IndexedHistory<'_>) -> Option<usize> {
    indexed.faults.iter().find_map(|fault| match (fault.effect, fault.target) {
        (Effect::Evaded, Target::Client(client)) => Some(client),
        _ => None,
    })
}

/// Whether several faults of nodes or proxies were injected, and none took effect. Faults of clients alone would
/// then pass a lock that is kept elsewhere.
fn bypasses_nodes(indexed: &IndexedHistory<'_>) -> bool {
    let of_nodes = || {
        let injected = indexed.faults.iter().filter(|fault| !fault.failed);
        injected.filter(|fault| !fault.kind.parse().is_ok_and(FaultKind::signals_client))
    };
    of_nodes().count() >= MIN_FAULTS && !of_nodes().any(|fault| fault.counts())
}

fn without_reports(run: &Run, program: &ProgramRun, faults: usize) -> Option<String> {
    // A fault can fail every client, but a program that never succeeds gets less credit.
    let explained_exits = if program.successful_exits == 0 { faults } else { faults * run.clients };
    if program.connected < 2 {
        Some("only one client used the nodes, so it had no competing client".to_owned())
    } else if program.failed_exits > explained_exits {
        let times = count(program.failed_exits, "time", "times");
        Some(format!("the program failed {times}, more than the faults explain; see --show-output"))
    } else if faults < MIN_FAULTS {
        let faults = count(faults, "fault was", "faults were");
        Some(format!("only {faults} injected, expected at least {MIN_FAULTS}; run for longer with --for"))
    } else {
        let commands = program.commands.filter(|&commands| commands < MIN_COMMANDS)?;
        Some(format!(
            "the program sent {} after the first fault, expected at least {MIN_COMMANDS}; keep it busy during the run",
            count(commands, "lock command", "lock commands")
        ))
    }
}

fn with_reports(run: &Run, program: &ProgramRun, indexed: &IndexedHistory<'_>) -> Option<String> {
    if let Some((client, _)) = indexed.foreign_renewals.keys().next() {
        Some(format!(
            "client {client} renewed another client's key; renew with a script that first compares the key with a \
             value that is unique to the hold"
        ))
    } else if let Some(reason) = late_work::reason(run, indexed) {
        Some(reason)
    } else if liveness::idle_since(indexed).is_some() {
        Some(
            "no client acquired a lock after the faults; a periodic job needs a period below --timeout"
                .to_owned(),
        )
    } else if program.wipes_majority && !evidence::was_wiped_during_hold(run, indexed) {
        Some("no majority lost its data during a hold and was back within half a TTL; raise --ttl".to_owned())
    } else {
        None
    }
}

fn few_handovers(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Option<String> {
    let (found, expected) = (figures.handovers, run.min_handovers);
    (found < expected).then(|| {
        let advice = match found {
            0 if run.clients == 1 => "a single client has no competitor; use --clients 2 or more".to_owned(),
            0 => "run for longer, with clients that compete for an exclusive lock".to_owned(),
            _ => {
                format!(
                    "at this rate, use --for {}s",
                    seconds_needed(indexed, expected as f64 / found as f64)
                )
            }
        };
        format!(
            "{} under faults, expected at least {expected}; {advice}",
            count(found, "handover", "handovers")
        )
    })
}

/// Scales the duration of the run, adds half for chance, and rounds up to 10 s.
fn seconds_needed(indexed: &IndexedHistory<'_>, factor: f64) -> f64 {
    // The faults may fill only a part of the run, which begins with the first hold.
    let holds = indexed.holds.iter().map(|hold| hold.acquired_at);
    let start = holds.chain(indexed.faults.iter().map(|fault| fault.at)).min().unwrap_or(0);
    let repairs = indexed.faults.iter().map(|fault| fault.healed_at.unwrap_or(fault.at));
    let end = repairs.chain(indexed.faults_repaired).fold(start, u64::max);
    let seconds = (end - start) as f64 / 1e9 * factor * 1.5;
    (seconds / 10.0).ceil().max(1.0) * 10.0
}
