//! The comparisons of owners, tokens and markers on which the safety rules rely.

use std::time::Duration;

use super::*;

fn config() -> NodeSetConfig {
    NodeSetConfig::new(1, 5, 3, 2, Duration::from_secs(30))
}

#[test]
fn lease_is_the_same_only_for_its_owner_and_its_tombstone() {
    let mut bytes = [1; OwnerToken::BYTES];
    let token = OwnerToken::from_bytes(bytes);
    let owner = OwnerId::from(&token);
    let foreign = OwnerId::of_stored(b"foreign");
    assert!(owner.is_same_lease((&token.tombstone()).into()));
    assert!(foreign.is_same_lease(foreign));
    assert!(!foreign.is_tombstone());

    bytes[OwnerToken::BYTES - 1] = 2;
    let similar = OwnerToken::from_bytes(bytes);
    let other_tombstone = OwnerToken::from_bytes([2; OwnerToken::BYTES]).tombstone();
    for other in [foreign, (&similar).into(), (&other_tombstone).into()] {
        assert!(!owner.is_same_lease(other));
        assert!(!other.is_same_lease(owner));
    }
}

#[test]
fn token_is_positive_and_exact_in_lua() {
    assert_eq!(FencingToken::new(0), None);
    assert_eq!(FencingToken::new(FencingToken::MAX + 1), None);
}

#[test]
fn marker_serves_the_previous_set_only_while_it_is_open() {
    let open = config().at(Stage::Open { nodes: 2, quorum: 2 });
    assert_eq!([3, 4, 5, 6].map(|set| open.serves(set)), [false, true, true, false]);
    assert!(!config().at(Stage::Closed).serves(4));
    assert!(!config().serves(4));
}

#[test]
fn init_loses_only_to_an_unseen_founder_with_the_same_settings() {
    let incarnation = Incarnation::new(1);
    let init = MarkRequest::new(config(), Mark::Init { incarnation, floor: 0 });
    let rival = Marker::new(Incarnation::new(2), NodeSetConfig { fleet: 2, ..config() }, 0, Some(0));
    assert!(init.has_lost_to(&rival));

    assert!(!init.has_lost_to(&Marker { incarnation, ..rival }));
    assert!(!init.has_lost_to(&Marker { floor: None, ..rival }));
    assert!(!init.has_lost_to(&Marker { node_set: config(), ..rival }));
    assert!(!init.has_lost_to(&Marker { node_set: NodeSetConfig { nodes: 2, ..rival.node_set }, ..rival }));
}
