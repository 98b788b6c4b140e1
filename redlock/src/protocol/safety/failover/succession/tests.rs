mod attachments;
mod failovers;
mod group_size;
mod markers;
mod model;

use super::super::ListedReplica;
use super::*;
use crate::protocol::safety::tests::at;

const OLD: u8 = 100;
/// Another address of the old master.
const ALIAS: u8 = 110;
const REPLICAS: [u8; 2] = [101, 102];

fn listing(millis: u64, acknowledged: &[(u8, u64)]) -> Listing<u8> {
    let listed =
        |&(address, offset)| ListedReplica { address, acknowledged: Some(offset), lag: Duration::ZERO };
    Listing { requested_at: at(millis), replicas: acknowledged.iter().map(listed).collect() }
}

const MAX_TTL: Duration = Duration::from_secs(30);

/// Shorthands for a client with a complete list, whose replies arrive at once.
impl Succession<u8> {
    fn connect(&mut self, addresses: Vec<u8>, sentinels: usize, at: Instant) {
        self.record_listed_sentinels(sentinels);
        self.follow(addresses, at);
    }

    fn named(&mut self, sentinel: &u8, master: &u8, replicas: Option<Vec<u8>>, asked_at: Instant) {
        let sentinel = sentinel.to_string();
        self.record_naming(Naming {
            sentinel,
            is_listed: true,
            group_size: 0,
            quorum: None,
            master: *master,
            replicas,
            asked_at,
        });
    }

    /// One of three sentinels names the old master. The client lists the first two.
    fn named_by_one_of_three(&mut self, sentinel: u8, replicas: &[u8], millis: u64) {
        self.record_naming(Naming {
            sentinel: sentinel.to_string(),
            is_listed: sentinel < 2,
            group_size: 3,
            quorum: None,
            master: OLD,
            replicas: Some(replicas.to_vec()),
            asked_at: at(millis),
        });
    }

    fn listed(&mut self, listing: &Listing<u8>, offset: u64) {
        self.record_listing(listing, offset, MAX_TTL, listing.requested_at);
    }
}

/// A client that has connected at time 0, when all sentinels named the master and these replicas.
fn connected(sentinels: u8, replicas: &[u8]) -> Succession<u8> {
    let mut client = Succession::default();
    for sentinel in 0..sentinels {
        client.named(&sentinel, &OLD, Some(replicas.to_vec()), at(0));
    }
    client.connect(vec![OLD], sentinels.into(), at(0));
    client
}

fn proves(client: &Succession<u8>, millis: u64) -> bool {
    client.proves(at(millis), &Protections::default())
}

#[test]
fn lock_needs_proof_within_the_longest_ttl_of_its_end() {
    let needed = |ttl| proof_needed(at(100), Duration::from_millis(ttl), Duration::from_millis(30), true);
    assert_eq!([10, 30, 40].map(needed), [at(80), at(100), at(100)]);
}

#[test]
fn age_of_the_proof_is_deducted_up_to_the_leeway() {
    let leeway = Duration::from_millis(10);
    let deduction = |client: &Succession<u8>, needed| {
        client.deduction(at(needed), leeway, &Protections::default()).map(|time| time.as_millis())
    };
    let mut client = Succession::default();
    assert_eq!(deduction(&client, 0), None);

    client.connect(vec![OLD], 1, at(0));
    assert_eq!(deduction(&client, 0), None);

    client.named(&0, &OLD, None, at(100));
    let deductions = [99, 100, 101, 110, 111].map(|needed| deduction(&client, needed));
    assert_eq!(deductions, [Some(0), Some(0), Some(1), Some(10), None]);

    let unchecked = Protections::without("no_successor").unwrap();
    assert_eq!(client.deduction(at(111), leeway, &unchecked), Some(Duration::ZERO));
}

#[test]
fn longest_ttl_from_the_marker_allows_no_older_proof_than_the_default() {
    let needed = |is_stated| proof_needed(at(200_000), MAX_TTL / 3, MAX_TTL * 4, is_stated);
    assert_eq!(needed(true), at(90_000));
    assert_eq!(needed(false), at(180_000));
}

#[test]
fn proof_needs_half_of_the_listed_sentinels_too() {
    let mut client = Succession::default();
    client.connect(vec![OLD], 1, at(0));
    client.named_by_one_of_three(0, &[101], 10);
    for millis in [10, 20] {
        (2..4).for_each(|sentinel| client.named_by_one_of_three(sentinel, &[101], millis));
    }
    assert!(proves(&client, 10) && !proves(&client, 11));

    client.named_by_one_of_three(0, &[101], 20);
    assert!(proves(&client, 20));
}

#[test]
fn proof_relies_on_a_long_max_ttl_only_if_it_is_stated() {
    let needed = |is_stated| proof_needed(at(100_000), Duration::from_secs(10), 2 * MAX_TTL, is_stated);
    assert_eq!([true, false].map(needed), [at(50_000), at(80_000)]);
}

#[test]
fn replicas_prove_only_what_they_have_acknowledged_beyond() {
    let mut client = connected(3, &REPLICAS);
    client.listed(&listing(10, &[(101, 7), (102, 7)]), 7);
    client.listed(&listing(20, &[(101, 9), (102, 7)]), 9);
    assert!(!proves(&client, 1));

    client.listed(&listing(30, &[(101, 9), (102, 8)]), 9);
    assert!(proves(&client, 10) && !proves(&client, 11));
}

#[test]
fn sentinel_that_uses_an_alias_counts_once_that_is_known() {
    let mut client = connected(3, &REPLICAS);
    client.named(&0, &OLD, None, at(10));
    client.named(&1, &ALIAS, None, at(10));

    client.record_aliases(&REPLICAS[0], vec![ALIAS]);
    assert!(!proves(&client, 10));

    client.record_aliases(&OLD, vec![OLD, ALIAS]);
    assert!(proves(&client, 10));
}

#[test]
fn listed_replica_is_kept_when_it_replaces_too_many_others() {
    let too_many = Vec::from_iter(0..=MAX_REPLICAS as u8);
    let mut client = connected(1, &too_many);
    client.named(&0, &OLD, Some(vec![101]), at(10));
    client.listed(&listing(20, &[]), 0);

    assert_eq!(client.replicas(), [101]);
    assert!(!proves(&client, 20));
}

#[test]
fn replica_keeps_its_lookup_while_any_sentinel_lists_it() {
    let mut client = connected(2, &[101]);
    client.record_lookup(&101, vec![111]);
    client.named(&1, &OLD, Some(Vec::new()), at(10));
    client.named(&0, &OLD, Some(vec![101]), at(10));

    client.listed(&listing(20, &[(111, 7)]), 7);
    client.listed(&listing(30, &[(111, 9)]), 9);
    assert!(proves(&client, 20));
}

#[test]
fn list_does_not_drop_a_replica_that_the_master_had_at_the_same_time() {
    let mut client = connected(1, &[]);
    client.listed(&listing(10, &[(101, 0)]), 0);
    client.named(&0, &OLD, Some(Vec::new()), at(10));

    assert_eq!(client.replicas(), [101]);
}

#[test]
fn master_without_replicas_needs_no_sentinel() {
    let mut client = connected(3, &[]);
    client.listed(&listing(10, &[]), 0);
    assert!(proves(&client, 10));
}

#[test]
fn new_client_of_a_minority_needs_a_list_of_the_replicas() {
    for (replicas, is_proven) in [(None, false), (Some(vec![101]), false), (Some(vec![]), true)] {
        let mut client = Succession::default();
        client.named(&0, &OLD, replicas, at(0));
        client.connect(vec![OLD], 3, at(0));
        client.listed(&listing(10, &[]), 0);
        assert_eq!(proves(&client, 0), is_proven);
    }
}

#[test]
fn minority_that_has_lost_its_state_proves_nothing() {
    // The sentinels that reply know at most each other, and no replica.
    for (listed, replying, known, quorum, assumed, is_believed) in [
        (1, 1, 1, 2, 3, false),
        (2, 1, 1, 2, 3, false),
        (1, 2, 2, 3, 5, false),
        (2, 2, 1, 3, 5, false),
        (3, 2, 2, 3, 5, false),
        (4, 2, 2, 9, 5, false),
        (3, 1, 1, 1, 3, false),
        (3, 1, 1, 2, 3, false),
        (1, 1, 1, 1, 1, true),
        (2, 2, 2, 2, 2, true),
        (3, 3, 1, 3, 5, true),
        (1, 3, 3, 9, 3, true),
    ] {
        let mut client = Succession::default();
        client.connect(vec![OLD], listed, at(0));
        for sentinel in 0..replying {
            client.record_naming(Naming {
                sentinel: sentinel.to_string(),
                is_listed: true,
                group_size: known,
                quorum: Some(quorum),
                master: OLD,
                replicas: Some(Vec::new()),
                asked_at: at(0),
            });
        }
        client.listed(&listing(10, &[]), 0);

        let results =
            [proves(&client, 0), proves(&client, 10), client.may_get_marker(&Protections::default())];
        let case = format!("{listed} {replying} {known} {quorum}");
        assert_eq!((client.sentinels(), results), (assumed, [is_believed; 3]), "{case}");
        assert_eq!(client.are_sentinels_below_quorum(), assumed > listed.max(known), "{case}");
    }
}

#[test]
fn replica_that_has_left_counts_until_no_sentinel_lists_it() {
    let mut client = connected(3, &[]);
    client.listed(&listing(10, &[(101, 0)]), 0);

    for sentinel in 0..3 {
        client.listed(&listing(20, &[]), 0);
        assert!(client.misses_replica());
        client.named(&sentinel, &OLD, Some(Vec::new()), at(20));
    }
    client.listed(&listing(30, &[]), 0);
    assert!(!client.misses_replica() && proves(&client, 30));
}

#[test]
fn majority_does_not_replace_a_list_of_the_replicas() {
    let mut client = Succession::default();
    (0..3).for_each(|sentinel| client.named(&sentinel, &OLD, None, at(0)));
    client.connect(vec![OLD], 3, at(0));
    client.listed(&listing(10, &[]), 0);
    assert!(proves(&client, 0) && !proves(&client, 1));
}

#[test]
fn replica_stays_known_when_its_sentinel_names_it_as_the_master() {
    let mut client = Succession::default();
    client.named(&0, &OLD, Some(vec![101]), at(0));
    client.connect(vec![OLD], 2, at(0));

    client.named(&0, &101, Some(vec![OLD]), at(10));
    client.listed(&listing(20, &[]), 0);
    assert!(!proves(&client, 1));
}

#[test]
fn replica_is_recognised_under_its_host_name() {
    const NAME: u8 = 201;
    for (by_sentinels, by_master) in [(NAME, 101), (101, NAME)] {
        let mut client = connected(3, &[by_sentinels]);
        client.listed(&listing(10, &[(by_master, 0)]), 0);
        assert!(client.misses_replica());

        client.record_lookup(&NAME, vec![101]);
        client.listed(&listing(20, &[(by_master, 1)]), 1);
        assert!(proves(&client, 10));
    }
}

#[test]
fn sentinels_may_name_one_master_by_several_addresses() {
    let mut client = Succession::default();
    client.named(&0, &OLD, None, at(0));
    client.named(&1, &200, None, at(0));
    client.connect(vec![OLD, 200], 2, at(0));
    assert!(client.may_get_marker(&Protections::default()));
}

#[test]
fn restart_of_the_master_voids_its_checkpoint_but_not_its_replicas() {
    let mut client = connected(3, &[]);
    client.listed(&listing(10, &[(101, 0)]), 5);
    client.connect(vec![OLD], 3, at(20));

    client.listed(&listing(30, &[(101, 6)]), 6);
    client.listed(&listing(40, &[]), 7);
    assert!(!proves(&client, 1));
}

#[test]
fn no_replica_is_missed_before_the_first_listing() {
    assert!(!Succession::<u8>::default().misses_replica());
    assert!(!connected(3, &REPLICAS).misses_replica());
}

#[test]
fn proof_carries_over_only_to_a_master_with_a_known_address() {
    for (address, is_proven) in [(OLD, true), (ALIAS, true), (REPLICAS[0], false)] {
        let mut client = connected(3, &[]);
        client.record_aliases(&OLD, vec![ALIAS]);
        client.listed(&listing(10, &[]), 0);

        client.connect(vec![address], 3, at(20));
        assert_eq!(proves(&client, 10), is_proven, "{address}");
    }
}

#[test]
fn older_proof_does_not_replace_a_newer_one() {
    let mut client = connected(1, &[]);
    client.listed(&listing(20, &[]), 0);
    client.named(&0, &OLD, None, at(10));
    assert!(proves(&client, 20));
}

#[test]
fn checkpoint_of_an_idle_master_moves_to_its_latest_listing() {
    let mut client = connected(3, &[101]);
    client.listed(&listing(10, &[(101, 7)]), 7);
    client.listed(&listing(20, &[(101, 7)]), 7);

    client.listed(&listing(30, &[(101, 8)]), 8);
    assert!(proves(&client, 20) && !proves(&client, 21));
}

#[test]
fn late_reply_of_a_sentinel_does_not_replace_a_newer_one() {
    let mut client = Succession::default();
    client.named(&0, &101, None, at(20));
    client.named(&0, &OLD, None, at(10));

    client.connect(vec![101], 1, at(20));
    assert!(client.may_get_marker(&Protections::default()));
}

#[test]
fn second_reply_for_the_same_instant_is_not_late() {
    let mut client = connected(3, &[]);
    client.named(&0, &OLD, None, at(10));
    client.named(&0, &OLD, Some(vec![101]), at(10));
    assert_eq!(client.replicas(), [101]);
}

#[test]
fn sentinel_keeps_its_list_only_while_it_names_the_same_master() {
    for (master, replicas) in [(OLD, &REPLICAS[..]), (REPLICAS[0], &[])] {
        let mut client = Succession::default();
        client.named(&0, &OLD, Some(REPLICAS.to_vec()), at(0));
        client.named(&0, &master, None, at(10));

        client.connect(vec![master], 3, at(10));
        assert_eq!(client.replicas(), replicas, "{master}");
    }
}

#[test]
fn replicas_come_only_from_the_lists_for_our_master() {
    let mut client = Succession::default();
    client.named(&0, &OLD, None, at(0));
    client.named(&1, &200, Some(vec![201]), at(0));
    client.named(&2, &OLD, Some(vec![101]), at(0));

    client.connect(vec![OLD], 3, at(0));
    assert_eq!(client.replicas(), [101]);
}

#[test]
fn list_for_an_alias_counts_once_that_is_known() {
    let mut client = connected(3, &[]);
    client.named(&0, &ALIAS, Some(vec![101]), at(10));
    assert!(client.replicas().is_empty());

    client.record_aliases(&OLD, vec![ALIAS]);
    assert_eq!(client.replicas(), [101]);
}

#[test]
fn replica_stays_known_until_every_sentinel_has_sent_a_list() {
    let mut client = Succession::default();
    client.connect(vec![OLD], 3, at(0));
    client.listed(&listing(10, &[(101, 0)]), 0);

    for sentinel in 0..3 {
        assert_eq!(client.replicas(), [101]);
        client.named(&sentinel, &OLD, Some(Vec::new()), at(20));
    }
    assert!(client.replicas().is_empty());
}

#[test]
fn replica_stays_known_if_it_was_listed_after_the_sentinels_were_asked() {
    for times in [[10, 30], [30, 10]] {
        let mut client = connected(1, &[]);
        for millis in times {
            client.listed(&listing(millis, &[(101, 0)]), 0);
        }

        client.named(&0, &OLD, Some(Vec::new()), at(20));
        assert_eq!(client.replicas(), [101], "{times:?}");
    }
}

#[test]
fn listed_replicas_do_not_stand_in_for_a_missing_one() {
    let mut client = connected(3, &[101, 102, 103]);
    client.listed(&listing(10, &[(101, 0), (102, 0)]), 0);
    assert!(client.misses_replica());
}

#[test]
fn master_is_not_missed_among_its_own_replicas() {
    for address in [OLD, ALIAS] {
        let mut client = connected(3, &[address]);
        client.record_aliases(&OLD, vec![ALIAS]);
        client.listed(&listing(10, &[]), 0);
        assert!(!client.misses_replica(), "{address}");
    }
}

#[test]
fn replicas_prove_nothing_if_there_are_too_many_to_track() {
    for (count, is_proven) in [(MAX_REPLICAS, true), (MAX_REPLICAS + 1, false)] {
        let mut client = connected(3, &[]);
        for (millis, offset) in [(10, 7), (20, 8)] {
            let replicas: Vec<_> = (0..OLD).take(count).map(|address| (address, offset)).collect();
            client.listed(&listing(millis, &replicas), offset);
        }
        assert_eq!(proves(&client, 10), is_proven, "{count}");
    }
}

#[test]
fn list_of_a_former_process_keeps_no_replica() {
    let mut client = connected(1, &[101]);
    client.named(&1, &OLD, Some(Vec::new()), at(10));
    assert!(client.replicas().is_empty());
}

#[test]
fn replica_that_was_away_counts_after_the_longest_ttl_or_a_proof_by_sentinels() {
    for has_sentinels in [false, true] {
        let mut client = connected(3, &[101]);
        client.listed(&listing(1_000, &[]), 1);
        client.listed(&listing(2_000, &[(101, 2)]), 2);
        if has_sentinels {
            (0..2).for_each(|sentinel| client.named(&sentinel, &OLD, None, at(2_000)));
        }

        for second in 3..=32 {
            client.listed(&listing(second * 1_000, &[(101, second)]), second);
        }
        assert_eq!(proves(&client, 3_000), has_sentinels);

        client.listed(&listing(33_000, &[(101, 33)]), 33);
        assert!(proves(&client, 32_000));
    }
}

#[test]
fn unwatched_replica_counts_by_a_report_that_was_requested_after_its_listing() {
    for (asked_at, age, is_proven) in [(10, MAX_TTL, true), (9, MAX_TTL, false), (10, MAX_TTL / 2, false)] {
        let mut client = Succession::default();
        client.connect(vec![OLD], 3, at(0));
        client.named(&0, &OLD, Some(vec![101]), at(0));
        client.listed(&listing(10, &[(101, 1)]), 1);
        assert_eq!(client.unwatched_replicas(MAX_TTL, at(10)), [101]);

        client.record_tenure(&101, Tenure { at: at(10), age }, at(asked_at));
        client.listed(&listing(20, &[(101, 2)]), 2);
        assert_eq!(proves(&client, 10), is_proven, "{asked_at} {age:?}");
    }
}

#[test]
fn max_ttl_that_only_the_marker_stores_counts_for_at_most_the_default() {
    let sent = Instant::from_nanos(100_000_000_000);
    let oldest = |seconds| {
        let proof = proof_needed(sent, Duration::from_secs(5), Duration::from_secs(seconds), false);
        sent.saturating_since(proof).as_secs()
    };
    assert_eq!([10, 60].map(oldest), [5, 25]);
}
