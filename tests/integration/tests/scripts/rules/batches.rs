//! A batch gives the replies and leaves the keys that the single scripts would.

use crate::fixture::*;

rules!(
    batch_checks_each_deadline_and_token,
    batch_checks_the_marker_the_quarantine_and_the_floor,
    batch_respects_holders_and_counters,
    batch_respects_wait_queues,
    batch_releases_only_for_owners,
    batch_runs_every_operation_in_order,
    batch_removes_a_ticket_from_both_lists,
    plain_successes_get_one_short_reply,
    run_of_releases_needs_one_deletion,
    free_rows_are_granted_without_reading_their_details,
);

#[track_caller]
pub(super) fn assert_same_as_alone(redis: &mut Redis, requests: &[Request], prepare: impl Fn(&mut Redis)) {
    redis.reset();
    prepare(redis);
    let outcomes: Vec<_> = requests.iter().map(|request| redis.send(request)).collect();
    let contents = redis.contents();

    redis.reset();
    prepare(redis);
    assert_eq!(redis.send_batch(requests), outcomes, "{requests:?}");
    assert_eq!(redis.contents(), contents, "{requests:?}");
}

/// An acquire that a batch may grant without `acquire.lua`.
pub(super) fn row(name: &'static str) -> Request {
    acquire(ALICE).name(name).token(NOW)
}

fn batch_checks_each_deadline_and_token(redis: &mut Redis) {
    for odd in [row("b").deadline(NOW - 1), row("b").token(NOW - SKEW - 1), row("b").token(NOW + SKEW + 1)] {
        assert_same_as_alone(redis, &[row("a"), odd, row("c")], |_| ());
    }
}

fn batch_checks_the_marker_the_quarantine_and_the_floor(redis: &mut Redis) {
    let requests = [row("a"), row("b").token(NOW + 1), restore(BOB)];
    assert_same_as_alone(redis, &requests, |redis| redis.delete(MARKER));
    assert_same_as_alone(redis, &requests, |redis| redis.set_wrong_type(MARKER));

    for guard in [Guard::Off, Guard::Unmarked, Guard::Quarantined, Guard::Admitted { floor: NOW }] {
        assert_same_as_alone(redis, &requests, |redis| redis.reset_to(guard));
    }
}

fn batch_respects_holders_and_counters(redis: &mut Redis) {
    let requests = ["held", "counted", "damaged", "free", "free"].map(|name| row(name).span(10));

    assert_same_as_alone(redis, &requests, |redis| {
        redis.set("held", BOB, 500);
        redis.set("counted:counter", NOW - 9, 500);
        redis.set("damaged:counter", "no number", FOREVER);
    });
}

fn batch_respects_wait_queues(redis: &mut Redis) {
    let requests = [("a", 4), (LOCK, 5), ("b", 6)].map(|(name, rank)| row(name).ticket(&writer_ticket(rank)));

    assert_same_as_alone(redis, &requests, |redis| redis.set(QUEUE, waiting(&writer_ticket(1), 500), 500));
}

fn batch_releases_only_for_owners(redis: &mut Redis) {
    let names = ["a", "b", "c"];
    let owners = [ALICE, BOB, CAROL];
    let mut requests = vec![row("before")];
    requests.extend(names.into_iter().zip(owners).map(|(name, owner)| release(owner).name(name)));
    requests.push(extend(ALICE).name("after"));

    for taken in ["a", "b", "c", "after"] {
        assert_same_as_alone(redis, &requests, |redis| {
            for (name, owner) in names.into_iter().zip(owners) {
                redis.set(name, owner, TTL);
            }
            redis.set(taken, "another", TTL);
        });
    }

    assert_same_as_alone(redis, &requests, |redis| redis.set_wrong_type("a"));
}

fn batch_runs_every_operation_in_order(redis: &mut Redis) {
    let requests = [
        acquire(ALICE).ticket(&writer_ticket(1)),
        acquire(BOB).ticket(&writer_ticket(2)),
        acquire(CAROL).shared().ticket(&reader_ticket(3)),
        row("a"),
        extend(ALICE).token(7),
        raise(ALICE),
        inspect(),
        inspect().name("damaged"),
        leave(&writer_ticket(2)),
        release(ALICE).ticket(&writer_ticket(1)),
        acquire(CAROL).shared().token(NOW),
        release(CAROL).shared(),
        row(LOCK),
    ];

    assert_same_as_alone(redis, &requests, |redis| redis.set_wrong_type("damaged"));
}

fn batch_removes_a_ticket_from_both_lists(redis: &mut Redis) {
    let ticket = writer_ticket(1);

    for request in [leave(&ticket), release(ALICE).ticket(&ticket)] {
        assert_same_as_alone(redis, &[request], |redis| {
            redis.set(QUEUE, waiting(&ticket, 500), 500);
            redis.set(OVERFLOW, &ticket, 500);
        });
    }
}

fn plain_successes_get_one_short_reply(redis: &mut Redis) {
    let requests = [row("a"), extend(ALICE).name("a"), release(ALICE).name("a")];
    assert_eq!(redis.reply_to_batch(&requests), all_done(3));
}

fn run_of_releases_needs_one_deletion(redis: &mut Redis) {
    redis.set("a", ALICE, TTL);
    redis.set("b", BOB, TTL);

    assert_eq!(redis.send_batch(&[release(ALICE).name("a"), release(BOB).name("b")]), [Done, Done]);
    assert_eq!(redis.count("DEL"), 1);
}

fn free_rows_are_granted_without_reading_their_details(redis: &mut Redis) {
    let rows = [row("a").token(NOW - SKEW), row("b").token(NOW + SKEW)];

    for rows in [rows.clone(), rows.map(|row| row.ticket(&writer_ticket(1)).deadline(NOW + 1))] {
        let keys: Vec<_> = rows.iter().flat_map(Request::keys).collect();
        let mut arguments = batch_arguments(&rows, false);
        let details = arguments.len() - 2;
        arguments[details].clear();

        redis.reset();
        assert_eq!(redis.call("batch.lua", &keys, &arguments), all_done(2));
    }
}
