//! The substitutes for the options PXAT and GET of SET behave like the real ones.

use crate::fixture::*;

rules!(
    key_expires_at_the_given_instant_or_at_once,
    expiry_is_set_again_after_a_tick,
    refused_write_leaves_the_expiry_alone,
    write_returns_the_replaced_value_or_its_error,
    key_of_another_type_is_not_replaced,
    other_commands_pass_unchanged,
    failed_call_ends_the_script,
);

/// Sends a command through `redis.pcall`, and requires that the server gets no option that Redis
/// 6.0 lacks.
fn send(redis: &mut Redis, command: &str) -> Reply {
    let words: Vec<_> = ["pcall"].into_iter().chain(command.split(' ')).collect();
    let reply = redis.call("lib/redis_6_0.lua", &[LOCK], &words);

    for sent in redis.commands.iter().filter(|sent| sent.starts_with("SET ")) {
        assert!(!sent.contains(" PXAT") && !sent.contains(" GET"), "{sent}");
    }

    let Reply::Array(returned) = reply else { panic!("pcall has thrown {reply:?}") };
    returned[0].clone()
}

fn expiry_in(millis: i64) -> String {
    format!("PXAT {}", NOW / 1_000 + millis)
}

fn key_expires_at_the_given_instant_or_at_once(redis: &mut Redis) {
    for (left, ttl) in [(500, 500), (-5, 1)] {
        assert_eq!(send(redis, &format!("SET lock new {}", expiry_in(left))).text(), Some("OK"));
        assert_eq!(redis.count("PEXPIRE"), 0);
        redis.assert_key(LOCK, "new", ttl);
    }
}

fn expiry_is_set_again_after_a_tick(redis: &mut Redis) {
    redis.conditions.clock = vec![NOW, NOW + 1_000, NOW + 2_000];

    for (left, ttl) in [(500, 498), (1, 1)] {
        redis.delete(LOCK);
        send(redis, &format!("SET lock new NX {}", expiry_in(left)));
        redis.assert_key(LOCK, "new", ttl);
    }
}

fn refused_write_leaves_the_expiry_alone(redis: &mut Redis) {
    redis.set(LOCK, "old", TTL);
    redis.conditions.clock = vec![NOW, NOW + 1_000];
    assert_eq!(send(redis, &format!("SET lock new NX {}", expiry_in(500))), Reply::Nil);

    redis.conditions.is_out_of_memory = true;
    assert!(matches!(send(redis, &format!("SET lock new {}", expiry_in(500))), Reply::Error(_)));
    redis.assert_key(LOCK, "old", TTL);
}

fn write_returns_the_replaced_value_or_its_error(redis: &mut Redis) {
    assert_eq!(send(redis, "SET lock old PX 400 GET"), Reply::Nil);
    assert_eq!(send(redis, "SET lock new PX 500 GET").text(), Some("old"));
    redis.assert_key(LOCK, "new", 500);

    redis.conditions.is_out_of_memory = true;
    assert!(matches!(send(redis, "SET lock newer PX 500 GET"), Reply::Error(_)));
}

fn key_of_another_type_is_not_replaced(redis: &mut Redis) {
    redis.set_wrong_type(LOCK);
    let before = redis.contents();

    assert!(matches!(send(redis, "SET lock new PX 500 GET"), Reply::Error(_)));
    assert_eq!(redis.contents(), before);
}

fn other_commands_pass_unchanged(redis: &mut Redis) {
    for command in ["SET lock new NX PX 500", "DEL lock other PXAT"] {
        send(redis, command);
        assert_eq!(redis.commands, [command]);
    }
}

fn failed_call_ends_the_script(redis: &mut Redis) {
    redis.conditions.is_out_of_memory = true;

    for command in [
        "RPUSH lock new",
        "SET lock new",
        "SET lock new PXAT 1",
        "SET lock new NX PXAT 1",
        "SET lock new PX 1 GET",
    ] {
        let words: Vec<_> = ["call"].into_iter().chain(command.split(' ')).collect();
        let reply = redis.call("lib/redis_6_0.lua", &[LOCK], &words);
        assert!(matches!(reply, Reply::Error(_)), "{command}: {reply:?}");
    }
}
