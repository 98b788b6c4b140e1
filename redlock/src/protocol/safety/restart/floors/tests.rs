use super::*;
use crate::protocol::safety::tests::*;

const SETTLED: Agreed = Agreed { ours: OURS, marks: Some(OURS) };

#[test]
fn span_has_a_token_for_the_first_hold_and_each_handoff() {
    assert_eq!(MAX_TOKEN_SPAN, (0..=MAX_HANDOFFS).count() as u64);
}

#[test]
fn unguarded_node_is_a_witness_only_with_a_bound() {
    for (counter_bound, knowledge) in [(Some(1), Knowledge::Witness), (None, Knowledge::None)] {
        assert_eq!(Knowledge::of(&ObservedNode { status: UNGUARDED, counter_bound }), knowledge);
    }
}

#[test]
fn floor_needs_the_nodes_own_bound() {
    let mut seen = observed(&[quarantined(1, OURS), admitted(2, OURS), admitted(3, OURS)]);
    seen[0].counter_bound = None;
    assert_eq!(floor(0, &seen, majority(3), SETTLED), None);
}

#[test]
fn provisional_node_waits_for_any_silent_one() {
    for (status, expected) in [(provisional(1, OURS), None), (quarantined(1, OURS), Some(101))] {
        assert_eq!(floor(0, &observed(&[status, EMPTY, AWAY]), majority(3), SETTLED), expected);
    }
}

#[test]
fn floor_in_a_change_needs_witnesses_for_both_sets() {
    for (nodes, stage, needed) in [
        (4, Stage::Settled, 2),
        (4, Stage::Open { nodes: 5, quorum: 3 }, 3),
        (4, Stage::Open { nodes: 3, quorum: 2 }, 3),
        (4, Stage::Closed, 3),
        (5, Stage::Closed, 3),
    ] {
        let ours = NodeSetConfig { nodes, quorum: 3, ..NEXT };
        let agreed = Agreed { ours, marks: Some(ours.at(stage)) };
        let mut states = vec![AWAY; nodes as usize];
        states[0] = quarantined(0, ours);

        for witnesses in 1..states.len() {
            states[witnesses] = admitted(witnesses as u64, ours);
            let floor = floor(0, &observed(&states), majority(states.len()), agreed);
            assert_eq!(floor.is_some(), witnesses >= needed, "{witnesses} of {nodes} at {stage:?}");
        }
    }
}

#[test]
fn node_does_not_vouch_for_its_own_floor() {
    let seen = observed(&[admitted(1, OURS), admitted(2, OURS), AWAY]);
    assert_eq!(floor(0, &seen, majority(3), SETTLED), None);
}
