mod limits;
mod model;

use super::suspect::SentinelEvidence::{self, Failover, Inconclusive, NoFailover, Pending};
use super::*;

const COUNTS: Decision<u8> = Decision::Count(Vec::new());

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

/// Lists each replica with the offset that it has acknowledged.
fn listing(millis: u64, replicas: &[(u8, u64)]) -> Listing<u8> {
    let replicas = replicas.iter().map(|&(address, offset)| ListedReplica {
        address,
        acknowledged: Some(offset),
        lag: Duration::from_secs(1),
    });
    Listing { requested_at: at(millis), replicas: replicas.collect() }
}

fn list(set: &mut ReplicaSet<u8>, millis: u64, replicas: &[(u8, u64)]) -> bool {
    set.update(listing(millis, replicas), at(millis))
}

fn acquire(ttl_millis: u64) -> PendingGrant {
    let ttl = Duration::from_millis(ttl_millis);
    PendingGrant { ttl, node_timeout: Duration::from_millis(500), position: None }
}

fn renew(set: &mut ReplicaSet<u8>, ttl_millis: u64, offset: u64, millis: u64) -> PendingGrant {
    let position = Position { offset, reached_at: at(millis) };
    set.await_acks(position);
    PendingGrant { position: Some(position), ..acquire(ttl_millis) }
}

fn decide(set: &ReplicaSet<u8>, grant: &PendingGrant, millis: u64) -> Decision<u8> {
    set.decide(grant, &Protections::default(), at(millis))
}

fn two_replicas() -> ReplicaSet<u8> {
    let mut set = ReplicaSet::default();
    assert!(!list(&mut set, 0, &[(1, 0), (2, 0)]));
    set
}

/// Records reports on replica 2 that give this evidence.
fn report(set: &mut ReplicaSet<u8>, evidence: SentinelEvidence, waited_millis: u64) {
    let of_leader = match evidence {
        Failover => SentinelReport::Failover,
        NoFailover => SentinelReport::NoFailover,
        Inconclusive => SentinelReport::Unknown,
        Pending => SentinelReport::Pending,
    };
    let reports = [of_leader, SentinelReport::NoFailover, SentinelReport::NoFailover];
    set.record_sentinels(&2, &reports, Duration::from_millis(waited_millis));
}

/// Replica 2 has left, and was queried.
fn after(inquiry: Inquiry, sentinels: Option<SentinelEvidence>) -> ReplicaSet<u8> {
    let mut set = two_replicas();
    assert!(list(&mut set, 0, &[(1, 0)]));

    set.record_inquiry(&2, inquiry);
    if let Some(evidence) = sentinels {
        report(&mut set, evidence, 0);
    }
    set
}

#[test]
fn silent_replica_does_not_hide_a_promoted_one() {
    let mut set = after(Inquiry::Silent, Some(Inconclusive));
    assert!(list(&mut set, 0, &[]));
    set.record_inquiry(&1, Inquiry::Promoted);

    assert_eq!(decide(&set, &acquire(10_000), 2_000), Decision::Refuse(Objection::Promoted(1)));
}

#[test]
fn evidence_decides_on_a_replica_that_has_left() {
    let unexplained = || Decision::Count(vec![Gap::Unexplained(2)]);

    for (inquiry, sentinels, millis, expected) in [
        (Inquiry::Promoted, None, 0, Decision::Refuse(Objection::Promoted(2))),
        (Inquiry::Promoted, Some(NoFailover), 30_000, Decision::Refuse(Objection::Promoted(2))),
        (Inquiry::NotPromoted, None, 0, COUNTS),
        (Inquiry::Stopped, None, 0, Decision::Wait),
        (Inquiry::Stopped, Some(Failover), 0, Decision::Refuse(Objection::Reported(2))),
        (Inquiry::Stopped, Some(NoFailover), 0, COUNTS),
        (Inquiry::Stopped, Some(Inconclusive), 0, unexplained()),
        (Inquiry::Restarted, Some(Failover), 0, Decision::Refuse(Objection::Reported(2))),
        (Inquiry::Restarted, Some(NoFailover), 0, COUNTS),
        (Inquiry::Silent, None, 30_000, Decision::Wait),
        (Inquiry::Silent, Some(Failover), 30_000, Decision::Refuse(Objection::Reported(2))),
        (Inquiry::Silent, Some(NoFailover), 149, Decision::Wait),
        (Inquiry::Silent, Some(NoFailover), 150, COUNTS),
        (Inquiry::Silent, Some(Inconclusive), 1_999, Decision::Wait),
        (Inquiry::Silent, Some(Inconclusive), 2_000, Decision::Refuse(Objection::Silent(2))),
        (Inquiry::Silent, Some(Inconclusive), 10_000, unexplained()),
        (Inquiry::Unreachable, None, 0, Decision::Wait),
        (Inquiry::Unreachable, Some(Failover), 0, Decision::Refuse(Objection::Reported(2))),
        (Inquiry::Unreachable, Some(NoFailover), 0, COUNTS),
        (Inquiry::Unreachable, Some(Inconclusive), 0, unexplained()),
    ] {
        let decision = decide(&after(inquiry, sentinels), &acquire(3_000), millis);
        assert_eq!(decision, expected, "{inquiry:?} and {sentinels:?} after {millis} ms");
    }
}

#[test]
fn every_running_sentinel_must_exclude_a_failover() {
    use SentinelReport as Report;
    for (reports, expected) in [
        ([Report::NoFailover, Report::NoFailover, Report::NoFailover], NoFailover),
        ([Report::NoFailover, Report::NoFailover, Report::Stopped], NoFailover),
        ([Report::NoFailover, Report::Stopped, Report::Stopped], Inconclusive),
        ([Report::NoFailover, Report::NoFailover, Report::Unknown], Inconclusive),
        ([Report::NoFailover, Report::Unknown, Report::Failover], Failover),
    ] {
        assert_eq!(SentinelEvidence::of(&reports), expected, "{reports:?}");
    }
}

#[test]
fn missing_replies_undo_no_conclusion() {
    for (evidence, expected) in [(Failover, Decision::Refuse(Objection::Reported(2))), (NoFailover, COUNTS)] {
        let mut set = after(Inquiry::Unreachable, Some(evidence));
        report(&mut set, Inconclusive, 0);
        assert_eq!(decide(&set, &acquire(3_000), 0), expected);
    }
}

#[test]
fn hung_sentinel_delays_grants_beside_a_stopped_replica_by_a_sixth_of_the_ttl() {
    let mut set = after(Inquiry::Stopped, None);

    report(&mut set, Pending, 499);
    assert_eq!(decide(&set, &acquire(3_000), 9_000), Decision::Wait, "a pause of the client is no wait");

    report(&mut set, Pending, 500);
    assert_eq!(decide(&set, &acquire(3_000), 500), Decision::Count(vec![Gap::Unexplained(2)]));
}

#[test]
fn abandoned_failover_ends_the_suspicion() {
    let mut set = after(Inquiry::Promoted, Some(Failover));

    report(&mut set, NoFailover, 0);
    set.record_inquiry(&2, Inquiry::Restarted);
    assert!(set.suspects().is_empty());
}

#[test]
fn earlier_replies_of_sentinels_clear_no_later_suspect() {
    let mut set = after(Inquiry::Silent, None);
    assert!(list(&mut set, 10, &[]));

    report(&mut set, NoFailover, 0);
    assert_eq!(decide(&set, &acquire(3_000), 1_000), Decision::Wait);
}

#[test]
fn promotion_ends_when_the_replica_returns_or_is_never_named() {
    for (replicas, millis, counts) in
        [(&[(1, 0)][..], 30_000, false), (&[(1, 0)], 60_000, true), (&[(1, 0), (2, 0)], 0, true)]
    {
        let mut set = after(Inquiry::Promoted, None);
        set.record_inquiry(&2, Inquiry::Unreachable);
        list(&mut set, millis, replicas);
        assert_eq!(decide(&set, &acquire(3_000), millis) == COUNTS, counts, "{replicas:?} at {millis}");
    }
}

/// Replica 2 has left, and lagged for a long time in the listing before.
fn after_long_lag() -> ReplicaSet<u8> {
    let mut set = ReplicaSet::default();
    let mut stalled = listing(0, &[(2, 0)]);
    stalled.replicas[0].lag = MAX_SILENCE;
    set.update(stalled, at(0));

    assert!(list(&mut set, 0, &[]));
    set
}

#[test]
fn outdated_lag_does_not_hide_a_promotion() {
    let mut set = after_long_lag();
    assert_eq!(decide(&set, &acquire(3_000), 0), Decision::Wait);

    report(&mut set, Failover, 0);
    assert_eq!(decide(&set, &acquire(3_000), 0), Decision::Refuse(Objection::Reported(2)));
}

#[test]
fn long_silence_stops_no_grant() {
    let unexplained = || Decision::Count(vec![Gap::Unexplained(2)]);

    for (sentinels, waited, expected) in [
        (NoFailover, 0, COUNTS),
        (Inconclusive, 0, unexplained()),
        (Pending, 499, Decision::Wait),
        (Pending, 500, unexplained()),
    ] {
        let mut set = after_long_lag();
        report(&mut set, sentinels, waited);
        assert_eq!(decide(&set, &acquire(3_000), waited), expected, "{sentinels:?} after {waited} ms");
    }
}

#[test]
fn new_client_counts_the_shortest_silence_that_sentinels_report() {
    let mut set = ReplicaSet::default();
    set.announce(2, MAX_SILENCE);
    set.announce(2, Duration::from_secs(1));
    assert!(list(&mut set, 0, &[]));
    report(&mut set, Inconclusive, 0);
    assert_eq!(decide(&set, &acquire(3_000), 0), Decision::Wait);

    report(&mut set, NoFailover, 0);
    assert_eq!(decide(&set, &acquire(3_000), 0), COUNTS);
}

#[test]
fn only_a_renewal_waits_for_every_replica() {
    let mut set = two_replicas();
    let renewal = renew(&mut set, 3_000, 10, 0);

    list(&mut set, 400, &[(1, 10), (2, 9)]);
    assert_eq!(decide(&set, &acquire(3_000), 400), COUNTS);
    assert_eq!(decide(&set, &renewal, 400), Decision::Wait);
    assert_eq!(decide(&set, &renewal, 9_000), Decision::Wait, "an old listing shows no lag");

    list(&mut set, 450, &[(1, 10), (2, 10)]);
    assert_eq!(decide(&set, &renewal, 450), COUNTS);
}

#[test]
fn lagging_replica_is_skipped_by_ttl_until_it_catches_up() {
    let lagging = Decision::Count(vec![Gap::Lagging(2)]);
    let mut set = two_replicas();
    let first = renew(&mut set, 3_000, 10, 0);

    list(&mut set, 500, &[(1, 20), (2, 0)]);
    let second = renew(&mut set, 3_000, 20, 500);
    let long = renew(&mut set, 30_000, 20, 500);
    assert_eq!(decide(&set, &first, 500), lagging);
    assert_eq!(decide(&set, &second, 500), lagging);
    assert_eq!(decide(&set, &long, 500), Decision::Wait);

    list(&mut set, 600, &[(1, 30), (2, 20)]);
    let third = renew(&mut set, 3_000, 30, 600);
    assert_eq!(decide(&set, &third, 600), Decision::Wait);
}

#[test]
fn replica_that_still_copies_is_a_gap() {
    let mut set = ReplicaSet::default();
    let mut copying = listing(0, &[(2, 0)]);
    copying.replicas[0].acknowledged = None;
    set.update(copying, at(0));

    let renewal = renew(&mut set, 3_000, 10, 0);
    assert_eq!(decide(&set, &renewal, 0), Decision::Count(vec![Gap::NotReplicating(2)]));
}
