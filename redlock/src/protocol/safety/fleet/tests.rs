use super::*;
use crate::id::NodeSetConfig;
use crate::protocol::safety::tests::{FOREIGN, OURS, UNTIL, at, guard, marker};

/// These servers, probed at this time. `init` has marked them one second before.
fn fleet(config: NodeSetConfig, servers: [Option<u64>; 3], millis: u64) -> Candidate {
    let markers = servers.map(|server| Some(marker(server?, config)));
    let time = Some(UNTIL + 1_000_000);
    let nodes =
        markers.map(|marker| Some(ProbedMarker { marker: marker?, counter_bound: 0, at: at(millis), time }));

    let list = Members::of(["a", "b", "c"]);
    Candidate {
        fleet: config.fleet,
        nodes: nodes.into(),
        markers: markers.into(),
        needed: 2,
        roster: None,
        list,
    }
}

fn old_fleet() -> Candidate {
    fleet(OURS, [Some(1), Some(2), None], 0)
}

fn new_fleet(millis: u64) -> Candidate {
    fleet(FOREIGN, [None, Some(5), Some(6)], millis)
}

/// The home after these candidates, and the effect of the last one. The time is second 10.
fn follow<const N: usize>(candidates: [Candidate; N]) -> (Home, Leases) {
    let mut home = Home::default();
    let mut leases = Leases::Kept;
    for candidate in candidates {
        leases = home.follow(candidate, &guard(), at(10_000));
    }
    (home, leases)
}

fn waits_after<const N: usize>(candidates: [Candidate; N]) -> bool {
    let (home, _) = follow(candidates);
    home.waits_until > at(10_000)
}

#[test]
fn first_quorum_establishes_the_home_and_ends_no_lease() {
    let (home, leases) = follow([old_fleet()]);
    assert_eq!(home.established(), Some(OURS.fleet));
    assert_eq!(leases, Leases::Kept);
}

#[test]
fn first_marker_ends_no_lease() {
    let (home, leases) = follow([fleet(OURS, [None; 3], 0), fleet(FOREIGN, [None, Some(5), None], 0)]);
    assert_eq!((home.fleet, leases), (Some(FOREIGN.fleet), Leases::Kept));
}

#[test]
fn client_without_a_home_follows_any_fleet_and_loses_its_leases() {
    let (home, leases) =
        follow([fleet(OURS, [Some(1), None, None], 0), fleet(FOREIGN, [None, Some(5), None], 0)]);
    assert_eq!(home.fleet, Some(FOREIGN.fleet));
    assert_eq!(home.established(), None);
    assert_eq!(leases, Leases::Lost);
}

#[test]
fn single_node_of_the_home_is_recorded() {
    let (home, leases) = follow([old_fleet(), fleet(OURS, [None, None, Some(3)], 5_000)]);
    assert!((0..3).all(|node| home.probed(node).is_some()));
    assert_eq!(leases, Leases::Kept);
}

#[test]
fn tokens_after_a_move_exceed_those_of_every_old_node() {
    for highest in 0..3 {
        let mut old = fleet(OURS, [1, 2, 3].map(Some), 0);
        old.nodes[highest].as_mut().unwrap().counter_bound = 5_000;

        let (home, _) = follow([old, new_fleet(0)]);
        assert_eq!(home.token_floor, 5_000 + 10_000_000 + 2 * MAX_TOKEN_SPAN, "node {highest}");
    }
}

#[test]
fn markers_from_before_our_last_probe_cause_a_wait() {
    assert!(waits_after([old_fleet(), new_fleet(999)]));
    assert!(!waits_after([old_fleet(), new_fleet(1_000)]));
}

#[test]
fn unseen_address_is_compared_with_the_latest_probe() {
    assert!(waits_after([old_fleet(), fleet(OURS, [Some(1), None, None], 500), new_fleet(1_000)]));
}

#[test]
fn servers_that_keep_their_data_cause_no_wait() {
    assert!(!waits_after([old_fleet(), fleet(FOREIGN, [Some(1), Some(2), None], 0)]));
}

#[test]
fn addresses_of_the_old_roster_count_as_ours() {
    let roster = Some(Members::of(["x", "y", "z"]));
    assert!(waits_after([old_fleet(), Candidate { roster: roster.clone(), ..new_fleet(1_000) }]));

    let with_aliases = Candidate { roster: roster.clone(), ..old_fleet() };
    assert!(!waits_after([with_aliases, old_fleet(), Candidate { roster, ..new_fleet(1_000) }]));
}

#[test]
fn only_a_known_server_of_that_fleet_has_kept_our_keys() {
    let (home, _) = follow([old_fleet(), new_fleet(0)]);
    assert!(!home.may_have_granted(&fleet(OURS, [Some(1), None, None], 0)));
    assert!(home.may_have_granted(&fleet(OURS, [Some(4), None, None], 0)));
    assert!(home.may_have_granted(&fleet(FOREIGN, [Some(1), None, None], 0)));
}

#[test]
fn marker_of_unknown_age_causes_a_wait() {
    let mut new = new_fleet(1_000);
    new.nodes[1].as_mut().unwrap().time = None;
    assert!(waits_after([old_fleet(), new]));
}
