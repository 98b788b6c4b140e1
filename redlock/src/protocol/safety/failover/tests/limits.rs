//! The limits of waits and lists, and the state that drives the queries.

use super::*;

const LAGGING: Gap<u8> = Gap::Lagging(2);

#[test]
fn later_report_of_a_long_silence_excuses_no_replica() {
    let mut set = ReplicaSet::default();
    set.announce(2, Duration::from_secs(1));
    set.announce(2, MAX_SILENCE);

    list(&mut set, 0, &[]);
    report(&mut set, Inconclusive, 0);
    assert_eq!(decide(&set, &acquire(3_000), 0), Decision::Wait);
}

#[test]
fn replica_is_suspected_once() {
    let mut set = after(Inquiry::Silent, None);
    set.announce(2, Duration::ZERO);

    assert!(!list(&mut set, 0, &[(1, 0)]));
    assert_eq!(set.suspects(), [2]);
}

#[test]
fn number_of_tracked_replicas_is_limited() {
    let mut set = two_replicas();
    for address in 100..200 {
        set.announce(address, Duration::ZERO);
    }
    assert_eq!(set.announced.len(), MAX_REPLICAS);

    list(&mut set, 0, &[]);
    assert_eq!(set.suspects().len(), MAX_REPLICAS);
}

#[test]
fn acknowledgement_is_awaited_only_from_a_replica_that_is_behind() {
    for (acknowledged, is_awaited) in [(Some(9), true), (Some(10), false), (None, false)] {
        let mut listing = listing(0, &[(2, 0)]);
        listing.replicas[0].acknowledged = acknowledged;

        let mut set = ReplicaSet::default();
        set.update(listing, at(0));
        assert_eq!(set.await_acks(Position { offset: 10, reached_at: at(0) }), is_awaited);
    }
}

#[test]
fn lag_counts_from_the_oldest_renewal_that_this_replica_owes() {
    for (acknowledged, decision) in [(9, Decision::Count(vec![LAGGING])), (10, Decision::Wait)] {
        let mut set = ReplicaSet::default();
        list(&mut set, 0, &[(1, 20), (2, 0)]);
        renew(&mut set, 3_000, 10, 0);

        list(&mut set, 500, &[(1, 20), (2, acknowledged)]);
        let second = renew(&mut set, 3_000, 20, 500);
        assert_eq!(decide(&set, &second, 500), decision);
    }
}

#[test]
fn later_renewal_prolongs_no_wait() {
    let mut set = two_replicas();
    renew(&mut set, 3_000, 10, 0);
    let second = renew(&mut set, 3_000, 20, 0);

    list(&mut set, 500, &[(1, 30), (2, 10)]);
    renew(&mut set, 3_000, 30, 500);
    assert_eq!(decide(&set, &second, 500), Decision::Count(vec![LAGGING]));
}

#[test]
fn stalled_replica_delays_no_renewal() {
    let mut stalled = listing(0, &[(2, 0)]);
    stalled.replicas[0].lag = MAX_SILENCE;
    let mut set = ReplicaSet::default();
    set.update(stalled, at(0));

    let renewal = renew(&mut set, 3_000, 10, 0);
    assert_eq!(decide(&set, &renewal, 0), Decision::Count(vec![LAGGING]));
}

#[test]
fn renewal_waits_for_a_sixth_of_its_ttl_up_to_a_second() {
    assert_eq!(max_wait(Duration::from_secs(3)), Duration::from_millis(500));
    assert_eq!(max_wait(Duration::from_secs(60)), Duration::from_secs(1));
}

#[test]
fn silent_replica_gets_one_node_timeout_up_to_the_longest_silence() {
    let set = after(Inquiry::Silent, Some(NoFailover));
    for (node_timeout, limit) in [(500, 500), (20_000, 10_000)] {
        let grant = PendingGrant { node_timeout: Duration::from_millis(node_timeout), ..acquire(600_000) };
        assert_ne!(decide(&set, &grant, limit - 1), COUNTS);
        assert_eq!(decide(&set, &grant, limit), COUNTS);
    }
}

#[test]
fn release_waits_for_a_silent_replica_and_then_counts() {
    let set = after(Inquiry::Silent, Some(NoFailover));
    for (node_timeout, limit) in [(500, 500), (20_000, 2_000)] {
        let release = PendingGrant { node_timeout: Duration::from_millis(node_timeout), ..acquire(0) };
        assert_eq!(decide(&set, &release, limit - 1), Decision::Wait);
        assert_eq!(decide(&set, &release, limit), COUNTS);
    }
}

#[test]
fn most_sentinels_must_reply_to_exclude_a_failover() {
    for (replying, stopped, evidence) in [(1, 1, Inconclusive), (2, 2, Inconclusive), (3, 2, NoFailover)] {
        let reports = [vec![SentinelReport::NoFailover; replying], vec![SentinelReport::Stopped; stopped]];
        assert_eq!(SentinelEvidence::of(&reports.concat()), evidence);
    }
}

#[test]
fn sentinels_are_asked_while_a_promotion_is_in_doubt() {
    assert!(!two_replicas().needs_sentinels());
    for (inquiry, sentinels, are_asked) in [
        (Inquiry::Silent, None, true),
        (Inquiry::Silent, Some(Inconclusive), true),
        (Inquiry::Silent, Some(NoFailover), false),
        (Inquiry::Promoted, None, false),
    ] {
        assert_eq!(after(inquiry, sentinels).needs_sentinels(), are_asked, "{inquiry:?} {sentinels:?}");
    }
}

#[test]
fn suspicion_counts_from_the_latest_departure_until_it_expires() {
    let mut set = after(Inquiry::Silent, None);
    list(&mut set, 10, &[]);

    assert_eq!(set.suspected_for(at(30)), Some(Duration::from_millis(20)));
    assert_eq!(set.suspected_for(at(60_010)), None);
}

#[test]
fn hung_sentinel_is_skipped_only_beside_a_stopped_replica() {
    for (inquiry, decision) in [
        (Inquiry::Stopped, Decision::Count(vec![Gap::Unexplained(2)])),
        (Inquiry::Restarted, Decision::Count(vec![Gap::Unexplained(2)])),
        (Inquiry::Silent, Decision::Wait),
        (Inquiry::Unreachable, Decision::Wait),
    ] {
        let mut set = after(inquiry, None);
        report(&mut set, Pending, 500);

        // A new round of queries does not begin the wait again.
        report(&mut set, Pending, 0);
        assert_eq!(decide(&set, &acquire(3_000), 500), decision, "{inquiry:?}");
    }
}

#[test]
fn refused_connection_undoes_no_promotion() {
    for (earlier, is_cleared) in [(Inquiry::Silent, true), (Inquiry::Promoted, false)] {
        let mut set = after(earlier, Some(NoFailover));
        set.record_inquiry(&2, Inquiry::Stopped);
        assert_eq!(set.suspects().is_empty(), is_cleared, "{earlier:?}");
    }
}

#[test]
fn stopped_sentinel_is_no_longer_awaited() {
    for earlier in [Pending, Inconclusive] {
        let mut set = after(Inquiry::Unreachable, Some(earlier));
        let reports = [SentinelReport::Stopped, SentinelReport::NoFailover, SentinelReport::NoFailover];
        set.record_sentinels(&2, &reports, Duration::ZERO);
        assert_eq!(decide(&set, &acquire(3_000), 0), COUNTS, "{earlier:?}");
    }
}
