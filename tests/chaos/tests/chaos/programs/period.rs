//! The rule of `--once-per`. Times of forged reports are milliseconds.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::Target;
use redlock_chaos::oracle::Rule;

use super::rules::{hold, pause, program, reported};
use super::run::{CLIENT, Run, built, status};
use crate::oracle::forge::Forge;

const OPTIONS: &str = "--for 3m --nodes 1 --clients 2 --timeout 2m --once-per 4s --faults delay";

/// Two starts with a period of 1,000 and a TTL of 100.
fn starts(first: u64, next: u64, add_faults: impl FnOnce(&mut Forge)) -> Forge {
    let holds = [hold(0, first, &[], Some(first + 10)), hold(1, next, &[], Some(next + 10))];
    let mut forge = reported(&holds, add_faults);
    program(&mut forge).once_per_millis = Some(1_000);
    forge
}

#[test]
fn a_start_may_be_one_ttl_early() {
    starts(2_000, 2_900, |_| {}).assert_good();
    let detail = starts(2_000, 2_880, |_| {}).assert_breaks(Rule::OncePerPeriod);
    assert!(detail.contains("job started twice in a period of 1.00 s"), "{detail}");
}

#[test]
fn delayed_start_counts_as_earlier() {
    let late_grant = |client| {
        starts(2_000, 2_700, |forge| {
            forge.fault(1_750, FaultKind::LateGrant, Target::Client(client), Some(1_990));
        })
    };
    late_grant(0).assert_good();
    late_grant(1).assert_breaks(Rule::OncePerPeriod);
    starts(2_000, 2_100, |forge| pause(forge, 0, &[(1_000, 1_990)])).assert_good();
}

#[test]
fn an_early_start_after_starvation_is_inconclusive() {
    let starved = |forge: &mut Forge| {
        (0..5).for_each(|sample| forge.is_starved(1_700 + 50 * sample, 1_740 + 50 * sample, 0));
        forge.fault(0, FaultKind::Pause, Target::Node(0), Some(3_000));
    };
    assert!(starts(2_000, 2_700, starved).verdict().reason().contains("the machine was overloaded"));
    starts(2_000, 2_100, starved).assert_breaks(Rule::OncePerPeriod);
}

#[test]
fn a_period_below_two_ttls_is_refused() {
    Run::script("--once-per 3s", "true").expect_reason("error", "at least twice --ttl");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_run_once_per_passes() {
    built("redlock");
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/periodic.sh");
    let result = Run::start(&format!("{OPTIONS} --until-handovers 1"), &[client], &[]).expect(0, "passed");
    assert_eq!(status(&result, "once_per_period"), "passed");
    let recipes = include_str!("../../../../../examples/recipes.md");
    assert!(recipes.contains(include_str!("../../../examples/periodic.sh")));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn a_plain_lock_runs_the_job_twice() {
    let mut run = Run::start(&format!("{OPTIONS} --fail-fast"), &["python3", CLIENT, "correct-job"], &[]);
    assert_eq!(status(&run.expect(1, "failed"), "once_per_period"), "failed");
}
