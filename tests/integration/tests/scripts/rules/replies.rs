//! A reply names its call, and reports what is stored.

use crate::fixture::*;

rules!(
    clock_in_a_success_never_reaches_another_call_id,
    echo_returns_the_call_id,
    inspection_reports_the_holder_and_the_counter,
);

fn clock_in_a_success_never_reaches_another_call_id(redis: &mut Redis) {
    const ID_STEP: i64 = 1 << 28;

    for (elapsed, fits) in [(-1, false), (0, false), (1, true), (ID_STEP - 1, true), (ID_STEP, false)] {
        let now = BASE + elapsed;
        redis.conditions.clock = vec![now];

        let expected = if fits { Reply::Integer(ID + elapsed) } else { integers(&[ID, now]) };
        assert_eq!(redis.reply_to(&acquire(ALICE).deadline(now)), expected);
    }
}

fn echo_returns_the_call_id(redis: &mut Redis) {
    let no_keys: [&str; 0] = [];
    redis.set(LOCK, ALICE, 500);

    assert_eq!(redis.call("echo.lua", &no_keys, &[ID.to_string()]), Reply::Integer(ID));
    assert_eq!(redis.call("echo.lua", &[LOCK], &[ID.to_string()]), integers(&[ID, 500]));
}

fn inspection_reports_the_holder_and_the_counter(redis: &mut Redis) {
    let shared = readers(&[(ALICE, 500), (BOB, 500)]);
    let foreign = "x".repeat(100);

    for (value, holder, counter, description) in
        [(ALICE, ALICE, "7 web-1", "web-1"), (&shared, &shared, "7", ""), (&foreign, &foreign[..64], "7", "")]
    {
        redis.set(LOCK, value, 500);
        redis.set(COUNTER, counter, KEEP);

        let expected = Taken {
            left: 500,
            counter: 7,
            holder: holder.into(),
            description: description.into(),
            waiters: None,
        };
        redis.expect_no_change(&inspect(), expected);
    }

    redis.delete(LOCK);
    redis.expect_no_change(&inspect(), Free { counter: 7, waiters: None });
}
