//! Readers share a key. It excludes writers until the last of them has ended.

use redlock::node::ReaderEntry;

use crate::fixture::*;

rules!(
    first_reader_gets_the_name_for_its_ttl,
    readers_exclude_writers,
    key_expires_with_its_last_reader,
    reader_prolongs_but_never_shortens_its_entry,
    entry_lasts_through_its_last_millisecond,
    expired_entry_is_gone,
    end_of_one_entry_says_nothing_of_the_next,
    reader_releases_only_its_own_entry,
    last_live_reader_frees_the_name,
    only_reader_frees_the_name_without_dating_its_entry,
    foreign_value_has_no_readers,
    revoked_reader_cannot_return,
    entry_keeps_its_description_until_it_is_revoked,
    entries_from_another_clock_keep_their_remaining_time,
    entries_from_another_clock_survive_the_last_millisecond_of_their_key,
    revocation_works_on_entries_from_another_clock,
    entries_of_a_key_without_expiry_keep_their_ends,
    tick_during_a_script_is_no_other_clock,
    full_server_lets_readers_renew_and_release_but_not_join,
    failed_write_leaves_a_key_that_outlasts_every_reader,
    renewal_reads_the_clock_and_writes_the_key_once,
    only_live_entries_count_towards_the_limit,
    limit_refuses_only_new_readers,
    full_key_is_refused_without_parsing_its_entries,
    entry_without_an_end_takes_no_room,
    others_stay_intact_wherever_entries_are_removed,
    last_entry_needs_no_line_break,
    entry_with_an_unusual_owner_is_kept_on_any_clock,
    description_is_no_entry,
    number_in_a_description_is_no_end,
    damaged_line_borrows_no_end_from_the_next,
);

const MAX_READERS: usize = ReaderEntry::MAX_PER_NAME;

fn first_reader_gets_the_name_for_its_ttl(redis: &mut Redis) {
    for request in [acquire(ALICE), acquire(ALICE).token(NOW), restore(ALICE)] {
        redis.reset();
        redis.expect(&request.shared(), Done);
        redis.assert_key(LOCK, readers(&[(ALICE, TTL)]), TTL);
    }
}

fn readers_exclude_writers(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, 500)]);

    for request in [acquire(BOB), acquire(ALICE).token(NOW), restore(ALICE), revoke(ALICE)] {
        redis.expect_no_change(&request, Held(500, readers(&[])));
    }
}

fn key_expires_with_its_last_reader(redis: &mut Redis) {
    for (bob, carol, last) in [(500, 600, TTL), (TTL + 2, TTL + 1, TTL + 2), (TTL + 1, TTL + 2, TTL + 2)] {
        redis.set_readers(&[(BOB, bob), (CAROL, carol)]);
        redis.expect(&acquire(ALICE).shared(), Done);
        redis.assert_key(LOCK, readers(&[(BOB, bob), (CAROL, carol), (ALICE, TTL)]), last);
    }
}

fn reader_prolongs_but_never_shortens_its_entry(redis: &mut Redis) {
    for request in [acquire(ALICE), extend(ALICE), restore(ALICE), revoke(ALICE)] {
        for (before, after) in [(TTL - 1, TTL), (TTL + 1, TTL + 1)] {
            redis.set_readers(&[(ALICE, before), (BOB, 500)]);
            redis.expect(&request.shared(), Done);
            redis.assert_key(LOCK, readers(&[(BOB, 500), (&request.owner, after)]), after);
        }
    }
}

fn entry_lasts_through_its_last_millisecond(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, 0), (BOB, 0), (CAROL, 500)]);
    redis.expect(&extend(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 0), (CAROL, 500), (ALICE, TTL)]), TTL);
}

fn expired_entry_is_gone(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, -1), (BOB, 500)]);
    for request in [extend(ALICE), raise(ALICE), release(ALICE)] {
        redis.expect_no_change(&request.shared(), Missing);
    }

    redis.expect(&extend(BOB).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, TTL)]), TTL);
}

fn end_of_one_entry_says_nothing_of_the_next(redis: &mut Redis) {
    redis.set_readers(&[(BOB, 2 * TTL), (ALICE, -1)]);
    redis.expect_no_change(&extend(ALICE).shared(), Missing);

    redis.set_readers(&[(BOB, 2 * TTL), (ALICE, 500)]);
    redis.expect(&extend(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 2 * TTL), (ALICE, TTL)]), 2 * TTL);

    redis.set_readers(&[(ALICE, TTL), (BOB, 600), (CAROL, 500)]);
    redis.expect(&release(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 600), (CAROL, 500)]), 600);
}

fn reader_releases_only_its_own_entry(redis: &mut Redis) {
    for entries in [[(ALICE, TTL), (BOB, 500)], [(BOB, 500), (ALICE, TTL)]] {
        redis.set_readers(&entries);
        redis.expect(&release(ALICE).shared(), Done);
        redis.assert_key(LOCK, readers(&[(BOB, 500)]), 500);

        redis.expect_no_change(&release(ALICE).shared(), Missing);
    }
}

fn last_live_reader_frees_the_name(redis: &mut Redis) {
    redis.set_readers(&[(BOB, -1), (ALICE, TTL)]);
    redis.expect(&release(ALICE).shared(), Done);
    assert_eq!(redis.get(LOCK), None);
}

fn only_reader_frees_the_name_without_dating_its_entry(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, TTL)]);
    redis.expect(&release(ALICE).shared(), Done);

    assert_eq!(redis.count("PTTL"), 0);
    assert_eq!(redis.get(LOCK), None);
}

fn foreign_value_has_no_readers(redis: &mut Redis) {
    let value = readers(&[(BOB, TTL), (ALICE, TTL)]).replace("shared:1", "shared:2");
    redis.set(LOCK, &value, TTL);

    redis.expect_no_change(&release(ALICE).shared(), Missing);
    redis.expect_no_change(&extend(ALICE).shared(), Held(TTL, value[..64].into()));

    redis.expect(&acquire(ALICE).shared().ticket(&reader_ticket(1)), Held(TTL, value[..64].into()));
    assert!(redis.get(QUEUE).is_some(), "the reader waits like any new one");
}

fn revoked_reader_cannot_return(redis: &mut Redis) {
    redis.expect(&revoke(ALICE).shared(), Done);
    redis.expect_no_change(&revoke(ALICE).shared(), Done);

    for request in [acquire(ALICE), extend(ALICE), restore(ALICE), raise(ALICE)] {
        redis.expect_no_change(&request.shared(), Held(TTL, tombstone(ALICE)));
    }
    redis.expect_no_change(&release(ALICE).shared(), Missing);
    redis.expect(&acquire(BOB).shared(), Done);
}

fn entry_keeps_its_description_until_it_is_revoked(redis: &mut Redis) {
    for (request, ending) in [
        (acquire(ALICE).description("old"), " old\n"),
        (extend(ALICE), " old\n"),
        (extend(ALICE).description("new"), " new\n"),
        (revoke(ALICE), " \n"),
    ] {
        redis.expect(&request.shared(), Done);
        redis.assert_key(LOCK, readers(&[(&request.owner, TTL)]).trim_end().to_owned() + ending, TTL);
    }
}

fn entries_from_another_clock_keep_their_remaining_time(redis: &mut Redis) {
    for shift in [-60_000, -1, 1, 60_000] {
        redis.set(LOCK, readers(&[(BOB, 500 + shift), (ALICE, 400 + shift), (CAROL, -1 + shift)]), 500);
        redis.expect(&extend(ALICE).shared(), Done);
        redis.assert_key(LOCK, readers(&[(BOB, 500), (ALICE, TTL)]), TTL);
    }
}

fn entries_from_another_clock_survive_the_last_millisecond_of_their_key(redis: &mut Redis) {
    redis.set(LOCK, readers(&[(BOB, -60_000)]), 1);
    // This command replies 0.
    redis.conditions.substitutes.insert("PTTL lock", &["EXISTS", "absent"]);

    redis.expect(&acquire(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 0), (ALICE, TTL)]), TTL);
}

fn revocation_works_on_entries_from_another_clock(redis: &mut Redis) {
    redis.set(LOCK, readers(&[(ALICE, -60_000)]), 500);
    redis.expect(&revoke(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(&tombstone(ALICE), TTL)]), TTL);

    redis.set(LOCK, readers(&[(&tombstone(ALICE), -60_000)]), 500);
    redis.expect_no_change(&restore(ALICE).shared(), Held(500, tombstone(ALICE)));
}

fn entries_of_a_key_without_expiry_keep_their_ends(redis: &mut Redis) {
    redis.set(LOCK, readers(&[(BOB, 500)]), FOREVER);
    redis.expect(&acquire(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 500), (ALICE, TTL)]), TTL);
}

fn tick_during_a_script_is_no_other_clock(redis: &mut Redis) {
    redis.conditions.clock = vec![NOW, NOW + 2_000];

    // The key expires 500 to 502 ms from now. An end outside of that moves to the later bound.
    for (before, after) in [(499, 502), (500, 500), (501, 501), (502, 502), (503, 502)] {
        redis.set(LOCK, readers(&[(BOB, before)]), 500);
        redis.expect(&acquire(ALICE).shared(), Done);
        redis.assert_key(LOCK, readers(&[(BOB, after), (ALICE, TTL)]), TTL);
    }
}

fn full_server_lets_readers_renew_and_release_but_not_join(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, 400), (BOB, 500)]);
    redis.conditions.is_out_of_memory = true;
    redis.expect_no_change(&acquire(CAROL).shared(), Failed);
    redis.expect_no_change(&restore(CAROL).shared(), Failed);

    redis.expect(&extend(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 500), (ALICE, TTL)]), TTL);

    redis.expect(&release(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 500)]), 500);
}

fn failed_write_leaves_a_key_that_outlasts_every_reader(redis: &mut Redis) {
    let entries = [(ALICE, 600), (BOB, 500)];
    redis.conditions.substitutes.insert("SET lock", FAILING_COMMAND);

    for (request, last) in [(extend(ALICE), TTL), (release(ALICE), 600)] {
        redis.set_readers(&entries);
        redis.expect(&request.shared(), Failed);
        redis.assert_key(LOCK, readers(&entries), last + 1);
    }
}

fn renewal_reads_the_clock_and_writes_the_key_once(redis: &mut Redis) {
    redis.set_readers(&[(ALICE, 500)]);
    redis.expect(&extend(ALICE).shared(), Done);
    assert_eq!([redis.count("TIME"), redis.count("SET"), redis.count("PEXPIRE")], [1, 1, 0]);
}

/// A shared key with `count` entries. All but the `last` one have `left` milliseconds.
fn crowd(count: usize, left: i64, last: (&str, i64)) -> String {
    let owners: Vec<_> = (1..count).map(|number| format!("{number:040x}")).collect();
    let mut entries: Vec<_> = owners.iter().map(|owner| (owner.as_str(), left)).collect();
    entries.push(last);
    readers(&entries)
}

fn only_live_entries_count_towards_the_limit(redis: &mut Redis) {
    let refusal = Held(500, readers(&[]));

    for shift in [0, -60_000, 60_000] {
        for (count, left, expected) in [
            (MAX_READERS - 1, 0, Done),
            (MAX_READERS, -1, Done),
            (MAX_READERS, 0, refusal.clone()),
            (MAX_READERS + 1, -1, refusal.clone()),
        ] {
            redis.set(LOCK, crowd(count, 500 + shift, (BOB, left + shift)), 500);
            redis.expect(&acquire(ALICE).shared(), expected);
        }
    }
}

fn limit_refuses_only_new_readers(redis: &mut Redis) {
    for request in [acquire(ALICE), extend(ALICE), restore(BOB), revoke(BOB)] {
        redis.set(LOCK, crowd(MAX_READERS + 1, 500, (ALICE, 500)), 500);
        redis.expect(&request.shared(), Done);
    }

    redis.expect(&acquire(BOB).shared(), Held(TTL, tombstone(BOB)));
}

fn full_key_is_refused_without_parsing_its_entries(redis: &mut Redis) {
    // A parser would skip the last entry, because its owner is not hexadecimal, and would then find
    // room.
    for left in [0, 400] {
        redis.set(LOCK, crowd(MAX_READERS, 500, (&"z".repeat(40), left)), 500);
        redis.expect(&acquire(ALICE).shared(), Held(500, readers(&[])));
    }
}

fn entry_without_an_end_takes_no_room(redis: &mut Redis) {
    redis.set(LOCK, crowd(MAX_READERS - 1, 500, (BOB, 500)) + "damaged", 500);
    redis.expect(&acquire(ALICE).shared(), Done);
}

fn others_stay_intact_wherever_entries_are_removed(redis: &mut Redis) {
    let owners = ["1", "2", "3"].map(|digit| digit.repeat(40));

    for ends in [[500, 500, 500], [-1, 500, -1], [500, -1, 500], [-1, -1, 500]] {
        let others: Vec<_> = owners.iter().map(String::as_str).zip(ends).collect();
        let live: Vec<_> = others.iter().copied().filter(|(_, left)| *left >= 0).collect();

        for position in 0..=others.len() {
            let mut entries = others.clone();
            entries.insert(position, (ALICE, TTL));
            redis.set_readers(&entries);

            redis.expect(&release(ALICE).shared(), Done);
            redis.assert_key(LOCK, readers(&live), 500);
        }
    }
}

fn last_entry_needs_no_line_break(redis: &mut Redis) {
    redis.set(LOCK, readers(&[(BOB, 500)]).trim_end_matches('\n'), 500);
    redis.expect(&acquire(ALICE).shared(), Done);
    redis.assert_key(LOCK, readers(&[(BOB, 500), (ALICE, TTL)]), TTL);
}

fn entry_with_an_unusual_owner_is_kept_on_any_clock(redis: &mut Redis) {
    for owner in ["b".to_owned(), "b".repeat(41), "z".repeat(40)] {
        for shift in [0, -60_000, 60_000] {
            redis.set(LOCK, readers(&[(&owner, 500 + shift), (ALICE, 400 + shift)]), 500);
            redis.expect(&release(ALICE).shared(), Done);
            redis.assert_key(LOCK, readers(&[(&owner, 500)]), 500);
        }
    }
}

fn description_is_no_entry(redis: &mut Redis) {
    let value = format!("{} {ALICE} 1 {} {NOW} \n", readers(&[(BOB, 500)]).trim_end(), tombstone(ALICE));
    redis.set(LOCK, &value, 500);
    redis.expect_no_change(&extend(ALICE).shared(), Missing);

    redis.expect(&acquire(ALICE).shared(), Done);
    redis.expect(&release(ALICE).shared(), Done);
    redis.assert_key(LOCK, &value, 500);
}

fn damaged_line_borrows_no_end_from_the_next(redis: &mut Redis) {
    for damaged in ["", ALICE, &format!("{ALICE} soon ")] {
        redis.set(LOCK, readers(&[(BOB, 500)]).replace(BOB, &format!("{damaged}\n{BOB}")), 500);
        redis.expect_no_change(&extend(ALICE).shared(), Missing);

        redis.expect(&extend(BOB).shared(), Done);
        redis.assert_key(LOCK, readers(&[(BOB, TTL)]), TTL);
    }
}

fn number_in_a_description_is_no_end(redis: &mut Redis) {
    // Together, the two descriptions have a number at each distance from the next entry.
    for padding in ["", "x"] {
        let description = "1 ".repeat(50) + padding;
        let value = readers(&[(BOB, 500), (CAROL, 500)])
            .replace(&format!("\n{CAROL}"), &format!("{description}\n{CAROL}"));
        redis.set(LOCK, &value, 500);

        redis.expect(&acquire(ALICE).shared(), Done);
        redis.expect(&release(ALICE).shared(), Done);
        redis.assert_key(LOCK, &value, 500);
    }
}
