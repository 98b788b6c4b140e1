use super::fixture::*;
use crate::engine::fleet::CheckState;
use crate::protocol::safety::eviction::EvictionRisk;
use crate::{BuildError, Readiness};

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
fn unsafe_setting_costs_a_vote_and_stops_a_start_only_on_a_majority() {
    let findings =
        [evicts(), Code::NoServerId.warning("reports no run_id").with_detail(Detail::MissingId("run_id"))];
    for finding in findings {
        let fleet = Fleet::new(3);
        fleet.server(1).examination.findings.push(finding.clone());
        restart(&fleet, 1);

        assert_eq!(fleet.vote(1), Err(Rejection::Unchecked));
        let client = fleet.run(fleet.builder(0..3).build()).unwrap();
        fleet.time.advance(SECOND);
        assert!(client.client.driver.checks.is_unfit(1));

        let is_refused = |result| matches!(result, Err(BuildError::Preflight { .. }));
        assert!(is_refused(fleet.run(fleet.builder(0..3).strict(true).build())));
        assert!(is_refused(fleet.run(fleet.builder(0..3).init())));

        fleet.server(2).examination.findings.push(finding);
        assert!(is_refused(fleet.run(fleet.builder(0..3).build())));
    }
}

#[test]
fn address_of_the_wrong_servers_stops_a_start_even_on_a_minority() {
    let fleet = Fleet::new(3);
    fleet.server(0).failures.insert(Call::Probe, NodeErrorKind::Foreign);
    assert!(matches!(fleet.run(fleet.builder(0..3).build()), Err(BuildError::Misconfigured { .. })));

    let fleet = Fleet::new(3);
    fleet.server(0).examination.findings.push(Code::WrongServer.error("is not the announced master"));
    assert!(matches!(fleet.run(fleet.builder(0..3).build()), Err(BuildError::Preflight { .. })));
}

#[test]
fn server_that_evicted_at_the_start_votes_once_its_evicted_locks_have_ended() {
    let fleet = Fleet::new(3);
    fleet.server(0).examination.findings.push(evicts());
    let client = fleet.run(fleet.builder(0..3).build()).unwrap();

    fleet.server(0).examination.findings.clear();
    fleet.server(1).is_down = true;
    let corrected_at = fleet.time.now();
    fleet.time.advance(2 * SECOND);

    let _guard = fleet.run(client.lock(NAME).wait_at_most(2 * MAX_TTL).acquire()).unwrap();
    assert!(fleet.time.now().saturating_since(corrected_at) > MAX_TTL);
}

#[test]
fn sign_of_a_wrong_address_stops_the_first_start() {
    let fleet = Fleet::new(3);
    let start_on_new_nodes = || fleet.run(fleet.builder(3..6).build());

    fleet.server(5).examination.findings.push(evicts());
    assert!(matches!(start_on_new_nodes(), Err(BuildError::Preflight { .. })));

    fleet.server(5).failures.insert(Call::Probe, NodeErrorKind::Protocol);
    assert!(matches!(start_on_new_nodes(), Err(BuildError::Misconfigured { .. })));
    assert!(fleet.server(3).marks.is_empty());

    fleet.server(5).failures.insert(Call::Probe, NodeErrorKind::Denied);
    start_on_new_nodes().unwrap();
}

#[test]
fn inspector_trusts_an_evicting_server_only_after_its_correction() {
    let fleet = Fleet::new(3);
    fleet.server(0).examination.findings.push(evicts());
    let inspector = fleet.run(fleet.builder(0..3).inspector()).unwrap();
    fleet.server(1).is_down = true;
    let is_free = || fleet.run(inspector.look(NAME)).is_ok_and(|view| view.is_held_by_nobody());

    fleet.time.advance(2 * MAX_TTL);
    assert!(!is_free());

    fleet.server(0).examination.findings.clear();
    fleet.time.advance(2 * MAX_TTL);
    assert!(is_free());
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

/// Sets what the next examination of a running server finds, and has the client check it.
fn check_with(fleet: &Fleet, node: usize, findings: &[Finding]) -> Readiness {
    fleet.server(node).examination.findings = findings.to_vec();
    fleet.run(fleet.locks.readiness())
}

#[test]
fn server_that_begins_to_evict_only_renews() {
    let fleet = Fleet::new(1);
    let guard = fleet.acquire();

    let readiness = check_with(&fleet, 0, &[evicts().with_advice("turn that off")]);
    assert!(readiness.needs_people(), "{readiness}");

    let lock = || fleet.locks.lock("other").retries(0);
    for refused in [
        fleet.run(lock().acquire()).map(drop),
        fleet.run(lock().shared().acquire()).map(drop),
        fleet.run(fleet.locks.semaphore("pool", 2).retries(0).acquire()).map(drop),
    ] {
        let error = refused.unwrap_err();
        assert!(format!("{error:#}").contains("evicts locks -> turn that off"), "{error:#}");
    }

    fleet.time.advance(2 * MAX_TTL);
    assert!(guard.is_valid());
    fleet.run(guard.release()).unwrap();
    assert!(!fleet.key(0).held);
}

#[test]
fn corrected_server_grants_once_its_evicted_locks_have_ended() {
    let fleet = Fleet::new(1);
    check_with(&fleet, 0, &[evicts()]);
    fleet.time.advance(2 * MAX_TTL);

    // Nobody asks for another check.
    fleet.server(0).examination.findings.clear();
    let corrected_at = fleet.time.now();
    fleet.time.advance(6 * SECOND);

    let _guard = fleet.run(fleet.locks.lock(NAME).wait_at_most(2 * MAX_TTL).acquire()).unwrap();
    let waited = fleet.time.now().saturating_since(corrected_at);
    assert!(waited > MAX_TTL && waited < MAX_TTL + 10 * SECOND, "{waited:?}");
}

#[test]
fn failed_check_does_not_end_an_eviction() {
    let fleet = Fleet::new(3);
    check_with(&fleet, 0, &[evicts()]);

    fleet.fail(0..1, Call::Examine);
    check_with(&fleet, 0, &[]);
    fleet.time.advance(2 * MAX_TTL);

    assert_eq!(fleet.vote(0), Err(Rejection::Eviction(EvictionRisk::Current)));
}

#[test]
fn restart_does_not_end_the_wait_for_evicted_locks() {
    let fleet = Fleet::new(3);
    check_with(&fleet, 0, &[evicts()]);

    fleet.server(0).examination.findings.clear();
    restart(&fleet, 0);

    assert!(matches!(fleet.vote(0), Err(Rejection::Eviction(EvictionRisk::Recent(_)))));
}

#[test]
fn evicting_minority_is_outvoted() {
    let fleet = Fleet::new(3);

    let readiness = check_with(&fleet, 0, &[evicts()]);

    assert!(readiness.is_ready() && readiness.obstacles.len() == 1, "{readiness}");
    assert!(fleet.acquire().is_valid());
}

#[test]
fn other_findings_cost_a_running_server_no_vote() {
    let fleet = Fleet::new(3);

    check_with(&fleet, 0, &[Code::Eviction.warning("would evict"), Code::ClusterMember.error("is a member")]);

    assert_eq!(fleet.vote(0), Ok(()));
}
