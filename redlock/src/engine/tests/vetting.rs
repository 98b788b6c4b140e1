use super::fixture::*;
use crate::BuildError;
use crate::engine::fleet::CheckState;

fn evicts() -> Finding {
    Code::Eviction.error("evicts locks")
}

/// Another process takes over with the same marker, so only its checks can keep it out.
fn restart(fleet: &Fleet, node: usize) {
    fleet.stores[node].restart_from_aof(Some(fleet.time.now().as_micros()), 0);
    assert_eq!(fleet.vote(node), Err(Rejection::Unchecked));
    fleet.time.advance(MOMENT);
}

#[test]
fn new_process_votes_after_its_checks() {
    let fleet = Fleet::new(3);
    restart(&fleet, 0);

    assert_eq!(fleet.count(0, Call::Examine), 1);
    assert_eq!(fleet.vote(0), Ok(()));
}

#[test]
fn unsafe_setting_keeps_out_a_new_process_and_stops_a_start() {
    let findings =
        [evicts(), Code::NoServerId.warning("reports no run_id").with_detail(Detail::MissingId("run_id"))];
    for finding in findings {
        let fleet = Fleet::new(3);
        fleet.server(1).examination.findings.push(finding);
        restart(&fleet, 1);

        assert_eq!(fleet.vote(1), Err(Rejection::Unchecked));
        assert!(matches!(fleet.run(fleet.builder(0..3).build()), Err(BuildError::Preflight { .. })));
    }
}

#[test]
fn process_that_cannot_be_checked_has_no_vote() {
    for call in [Call::Probe, Call::Examine] {
        for kind in [NodeErrorKind::Timeout, NodeErrorKind::ReadOnly, NodeErrorKind::Denied] {
            let fleet = Fleet::new(3);
            fleet.server(0).failures.insert(call, kind);
            restart(&fleet, 0);

            assert_eq!(fleet.vote(0), Err(Rejection::Unchecked), "{call:?} {kind:?}");
            assert!(!fleet.driver().is_vetted(0), "{call:?} {kind:?}");
        }
    }
}

#[test]
fn checks_count_for_the_examined_process_and_not_the_probed_one() {
    let fleet = Fleet::new(3);
    fleet.server(0).examination.processes = vec![Incarnation::new(u64::MAX)];
    restart(&fleet, 0);

    assert_eq!(fleet.vote(0), Err(Rejection::Unchecked));
}

#[test]
fn second_address_of_a_server_fails_its_checks() {
    for [first, second] in [[1, 2], [2, 1]] {
        let fleet = Fleet::new(3);
        for node in [first, second] {
            fleet.server(node).instance = Some("same".to_owned());
            restart(&fleet, node);
        }

        assert_eq!(fleet.vote(first), Ok(()));
        assert_eq!(fleet.vote(second), Err(Rejection::Unchecked));
        assert!(matches!(fleet.run(fleet.builder(0..3).build()), Err(BuildError::SameServer { .. })));
    }
}

#[test]
fn node_that_misses_the_start_is_checked_later() {
    let fleet = Fleet::new(3);
    fleet.server(0).examination.findings.push(evicts());
    fleet.server(0).is_down = true;
    let client = fleet.run(fleet.builder(0..3).build()).unwrap();

    fleet.server(0).is_down = false;
    fleet.time.advance(2 * SECOND);
    assert!(matches!(client.client.driver.checks.state(0), CheckState::Unfit(_)));
}

#[test]
fn new_process_or_marker_gets_the_keys_at_once() {
    let fleet = Fleet::new(3);
    let _guard = fleet.acquire();

    fleet.stores[0].restart_from_aof(Some(fleet.time.now().as_micros()), 0);
    fleet.run(fleet.driver().probe(0)).unwrap();
    fleet.time.advance(MOMENT);
    assert_eq!(fleet.count(0, Call::Extend), 1);

    fleet.stores[1].flush();
    fleet.inspect();
    assert!(fleet.key(1).held);
}
