//! A fencing counter never falls, rises once for each owner, and stays near the clock.

use crate::fixture::*;

rules!(
    new_owner_gets_a_token_above_the_counter,
    whole_span_lies_above_the_counter,
    proposed_token_is_held_near_the_clock,
    span_begins_near_the_clock,
    tokens_begin_above_the_floor,
    repeated_acquire_keeps_its_token,
    later_reader_takes_its_own_token,
    renewal_raise_and_revocation_never_lower_the_counter,
    restore_takes_no_new_token,
    exhausted_counter_grants_nothing,
    invalid_counter_grants_nothing,
    invalid_counter_is_not_overwritten,
    error_advises_to_delete_the_counter_and_not_the_lock,
    counter_ahead_of_the_clock_is_recorded_and_kept_longer,
    counter_ahead_of_the_clock_is_recorded_whatever_was_proposed,
    renewal_keeps_a_counter_longer_only_if_it_is_ahead,
    highest_counter_only_rises,
    highest_counter_is_not_recorded_without_the_restart_guard,
    counter_outlasts_every_reader,
    description_stays_until_another_replaces_it,
    renewing_reader_learns_of_a_later_writer,
);

fn acquires() -> [Request; 2] {
    [acquire(ALICE), acquire(ALICE).shared()]
}

/// The requests that store a holder's token. Each comes with the acquire that lets it succeed.
fn updates() -> Vec<(Request, Request)> {
    let mut updates = Vec::new();
    for update in [extend(ALICE), raise(ALICE), revoke(ALICE)] {
        updates.push((acquire(ALICE).shared(), update.shared()));
        updates.push((acquire(ALICE), update));
    }
    updates
}

/// Proposes `token`, and requires that the reply and the stored counter both have `counter`.
#[track_caller]
fn expect_counter(redis: &mut Redis, request: &Request, token: i64, counter: i64) {
    redis.expect(&request.token(token), if counter == token { Done } else { Counter(counter) });
    assert_eq!(redis.get(COUNTER), Some(counter.to_string()), "{request:?}");
}

fn new_owner_gets_a_token_above_the_counter(redis: &mut Redis) {
    for request in acquires() {
        for (old, new) in [(NOW - 1, NOW), (NOW, NOW + 1), (NOW + 7, NOW + 8)] {
            for stored in [old.to_string(), format!("{old} web-1")] {
                redis.reset();
                redis.set(COUNTER, stored, 500);

                expect_counter(redis, &request, NOW, new);
                redis.assert_key(COUNTER, new, KEEP);
                assert!(redis.get(LOCK).unwrap().contains(ALICE));
            }
        }
    }
}

fn whole_span_lies_above_the_counter(redis: &mut Redis) {
    for (old, last) in [(NOW - 10, NOW), (NOW - 9, NOW + 1)] {
        redis.reset();
        redis.set(COUNTER, old, KEEP);
        expect_counter(redis, &acquire(ALICE).span(10), NOW, last);
    }
}

fn proposed_token_is_held_near_the_clock(redis: &mut Redis) {
    for request in acquires() {
        for (token, counter) in [(NOW - SKEW - 1, NOW - SKEW), (NOW, NOW), (NOW + SKEW + 1, NOW + SKEW)] {
            redis.reset();
            expect_counter(redis, &request, token, counter);
        }
    }
}

fn span_begins_near_the_clock(redis: &mut Redis) {
    expect_counter(redis, &acquire(ALICE).span(10), NOW - SKEW, NOW - SKEW + 9);

    // Only the end of this span is ahead of the clock.
    redis.reset();
    expect_counter(redis, &acquire(ALICE).span(10), NOW + SKEW + 1, NOW + SKEW + 1);
    assert_eq!(top(redis), Some(NOW + SKEW + 1));
}

fn tokens_begin_above_the_floor(redis: &mut Redis) {
    for floor in [NOW, NOW + 2 * SKEW] {
        for token in [floor - 1, floor, floor + 1] {
            for (request, span) in [(acquire(ALICE), 1), (acquire(ALICE).shared(), 1), (acquire(ALICE), 10)] {
                redis.reset_to(Guard::Admitted { floor });
                expect_counter(redis, &request.span(span), token, floor + span);
            }
        }
    }
}

fn repeated_acquire_keeps_its_token(redis: &mut Redis) {
    for request in acquires() {
        redis.reset();
        expect_counter(redis, &request, NOW, NOW);
        expect_counter(redis, &request, NOW, NOW);
        expect_counter(redis, &request, NOW + 5, NOW);

        redis.delete(COUNTER);
        expect_counter(redis, &request, NOW + 5, NOW + 5);
    }
}

fn later_reader_takes_its_own_token(redis: &mut Redis) {
    expect_counter(redis, &acquire(ALICE).shared(), NOW, NOW);
    expect_counter(redis, &acquire(BOB).shared(), NOW, NOW + 1);
    expect_counter(redis, &acquire(CAROL).shared(), NOW + 5, NOW + 5);
}

fn renewal_raise_and_revocation_never_lower_the_counter(redis: &mut Redis) {
    for (first, update) in updates() {
        redis.reset();
        redis.expect(&first, Done);

        for (token, counter) in [(0, 7), (7, 7), (8, 8)] {
            redis.set(COUNTER, 7, 500);
            expect_counter(redis, &update, token, counter);
            redis.assert_key(COUNTER, counter, KEEP);
        }
    }
}

fn restore_takes_no_new_token(redis: &mut Redis) {
    for request in [restore(ALICE), restore(ALICE).shared()] {
        redis.reset();
        redis.set(COUNTER, NOW, KEEP);
        expect_counter(redis, &request, NOW, NOW);
    }
}

fn exhausted_counter_grants_nothing(redis: &mut Redis) {
    for request in acquires() {
        redis.reset();
        redis.set(COUNTER, MAX_COUNTER, FOREVER);
        redis.expect_no_change(&request.token(NOW), Exhausted);

        redis.set(COUNTER, MAX_COUNTER - 1, FOREVER);
        expect_counter(redis, &request, NOW, MAX_COUNTER);
    }
}

fn invalid_counter_grants_nothing(redis: &mut Redis) {
    let too_large = (MAX_COUNTER + 1).to_string();
    let described = format!("{too_large} web-1");
    let numbers = ["-7", "1.5", "nan", "inf", "1e300", &too_large, &described, "17637739290001280"];

    for request in [acquire(ALICE).token(NOW), acquire(ALICE).token(NOW).shared(), inspect()] {
        for text in ["", " ", "x7", "7x", "x web-1", "1763773929000128x"].into_iter().chain(numbers) {
            redis.set(COUNTER, text, FOREVER);
            redis.expect_no_change(&request, WrongType);
        }

        redis.set_wrong_type(COUNTER);
        redis.expect_no_change(&request, WrongType);
    }
}

fn invalid_counter_is_not_overwritten(redis: &mut Redis) {
    for (first, update) in updates() {
        redis.reset();
        redis.set(COUNTER, "no number", FOREVER);

        redis.expect(&first.ttl(500), Done);
        redis.expect_no_change(&update.token(NOW), WrongType);
    }
}

fn error_advises_to_delete_the_counter_and_not_the_lock(redis: &mut Redis) {
    redis.set(COUNTER, "no number", FOREVER);

    for request in
        [acquire(ALICE), extend(ALICE), raise(ALICE), revoke(ALICE), inspect(), restore(ALICE).shared()]
    {
        let value = if request.is_shared { readers(&[(ALICE, TTL)]) } else { ALICE.to_owned() };
        redis.set(LOCK, value, TTL);

        let reply = redis.reply_to(&request.token(NOW));
        assert!(matches!(&reply, Reply::Error(text) if text.ends_with("delete lock:counter")), "{reply:?}");
    }
}

/// The highest counter that was ahead of the clock. Some servers write it with an exponent.
fn top(redis: &mut Redis) -> Option<i64> {
    redis.get(TOP).map(|text| text.parse::<f64>().unwrap() as i64)
}

fn counter_ahead_of_the_clock_is_recorded_and_kept_longer(redis: &mut Redis) {
    let floor = NOW + 2 * SKEW;

    for request in [acquire(ALICE), acquire(ALICE).shared(), restore(ALICE), restore(ALICE).shared()] {
        redis.reset_to(Guard::Admitted { floor });
        redis.expect(&request.token(floor + 1), Done);

        redis.assert_key(COUNTER, floor + 1, KEEP + 2_001);
        assert_eq!(top(redis), Some(floor + 1));
    }
}

fn counter_ahead_of_the_clock_is_recorded_whatever_was_proposed(redis: &mut Redis) {
    let old = NOW + 2 * SKEW;
    redis.set(COUNTER, old, KEEP);
    redis.set(TOP, old, FOREVER);

    redis.expect(&acquire(ALICE).token(NOW), Counter(old + 1));
    redis.assert_key(COUNTER, old + 1, KEEP + 2_001);
    assert_eq!(top(redis), Some(old + 1));
}

fn renewal_keeps_a_counter_longer_only_if_it_is_ahead(redis: &mut Redis) {
    redis.set(LOCK, ALICE, TTL);

    for (token, keep) in [(NOW + SKEW, KEEP), (NOW + SKEW + 1, KEEP + 1_001)] {
        // The second renewal finds the token stored.
        for _ in 0..2 {
            redis.expect(&extend(ALICE).token(token), Done);
            redis.assert_key(COUNTER, token, keep);
        }
    }
}

fn highest_counter_only_rises(redis: &mut Redis) {
    let limit = NOW + SKEW;

    for (name, token, highest) in [
        ("a", limit, None),
        ("b", limit + 2, Some(limit + 2)),
        ("c", limit + 1, Some(limit + 2)),
        ("d", limit + 3, Some(limit + 3)),
    ] {
        redis.expect(&restore(ALICE).name(name).token(token), Done);
        assert_eq!(top(redis), highest);
    }
}

fn highest_counter_is_not_recorded_without_the_restart_guard(redis: &mut Redis) {
    redis.reset_to(Guard::Off);
    redis.expect(&restore(ALICE).token(NOW + 2 * SKEW), Done);
    assert_eq!(top(redis), None);
}

fn counter_outlasts_every_reader(redis: &mut Redis) {
    redis.set_readers(&[(BOB, 2 * KEEP)]);
    redis.set(COUNTER, 7, 3 * KEEP);

    redis.expect(&acquire(ALICE).shared().token(NOW), Done);
    redis.assert_key(COUNTER, NOW, 3 * KEEP);
}

fn description_stays_until_another_replaces_it(redis: &mut Redis) {
    redis.set(LOCK, ALICE, TTL);

    for (request, stored) in [
        (acquire(ALICE).token(7), "7 old"),
        (acquire(ALICE).token(6).description("new"), "7 new"),
        (raise(ALICE).token(6).description("new"), "7 new"),
        (raise(ALICE).token(8), "8 old"),
        (extend(ALICE).token(6), "7 old"),
        (extend(ALICE).token(6).description("new"), "7 new"),
        (extend(ALICE).token(8).description("new"), "8 new"),
        (revoke(ALICE).description("revoker"), "7 revoker"),
    ] {
        redis.set(COUNTER, "7 old", KEEP);
        redis.send(&request);
        redis.assert_key(COUNTER, stored, KEEP);
    }
}

fn renewing_reader_learns_of_a_later_writer(redis: &mut Redis) {
    redis.set(COUNTER, "7 writer", KEEP);

    for request in [restore(ALICE), extend(ALICE)] {
        redis.expect(&request.shared().token(6), AfterWriter(7));
        redis.assert_key(COUNTER, "7 writer", KEEP);
    }

    redis.expect(&extend(ALICE).shared().token(7), Done);
}
