//! A client must acquire its uncontested lock once a majority has recovered, and every lock after
//! the faults.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ClientEvent, RunEvent, Target, own_lock};
use redlock_chaos::oracle::{Outcome, Rule};

use super::forge::{Forge, MILLI};

/// Twice the longest TTL of 100, plus the margin for clocks and slow machines.
const RECOVERY: u64 = 720;
/// The time limit for acquiring a free lock.
const PROMPT: u64 = 1_000;

/// The second client gets its own lock five times, each time after this wait.
fn usual_waits(forge: &mut Forge, length: u64) {
    for hold in 0..5 {
        let from = 10 + hold * (length + 10);
        gets_own(forge, 1, hold, from, from + length);
        forge.releases(from + length + 1, 1, hold);
    }
}

fn gets_own(forge: &mut Forge, client: usize, hold: u64, from: u64, at: u64) {
    forge.wants(&own_lock(client), from, client, hold);
    let valid_until = (at + 100) * MILLI;
    forge.client(at, client, ClientEvent::Acquired { hold, token: Some(hold + 1), valid_until });
}

/// The first client waits for its uncontested lock from 1,000 to `until`. Other waits take `usual`.
fn waits_among(usual: u64, until: u64, what_happens: impl Fn(&mut Forge)) -> Forge {
    let mut forge = Forge::new(2);
    usual_waits(&mut forge, usual);
    what_happens(&mut forge);
    gets_own(&mut forge, 0, 0, 1_000, until);
    forge
}

fn waits(until: u64, what_happens: impl Fn(&mut Forge)) -> Forge {
    waits_among(0, until, what_happens)
}

/// Asserts that a wait may last until `latest`, and no longer.
#[track_caller]
fn must_get_it_by(latest: u64, what_happens: impl Fn(&mut Forge)) {
    waits(latest, &what_happens).assert_good();
    waits(latest + 1, &what_happens).assert_breaks(Rule::Liveness);
}

#[track_caller]
fn may_wait_for_ever(what_happens: impl Fn(&mut Forge)) {
    waits(60_000, what_happens).assert_good();
}

fn kill(forge: &mut Forge, node: usize, from: u64, to: Option<u64>) {
    forge.fault(from, FaultKind::Kill, Target::Node(node), to);
}

#[test]
fn a_majority_must_grant_once_it_has_recovered() {
    must_get_it_by(1_000 + PROMPT, |_| {});
    must_get_it_by(1_200 + RECOVERY + PROMPT, |forge| {
        kill(forge, 2, 950, None);
        kill(forge, 1, 1_100, Some(1_200));
    });
    may_wait_for_ever(|forge| (1..3).for_each(|node| kill(forge, node, 950, None)));
    // Two of three are up at any time, and none for long.
    may_wait_for_ever(|forge| {
        (0..200).for_each(|turn| kill(forge, turn as usize % 3, 950 + turn * 300, Some(1_050 + turn * 300)));
    });
    must_get_it_by(1_900 + RECOVERY + PROMPT, |forge| {
        // Members of one store have time to agree on a leader.
        forge.run.restarts_forget = false;
        kill(forge, 0, 1_900, None);
    });
}

#[test]
fn slow_round_trips_extend_the_wait_limit() {
    for (round_trip, allowed) in [(1, 28), (25, 700), (500, 4_000)] {
        let latest = 1_000 + PROMPT + allowed;
        waits_among(round_trip, latest, |_| {}).assert_good();
        waits_among(round_trip, latest + 1, |_| {}).assert_breaks(Rule::Liveness);
    }
}

#[test]
fn only_faults_affecting_the_client_excuse_a_wait() {
    let all = |kind: FaultKind| {
        move |forge: &mut Forge| (0..3).for_each(|node| forge.fault(1_100, kind, Target::Node(node), None))
    };
    must_get_it_by(1_000 + PROMPT, all(FaultKind::Backup));
    must_get_it_by(1_100 + RECOVERY + PROMPT, all(FaultKind::Flush));
    // A clock jump can extend a node's locks by its own length.
    may_wait_for_ever(all(FaultKind::Clock));

    let cut = |client: usize| {
        move |forge: &mut Forge| {
            let ways = (0..2).map(|node| Target::Way { client, node });
            ways.for_each(|way| forge.fault(950, FaultKind::Partition, way, Some(70_000)));
        }
    };
    may_wait_for_ever(cut(0));
    must_get_it_by(1_000 + PROMPT, cut(1));

    must_get_it_by(1_400 + RECOVERY + PROMPT, |forge| {
        forge.fault(1_100, FaultKind::ClientPause, Target::Client(0), Some(1_400));
    });
    must_get_it_by(1_700 + PROMPT, |forge| forge.is_starved(1_050, 1_700, 0));
}

#[test]
fn client_paused_during_a_slew_may_quarantine_the_node_later() {
    for (paused_at, recovered_at) in [(90, 1_000), (150, 1_400 + RECOVERY), (210, 1_000)] {
        must_get_it_by(recovered_at + PROMPT, |forge| {
            kill(forge, 2, 80, None);
            forge.fault(100, FaultKind::Slew, Target::Node(0), Some(200));
            forge.fault(paused_at, FaultKind::ClientPause, Target::Client(1), Some(1_400));
        });
    }
}

#[test]
fn clients_must_acquire_and_exit_after_the_faults() {
    let faults_repaired = |second: &dyn Fn(&mut Forge)| {
        let mut forge = Forge::new(2);
        forge.run(100, RunEvent::FaultsRepaired);
        forge.acquires(110, 0, 1, 2, 210);
        forge.releases(120, 0, 1);
        forge.client(130, 0, ClientEvent::Ended);
        second(&mut forge);
        forge
    };
    let acquires = |forge: &mut Forge| {
        forge.acquires(140, 1, 1, 3, 240);
        forge.releases(150, 1, 1);
    };
    let ends = |forge: &mut Forge| forge.client(160, 1, ClientEvent::Ended);

    faults_repaired(&|forge| {
        acquires(forge);
        ends(forge);
    })
    .assert_good();
    assert!(faults_repaired(&acquires).assert_breaks(Rule::Liveness).contains("did not exit"));

    let gives_up = faults_repaired(&|forge| {
        forge.wants("a", 140, 1, 1);
        forge.client(150, 1, ClientEvent::GaveUp { hold: 1, why: "no quorum".to_owned() });
        ends(forge);
    });
    assert!(gives_up.assert_breaks(Rule::Liveness).contains("did not acquire a: no quorum"));
}

#[test]
fn slow_wait_names_starved_proxies() {
    let starved_until = |until| {
        waits(5_000, |forge| forge.run(until, RunEvent::ProxiesStarved { from: 1_000 * MILLI })).verdict()
    };

    let overloaded = starved_until(4_000);
    assert_eq!(overloaded.outcome(), Outcome::Inconclusive);
    assert!(overloaded.reason().starts_with("the machine was overloaded"));

    let busy = starved_until(2_500);
    assert_eq!(busy.outcome(), Outcome::Failed);
    assert!(busy.warnings[0].starts_with("the machine was busy"));

    assert!(starved_until(1_100).warnings.is_empty());
}

#[test]
fn starved_proxies_explain_a_missing_exit() {
    let mut forge = Forge::new(1);
    forge.run.ended_at = Some(1_000 * MILLI);
    forge.run(100, RunEvent::FaultsRepaired);
    forge.assert_breaks(Rule::Liveness);

    forge.run(900, RunEvent::ProxiesStarved { from: 100 * MILLI });
    assert_eq!(forge.verdict().outcome(), Outcome::Inconclusive);
}
