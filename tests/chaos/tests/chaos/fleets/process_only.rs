//! The actions that need local processes: power losses, replicas and clocks.

use std::time::Duration;

use redlock_chaos::fleet::{Action, Fleet as _, ProcessFleet, ask};
use redlock_testkit::support::{LIMIT, eventually};

use super::client::{KEY, get, info, set, urls, value};
use super::process_fleet;

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "second tier: needs real time"]
fn power_loss_discards_only_recent_writes() {
    let fleet = process_fleet(1);
    set(&fleet, 0, "redlock:old", "kept");
    fleet.act(0, Action::Kill).unwrap();
    fleet.act(0, Action::Start).unwrap();
    let run = info(&fleet, 0, "run_id");
    // Only the writes of the last second are lost.
    set(&fleet, 0, KEY, "new");
    fleet.act(0, Action::LosePower).unwrap();
    assert_ne!(info(&fleet, 0, "run_id"), run);
    assert_eq!(value(&fleet, 0), None);
    assert_eq!(get(&fleet, 0, &["GET", "redlock:old"]).as_deref(), Some("kept"));
}

#[test]
fn promotion_loses_writes_and_keeps_the_address() {
    let fleet = process_fleet(1);
    set(&fleet, 0, "redlock:old", "kept");
    let (addresses, run, url) = (fleet.addresses(), info(&fleet, 0, "run_id"), urls(&fleet));
    fleet.act(0, Action::Lag).unwrap();
    set(&fleet, 0, KEY, "lost");
    fleet.act(0, Action::Promote).unwrap();
    assert_eq!(value(&fleet, 0), None);
    assert_eq!((fleet.addresses(), urls(&fleet)), (addresses, url));
    assert_ne!(info(&fleet, 0, "run_id"), run);
    assert_eq!(info(&fleet, 0, "role"), "master");
    assert_eq!(get(&fleet, 0, &["GET", "redlock:old"]).as_deref(), Some("kept"));
}

#[test]
fn a_replica_follows_a_node_until_it_is_removed() {
    let fleet = process_fleet(1);
    set(&fleet, 0, KEY, "kept");
    let run = info(&fleet, 0, "run_id");
    fleet.act(0, Action::Attach).unwrap();
    assert_eq!(info(&fleet, 0, "connected_slaves"), "1");
    fleet.act(0, Action::Detach).unwrap();
    eventually("it is gone", || info(&fleet, 0, "connected_slaves") == "0");
    fleet.act(0, Action::Detach).unwrap();
    assert_eq!((info(&fleet, 0, "run_id"), value(&fleet, 0).as_deref()), (run, Some("kept")));
}

fn pttl(fleet: &ProcessFleet) -> Duration {
    let left = ask(&urls(fleet)[0], &["PTTL", KEY], LIMIT).unwrap();
    Duration::from_millis(left.as_u64().unwrap())
}

#[test]
fn clock_jump_changes_the_remaining_ttl() {
    const TTL: &str = "3600000";
    let fleet = process_fleet(1);
    assert!(get(&fleet, 0, &["SET", KEY, "1", "PX", TTL]).is_some());
    let hour = SECOND * 3_600;
    fleet.act(0, Action::ClockBack(hour)).unwrap();
    assert!(pttl(&fleet) > hour);
    fleet.act(0, Action::ClockForward(hour + hour / 2)).unwrap();
    assert!(pttl(&fleet) < hour - SECOND * 60);
    fleet.act(0, Action::ClockRight).unwrap();
    assert!(pttl(&fleet) > hour - SECOND * 60);
    fleet.act(0, Action::ClockForward(hour / 2)).unwrap();
    // A promoted replica and a restarted node show the same time.
    fleet.act(0, Action::Promote).unwrap();
    assert!(pttl(&fleet) < hour - SECOND * 60);
    fleet.act(0, Action::ClockForward(hour)).unwrap();
    assert_eq!(value(&fleet, 0), None);
}

#[test]
fn fast_clock_gains_time() {
    let fleet = process_fleet(1);
    assert!(get(&fleet, 0, &["SET", KEY, "1", "PX", "1000000000"]).is_some());
    let before = pttl(&fleet);
    // The clock runs a thousand times as fast.
    fleet.act(0, Action::ClockRate(1_000_000_000)).unwrap();
    eventually("minutes have passed there", || before - pttl(&fleet) > SECOND * 300);
    fleet.act(0, Action::ClockRate(0)).unwrap();
    assert!(value(&fleet, 0).is_some());
}
