//! No order of the steps of a failover lets both masters grant.

use proptest::prelude::*;

use super::*;

/// The old master and its client are on one side. Each replica and each sentinel is on either.
#[test]
fn no_partition_lets_both_sides_grant() {
    for sentinels in 1..=5 {
        for far_side in 0..1_u32 << (sentinels + 2) {
            let is_far = |member: u8| far_side & (1 << member) != 0;
            let near_replicas: Vec<_> = (0..2).filter(|&replica| !is_far(sentinels + replica)).collect();
            let mut old = connected(sentinels, &REPLICAS);
            let mut new = Succession::default();
            new.connect(vec![REPLICAS[0]], sentinels.into(), at(10));

            for sentinel in 0..sentinels {
                match is_far(sentinel) {
                    true => new.named(&sentinel, &REPLICAS[0], None, at(10)),
                    false => old.named(&sentinel, &OLD, None, at(10)),
                }
            }
            for offset in [10, 11] {
                let acknowledged = |replica| if near_replicas.contains(&replica) { offset } else { 0 };
                old.listed(&listing(offset, &[(101, acknowledged(0)), (102, acknowledged(1))]), offset);
            }

            // One side also stays available, whenever it has what it needs.
            let has_successor = near_replicas.len() < 2 && new.may_get_marker(&Protections::default());
            assert_ne!(proves(&old, 10), has_successor, "{sentinels} sentinels, far side {far_side:b}");
        }
    }
}

/// One step of a failover. Any message may be lost or late, which covers every partition, also one
/// that changes or affects a single link.
#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    /// A replica receives all writes. Its acknowledgement arrives with `Acknowledge`.
    Replicate(usize),
    Acknowledge(usize),
    /// The master drops a replica from its list.
    Disconnect(usize),
    Promote(usize),
    /// A sentinel learns of the promotion.
    Learn(u8),
    /// The master or a sentinel replies to the old master's client. That arrives with `Deliver`.
    List,
    Ask(u8, bool),
    Deliver(usize),
    Reconnect,
    /// Another client asks a sentinel, and marks the successor if it may.
    Mark(u8),
}

enum Reply {
    Listing(Listing<u8>, u64),
    Naming(u8, u8, Option<Vec<u8>>, Instant),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => Just(Step::Write),
        4 => (0..2_usize).prop_map(Step::Replicate),
        4 => (0..2_usize).prop_map(Step::Acknowledge),
        1 => (0..2_usize).prop_map(Step::Disconnect),
        1 => (0..2_usize).prop_map(Step::Promote),
        2 => (0..5_u8).prop_map(Step::Learn),
        4 => Just(Step::List),
        4 => (0..5_u8, any::<bool>()).prop_map(|(sentinel, lists)| Step::Ask(sentinel, lists)),
        8 => (0..3_usize).prop_map(Step::Deliver),
        2 => Just(Step::Reconnect),
        3 => (0..5_u8).prop_map(Step::Mark),
    ]
}

/// Whether the old master's client ever has proof for an instant after the successor got its
/// marker.
fn has_false_proof(sentinels: u8, steps: &[Step], protections: &Protections) -> bool {
    // The client starts with nothing, so it may connect at any stage of the failover.
    let mut old = Succession::default();
    let mut new = Succession::default();
    let mut offset = 0;
    let mut received = [0; 2];
    let mut acknowledged = [Some(0); 2];
    let mut promoted = None;
    let mut marked_at = None;
    let mut informed = Vec::new();
    let mut replies = Vec::new();

    for (now, &step) in (1..).zip(steps) {
        let named = |sentinel| promoted.filter(|_| informed.contains(&sentinel)).unwrap_or(OLD);
        match step {
            Step::Write => offset += 1,
            Step::Replicate(replica) if promoted != Some(REPLICAS[replica]) => received[replica] = offset,
            Step::Acknowledge(replica) => acknowledged[replica] = Some(received[replica]),
            Step::Disconnect(replica) => acknowledged[replica] = None,
            Step::Promote(replica) if promoted.is_none() => {
                promoted = Some(REPLICAS[replica]);
                new.connect(vec![REPLICAS[replica]], sentinels.into(), at(now));
            }
            Step::Learn(sentinel) if promoted.is_some() => informed.push(sentinel % sentinels),
            Step::List => {
                let listed = (0..2).filter_map(|replica| Some((REPLICAS[replica], acknowledged[replica]?)));
                replies.push(Reply::Listing(listing(now, &listed.collect::<Vec<_>>()), offset));
            }
            Step::Ask(sentinel, lists) => {
                let sentinel = sentinel % sentinels;
                replies.push(Reply::Naming(
                    sentinel,
                    named(sentinel),
                    lists.then(|| REPLICAS.to_vec()),
                    at(now),
                ));
            }
            Step::Deliver(index) if index < replies.len() => match replies.remove(index) {
                Reply::Listing(listing, offset) => old.listed(&listing, offset),
                Reply::Naming(sentinel, master, replicas, at) => old.named(&sentinel, &master, replicas, at),
            },
            Step::Reconnect => old.connect(vec![OLD], sentinels.into(), at(now)),
            Step::Mark(sentinel) => {
                new.named(&(sentinel % sentinels), &named(sentinel % sentinels), None, at(now));
                if new.may_get_marker(protections) {
                    marked_at.get_or_insert(now);
                }
            }
            Step::Replicate(_) | Step::Promote(_) | Step::Learn(_) | Step::Deliver(_) => {}
        }
    }
    marked_at.is_some_and(|marked_at| proves(&old, marked_at))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1_024,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_proof_is_later_than_the_successors_marker(
        sentinels in 1..=5_u8,
        steps in proptest::collection::vec(step(), 0..200),
    ) {
        prop_assert!(!has_false_proof(sentinels, &steps, &Protections::default()));
    }
}

#[test]
#[cfg(feature = "testing")]
fn marker_by_a_minority_makes_a_proof_false() {
    let steps = [
        Step::Reconnect,
        Step::Promote(0),
        Step::Learn(0),
        Step::Mark(0),
        Step::Ask(1, false),
        Step::Ask(2, false),
        Step::Ask(1, false),
        Step::Deliver(0),
        Step::Deliver(0),
        Step::Deliver(0),
    ];
    assert!(has_false_proof(3, &steps, &Protections::without("no_successor").unwrap()));
    assert!(!has_false_proof(3, &steps, &Protections::default()));
}
