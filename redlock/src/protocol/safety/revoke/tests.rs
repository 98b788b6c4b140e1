use super::force::{
    Countdown, has_only_leftovers, has_only_long_keys, leftovers, long_keys, max_validity, validity_to_store,
};
use super::*;
use crate::id::{MemoryStatus, NodeSetConfig, Ttl};
use crate::protections::Protections;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::protocol::safety::stamp::tests::{HOUR, stamp};
use crate::protocol::safety::stamp::{Stamp, StampKind, UNKNOWN_VALIDITY};
use crate::protocol::safety::tests::{OURS, admitted, quarantined};
use crate::protocol::{DriftFactor, Quorum};

const NOW: Instant = Instant::from_nanos(0);
const LEFT: Duration = Duration::from_secs(5);
const MAX_TTL: Duration = Duration::from_secs(30);
const A: OwnerToken = OwnerToken::from_bytes([1; 20]);
const B: OwnerToken = OwnerToken::from_bytes([2; 20]);

/// A letter for each node: a writer `a` or `b`, the tombstone `t` of `a`, both as readers `r`,
/// vacant `-`, vacant after a loss of data `f`, or no reply `?`. `A` and `B` are single readers.
fn view(nodes: &str) -> Snapshot {
    let key = |token: OwnerToken| Key { owner: (&token).into(), remaining: Some(LEFT), stamp: None };
    let node = |letter| NodeReply {
        content: match letter {
            'a' => Content::Writer(key(A)),
            'b' => Content::Writer(key(B)),
            't' => Content::Writer(key(A.tombstone())),
            'r' => Content::Readers(vec![key(A), key(B)]),
            'A' => Content::Readers(vec![key(A)]),
            'B' => Content::Readers(vec![key(B)]),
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

/// Like [`view`], but every key and tombstone outlasts `MAX_TTL`.
fn long_view(nodes: &str) -> Snapshot {
    let mut snapshot = view(nodes);
    for node in &mut snapshot.nodes {
        let keys = match &mut node.content {
            Content::Writer(key) => std::slice::from_mut(key),
            Content::Readers(keys) => keys.as_mut_slice(),
            _ => continue,
        };
        for key in keys {
            key.remaining = Some(2 * MAX_TTL);
        }
    }
    snapshot
}

fn states<const N: usize>(snapshots: [&str; N]) -> [RevocationState; N] {
    let mut revocation = Revocation::new(A, 3, NOW);
    snapshots.map(|nodes| revocation.observe(&view(nodes), NOW, MAX_TTL))
}

#[test]
fn every_possible_holder_is_a_target() {
    let of = |nodes| targets(&view(nodes), false);
    assert_eq!([of("ab-"), of("--?")], [Targets::Nobody, Targets::Nobody]);
    assert_eq!(of("ta-"), Targets::Writer((&A).into()));
    assert_eq!(of("r-?"), Targets::Readers(vec![(&A).into(), (&B).into()]));
    assert_eq!([of("a??"), of("rff")], [Targets::TooFewNodes, Targets::TooFewNodes]);
}

#[test]
fn end_needs_two_snapshots() {
    use RevocationState::{Ended, Open, Unconfirmed};
    assert_eq!(states(["aaa", "ttt", "---", "--?"]), [Open, Open, Unconfirmed, Ended]);
    assert_eq!(states(["---", "aa-", "---"]), [Unconfirmed, Open, Unconfirmed]);
}

#[test]
fn silent_and_forgetful_nodes_confirm_nothing() {
    assert_eq!(states(["aaa", "-??", "-ff"]), [RevocationState::Open; 3]);
}

#[test]
fn tombstone_outlasts_the_key_and_spares_others() {
    let (mut revocation, seen) = (Revocation::new(A, 5, NOW), view("atb-?"));
    revocation.observe(&seen, NOW, MAX_TTL);
    assert_eq!(revocation.missing_tombstones(&seen, NOW), (vec![0, 3, 4], LEFT));
}

#[test]
fn missing_replies_never_mean_nobody() {
    assert!(!view("-??").is_held_by_nobody());
}

#[test]
fn one_node_of_another_list_can_hide_a_holder() {
    for (nodes, rejection, is_free) in [
        ("a--", Rejection::Foreign(ConfigMismatch::DividedFleet), false),
        ("a--", Rejection::Foreign(ConfigMismatch::JoinedOtherFleet { fleet: 9 }), false),
        ("a--", Rejection::Foreign(ConfigMismatch::SecondFleet { fleet: 9, theirs: 0 }), false),
        ("---", Rejection::Foreign(ConfigMismatch::DividedFleet), true),
        ("a--", Rejection::Foreign(ConfigMismatch::ReturnedServer), true),
        ("---", Rejection::Foreign(ConfigMismatch::LaterNodeSet { theirs: 1, ours: 0 }), false),
        ("---", Rejection::MixedList(0), false),
    ] {
        let mut snapshot = view(nodes);
        snapshot.nodes[0].rejection = Some(rejection);
        assert_eq!(snapshot.is_held_by_nobody(), is_free, "{nodes} {rejection:?}");
    }
}

#[test]
fn each_reader_with_a_possible_quorum_is_named_once() {
    assert_eq!(targets(&view("rA-"), false), Targets::Readers(vec![(&A).into()]));
}

#[test]
fn reader_is_never_revoked_as_a_writer() {
    assert_eq!(target_writer(&view("AA-")), Targets::TooFewNodes);
}

#[test]
fn only_trusted_nodes_without_another_writer_take_a_new_tombstone() {
    assert_eq!(targets(&view("a-?"), false), Targets::Writer((&A).into()));
    for nodes in ["af?", "Abf"] {
        assert_eq!(targets(&view(nodes), false), Targets::TooFewNodes, "{nodes}");
    }
}

#[test]
fn every_reader_must_be_stoppable() {
    let mut snapshot = view("rA-a?");
    snapshot.nodes[1].rejection = Some(Rejection::Forgetful);
    assert_eq!(targets(&snapshot, false), Targets::TooFewNodes);
}

#[test]
fn holder_of_a_neighbouring_set_is_revoked_only_beside_one_of_ours() {
    let both = Targets::Readers(vec![(&A).into(), (&B).into()]);
    for (nodes, expected) in [("aa--", Targets::TooFewNodes), ("AABB", Targets::TooFewNodes), ("rrA-", both)]
    {
        assert_eq!(targets(&Snapshot { witnesses: 3, ..view(nodes) }, false), expected, "{nodes}");
    }
}

#[test]
fn readers_are_not_revoked_while_one_may_be_unseen() {
    assert_eq!(targets(&Snapshot { witnesses: 3, ..view("AA??") }, false), Targets::TooFewNodes);
}

#[test]
fn key_and_tombstone_are_told_apart() {
    let revocation = Revocation::new(A, 3, NOW);
    let nodes = view("atb").nodes;
    assert_eq!([0, 1, 2].map(|node| revocation.key(&nodes[node]).is_some()), [true, false, false]);
    assert_eq!([0, 1, 2].map(|node| revocation.tombstone(&nodes[node]).is_some()), [false, true, false]);
}

#[test]
fn nodes_with_the_key_exclude_tombstones_and_other_owners() {
    let revocation = Revocation::new(A, 6, NOW);
    assert_eq!(revocation.nodes_with_key(&view("tab-r?")), [1, 4]);
}

#[test]
fn owner_is_gone_only_from_a_node_without_its_key_or_tombstone() {
    let revocation = Revocation::new(A, 4, NOW);
    let nodes = view("at-b").nodes;
    assert_eq!([0, 1, 2, 3].map(|node| revocation.is_gone_from(&nodes[node])), [false, false, true, true]);
}

#[test]
fn missing_reply_or_anonymous_key_does_not_show_that_the_owner_is_gone() {
    let revocation = Revocation::new(A, 1, NOW);
    for content in [Content::Unknown, Content::Anonymous] {
        let node = NodeReply { content, ..view("a").nodes.remove(0) };
        assert!(!revocation.is_gone_from(&node), "{node:?}");
    }
}

#[test]
fn revocation_of_a_tombstone_learns_the_owner() {
    let mut revocation = Revocation::new(A.tombstone(), 3, NOW);
    revocation.observe(&view("tta"), NOW, MAX_TTL);
    assert_eq!(revocation.token, A);
}

#[test]
fn tombstone_lasts_as_long_as_the_longest_key_up_to_max_ttl() {
    for (remaining, ttl) in [(Some(2 * LEFT), 2 * LEFT), (Some(2 * MAX_TTL), MAX_TTL), (None, MAX_TTL)] {
        let mut snapshot = view("aaa");
        snapshot.nodes[1].content = Content::Writer(Key { owner: (&A).into(), remaining, stamp: None });

        let mut revocation = Revocation::new(A, 3, NOW);
        revocation.observe(&snapshot, NOW, MAX_TTL);
        assert_eq!(revocation.expires, NOW + ttl);
    }
}

#[test]
fn revocation_ends_when_a_quorum_can_grant_or_nothing_is_left() {
    for (nodes, first, has_ended) in [
        ("--t", admitted(1, OURS), true),
        ("--t", quarantined(1, OURS), false),
        ("--?", quarantined(1, OURS), true),
        ("--??", admitted(1, OURS), false),
        ("-fa", admitted(1, OURS), false),
    ] {
        let mut snapshot = view(nodes);
        snapshot.nodes[0].status = first;
        assert_eq!(Revocation::new(A, nodes.len(), NOW).has_ended(&snapshot), has_ended, "{nodes} {first:?}");
    }
}

#[test]
fn node_in_quarantine_confirms_only_in_the_incarnation_that_had_the_key() {
    for (server, state) in [(1, RevocationState::Unconfirmed), (2, RevocationState::Open)] {
        let mut revocation = Revocation::new(A, 3, NOW);
        let mut before = view("aaa");
        before.nodes[0].status = quarantined(1, OURS);
        revocation.observe(&before, NOW, MAX_TTL);

        let mut after = view("f-?");
        after.nodes[0].status = quarantined(server, OURS);
        assert_eq!(revocation.observe(&after, NOW, MAX_TTL), state);
    }
}

#[test]
fn vacant_member_gets_a_tombstone_unless_it_would_be_very_short() {
    let mut snapshot = view("-f-");
    snapshot.nodes[2].rejection = Some(Rejection::Foreign(ConfigMismatch::DividedFleet));
    let revocation = Revocation::new(A, 3, NOW + MIN_TOMBSTONE);

    assert_eq!(revocation.missing_tombstones(&snapshot, NOW).0, [0, 1]);
    assert!(revocation.missing_tombstones(&snapshot, NOW + Duration::from_millis(1)).0.is_empty());
}

#[test]
fn anonymous_key_may_belong_to_any_owner() {
    let mut snapshot = view("ab-");
    snapshot.nodes[1].content = Content::Anonymous;
    assert!(!snapshot.is_held_by_nobody());
}

#[test]
fn tombstone_of_a_reader_fits_beside_other_readers() {
    assert_eq!(targets(&view("AB?"), false), Targets::Readers(vec![(&A).into(), (&B).into()]));
}

#[test]
fn node_with_a_moved_clock_confirms_nothing() {
    let mut snapshot = view("--?");
    snapshot.nodes[0].rejection = Some(Rejection::ClockMoved(1));
    assert!(!Revocation::new(A, 3, NOW).has_ended(&snapshot));
}

fn new_countdown() -> Countdown {
    Countdown::new(3, MAX_TTL, DriftFactor::DEFAULT, Protections::default())
}

/// The second at which a countdown is over, if `nodes` gives a snapshot every `interval` seconds.
fn end_of_countdown(interval: usize, nodes: impl Fn(u64) -> Snapshot) -> Option<u64> {
    let mut revocation = Revocation::new(A, 3, NOW);
    let mut countdown = new_countdown();

    (0..200).step_by(interval).find(|&second| {
        let snapshot = nodes(second);
        let now = NOW + Duration::from_secs(second);
        revocation.observe(&snapshot, now, MAX_TTL);
        countdown.observe(&revocation, &snapshot, &(now..now));
        countdown.is_over()
    })
}

#[test]
fn countdown_lasts_for_max_ttl_and_the_drift() {
    // The first snapshot after 30.3 s needs a second one to confirm it.
    for nodes in ["ttt", "tt?", "tta", "t-?"] {
        assert_eq!(end_of_countdown(1, |_| view(nodes)), Some(32), "{nodes}");
    }
}

#[test]
fn countdown_needs_a_node_of_every_quorum() {
    for nodes in ["taa", "t??", "tf?", "ta?"] {
        assert_eq!(end_of_countdown(1, |_| view(nodes)), None, "{nodes}");
    }
}

#[test]
fn countdown_begins_again_after_a_gap() {
    for gap in ["t??", "ta?", "tf?"] {
        assert_eq!(end_of_countdown(1, |second| view(if second == 9 { gap } else { "tt?" })), Some(42));
    }

    // These tombstones may have expired between any two snapshots.
    assert_eq!(end_of_countdown(6, |_| view("ttt")), None);
}

#[test]
fn countdown_goes_on_only_if_the_tombstone_is_seen_again_before_it_can_expire() {
    // Each snapshot shows that the tombstones have 5 s left.
    assert_eq!(end_of_countdown(4, |_| view("ttt")), Some(36));
    assert_eq!(end_of_countdown(5, |_| view("ttt")), None);
}

#[test]
fn countdown_needs_two_confirmations_in_a_row() {
    assert_eq!(end_of_countdown(1, |second| view(if second == 1 { "aa-" } else { "---" })), Some(3));
}

#[test]
fn countdown_that_is_over_stays_over() {
    let revocation = Revocation::new(A, 3, NOW);
    let mut countdown = new_countdown();

    let is_over = ["---", "---", "???"].map(|nodes| {
        countdown.observe(&revocation, &view(nodes), &(NOW..NOW));
        countdown.is_over()
    });
    assert_eq!(is_over, [false, true, true]);
}

#[test]
fn loss_of_data_before_the_tombstone_does_not_delay_the_countdown() {
    let mut snapshot = view("tt?");
    snapshot.nodes[0].rejection = Some(Rejection::Forgetful);
    assert_eq!(end_of_countdown(1, |_| snapshot.clone()), Some(32));
}

#[test]
fn countdown_begins_again_after_an_unseen_restart() {
    let nodes = |second| {
        let mut snapshot = view("tt?");
        snapshot.nodes[0].status =
            admitted(if second < 10 { 1 } else { 2 }, NodeSetConfig { max_ttl: MAX_TTL, ..OURS });
        snapshot
    };
    assert_eq!(end_of_countdown(1, nodes), Some(42));
}

#[test]
fn countdown_follows_a_greater_max_ttl_in_a_marker() {
    let mut snapshot = view("ttt");
    snapshot.nodes[2].status = admitted(3, NodeSetConfig { max_ttl: 2 * MAX_TTL, ..OURS });
    assert_eq!(end_of_countdown(1, |_| snapshot.clone()), Some(62));
}

#[test]
fn smaller_max_ttl_in_a_marker_does_not_shorten_the_countdown() {
    let mut snapshot = view("ttt");
    snapshot.nodes[2].status = admitted(3, NodeSetConfig { max_ttl: MAX_TTL / 2, ..OURS });
    assert_eq!(end_of_countdown(1, |_| snapshot.clone()), Some(32));
}

#[test]
fn marker_prolongs_the_countdown_only_up_to_the_longest_possible_ttl() {
    let mut snapshot = view("ttt");
    snapshot.nodes[2].status = admitted(3, NodeSetConfig { max_ttl: 2 * Ttl::MAX, ..OURS });

    let mut countdown = new_countdown();
    countdown.record_tombstones(&Revocation::new(A, 3, NOW), &snapshot, &(NOW..NOW));
    assert_eq!(countdown.length(), Ttl::MAX + DriftFactor::DEFAULT.share(Ttl::MAX));
}

#[test]
fn node_is_past_the_validity_once_it_has_had_the_tombstone_for_a_whole_countdown() {
    let mut countdown = new_countdown();
    countdown.record_tombstones(&Revocation::new(A, 3, NOW), &long_view("tat"), &(NOW..NOW));

    let length = countdown.length();
    assert!(countdown.nodes_past_validity(NOW + length.saturating_sub(Duration::from_nanos(1))).is_empty());
    assert_eq!(countdown.nodes_past_validity(NOW + length), [0, 2]);
}

#[test]
fn unjudged_node_starts_no_countdown() {
    let mut snapshot = view("tt?");
    snapshot.nodes[0].rejection = Some(Rejection::Unjudged);
    assert_eq!(end_of_countdown(1, |_| snapshot.clone()), None);
}

#[test]
fn leftovers_never_hide_a_holder() {
    assert_eq!(leftovers(&view("ttb")), [((&A.tombstone()).into(), false)]);
    for (nodes, expected) in [("tt--", true), ("ttbb", false), ("tt??", false)] {
        assert_eq!(has_only_leftovers(&Snapshot { witnesses: 3, ..view(nodes) }), expected, "{nodes}");
    }
}

#[test]
fn key_without_a_possible_quorum_is_no_holder_beside_leftovers() {
    assert!(has_only_leftovers(&Snapshot { witnesses: 3, ..view("ttb-") }));
}

#[test]
fn node_of_another_list_can_hide_a_holder_beside_leftovers() {
    let mut snapshot = Snapshot { witnesses: 3, ..view("tt--") };
    snapshot.nodes[3].rejection = Some(Rejection::MixedList(0));
    assert!(!has_only_leftovers(&snapshot));
}

#[test]
fn each_owner_of_long_keys_is_named_once_with_its_mode() {
    assert_eq!(long_keys(&long_view("aaB"), MAX_TTL), [((&A).into(), false), ((&B).into(), true)]);
}

#[test]
fn short_keys_and_long_tombstones_are_not_listed_as_long_keys() {
    assert_eq!(long_keys(&view("aaB"), MAX_TTL), []);
    assert_eq!(long_keys(&long_view("tt-"), MAX_TTL), []);
}

#[test]
fn vacant_node_does_not_change_that_all_keys_are_long() {
    assert!(has_only_long_keys(&long_view("ar-"), MAX_TTL));
}

#[test]
fn one_short_key_means_that_not_all_keys_are_long() {
    let long = Key { owner: (&A).into(), remaining: Some(2 * MAX_TTL), stamp: None };
    let short = Key { owner: (&B).into(), remaining: Some(LEFT), stamp: None };

    let mut snapshot = long_view("AAA");
    snapshot.nodes[2].content = Content::Readers(vec![long, short]);
    assert!(!has_only_long_keys(&snapshot, MAX_TTL));
}

#[test]
fn missing_or_rejected_reply_may_hide_a_short_key() {
    for nodes in ["aa?", "aaf"] {
        assert!(!has_only_long_keys(&long_view(nodes), MAX_TTL), "{nodes}");
    }
}

#[test]
fn anonymous_key_may_be_short() {
    let mut snapshot = long_view("aaa");
    snapshot.nodes[2].content = Content::Anonymous;
    assert!(!has_only_long_keys(&snapshot, MAX_TTL));
}

/// Three nodes with keys of `A` that have this stamp, and these ages in seconds.
fn stamped(stamp: Stamp, ages: [u64; 3]) -> Snapshot {
    let mut snapshot = view("aaa");
    for (node, age) in snapshot.nodes.iter_mut().zip(ages) {
        let remaining = Some(HOUR - Duration::from_secs(age));
        node.content = Content::Writer(Key { owner: (&A).into(), remaining, stamp: Some(stamp) });
    }
    snapshot
}

fn stamp_first_node(snapshot: &mut Snapshot, stamp: Stamp) {
    snapshot.nodes[0] = stamped(stamp, [0; 3]).nodes.swap_remove(0);
}

fn validity_in(snapshot: &Snapshot, read_millis: u64) -> Option<u64> {
    let read_time = Duration::from_millis(read_millis);
    max_validity(snapshot, (&A).into(), read_time, DriftFactor::DEFAULT).map(|time| time.as_secs())
}

#[test]
fn validity_is_known_only_from_a_stamp_or_a_marker() {
    let mut snapshot = view("aaa");
    assert_eq!(validity_in(&snapshot, 0), None);

    snapshot.nodes[0].status = admitted(1, NodeSetConfig { max_ttl: MAX_TTL, ..OURS });
    snapshot.nodes[1].status = admitted(2, NodeSetConfig { max_ttl: 2 * MAX_TTL, ..OURS });
    assert_eq!(validity_in(&snapshot, 0), Some(60));

    let longer = Stamp { max_validity: 10 * MAX_TTL, ..stamp(StampKind::Ttl) };
    let mut snapshot = stamped(stamp(StampKind::Ttl), [0; 3]);
    stamp_first_node(&mut snapshot, longer);
    assert_eq!(validity_in(&snapshot, 0), Some(300));
}

#[test]
fn marker_in_quarantine_or_of_a_rejected_node_shows_no_validity() {
    let mut snapshot = view("aaa");
    snapshot.nodes[0].status = quarantined(1, OURS);
    snapshot.nodes[1].status = admitted(2, OURS);
    snapshot.nodes[1].rejection = Some(Rejection::Forgetful);
    assert_eq!(validity_in(&snapshot, 0), None);
}

#[test]
fn validity_stays_unknown_once_a_revoker_has_stored_that() {
    for (kind, expected) in [(StampKind::Revoked, None), (StampKind::Ttl, Some(UNKNOWN_VALIDITY.as_secs()))] {
        let mut snapshot = stamped(stamp(kind), [0; 3]);
        let unknown = Stamp { max_validity: UNKNOWN_VALIDITY, ..stamp(kind) };
        stamp_first_node(&mut snapshot, unknown);
        assert_eq!(validity_in(&snapshot, 0), expected, "{kind:?}");
    }
}

#[test]
fn tombstone_keeps_the_validity_of_a_stamp() {
    let mut snapshot = view("aaa");
    stamp_first_node(&mut snapshot, stamp(StampKind::Ttl));

    let stored = [Some(MAX_TTL), None].map(|known| validity_to_store(&snapshot, (&A).into(), known));
    assert_eq!(stored, [Some(MAX_TTL), Some(UNKNOWN_VALIDITY)]);
}

#[test]
fn tombstone_of_a_key_without_a_stamp_warns_of_markers_that_come_later() {
    for (statuses, expected) in [
        ([MemoryStatus::Unguarded; 2], None),
        ([admitted(1, OURS), quarantined(2, OURS)], None),
        ([MemoryStatus::Unknown, quarantined(2, OURS)], Some(UNKNOWN_VALIDITY)),
        ([MemoryStatus::Unknown, MemoryStatus::Unmarked(None)], Some(UNKNOWN_VALIDITY)),
    ] {
        let mut snapshot = view("aaa");
        [snapshot.nodes[0].status, snapshot.nodes[1].status] = statuses;
        assert_eq!(validity_to_store(&snapshot, (&A).into(), Some(MAX_TTL)), expected, "{statuses:?}");
    }
}

#[test]
fn validity_has_ended_if_a_node_of_every_quorum_has_granted_nothing_for_that_long() {
    let validity = |ages, read_millis| validity_in(&stamped(stamp(StampKind::LongStep), ages), read_millis);

    // An age of 35 s is certain to be 30.688 s.
    assert_eq!([validity([35, 35, 0], 688), validity([35, 35, 0], 689)], [Some(0), Some(30)]);
    assert_eq!(validity([35, 34, 0], 0), Some(30));

    let mut doubtful = stamped(stamp(StampKind::LongStep), [35, 35, 0]);
    doubtful.nodes[0].rejection = Some(Rejection::Unjudged);
    assert_eq!(validity_in(&doubtful, 0), Some(30));

    let mut lacking = stamped(stamp(StampKind::LongStep), [35, 0, 0]);
    lacking.nodes[1].content = Content::Vacant;
    assert_eq!(validity_in(&lacking, 0), Some(30));

    let mut revoked = stamped(stamp(StampKind::Revoked), [35, 35, 0]);
    let Content::Writer(key) = &mut revoked.nodes[0].content else { unreachable!() };
    key.owner = (&A.tombstone()).into();
    assert_eq!(validity_in(&revoked, 0), Some(30));
}

#[test]
fn age_by_a_clock_that_can_be_set_proves_nothing() {
    let mut snapshot = stamped(stamp(StampKind::LongStep), [600, 600, 0]);
    snapshot.nodes[0].has_settable_clock = true;

    assert_eq!(validity_in(&snapshot, 0), Some(30));
}

#[test]
fn one_tombstone_can_prove_the_end() {
    let ended = Stamp { max_validity: Duration::ZERO, ..stamp(StampKind::Revoked) };
    let mut snapshot = stamped(stamp(StampKind::LongStep), [0; 3]);
    stamp_first_node(&mut snapshot, ended);

    assert_eq!(validity_in(&snapshot, 0), Some(0));
    assert!(Countdown::new(3, Duration::ZERO, DriftFactor::DEFAULT, Protections::default()).is_over());
}
