//! Tests of the decisions about markers.

mod agreement;

use std::time::Duration;

use super::*;
use crate::id::{Incarnation, Instant, Mark, Marker};
use crate::protections::Protections;
use crate::protocol::safety::membership::Judgement;
use crate::protocol::{DriftFactor, Quorum};

fn config_of(fleet: u64) -> NodeSetConfig {
    NodeSetConfig::new(fleet, 0, 5, 3, Duration::from_secs(30))
}

fn marked(fleet: u64, floor: Option<u64>) -> MemoryStatus {
    MemoryStatus::Marked(Marker::new(Incarnation::new(1), config_of(fleet), 0, floor))
}

fn seen(status: MemoryStatus, counter_bound: Option<u64>) -> ObservedNode {
    ObservedNode { status, counter_bound }
}

fn agree(wanted: NodeSetConfig, statuses: &[MemoryStatus]) -> Agreed {
    let seen: Vec<_> = statuses.iter().map(|&status| seen(status, None)).collect();
    super::agree(wanted, &seen, NodeSets::Compared)
}

fn action(status: MemoryStatus, ours: NodeSetConfig) -> Action {
    super::action(status, Agreed { ours, marks: Some(ours) }, NodeSets::Compared)
}

#[test]
fn existing_or_smallest_fleet_wins() {
    let of = |statuses: &[MemoryStatus]| {
        let Agreed { ours, marks } = agree(config_of(50), statuses);
        assert_eq!(marks, Some(ours));
        ours.fleet
    };
    assert_eq!(of(&[MemoryStatus::Unmarked(None); 3]), 50);
    assert_eq!(of(&[marked(70, None), marked(60, None)]), 60);
    assert_eq!(of(&[marked(70, Some(1)), marked(60, None), marked(60, None)]), 70);
    assert_eq!(of(&[MemoryStatus::Unmarked(Some(config_of(9))), MemoryStatus::Unknown]), 9);
    assert_eq!(of(&[marked(70, Some(1)), marked(80, Some(1)), marked(80, Some(1))]), 80);
}

#[test]
fn foreign_node_joins_only_in_quarantine() {
    let ours = config_of(5);
    assert_eq!(action(MemoryStatus::Unmarked(None), ours), Action::Quarantine(ours));
    assert_eq!(action(marked(5, Some(1)), ours), Action::Rest);
    assert_eq!(action(marked(5, None), ours), Action::Wait);
    assert_eq!(action(marked(6, None), ours), Action::Join(ours));
    assert!(matches!(action(marked(6, Some(1)), ours), Action::Foreign(ConfigMismatch::OtherFleet { .. })));
    let shorter = NodeSetConfig { max_ttl: Duration::from_secs(10), ..ours };
    for status in [marked(5, None), marked(5, Some(1)), MemoryStatus::Unmarked(Some(ours))] {
        assert!(
            matches!(action(status, shorter), Action::Foreign(ConfigMismatch::MaxTtl { .. })),
            "{status:?}"
        );
    }
    let smaller = NodeSetConfig { nodes: 3, quorum: 2, ..ours };
    assert!(matches!(action(marked(5, Some(1)), smaller), Action::Foreign(ConfigMismatch::Size { .. })));
}

/// Set 4 has five nodes. Set 5 has four of them.
const OPEN: Stage = Stage::Open { nodes: 5, quorum: 3 };

fn set(number: u64, nodes: u32) -> NodeSetConfig {
    NodeSetConfig::new(1, number, nodes, nodes / 2 + 1, Duration::from_secs(30))
}

fn is_at(config: NodeSetConfig) -> MemoryStatus {
    MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, Some(0)))
}

#[test]
fn client_accepts_its_own_and_the_open_set() {
    let (old, new) = (set(4, 5), set(5, 4));

    for (theirs, ours, fits) in [
        (old, old, true),
        (old.at(Stage::Closed), old, true),
        (new.at(OPEN), old, true),
        (new.at(OPEN), new, true),
        (new.at(Stage::Closed), new, true),
        (new, new, true),
        (new.at(Stage::Closed), old, false),
        (new, old, false),
        (old, new, false),
        (set(6, 5).at(Stage::Open { nodes: 4, quorum: 3 }), old, false),
        // This client's list lacks nodes.
        (new.at(OPEN), set(4, 3), false),
    ] {
        assert_eq!(
            mismatch_except_fleet(&theirs, &ours, NodeSets::Compared).is_none(),
            fits,
            "{theirs:?} for {ours:?}"
        );
    }
}

#[test]
fn new_markers_get_the_furthest_stage() {
    let (old, new) = (set(4, 5), set(5, 4));
    let marks = |wanted, theirs: &[NodeSetConfig]| {
        let statuses: Vec<_> = theirs.iter().map(|&theirs| is_at(theirs)).collect();
        agree(wanted, &statuses).marks
    };
    assert_eq!(marks(old, &[old, old, new.at(OPEN)]), Some(new.at(OPEN)));
    assert_eq!(marks(old, &[old, old, new.at(Stage::Closed)]), None, "it is being shut out");
    assert_eq!(marks(new, &[old, old, old]), None, "the change has not begun");
    assert_eq!(marks(new, &[old, old, new.at(OPEN)]), Some(new.at(OPEN)));
    assert_eq!(marks(new, &[old, new.at(Stage::Closed), new]), Some(new.at(Stage::Closed)));
    let agreed = agree(old, &[is_at(new), is_at(new), MemoryStatus::Unmarked(None)]);
    assert_eq!(super::action(MemoryStatus::Unmarked(None), agreed, NodeSets::Compared), Action::Wait);
}

fn settled(nodes: u32) -> Agreed {
    Agreed { ours: set(4, nodes), marks: Some(set(4, nodes)) }
}

#[test]
fn floor_meets_the_quorums_of_both_sets() {
    for (before, after) in (2..9_u32).flat_map(|nodes| [(nodes, nodes + 1), (nodes + 1, nodes)]) {
        let open = Stage::Open { nodes: before, quorum: before / 2 + 1 };
        for (ours, other) in [(set(5, after), before), (set(4, before), after)] {
            let needed = floors::witnesses_in_change(&ours, &set(5, after).at(open)) as u32;
            // Not counted: the node itself, which has forgotten its tokens, and the node that is
            // only in the other set.
            let elsewhere = u32::from(other > ours.nodes);
            let store_it = (other / 2 + 1) - 1 - elsewhere;
            let others = ours.nodes - 1;
            assert!(needed + store_it > others, "{ours:?} beside {other} nodes");
            assert!(needed + store_it == others + 1, "no more than it takes");
        }
    }
}

#[test]
fn floor_meets_every_quorum() {
    let quorum = Quorum::majority(5).unwrap();
    let lost = seen(marked(1, None), Some(5));
    let good = |counter_bound| seen(marked(1, Some(0)), counter_bound);
    let floor = |others: [ObservedNode; 4]| {
        let [a, b, c, d] = others;
        super::floor(0, &[lost, a, b, c, d], quorum, settled(5))
    };
    let unknown = seen(MemoryStatus::Unknown, None);

    assert_eq!(floor([good(Some(7)), good(Some(9)), good(Some(8)), unknown]), Some(9));
    assert_eq!(floor([good(Some(7)), good(Some(9)), unknown, unknown]), None);
    assert_eq!(floor([good(Some(7)), good(Some(9)), good(None), lost]), None);
    assert_eq!(floor([good(Some(7)), good(Some(9)), lost, lost]), Some(9), "no three are left that know");
    assert_eq!(floor([lost, lost, lost, lost]), Some(5));
    assert_eq!(floor([good(Some(7)), unknown, lost, lost]), Some(7), "the silent node makes no three");

    let changing = Agreed { marks: Some(set(5, 4).at(OPEN)), ..settled(5) };
    assert_eq!(super::floor(0, &[lost; 5], quorum, changing), None);

    let single = Quorum::majority(1).unwrap();
    assert_eq!(super::floor(0, &[lost], single, settled(1)), Some(5));
    assert_eq!(super::floor(0, &[seen(marked(1, None), None)], single, settled(1)), None);
}

fn provisional(status: MemoryStatus) -> MemoryStatus {
    match status {
        MemoryStatus::Marked(marker) => MemoryStatus::Marked(Marker { provisional: true, ..marker }),
        other => other,
    }
}

#[test]
fn provisional_floor_is_confirmed_later() {
    let quorum = Quorum::majority(3).unwrap();
    let floor = |nodes: [ObservedNode; 3]| super::floor(0, &nodes, quorum, settled(3));
    let late = |counter_bound| seen(provisional(marked(1, Some(0))), Some(counter_bound));
    let good = |counter_bound| seen(marked(1, Some(0)), Some(counter_bound));
    let away = seen(MemoryStatus::Unknown, None);
    assert_eq!(floor([late(5), good(7), away]), None);
    assert_eq!(floor([late(5), good(7), good(9)]), Some(9));
    assert_eq!(floor([late(5), late(7), away]), None, "the one that is away may know more");
    assert_eq!(floor([late(5), late(7), good(9)]), Some(9), "nobody knows more");
    let lost = seen(marked(1, None), Some(5));
    assert_eq!(floor([lost, late(7), away]), None, "a provisional floor is no witness");
}

#[test]
fn provisional_floor_needs_one_serving_node() {
    let ours = set(4, 3);
    let agreed = Agreed { ours, marks: Some(ours) };
    let lost = seen(MemoryStatus::Marked(Marker::new(Incarnation::new(1), ours, 0, None)), Some(1_000));
    let away = seen(MemoryStatus::Unknown, None);
    let floor = |other: ObservedNode, agreed| provisional_floor(0, &[lost, other, away], agreed);

    assert_eq!(floor(seen(is_at(ours), Some(500)), agreed), Some(1_000 + MAX_TOKEN_SPAN));
    assert_eq!(floor(seen(is_at(ours), Some(5_000)), agreed), Some(5_000));

    let none = [
        seen(is_at(ours), None),
        away,
        lost,
        seen(is_at(set(5, 3)), Some(5_000)),
        seen(is_at(set(5, 4).at(Stage::Closed)), Some(5_000)),
    ];
    for other in none {
        assert_eq!(floor(other, agreed), None, "{other:?}");
    }

    assert_eq!(
        floor(seen(is_at(ours), Some(500)), Agreed { ours, marks: None }),
        None,
        "the set is replaced"
    );

    for changing in [ours.at(Stage::Closed), set(5, 4).at(Stage::Open { nodes: 3, quorum: 2 })] {
        let agreed = Agreed { ours, marks: Some(changing) };
        assert_eq!(floor(seen(is_at(changing), Some(5_000)), agreed), Some(5_000));
    }
}

#[test]
fn empty_minority_gets_no_marker() {
    let (empty, away) = (MemoryStatus::Unmarked(None), MemoryStatus::Unknown);
    assert_eq!(agree(set(0, 3), &[empty, away, away]).marks, None);
    assert_eq!(agree(set(0, 3), &[empty, empty, away]).marks, Some(set(0, 3)));
}

#[test]
fn longest_max_ttl_wins_before_admission() {
    let short = set(0, 3);
    let long = NodeSetConfig { max_ttl: Duration::from_secs(600), ..short };
    let quarantined = |config| MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, None));
    let nodes = [short, short, long].map(quarantined);
    assert_eq!(MaxTtlSource::Nodes.read(&nodes).unwrap().get(), long.max_ttl);
    assert_eq!(agree(short, &nodes).marks, None);
    let actions = actions(&nodes.map(|node| seen(node, None)), agree(long, &nodes), NodeSets::Compared);
    assert_eq!(actions, [Action::Quarantine(long), Action::Quarantine(long), Action::Wait]);
}

#[test]
fn admitted_foreign_node_is_left_alone() {
    let ours = set(0, 3);
    let stranger = NodeSetConfig { fleet: 2, max_ttl: Duration::from_secs(5), ..ours };
    let nodes = [stranger, ours, ours].map(is_at);
    let actions = actions(&nodes.map(|node| seen(node, None)), agree(ours, &nodes), NodeSets::Compared);
    assert!(matches!(actions[..], [Action::Foreign(_), Action::Rest, Action::Rest]), "{actions:?}");
}

#[test]
fn wrong_markers_give_way_as_the_table_says() {
    let ours = set(4, 3);
    let with_ttl = |seconds| NodeSetConfig { max_ttl: Duration::from_secs(seconds), ..ours };
    let foreign = |config| NodeSetConfig { fleet: 2, ..config };

    for (theirs, floor, to_majority, to_leading) in [
        (foreign(with_ttl(5)), None, true, true),
        (with_ttl(60), None, true, false),
        (with_ttl(5), Some(0), true, false),
        (set(4, 5), None, true, true),
        (foreign(with_ttl(5)), Some(0), false, false),
        (foreign(set(4, 5)), None, false, false),
        (set(4, 5), Some(0), false, false),
        (NodeSetConfig { epoch: 5, ..with_ttl(5) }, None, false, false),
        (with_ttl(5).at(Stage::Closed), None, false, false),
    ] {
        let status = MemoryStatus::Marked(Marker::new(Incarnation::new(1), theirs, 0, floor));
        let overrules = |support: Support| {
            support.overrules(status, mismatch(&theirs, &ours, NodeSets::Compared).unwrap(), &ours)
        };
        let found = [Support::Majority, Support::Leading, Support::Open, Support::Opposed].map(overrules);
        assert_eq!(found, [to_majority, to_leading, false, false], "{status:?}");
    }
}

fn guard() -> RestartGuard {
    let quorum = Quorum::majority(5).unwrap();
    RestartGuard::new(5, 0, quorum, DEFAULT_MAX_TTL, DriftFactor::DEFAULT, Protections::default())
}

#[test]
fn admission_needs_a_trusted_clock_and_later_counter_bounds() {
    let seen =
        [None, Some(1), Some(1), Some(1), Some(1)].map(|floor| seen(marked(5, floor), Some(70))).to_vec();
    let agreed = super::agree(config_of(5), &seen, NodeSets::Compared);
    let judgement = Judgement {
        actions: actions(&seen, agreed, NodeSets::Compared),
        seen,
        agreed,
        exclusions: vec![None; 5],
        mixed: None,
    };
    let mark = |timing| {
        Some(guard().next_mark(0, marked(5, None), &judgement, timing, || Incarnation::new(2))?.mark)
    };

    let due = NodeTiming {
        time: Some(0),
        was_due: true,
        is_trusted: true,
        is_too_far: false,
        far_ahead: crate::protocol::NodeMask::EMPTY,
        min_floor: 0,
    };
    assert_eq!(mark(due), Some(Mark::Admit { floor: 70 }));
    assert_eq!(mark(NodeTiming { min_floor: 90, ..due }), Some(Mark::Admit { floor: 90 }));
    assert_eq!(mark(NodeTiming { was_due: false, ..due }), None);
    assert_eq!(mark(NodeTiming { is_trusted: false, ..due }), None);
}

#[test]
fn short_quarantine_ends_all_locks() {
    let config = NodeSetConfig { max_ttl: Duration::from_secs(20), ..config_of(5) };
    let short = MemoryStatus::Marked(Marker::new(Incarnation::new(2), config, 20_000_000, None));
    let mut watch = ShortQuarantines::default();
    let mut risk = |status, seconds: u64| {
        let (now, times) = (Instant::from_nanos(seconds * 1_000_000_000), [Some(seconds * 1_000_000); 5]);
        watch.observe(&guard(), &[seen(status, Some(1)); 5], &times, now)
    };
    assert_eq!([risk(short, 0), risk(short, 9)], [Risk::New, Risk::Pending]);
    assert_eq!(risk(MemoryStatus::Unknown, 10), Risk::Imminent);
    assert_eq!(risk(marked(5, None), 11), Risk::None);
}

#[test]
fn learnt_max_ttl_is_relied_on_up_to_the_default() {
    let hour = crate::id::Ttl::from_const(Duration::from_secs(3_600));
    let stored = [MemoryStatus::Unmarked(Some(NodeSetConfig { max_ttl: hour.get(), ..config_of(5) }))];
    assert_eq!(MaxTtlSource::Nodes.read(&stored), Some(hour));
    assert_eq!(MaxTtlSource::Nodes.reliable_part(hour), DEFAULT_MAX_TTL);
    assert_eq!(MaxTtlSource::Client.reliable_part(hour), hour);
}
