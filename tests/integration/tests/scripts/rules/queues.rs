//! The wait queue orders the waiters of a name.

use redlock::node::QueuePlace;

use crate::fixture::*;

rules!(
    waiter_stands_behind_earlier_tickets,
    refused_waiter_gets_an_entry_for_at_most_its_ttl,
    first_waiter_is_served_and_keeps_its_place,
    grant_without_a_wait_leaves_no_entry,
    holder_does_not_wait_for_its_own_lock,
    only_live_entries_delay_a_waiter,
    reader_waits_only_for_live_writers,
    damaged_queue_delays_nobody,
    queue_of_another_type_fails_no_request,
    expired_entries_take_no_room,
    full_server_still_refuses_a_waiter,
    ticket_with_a_priority_is_no_pattern,
    full_queue_keeps_its_earliest_tickets,
    lock_is_replicated_but_its_queue_is_not,
    waiter_leaves_only_its_own_places,
    waiter_without_an_entry_leaves_the_overflow_list,
    leaving_notifies_the_others_or_fails,
    release_with_a_ticket_also_leaves,
    inspection_counts_only_those_who_still_wait,
);

const MAX_ENTRIES: usize = QueuePlace::MAX_ENTRIES;
const LIFETIME: i64 = QueuePlace::MAX_LIFETIME.as_millis() as i64;

/// Each kind of acquire, with its ticket of this rank.
fn waiters(rank: usize) -> [(Request, String); 3] {
    let requests = [
        (acquire(ALICE), writer_ticket(rank)),
        (acquire(ALICE).token(NOW), writer_ticket(rank)),
        (acquire(ALICE).shared(), reader_ticket(rank)),
    ];
    requests.map(|(request, ticket)| (request.ticket(&ticket), ticket))
}

/// The entries of writers that wait for 500 ms more.
fn writers(ranks: impl IntoIterator<Item = usize>) -> String {
    ranks.into_iter().map(|rank| waiting(&writer_ticket(rank), 500)).collect()
}

fn waiter_stands_behind_earlier_tickets(redis: &mut Redis) {
    for (request, ticket) in waiters(15) {
        redis.set(QUEUE, writers([1, 9, 16, 20]), 500);

        // The second request finds its own entry.
        for _ in 0..2 {
            redis.expect(&request, Queued(500, Some(writer_ticket(9))));
            redis.assert_key(
                QUEUE,
                writers([1, 9]) + &waiting(&ticket, LIFETIME) + &writers([16, 20]),
                LIFETIME,
            );
            assert_eq!(redis.get(LOCK), None);
        }
    }
}

fn refused_waiter_gets_an_entry_for_at_most_its_ttl(redis: &mut Redis) {
    for (request, ticket) in waiters(5) {
        redis.reset();
        redis.set(LOCK, BOB, 500);

        redis.expect(&request.ttl(300), Held(500, BOB.into()));
        redis.assert_key(QUEUE, waiting(&ticket, 300), LIFETIME);
    }
}

fn first_waiter_is_served_and_keeps_its_place(redis: &mut Redis) {
    for (request, ticket) in waiters(5) {
        redis.reset();
        redis.set(QUEUE, waiting(&ticket, 500) + &writers([6]), 500);

        redis.expect(&request, Done);
        redis.assert_key(QUEUE, served(&ticket, LIFETIME) + &writers([6]), LIFETIME);
        assert!(redis.get(LOCK).unwrap().contains(ALICE));
    }
}

fn grant_without_a_wait_leaves_no_entry(redis: &mut Redis) {
    for (request, _) in waiters(5) {
        redis.reset();
        redis.set(QUEUE, writers([6]), 500);

        redis.expect(&request, Done);
        redis.assert_key(QUEUE, writers([6]), 500);
    }
}

fn holder_does_not_wait_for_its_own_lock(redis: &mut Redis) {
    for (request, _) in waiters(5) {
        redis.reset();
        redis.expect(&request, Done);

        redis.set(QUEUE, writers([1]), 500);
        redis.expect_no_change(&request, Done);
    }
}

fn only_live_entries_delay_a_waiter(redis: &mut Redis) {
    let first = writer_ticket(1);

    for (request, _) in waiters(5) {
        for (left, is_live) in [(0, false), (1, true), (LIFETIME, true), (LIFETIME + 1, false)] {
            redis.reset();
            redis.set(QUEUE, waiting(&first, left) + &waiting(&writer_ticket(2), -1), 500);
            redis.expect(&request, if is_live { Queued(left, Some(first.clone())) } else { Done });
        }
    }
}

fn reader_waits_only_for_live_writers(redis: &mut Redis) {
    let harmless = waiting(&writer_ticket(2), -1) + &waiting(&reader_ticket(3), 400);

    redis.set(QUEUE, writers([1]) + &harmless, 500);
    redis.expect_no_change(&acquire(ALICE).shared(), Queued(500, Some(writer_ticket(1))));

    redis.set(QUEUE, harmless, 500);
    redis.expect(&acquire(BOB).ticket(&writer_ticket(5)), Queued(400, Some(reader_ticket(3))));
    redis.expect(&acquire(ALICE).shared().ticket(&reader_ticket(4)), Done);
}

fn damaged_queue_delays_nobody(redis: &mut Redis) {
    let request = acquire(ALICE).ticket(&writer_ticket(100));
    let without_end = writer_ticket(1) + "no time given?";

    for queue in ["x".to_owned() + &writers([1]), writers(0..=MAX_ENTRIES), without_end] {
        redis.reset();
        redis.set(QUEUE, queue, 500);
        redis.expect(&request, Done);
    }
}

fn queue_of_another_type_fails_no_request(redis: &mut Redis) {
    for (request, ticket) in waiters(5) {
        redis.reset();
        redis.set_wrong_type(QUEUE);
        redis.set_wrong_type(OVERFLOW);

        let outcomes = redis.send_batch(&[inspect(), request, leave(&ticket)]);
        assert_eq!(outcomes, [Free { counter: 0, waiters: None }, Done, Done]);
    }
}

fn expired_entries_take_no_room(redis: &mut Redis) {
    let expired: String = (1..MAX_ENTRIES).map(|rank| waiting(&writer_ticket(rank), 0)).collect();

    for (request, ticket) in waiters(100) {
        redis.set(QUEUE, writers([0]) + &expired, 500);
        redis.expect(&request, Queued(500, Some(writer_ticket(0))));
        redis.assert_key(QUEUE, writers([0]) + &waiting(&ticket, LIFETIME), LIFETIME);
    }
}

fn full_server_still_refuses_a_waiter(redis: &mut Redis) {
    redis.set(QUEUE, writers([1]), 500);
    redis.conditions.is_out_of_memory = true;

    redis.expect(&acquire(ALICE).ticket(&writer_ticket(5)), Queued(500, Some(writer_ticket(1))));
}

fn ticket_with_a_priority_is_no_pattern(redis: &mut Redis) {
    let ticket = writer_ticket(1).replacen("0000", "0+-.", 1);
    redis.set(QUEUE, waiting(&ticket, 500), 500);
    redis.set(OVERFLOW, &ticket, 500);

    redis.expect(&acquire(ALICE).ticket(&ticket), Done);
    redis.expect(&leave(&ticket), Done);
    assert_eq!([redis.get(QUEUE), redis.get(OVERFLOW)], [None, None]);
}

fn full_queue_keeps_its_earliest_tickets(redis: &mut Redis) {
    redis.set(QUEUE, writers((1..MAX_ENTRIES).chain([100])), 500);
    redis.expect_no_change(&acquire(ALICE).ticket(&writer_ticket(101)), Queued(500, None));

    let earlier = acquire(ALICE).ticket(&writer_ticket(MAX_ENTRIES)).ttl(500);
    redis.expect(&earlier, Queued(500, Some(writer_ticket(MAX_ENTRIES - 1))));
    redis.assert_key(QUEUE, writers(1..=MAX_ENTRIES), LIFETIME);
}

fn lock_is_replicated_but_its_queue_is_not(redis: &mut Redis) {
    // A server that cannot switch in both directions replicates the queue too.
    for (refused, writes_in_memory) in [("", 1), ("REPL_NONE", 0), ("REPL_ALL", 0)] {
        redis.reset();
        redis.conditions.refused_replication = refused;
        redis.set(QUEUE, writers([1]), 500);

        redis.expect(&acquire(ALICE).ticket(&writer_ticket(1)), Done);
        assert_eq!(redis.count("memory: SET lock:queue "), writes_in_memory);
        assert_eq!(redis.count("SET lock "), 1);
    }
}

fn waiter_leaves_only_its_own_places(redis: &mut Redis) {
    redis.set(QUEUE, writers([1, 2, 3]), 500);
    redis.set(OVERFLOW, [1, 2, 3].map(writer_ticket).concat(), 500);

    for (leaver, staying) in [(2, &[1, 3][..]), (1, &[3]), (9, &[3])] {
        redis.expect(&leave(&writer_ticket(leaver)), Done);
        redis.assert_key(QUEUE, writers(staying.to_vec()), 500);
        assert_eq!(redis.get(OVERFLOW), Some(staying.iter().copied().map(writer_ticket).collect()));
    }

    redis.expect(&leave(&writer_ticket(3)), Done);
    assert_eq!([redis.get(QUEUE), redis.get(OVERFLOW)], [None, None]);
}

fn waiter_without_an_entry_leaves_the_overflow_list(redis: &mut Redis) {
    redis.set(OVERFLOW, writer_ticket(1), 500);
    redis.expect(&leave(&writer_ticket(1)), Done);
    assert_eq!(redis.get(OVERFLOW), None);
}

fn leaving_notifies_the_others_or_fails(redis: &mut Redis) {
    redis.expect(&leave(&writer_ticket(1)), Done);
    redis.assert_key(LEFT, "", LIFETIME);

    redis.conditions.is_out_of_memory = true;
    redis.expect(&leave(&writer_ticket(1)), Failed);
}

fn release_with_a_ticket_also_leaves(redis: &mut Redis) {
    redis.set(LOCK, ALICE, TTL);
    redis.set(QUEUE, writers([1, 2]), 500);

    redis.expect(&release(BOB).ticket(&writer_ticket(2)), Missing);
    redis.assert_key(LOCK, ALICE, TTL);

    redis.expect(&release(ALICE).ticket(&writer_ticket(1)), Done);
    assert_eq!([redis.get(LOCK), redis.get(QUEUE)], [None, None]);
}

fn inspection_counts_only_those_who_still_wait(redis: &mut Redis) {
    let others = served(&writer_ticket(1), 500) + &waiting(&writer_ticket(2), 0);
    redis.set(QUEUE, others + &writers([3, 4]), 500);

    redis.expect_no_change(&inspect(), Free { counter: 0, waiters: Some(2) });
}
