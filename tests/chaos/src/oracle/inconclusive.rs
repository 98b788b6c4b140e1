//! Explains why a run cannot pass even without a violation, and says what to change.

use super::indexed::{Effect, Fault, IndexedHistory};
use super::{Figures, evidence, late_work, liveness, omissions, starvation};
use crate::history::{ProgramRun, Run, Target, Workload};
use crate::text::count;

/// A run that only `--check` evaluates needs this many faults, and this many commands after the
/// first of them.
pub(crate) const MIN_FAULTS: usize = 3;
const MIN_COMMANDS: usize = 10;

pub(super) fn reason(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Option<String> {
    let Workload::Program(program) = &run.workload else { return few_handovers(run, indexed, figures) };

    if program.connected == 0 {
        let servers = if run.fleet == "sentinel" {
            "the sentinels in CHAOS_SENTINELS"
        } else {
            "the nodes in REDLOCK_NODES"
        };
        return Some(format!("the program never connected to {servers}"));
    }

    if program.is_check_interrupted {
        return Some("the data check did not finish".to_owned());
    }

    if let Some(reason) = ineffective_faults(run, indexed, figures) {
        return Some(reason);
    }

    let has_only_data_check = indexed.names.is_empty() && indexed.checks > 0;
    if has_only_data_check {
        return without_reports(run, program, indexed.effective_faults().count());
    }

    with_reports(run, program, indexed).or_else(|| few_handovers(run, indexed, figures))
}

/// A timeout or a cancelled job must not look like a pass.
pub(super) fn termination(run: &Run) -> Option<String> {
    run.is_terminated.then(|| "SIGTERM or SIGHUP ended the run before it was complete".to_owned())
}

/// The reason why the faults did not reach the program.
fn ineffective_faults(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Option<String> {
    if let Some(client) = evading_client(indexed) {
        return Some(format!(
            "client {client} kept working while it was paused or killed, so its work runs outside the \
             program's processes; start the service itself in the foreground or as `docker run IMAGE`, or \
             leave client-kill, client-pause and stall out of --faults"
        ));
    }

    let effective = indexed.effective_faults().count();
    let were_all_ineffective = effective == 0 && figures.faults_without_effect > 0;
    if were_all_ineffective || bypasses_nodes(indexed) {
        let destination = if run.fleet == "sentinel" {
            "the master that CHAOS_SENTINELS name"
        } else {
            "the addresses in REDLOCK_NODES, and not to servers that it learns from them"
        };
        return Some(format!(
            "{} had no visible effect; the program must keep sending its lock commands to {destination}",
            count(figures.faults_without_effect, "fault", "faults")
        ));
    }

    if effective == 0 {
        return Some("no fault was injected; run for longer".to_owned());
    }

    None
}

fn evading_client(indexed: &IndexedHistory<'_>) -> Option<usize> {
    indexed.faults.iter().find_map(|fault| match (fault.effect, fault.target) {
        (Effect::Evaded, Target::Client(client)) => Some(client),
        _ => None,
    })
}

/// Whether several faults of nodes or proxies were injected, and none took effect. Faults of
/// clients alone would then pass a lock that is kept elsewhere.
fn bypasses_nodes(indexed: &IndexedHistory<'_>) -> bool {
    let node_faults: Vec<_> =
        indexed.faults.iter().filter(|fault| !fault.failed && !fault.signals_client()).collect();

    node_faults.len() >= MIN_FAULTS && !node_faults.iter().any(|fault| fault.counts())
}

/// The missing evidence for a program that only `--check` evaluates.
fn without_reports(run: &Run, program: &ProgramRun, faults: usize) -> Option<String> {
    if program.connected < 2 {
        return Some("only one client used the nodes, so it had no competing client".to_owned());
    }

    // A fault can fail every client, but a program that never succeeds gets less credit.
    let explained_exits = if program.successful_exits == 0 { faults } else { faults * run.clients };
    if program.failed_exits > explained_exits {
        let times = count(program.failed_exits, "time", "times");
        return Some(format!("the program failed {times}, more than the faults explain; see --show-output"));
    }

    if faults < MIN_FAULTS {
        let faults = count(faults, "fault was", "faults were");
        return Some(format!("only {faults} injected, expected at least {MIN_FAULTS}; run for longer"));
    }

    if let Some(commands) = program.commands
        && commands < MIN_COMMANDS
    {
        return Some(format!(
            "the program sent {} after the first fault, expected at least {MIN_COMMANDS}; keep it busy \
             during the run",
            count(commands, "lock command", "lock commands")
        ));
    }

    None
}

/// The missing evidence for a program that reports its holds.
fn with_reports(run: &Run, program: &ProgramRun, indexed: &IndexedHistory<'_>) -> Option<String> {
    if let Some((client, _)) = indexed.foreign_renewals.keys().next() {
        return Some(format!(
            "client {client} renewed another client's key; renew with a script that first compares the key \
             with a value that is unique to the hold"
        ));
    }

    if let Some(reason) = late_work::reason(run, indexed) {
        return Some(reason);
    }

    if let Some(since) = liveness::idle_since(indexed) {
        let advice = advice_for_idle(run, program, indexed, since);
        return Some(format!("no client acquired a lock after the faults; {advice}"));
    }

    if program.wipes_majority && !evidence::was_wiped_during_hold(run, indexed) {
        let reason = "no majority lost its data during a hold and was back within half a TTL; raise --ttl";
        return Some(reason.to_owned());
    }

    None
}

/// The advice for a program that stopped before any client had locked twice.
fn advice_for_idle(
    run: &Run,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
    since: u64,
) -> &'static str {
    if program.is_lock_stuck {
        return "the nodes kept refusing the lock: check that its key expires within --max-ttl or --once-per";
    }

    if starvation::was_recovery_starved(run, program, indexed, since) {
        return "the machine was overloaded; use a quieter machine, or raise --ttl and the program's timeouts";
    }

    // A job with a long period starts only once.
    if indexed.by_name().values().any(|holds| holds.len() > 1) {
        return "the lock seems stuck: check that its key expires, and that clients retry after an error";
    }

    "the lock may be stuck, or its clients may hang; a periodic job needs a period below --timeout"
}

fn few_handovers(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Option<String> {
    let found = figures.handovers;
    let expected = run.min_handovers;
    if found >= expected {
        return None;
    }

    let advice = if run.interrupted_after_millis.is_some() {
        "let the run finish".to_owned()
    } else if found > 0 && omissions::advice(run).is_some() {
        // The advice for the faults that were left out names the length.
        "run for longer".to_owned()
    } else if found > 0 {
        let mut seconds = seconds_needed(indexed, expected as f64 / found as f64);
        if run.workload != Workload::BuiltIn {
            // A shorter run would leave faults out.
            seconds = seconds.max(run.complete_length_millis.div_ceil(1_000) as f64);
        }
        format!("at this rate, use --for {seconds}s")
    } else if run.clients == 1 {
        "a single client has no competitor; use --clients 2 or more".to_owned()
    } else {
        "run for longer, with clients that compete for an exclusive lock".to_owned()
    };

    let handovers = count(found, "handover", "handovers");
    Some(format!("{handovers} under faults, expected at least {expected}; {advice}"))
}

/// Scales the duration of the run, adds half for chance, and rounds up to 10 s.
fn seconds_needed(indexed: &IndexedHistory<'_>, factor: f64) -> f64 {
    // The faults may fill only a part of the run, which begins with the first hold.
    let acquires = indexed.holds.iter().map(|hold| hold.acquired_at);
    let injections = indexed.faults.iter().map(|fault| fault.at);
    let start = acquires.chain(injections).min().unwrap_or(0);

    let repairs = indexed.faults.iter().map(Fault::recorded_end);
    let end = repairs.chain(indexed.faults_repaired).fold(start, u64::max);

    let seconds = (end - start) as f64 / 1e9 * factor * 1.5;
    (seconds / 10.0).ceil().max(1.0) * 10.0
}
