//! An exclusive lock has one owner, and only that owner changes it.

use crate::fixture::*;

rules!(
    free_name_is_granted_for_its_ttl,
    writer_excludes_every_other_owner,
    free_name_is_neither_extended_nor_raised,
    owner_prolongs_but_never_shortens,
    raise_leaves_the_lock_as_it_is,
    only_the_owner_releases,
    release_succeeds_only_if_it_has_deleted_the_key,
    tombstone_outlasts_its_ttl_and_the_revoked_lock,
    revoked_owner_cannot_return_to_a_free_name,
    full_server_renews_and_releases,
    failed_write_is_no_success,
    failed_revocation_is_no_success,
    key_of_another_type_is_neither_free_nor_owned,
    free_name_is_granted_without_reading_it,
    script_uses_no_key_that_the_request_lacks,
);

fn free_name_is_granted_for_its_ttl(redis: &mut Redis) {
    for request in [acquire(ALICE), acquire(ALICE).token(NOW), restore(ALICE), restore(ALICE).token(NOW)] {
        redis.reset();
        redis.expect(&request, Done);
        redis.assert_key(LOCK, ALICE, TTL);
    }
}

fn writer_excludes_every_other_owner(redis: &mut Redis) {
    redis.set(LOCK, BOB, 500);

    for request in [acquire(ALICE), extend(ALICE), restore(ALICE), raise(ALICE), revoke(ALICE)] {
        for request in [request.token(NOW).shared(), request.token(NOW), request.shared(), request] {
            redis.expect_no_change(&request, Held(500, BOB.into()));
        }
    }
}

fn free_name_is_neither_extended_nor_raised(redis: &mut Redis) {
    for request in [extend(ALICE), extend(ALICE).token(NOW), raise(ALICE), release(ALICE)] {
        redis.expect_no_change(&request, Missing);
        redis.expect_no_change(&request.shared(), Missing);
    }
}

fn owner_prolongs_but_never_shortens(redis: &mut Redis) {
    for request in [acquire(ALICE), acquire(ALICE).token(NOW), extend(ALICE), extend(ALICE).token(NOW)] {
        for (before, after) in [(TTL - 1, TTL), (TTL + 1, TTL + 1), (FOREVER, FOREVER)] {
            redis.reset();
            redis.set(LOCK, ALICE, before);

            redis.expect(&request, Done);
            redis.assert_key(LOCK, ALICE, after);
        }
    }
}

fn raise_leaves_the_lock_as_it_is(redis: &mut Redis) {
    for (value, request) in [(ALICE.into(), raise(ALICE)), (readers(&[(ALICE, 500)]), raise(ALICE).shared())]
    {
        redis.set(LOCK, &value, 500);
        redis.expect(&request, Done);
        redis.assert_key(LOCK, &value, 500);
    }
}

fn only_the_owner_releases(redis: &mut Redis) {
    redis.set(LOCK, ALICE, TTL);
    redis.expect_no_change(&release(BOB), Missing);
    redis.expect_no_change(&release(ALICE).shared(), Missing);

    redis.expect(&release(ALICE), Done);
    assert_eq!(redis.get(LOCK), None);
}

fn release_succeeds_only_if_it_has_deleted_the_key(redis: &mut Redis) {
    redis.set(LOCK, ALICE, TTL);
    redis.conditions.substitutes.insert("DEL lock", &["DEL", "absent"]);

    redis.expect(&release(ALICE), Missing);
    assert_eq!(redis.send_batch(&[release(ALICE)]), [Missing]);
}

fn tombstone_outlasts_its_ttl_and_the_revoked_lock(redis: &mut Redis) {
    for holder in [ALICE, &tombstone(ALICE)] {
        for (before, after) in [(TTL - 1, TTL), (TTL + 1, TTL + 1)] {
            redis.set(LOCK, holder, before);
            redis.expect(&revoke(ALICE), Done);
            redis.assert_key(LOCK, tombstone(ALICE), after);
        }
    }
}

fn revoked_owner_cannot_return_to_a_free_name(redis: &mut Redis) {
    redis.expect(&revoke(ALICE), Done);

    for request in [acquire(ALICE), extend(ALICE), restore(ALICE), raise(ALICE)] {
        redis.expect_no_change(&request, Held(TTL, tombstone(ALICE)));
    }
    redis.expect_no_change(&release(ALICE), Missing);
}

fn full_server_renews_and_releases(redis: &mut Redis) {
    let token = NOW + SKEW;
    redis.set(LOCK, ALICE, 500);
    redis.set(COUNTER, token, 500);
    redis.conditions.is_out_of_memory = true;

    // The second renewal leaves the lock as it is, so no earlier write lets it pass the memory
    // limit.
    for _ in 0..2 {
        redis.expect(&extend(ALICE).token(token), Done);
        redis.assert_key(LOCK, ALICE, TTL);
        redis.assert_key(COUNTER, token, KEEP);
    }

    redis.expect(&release(ALICE), Done);
    redis.expect_no_change(&acquire(ALICE).token(NOW), Failed);
}

fn failed_write_is_no_success(redis: &mut Redis) {
    for (holder, request, failing) in [
        (None, acquire(ALICE), "SET lock"),
        (None, acquire(ALICE).token(NOW), "SET lock"),
        (None, acquire(ALICE).shared(), "SET lock"),
        (None, restore(ALICE), "SET lock"),
        (None, acquire(ALICE).token(NOW), "SET lock:counter"),
        (Some(ALICE), extend(ALICE), "PEXPIRE lock"),
        (Some(ALICE), extend(ALICE).token(7), "PEXPIRE lock:counter"),
        (Some(ALICE), raise(ALICE), "SET lock:counter"),
        (Some(ALICE), release(ALICE), "DEL lock"),
    ] {
        redis.reset();
        redis.conditions.substitutes.insert(failing, FAILING_COMMAND);
        if let Some(holder) = holder {
            redis.set(LOCK, holder, 500);
            redis.set(COUNTER, 7, 500);
        }

        redis.expect(&request, Failed);
        assert_eq!(redis.send_batch(&[request]), [Failed], "{failing}");
    }
}

fn failed_revocation_is_no_success(redis: &mut Redis) {
    redis.conditions.substitutes.insert("SET lock", FAILING_COMMAND);
    redis.expect(&revoke(ALICE), Failed);
}

fn key_of_another_type_is_neither_free_nor_owned(redis: &mut Redis) {
    redis.set_wrong_type(LOCK);
    redis.expect(&inspect(), WrongType);

    for request in [acquire(ALICE), restore(ALICE), raise(ALICE), revoke(ALICE), release(ALICE)] {
        redis.expect_no_change(&request, WrongType);
        redis.expect_no_change(&request.shared(), WrongType);
    }
}

fn free_name_is_granted_without_reading_it(redis: &mut Redis) {
    for request in [acquire(ALICE), acquire(ALICE).token(NOW - SKEW), acquire(ALICE).token(NOW + SKEW)] {
        for counter in [None, Some("7"), Some("7 web-1")] {
            for request in [&request, &request.shared()] {
                redis.reset();
                if let Some(counter) = counter {
                    redis.set(COUNTER, counter, KEEP);
                }

                redis.expect(request, Done);
                assert!(!redis.commands.contains(&format!("GET {LOCK}")), "{request:?}");
            }
        }
    }
}

fn script_uses_no_key_that_the_request_lacks(redis: &mut Redis) {
    for request in [acquire(ALICE), restore(ALICE).shared()] {
        redis.reset();
        redis.expect(&request, Done);
        assert_eq!(redis.count("GET nil"), 0, "{request:?}");
    }
}
