//! Requests that are independent are sent together, and none is sent twice.

use super::fixture::*;
use crate::{LockName, OwnerToken, Ttl};

const ROUND_TRIP: Duration = Duration::from_millis(40);
const MANY: usize = 2_000;
const HOUR: Duration = Duration::from_secs(3_600);

/// Delays every request of these kinds, and counts the round trips of `work`.
fn count<T>(fleet: &Fleet, calls: &[Call], work: impl Future<Output = T>) -> (T, u128) {
    for &call in calls {
        fleet.delay(0..fleet.locks.nodes().len(), call, ROUND_TRIP);
    }

    let started = fleet.time.now();
    let result = fleet.run(work);
    (result, fleet.time.now().saturating_since(started).as_nanos() / ROUND_TRIP.as_nanos())
}

/// Stores the long keys of another client on all three nodes.
fn hold_many(fleet: &Fleet) {
    let owner = OwnerToken::from_bytes([7; OwnerToken::BYTES]);
    for number in 0..MANY {
        let name = LockName::new(format!("job-{number}")).unwrap();
        for node in 0..3 {
            let request = AcquireRequest::new(name.clone(), owner, Ttl::new(HOUR).unwrap(), fleet.time.now());
            fleet.run(fleet.store(node).acquire(request)).unwrap();
        }
    }
}

#[test]
fn list_inspects_as_many_names_at_once_as_flow_control_admits() {
    let fleet = Fleet::new(3);
    hold_many(&fleet);

    let (listed, round_trips) = count(&fleet, &[Call::Inspect], fleet.locks.list());
    assert_eq!(listed.unwrap().len(), MANY);
    assert!(round_trips <= 8, "{round_trips}");
}

#[test]
fn search_for_long_keys_is_wide_and_reads_each_name_once() {
    let fleet = Fleet::new(3);
    hold_many(&fleet);

    let (found, round_trips) = count(&fleet, &[Call::Inspect], fleet.locks.lock_without_spare_node());
    assert_eq!(found.unwrap(), None);
    assert_eq!(fleet.count(0, Call::Inspect), MANY);
    assert!(round_trips <= 8, "{round_trips}");
}

#[test]
fn inspector_starts_with_one_probe_and_one_examination() {
    let fleet = Fleet::new(3);

    let (inspector, round_trips) =
        count(&fleet, &[Call::Probe, Call::Examine], fleet.builder(0..3).inspector());
    assert!(inspector.is_ok());
    assert_eq!(round_trips, 2);
}

#[test]
fn view_examines_once_and_reads_locks_and_periods_together() {
    let fleet = Fleet::new(3);
    let calls = [Call::Probe, Call::Examine, Call::Inspect, Call::ReadPeriod];

    let (view, round_trips) = count(&fleet, &calls, fleet.builder(0..3).view(&[name()]));
    assert!(view.unwrap().readiness.is_ready());
    assert_eq!(round_trips, 3);
}

#[test]
fn preflight_of_a_builder_examines_once() {
    let fleet = Fleet::new(3);
    let builder = fleet.builder(0..3);
    let nodes = fleet.run(builder.look()).unwrap();

    let (report, round_trips) = count(&fleet, &[Call::Probe, Call::Examine], builder.preflight(&nodes));
    assert!(report.unwrap().readiness().is_ready());
    assert_eq!(round_trips, 2);
}
