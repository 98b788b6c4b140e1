use super::*;
use crate::protocol::safety::tests::*;

/// The quarantines of the three nodes have 20, 15 and 18 s left.
fn observe(watch: &mut ShortQuarantines, states: [MemoryStatus; 3]) -> Risk {
    let times = [20, 15, 18].map(|seconds| Some(UNTIL - seconds * 1_000_000));
    watch.observe(&guard(), &observed(&states), &times, at(0))
}

#[test]
fn most_admitted_nodes_decide_and_the_longer_value_wins_a_tie() {
    let nodes = [admitted(1, SHORTER), admitted(2, LONGER), admitted(3, SHORTER)];
    assert_eq!(MaxTtlSource::Nodes.read(&nodes).unwrap().get(), SHORTER.max_ttl);
    assert_eq!(MaxTtlSource::Nodes.read(&nodes[1..]).unwrap().get(), LONGER.max_ttl);
}

#[test]
fn init_takes_only_a_value_above_the_default() {
    assert_eq!(MaxTtlSource::NodesIfLonger.read(&[admitted(1, SHORTER)]), Some(DEFAULT_MAX_TTL));
    assert_eq!(MaxTtlSource::NodesIfLonger.read(&[admitted(1, LONGER)]).unwrap().get(), LONGER.max_ttl);
}

#[test]
fn reliable_part_never_exceeds_the_ttl() {
    let ttl = Ttl::from_const(Duration::from_secs(1));
    assert_eq!(MaxTtlSource::Nodes.reliable_part(ttl), ttl);
}

#[test]
fn first_end_of_a_short_quarantine_counts() {
    for (third, end) in [(quarantined(3, SHORTER), 15_000), (admitted(3, SHORTER), 0)] {
        let mut watch = ShortQuarantines::default();
        observe(&mut watch, [quarantined(1, SHORTER), quarantined(2, SHORTER), third]);
        assert_eq!(watch.end, Some(at(end)));
    }
}

#[test]
fn lowered_value_is_no_risk_while_the_data_stays() {
    let mut watch = ShortQuarantines::default();
    observe(&mut watch, [admitted(1, OURS), AWAY, AWAY]);

    assert_eq!(observe(&mut watch, [admitted(1, SHORTER), AWAY, AWAY]), Risk::None);
    assert_eq!(observe(&mut watch, [admitted(4, SHORTER), AWAY, AWAY]), Risk::New);
}

#[test]
fn risk_ends_with_a_safe_node_in_every_quorum_or_with_all_markers_safe() {
    for (second, third, risk) in [
        (admitted(2, OURS), AWAY, Risk::None),
        (UNGUARDED, UNGUARDED, Risk::None),
        (UNGUARDED, AWAY, Risk::Pending),
    ] {
        let mut watch = ShortQuarantines::default();
        observe(&mut watch, [quarantined(1, SHORTER), AWAY, AWAY]);

        assert_eq!(observe(&mut watch, [quarantined(4, OURS), second, third]), risk);
        assert_eq!(watch.end.is_none(), risk == Risk::None);
    }
}

#[test]
fn remembered_markers_rule_out_no_risk() {
    let mut seen = observed(&[quarantined(1, SHORTER), admitted(2, OURS), admitted(3, OURS)]);
    seen[2].counter_bound = None;
    assert_eq!(ShortQuarantines::default().observe(&guard(), &seen, &[None; 3], at(0)), Risk::New);
}

#[test]
fn unreachable_node_hides_no_short_quarantine() {
    assert_eq!(observe(&mut ShortQuarantines::default(), [AWAY, AWAY, quarantined(3, SHORTER)]), Risk::New);
}
