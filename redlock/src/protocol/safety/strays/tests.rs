use super::*;
use crate::id::{MemoryStatus, OwnerToken};
use crate::protocol::Quorum;
use crate::protocol::safety::query::{Content, Key, NodeReply};
use crate::protocol::safety::stamp::StampKind;
use crate::protocol::safety::stamp::tests::{HOUR, stamp};
use crate::protocol::safety::tests::at;
use crate::protocol::safety::validation::Rejection;

const X: OwnerToken = OwnerToken::from_bytes([1; 20]);
const Y: OwnerToken = OwnerToken::from_bytes([2; 20]);

fn rules() -> StrayRules {
    StrayRules {
        max_ttl: Duration::from_secs(30),
        drift: DriftFactor::DEFAULT,
        protections: Protections::default(),
    }
}

/// A letter for each node. X has a key from a long step `s`, a new `d` or old `D` one with a takeover
/// delay, one without a stamp `u`, a short one `x`, a reader's entry `r` or a tombstone `t`. Y has a
/// key from a long step `y`. A node is vacant `-`, has lost its data `f`, or is silent `?`.
fn view(nodes: &str) -> Snapshot {
    let key = |token: OwnerToken, kind: Option<StampKind>, age| Key {
        owner: (&token).into(),
        remaining: Some(HOUR - Duration::from_secs(age)),
        stamp: kind.map(stamp),
    };
    let node = |letter| NodeReply {
        content: match letter {
            's' => Content::Writer(key(X, Some(StampKind::LongStep), 0)),
            'd' => Content::Writer(key(X, Some(StampKind::TakeoverDelay), 0)),
            'D' => Content::Writer(key(X, Some(StampKind::TakeoverDelay), 15)),
            'u' => Content::Writer(key(X, None, 0)),
            'x' => Content::Writer(key(X, Some(StampKind::LongStep), 3_590)),
            'r' => Content::Readers(vec![key(X, Some(StampKind::LongStep), 0)]),
            't' => Content::Writer(key(X.tombstone(), None, 0)),
            'y' => Content::Writer(key(Y, Some(StampKind::LongStep), 0)),
            '?' => Content::Unknown,
            _ => Content::Vacant,
        },
        is_held: !"-f?".contains(letter),
        rejection: (letter == 'f').then_some(Rejection::Forgetful),
        status: MemoryStatus::Unguarded,
        has_settable_clock: false,
    };
    let quorum = Quorum::majority(nodes.len()).unwrap();
    Snapshot { quorum, witnesses: quorum.blocking(), nodes: nodes.chars().map(node).collect() }
}

/// Records snapshots that each take a millisecond. Returns whether the last one asks for another.
fn observe(suspects: &mut Suspects, snapshots: &[(u64, &str)]) -> bool {
    let results = snapshots
        .iter()
        .map(|&(millis, nodes)| suspects.observe(&view(nodes), &(at(millis)..at(millis + 1)), rules()));
    results.fold(false, |_, needs_another| needs_another)
}

fn strays_after(snapshots: &[(u64, &str)]) -> usize {
    let mut suspects = Suspects::default();
    observe(&mut suspects, snapshots);
    suspects.strays().count()
}

#[test]
fn key_is_stray_only_if_a_quorum_lacks_its_owner() {
    let cases = [
        ("s--", 1),
        ("ss---", 1),
        ("sy-", 2),
        ("s---", 1),
        ("s--?-", 1),
        ("x--", 0),
        ("ss-", 0),
        ("sx-", 0),
        ("st-", 0),
        ("s-?", 0),
        ("s-f", 0),
        ("s-", 0),
        ("ss--", 0),
    ];
    for (nodes, strays) in cases {
        assert_eq!(strays_after(&[(0, nodes), (1, nodes), (2, nodes)]), strays, "{nodes}");
    }
}

#[test]
fn node_of_another_list_or_set_keeps_the_key() {
    let mut mixed = view("s----");
    mixed.nodes[4].rejection = Some(Rejection::MixedList(0));

    for snapshot in [mixed, Snapshot { witnesses: 3, ..view("s--") }] {
        assert!(!is_outvoted(&snapshot, (&X).into()));
    }
}

#[test]
fn stray_needs_two_snapshots_in_a_row_after_the_round() {
    assert_eq!(strays_after(&[(0, "s--"), (1, "s--")]), 0);
    assert_eq!(strays_after(&[(0, "s--"), (1, "s--"), (2, "s-?"), (3, "s--")]), 0);
    assert_eq!(strays_after(&[(0, "sss"), (1, "s--"), (2, "s--")]), 1);
}

#[test]
fn round_ends_by_the_stamp_or_after_max_ttl() {
    for (nodes, end) in
        [("s--", 1), ("D--", 1), ("d--", 10_103), ("u--", 30_303), ("t--", 30_303), ("dD---", 1)]
    {
        let strays = |first| strays_after(&[(0, nodes), (first, nodes), (first + 1, nodes)]);
        assert_eq!([strays(end - 1), strays(end)], [0, 1], "{nodes}");
    }
}

#[test]
fn later_stamp_can_show_an_earlier_end_of_the_round() {
    assert_eq!(strays_after(&[(0, "u--"), (1, "s--"), (2, "s--"), (3, "s--")]), 1);
}

#[test]
fn each_owner_has_its_own_round() {
    assert_eq!(strays_after(&[(0, "-y-"), (1, "uy-"), (2, "uy-"), (3, "uy-")]), 1);
}

#[test]
fn another_snapshot_is_taken_only_if_it_can_decide() {
    let asks = |snapshots: &[(u64, &str)]| observe(&mut Suspects::default(), snapshots);

    assert!(asks(&[(0, "s--")]) && asks(&[(0, "s--"), (1, "s--")]) && asks(&[(0, "syy--")]));
    assert!(!asks(&[(0, "s--"), (1, "s--"), (2, "s--")]));
    assert!(!asks(&[(0, "d--")]) && !asks(&[(0, "ss-")]) && !asks(&[(0, "---")]));
}

#[test]
fn each_owner_is_named_once_with_its_mode() {
    assert_eq!(long_owners(&view("rry-x"), rules().max_ttl), [((&X).into(), true), ((&Y).into(), false)]);
}
