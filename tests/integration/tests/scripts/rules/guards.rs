//! Each script checks the deadline, the marker and the quarantine by itself.

use crate::fixture::*;

rules!(
    vote_is_refused_after_its_deadline,
    vote_needs_the_marker_that_the_client_has_judged,
    unmarked_server_refuses_every_vote,
    marker_is_ignored_without_the_restart_guard,
    quarantined_server_grants_nothing_and_says_for_how_long,
    quarantined_server_restores_a_holder_but_admits_no_other,
    name_is_not_reported_free_after_a_flush,
    probe_notices_another_marker,
    counter_bound_covers_the_clock_the_floor_and_the_highest_counter,
);

/// Every kind of vote, from a writer and from a reader. Each comes with the acquire that lets it
/// succeed.
fn votes() -> Vec<(Request, Request)> {
    let mut votes = Vec::new();
    for vote in [acquire(ALICE), extend(ALICE), restore(ALICE), raise(ALICE), revoke(ALICE)] {
        votes.push((acquire(ALICE).shared(), vote.shared()));
        votes.push((acquire(ALICE), vote));
    }
    votes
}

fn vote_is_refused_after_its_deadline(redis: &mut Redis) {
    for (first, vote) in votes() {
        redis.reset();
        redis.expect(&first.deadline(NOW + 1), Done);

        redis.expect_no_change(&vote.deadline(NOW - 1), Stale);
        redis.expect(&vote.deadline(NOW), Done);
    }
}

fn vote_needs_the_marker_that_the_client_has_judged(redis: &mut Redis) {
    for (first, vote) in votes() {
        redis.reset();
        redis.expect(&first, Done);

        redis.set(MARKER, "another", FOREVER);
        redis.expect_no_change(&vote, Unmarked);

        redis.delete(MARKER);
        redis.expect(&vote, Unmarked);

        redis.set_wrong_type(MARKER);
        redis.expect(&vote, WrongType);
    }
}

fn unmarked_server_refuses_every_vote(redis: &mut Redis) {
    for guard in [Guard::Unmarked, Guard::Garbled] {
        redis.reset_to(guard);
        for (_, vote) in votes() {
            redis.expect(&vote, Unmarked);
        }
    }
}

fn marker_is_ignored_without_the_restart_guard(redis: &mut Redis) {
    for (first, vote) in votes() {
        redis.reset_to(Guard::Off);
        redis.set(MARKER, "another", FOREVER);

        redis.expect(&first, Done);
        redis.expect(&vote, Done);
    }
}

fn quarantined_server_grants_nothing_and_says_for_how_long(redis: &mut Redis) {
    let latest_admission = QUARANTINE_END + MAX_TTL * 1_000;
    redis.reset_to(Guard::Quarantined);

    for (now, left) in [
        (QUARANTINE_END - 1, 1),
        (QUARANTINE_END, MAX_TTL),
        (latest_admission - 1, 1),
        (latest_admission, FOREVER),
    ] {
        redis.conditions.clock = vec![now];
        redis.expect_no_change(&acquire(ALICE).deadline(now), Quarantined(left));
        redis.expect_no_change(&acquire(ALICE).deadline(now).shared(), Quarantined(left));
    }
}

fn quarantined_server_restores_a_holder_but_admits_no_other(redis: &mut Redis) {
    for request in [restore(ALICE), restore(ALICE).shared()] {
        redis.reset_to(Guard::Quarantined);
        redis.expect(&request.token(NOW), Done);
        redis.expect_no_change(&acquire(BOB).shared(), Quarantined(5_000));
    }
}

fn name_is_not_reported_free_after_a_flush(redis: &mut Redis) {
    redis.delete(MARKER);
    redis.expect(&inspect(), Unmarked);

    for guard in [Guard::Off, Guard::Unmarked, Guard::Garbled, Guard::Quarantined] {
        redis.reset_to(guard);
        redis.expect(&inspect(), Free { counter: 0, waiters: None });
    }
}

fn probe(redis: &mut Redis) -> Outcome {
    let reply = redis.call_numbered("probe.lua", &[MARKER, TOP], &[]);
    redis.outcome_of(&reply)
}

fn probe_notices_another_marker(redis: &mut Redis) {
    redis.delete(MARKER);
    assert_eq!(probe(redis), Unmarked);

    for guard in [Guard::Unmarked, Guard::Quarantined] {
        redis.reset_to(guard);
        assert_eq!(probe(redis), Counter(NOW + SKEW));

        redis.set(MARKER, "another", FOREVER);
        assert_eq!(probe(redis), Unmarked);
    }
}

fn counter_bound_covers_the_clock_the_floor_and_the_highest_counter(redis: &mut Redis) {
    let floor = NOW + 2 * SKEW;
    assert_eq!(probe(redis), Counter(NOW + SKEW));

    redis.reset_to(Guard::Admitted { floor });
    assert_eq!(probe(redis), Counter(floor));

    for (highest, bound) in [(floor - 1, floor), (floor + 1, floor + 1), (MAX_COUNTER + 1, MAX_COUNTER)] {
        redis.set(TOP, highest, FOREVER);
        assert_eq!(probe(redis), Counter(bound));
    }
}
