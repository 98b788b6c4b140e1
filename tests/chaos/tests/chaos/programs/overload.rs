//! A busy machine excuses no work that goes on reporting. Times are milliseconds, and the time to
//! stop is 2,000.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::Target;
use redlock_chaos::oracle::{Outcome, Rule, Status};
use redlock_chaos::program::holds::ReportedHold;

use super::rules::{hold, program, reported};
use crate::oracle::forge::{Forge, MILLI};

const END: u64 = 30_000;
/// The lengths of single waits for a CPU. Only the first is too short to count as a pause.
const WAITS: [u64; 3] = [40, 200, 5_000];

/// Some process of each client waits for a CPU throughout the run.
fn overloaded(holds: &[ReportedHold], wait: u64) -> Forge {
    reported(holds, |forge| {
        forge.fault(0, FaultKind::Pause, Target::Node(0), Some(END));
        for sample in 0..END / wait {
            for client in 0..2 {
                forge.is_starved(sample * wait, (sample + 1) * wait, client);
            }
        }
    })
}

/// Client 0 loses its lock at 200, and sends `valid 0` at these times. Client 1 holds the lock
/// briefly.
fn deposed(reports: impl Iterator<Item = u64>, next_entry: u64, wait: u64) -> Forge {
    let mut lines = vec![(101, 99)];
    lines.extend(reports.map(|at| (at, 0)));
    let next = hold(1, next_entry, &[(next_entry + 1, 99)], Some(next_entry + 50));

    let mut forge = overloaded(&[hold(0, 100, &lines, None), next], wait);
    program(&mut forge).reports_validity = true;
    forge
}

fn with_heartbeats(client: usize, from: u64, to: u64) -> ReportedHold {
    let mut hold = hold(client, from, &[], None);
    for at in (from..=to).step_by(50) {
        hold.alive(at * MILLI);
    }
    hold
}

#[test]
fn work_that_keeps_reporting_its_loss_fails() {
    for wait in WAITS {
        for (interval, until) in [(10, 2_800), (200, 2_800), (3_000, END)] {
            deposed((300..until).step_by(interval), 2_500, wait).assert_breaks(Rule::MutualExclusion);
        }
    }
}

#[test]
fn two_leaders_with_heartbeats_fail() {
    let leaders = [with_heartbeats(0, 100, 9_000), with_heartbeats(1, 6_000, END)];
    for wait in WAITS {
        overloaded(&leaders, wait).assert_breaks(Rule::MutualExclusion);
    }
}

/// The heartbeats can come from another process than the renewals.
#[test]
fn starved_leader_gets_its_time_to_stop() {
    let leaders = [with_heartbeats(0, 100, 7_900), with_heartbeats(1, 6_000, END)];
    for wait in WAITS {
        overloaded(&leaders, wait).assert_good();
    }
}

#[test]
fn silent_work_is_excused_if_it_then_stops() {
    for wait in WAITS {
        let reports = [300].into_iter().chain((9_000..10_000).step_by(10));
        deposed(reports, 5_000, wait).assert_good();
    }
}

#[test]
fn excused_violation_is_no_pass_of_its_rule() {
    let verdict = deposed([9_000].into_iter(), 5_000, 40).verdict();
    let exclusion = verdict.rules.iter().find(|result| result.rule == Rule::MutualExclusion).unwrap();

    assert_eq!(verdict.outcome(), Outcome::Inconclusive);
    assert_eq!(exclusion.status, Status::NotExercised);
    assert_eq!(exclusion.evidence, "1 violation that overload can explain");
}

#[test]
fn early_overlap_of_reporting_work_blames_the_program() {
    let reason = deposed((300..9_000).step_by(200), 1_000, 40).verdict().reason();
    assert!(reason.contains("the work outlasts the lock's validity"), "{reason}");
}
