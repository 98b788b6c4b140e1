//! The state that probes and judgements leave for each address.

use super::*;
use crate::protocol::safety::tests::{AWAY, EMPTY, UNGUARDED, at, observed};

fn member(server: u64) -> MemoryStatus {
    MemoryStatus::Marked(admitted(server, 1, 0))
}

fn probe(before: MemoryStatus, after: MemoryStatus) -> Probe {
    Probe {
        status: (before, after),
        roster: RosterCopy::NotKept,
        counter_bound: Some(1),
        sent: at(0),
        time: None,
    }
}

fn candidate(client: &Client, states: &[MemoryStatus]) -> Candidate {
    let seen = observed(states);
    client.verdicts.candidate(&seen, &client.verdicts.judgement(&seen))
}

/// Two addresses of the client have moved to a fleet that existed elsewhere.
fn moved_client() -> Client {
    let mut client = Client::after_probes(3, OURS);
    for node in 0..2 {
        client.connect(node, admitted(7 + node as u64, 2, 0), THEIRS);
    }
    client
}

#[test]
fn probe_across_a_change_of_server_gives_no_vote() {
    for (before, verdict) in
        [(member(2), MEMBER), (member(7), Membership::Unjudged), (EMPTY, Membership::Unjudged)]
    {
        let mut client = Client::after_probes(2, OURS);
        client.verdicts.record_probe(2, probe(before, member(2)));
        client.see(2, member(2));
        assert_eq!(client.verdict(2), verdict, "{before:?}");
    }
}

#[test]
fn roster_of_another_server_voids_the_earlier_probe() {
    for (after, is_void) in [(member(7), true), (AWAY, false)] {
        let mut client = Client::after_probes(3, OURS);
        client.verdicts.record_probe(2, probe(member(2), after));

        assert_eq!(client.verdicts.needs_probe(2, member(2)), is_void);
        assert_eq!(*client.verdicts.roster(2) == RosterCopy::NotKept, is_void);
    }
}

#[test]
fn node_that_enters_our_set_is_probed_again() {
    let mut client = Client::after_probes(0, OURS);
    client.verdicts.guard.wanted.epoch = 1;
    client.connect(0, admitted(0, 1, 0), OURS);

    let entered = Marker { node_set: NodeSetConfig { epoch: 1, ..config(1) }, ..admitted(0, 1, 0) };
    assert!(client.verdicts.needs_probe(0, MemoryStatus::Marked(entered)));
}

#[test]
fn only_an_unguarded_node_votes_without_a_marker() {
    for (status, verdict) in [(UNGUARDED, Membership::Unguarded), (EMPTY, Membership::Unjudged)] {
        let mut client = Client::after_probes(2, OURS);
        client.see(2, status);
        assert_eq!(client.verdict(2), verdict);
        assert!(!client.verdicts.needs_probe(2, status));
    }
}

#[test]
fn exclusion_covers_only_its_own_server() {
    let mut client = Client::after_probes(2, OURS);
    client.connect(2, admitted(2, 1, 0), "outside 0");
    assert_eq!(client.verdict_on(2, admitted(7, 1, 0)), Membership::Unjudged);
}

#[test]
fn unreachable_node_keeps_its_verdict() {
    let mut client = Client::after_probes(3, OURS);
    assert_eq!(client.see(2, AWAY), Effects::default());
    assert_eq!(client.verdict_on(2, admitted(2, 1, 0)), MEMBER);
}

#[test]
fn mixed_list_ends_leases_once() {
    let mut client = Client::after_probes(2, "");
    assert!(client.connect(2, admitted(7, 2, 0), THEIRS).ends_leases);
    assert!(!client.connect(2, admitted(7, 2, 0), THEIRS).ends_leases);
}

#[test]
fn only_a_replaced_server_is_a_new_voter() {
    let mut client = Client::after_probes(2, OURS);
    for (server, has_changed, has_new_voter) in [(2, true, false), (2, false, false), (7, true, true)] {
        assert_eq!(
            client.connect(2, admitted(server, 1, 0), OURS),
            Effects { ends_leases: false, has_new_voter, has_changed }
        );
    }
}

#[test]
fn server_that_returns_after_another_has_no_vote() {
    let mut client = Client::after_probes(3, OURS);
    client.connect(2, admitted(7, 1, 0), OURS);
    client.connect(2, admitted(2, 1, 0), OURS);
    assert_eq!(client.verdict(2), Membership::Excluded(ConfigMismatch::ReturnedServer));
}

#[test]
fn lone_node_outside_the_home_is_excluded_once_it_is_admitted() {
    for (floor, roster, exclusion) in [
        (None, OURS, None),
        (Some(0), OURS, Some(ConfigMismatch::DividedFleet)),
        (Some(0), THEIRS, Some(ConfigMismatch::OtherFleet { theirs: 2, ours: 1 })),
    ] {
        let mut client = Client::after_probes(3, OURS);
        client.see(0, EMPTY);
        client.see(1, EMPTY);
        client.connect(2, Marker { floor, ..admitted(7, 2, 0) }, roster);

        assert_eq!(client.verdicts.exclusion(2), exclusion);
        assert_eq!(client.verdicts.is_divided(), exclusion == Some(ConfigMismatch::DividedFleet));
    }
}

#[test]
fn candidate_has_the_present_markers_of_one_fleet() {
    let raised = Marker { floor: Some(50), ..admitted(2, 1, 0) };
    let foreign = Marker { floor: None, ..admitted(7, 2, 0) };
    let states = [MemoryStatus::Marked(foreign), AWAY, MemoryStatus::Marked(raised)];

    let candidate = candidate(&Client::after_probes(3, OURS), &states);
    assert_eq!(candidate.markers, [None, None, Some(raised)]);
    assert_eq!(candidate.nodes[2].unwrap().marker, raised);
}

#[test]
fn unguarded_nodes_count_for_every_fleet_but_one_marker_is_needed() {
    let client = Client::after_probes(1, OURS);
    for (second, third, needed) in [(AWAY, AWAY, 2), (UNGUARDED, AWAY, 1), (UNGUARDED, UNGUARDED, 1)] {
        assert_eq!(candidate(&client, &[member(0), second, third]).needed, needed);
    }
}

#[test]
fn moved_client_waits_for_one_quarantine() {
    let client = moved_client();
    assert!(client.verdicts.is_waiting(at(130_301)));
    assert!(!client.verdicts.is_waiting(at(130_302)));
}

#[test]
fn moved_client_raises_the_floors_of_members_only() {
    let client = moved_client();
    assert!(client.verdicts.token_floor(0) > 100 * SECOND);
    assert_eq!(client.verdicts.token_floor(2), 0);
}

#[test]
fn own_init_ends_the_wait() {
    let mut client = moved_client();
    client.verdicts.forget_home();
    assert!(!client.verdicts.is_waiting(client.now()));
}

#[test]
fn outdated_client_learns_the_later_list() {
    let client = Client::after_probes(1, "set 1 2 a b");
    let mismatch = ConfigMismatch::LaterNodeSet { theirs: 1, ours: 0 };
    assert_eq!(client.verdicts.expected_set(0, mismatch), Some((1, Members::of(["a", "b"]))));
}

#[test]
fn nodes_after_an_unreachable_one_are_judged() {
    let mut client = Client::after_probes(0, OURS);
    client.connect(2, admitted(2, 1, 0), OURS);
    assert_eq!(client.verdict(2), MEMBER);
}

#[test]
fn candidate_needs_a_whole_quorum() {
    let mut client = Client::after_probes(0, OURS);
    client.verdicts.guard.quorum = Quorum::new(3, 3).unwrap();
    assert_eq!(candidate(&client, &[AWAY; 3]).needed, 3);
}
