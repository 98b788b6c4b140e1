//! Fencing counters: items of their own, which can be lost without their locks.

use redlock::env::Env as _;
use redlock_testkit::asking::{counter, fenced, owner};

use super::*;

#[test]
fn counter_outlives_its_lock_and_restarts_from_server_time() {
    let (server, node) = server();
    let hint = stat(&server, "time") * 1_000_000;
    let first = counter(fenced(&node, "a", 1, hint, 3));
    assert!(first >= hint - 3_000_000 && first <= hint + 60_000_000, "{first} for {hint}");
    assert!(release(&node, "a", 1).unwrap().was_held);
    assert!(left(&server, "#redlock:aux:redlock:a").unwrap() >= 630, "TTL and retention");
    counter(fenced(&node, "a", 2, 0, 3));
    ask(&server, "delete #redlock:aux:redlock:a");
    assert!(counter(fenced(&node, "a", 2, hint, 1)) >= hint - 3_000_000);
}

#[test]
fn missed_counter_write_never_reuses_the_previous_token() {
    let (server, node) = server();
    let before = counter(fenced(&node, "a", 1, stat(&server, "time") * 1_000_000, 1));
    assert!(release(&node, "a", 1).unwrap().was_held);
    // The next owner stored its lock, and was disconnected before it stored the counter.
    ask(&server, &format!("add redlock:a 0 60 40\r\n{}", owner(2).to_hex()));
    assert!(counter(fenced(&node, "a", 2, 0, 1)) > before);
}

/// Acquires and releases, with the client's wall clock as the hint.
fn token(node: &Arc<MemcachedNode>, env: &MovedEnv, number: u8) -> u64 {
    let token = counter(fenced(node, "a", number, env.wall_micros(), 1));
    assert!(release(node, "a", number).unwrap().was_held);
    token
}

#[test]
fn lost_counter_starts_above_the_tokens_of_a_faster_clock() {
    let server = MemcachedServer::start().unwrap();
    let env = MovedEnv::new();
    let node = moved_node(config(&server), &env);
    store(&server, "#redlock:aux:redlock:a", "1 earlier");

    env.set_wall(900_000);
    let before = token(&node, &env, 1);
    ask(&server, "flush_all");
    env.set_wall(-900_000);

    assert!(token(&node, &env, 2) > before);
}

#[test]
fn wrong_wall_clock_moves_no_token_far() {
    let server = MemcachedServer::start().unwrap();
    for seconds in [-3_600, -4, 3, 10, 3_600] {
        let env = MovedEnv::new();
        env.set_wall(seconds * 1_000_000);
        let node = moved_node(config(&server), &env);
        ask(&server, "delete #redlock:aux:redlock:a");

        let before = stat(&server, "time");
        let token = token(&node, &env, 1) / 1_000_000;
        let allowed = before - 3..=stat(&server, "time") + 7;
        assert!(allowed.contains(&token), "{token} is outside {allowed:?} with an error of {seconds} s");
    }
}

#[test]
fn unguarded_servers_agree_on_a_token_in_one_round() {
    let servers = [server(), server()];
    let hint = real_env().unwrap().wall_micros() + 900_000;

    let counters = servers.each_ref().map(|(_, node)| counter(fenced(node, "a", 1, hint, 1)));
    assert_eq!(counters[0], counters[1]);
}
