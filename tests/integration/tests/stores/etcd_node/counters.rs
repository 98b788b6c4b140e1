//! Fencing counters: they follow the clocks of clients, outlive the server, and do not stay for
//! ever.

use redlock::FencingToken;
use redlock::node::NodeErrorKind;
use redlock_testkit::asking::raise;
use redlock_testkit::moved_env::MovedEnv;

use super::*;

/// How long the counter of a lock will be kept, in seconds.
fn kept(ensemble: &EtcdEnsemble, lock: &str) -> u64 {
    ensemble.lease_lasts(lease_of(ensemble, &format!("#redlock:aux:redlock:{lock}"))).unwrap().unwrap()
}

fn with_clock_off_by(ensemble: &EtcdEnsemble, seconds: i64) -> Arc<EtcdNode> {
    let env = MovedEnv::new();
    env.set_wall(seconds * 1_000_000);
    EtcdNode::start(config(ensemble), env, Protections::default()).unwrap()
}

/// Acquires and releases a lock, and returns its token.
fn token(node: &Arc<EtcdNode>, lock: &str, owner: u8) -> u64 {
    let token = counter(fenced(node, lock, owner, 0, 1));
    release(node, lock, owner).unwrap();
    token
}

fn bound(node: &Arc<EtcdNode>) -> u64 {
    block_on(Arc::clone(node).probe()).unwrap().ceiling.unwrap()
}

#[test]
fn token_rises_after_its_counter_expired_despite_a_slow_clock() {
    let ensemble = start_unsynced(1);
    token(&with_clock_off_by(&ensemble, 0), "a", 1);

    // This token does not move the bound, so it exceeds the bound minus its lead.
    let before = token(&with_clock_off_by(&ensemble, 5), "a", 2);
    ensemble.revoke(lease_of(&ensemble, "#redlock:aux:redlock:a")).unwrap();

    let after = token(&with_clock_off_by(&ensemble, -3_600), "a", 3);
    assert!(after > before, "{after} after {before}");
}

#[test]
fn slow_clock_does_not_push_the_bound_ahead() {
    let ensemble = start_unsynced(1);
    let slow = with_clock_off_by(&ensemble, -3_600);
    token(&with_clock_off_by(&ensemble, 0), "a", 1);
    let start = bound(&slow);

    for number in 0..5 {
        let lock = format!("new-{number}");
        assert_eq!(token(&slow, &lock, 1), start + 2 * number + 1);
        assert_eq!(token(&slow, &lock, 2), start + 2 * number + 2);
    }
    assert_eq!(bound(&slow), start + 10);
}

#[test]
fn names_follow_the_clock_again_once_the_bound_and_counters_are_deleted() {
    let ensemble = start_unsynced(1);
    let node = with_clock_off_by(&ensemble, 0);
    let follows_clock = |lock| token(&node, lock, 1) < real_env().unwrap().wall_micros();
    token(&with_clock_off_by(&ensemble, 86_400), "a", 1);
    assert!(!follows_clock("b"));

    // The key is `#redlock:top`, in Base64.
    ensemble.ask("kv/deleterange", r#"{"key":"I3JlZGxvY2s6dG9w"}"#).unwrap();
    // This is the range from `#redlock:aux:` to `#redlock:aux;`.
    let counters = r#"{"key":"I3JlZGxvY2s6YXV4Og==","range_end":"I3JlZGxvY2s6YXV4Ow=="}"#;
    ensemble.ask("kv/deleterange", counters).unwrap();
    assert!(["a", "b", "c"].into_iter().all(follows_clock));
}

#[test]
fn right_clock_ignores_the_bound() {
    let ensemble = start_unsynced(1);
    let node = with_clock_off_by(&ensemble, 0);
    let follows_clock = |lock| token(&node, lock, 1) < real_env().unwrap().wall_micros();
    token(&with_clock_off_by(&ensemble, 30), "slightly-fast", 1);
    assert!(follows_clock("a") && follows_clock("b"));

    ensemble.put("#redlock:top", &format!("{:016}", FencingToken::MAX)).unwrap();
    assert!(follows_clock("c"), "an exhausted name exhausts no other");
}

#[test]
fn counters_rise_despite_clocks_and_restarts() {
    let ensemble = start_unsynced(1);
    let off_by = |seconds| with_clock_off_by(&ensemble, seconds);
    let node = off_by(0);
    let counter_bound = || bound(&node);
    assert_eq!(counter_bound(), 0, "there is no counter yet");
    let turn = |node: &Arc<EtcdNode>, number| {
        let token = counter(fenced(node, "a", number, 0, 5));
        release(node, "a", number).unwrap();
        token
    };
    let now = real_env().unwrap().wall_micros();
    token(&node, "b", 1);
    let first = turn(&node, 1);
    assert!(first.abs_diff(now) < 60_000_000, "{first} at {now}");
    assert!(kept(&ensemble, "a") >= 660, "TTL and retention");
    // The clock of the next holder's client is behind by an hour.
    let second = turn(&off_by(-3_600), 2);
    assert!(second >= first + 5, "{second} after {first}");
    // A clock that is an hour ahead advances the counter, which is then kept until other clocks
    // catch up.
    let third = turn(&off_by(3_600), 3);
    assert!(third > second + 3_000_000_000 && counter_bound() >= third);
    let fourth = counter(fenced(&node, "a", 4, 0, 1));
    assert_eq!(fourth, third + 1);
    // A renewal with a lower token does not shorten the counter's retention.
    assert_eq!(counter(raise(&node, "a", 4, first)), fourth);
    assert!(kept(&ensemble, "a") >= 3_600 + 660 - 60, "{}", kept(&ensemble, "a"));
    release(&node, "a", 4).unwrap();
    assert!(token(&node, "b", 2) < third, "each name has a counter of its own");

    // An exhausted or damaged counter prevents any grant.
    let odd = "#redlock:aux:redlock:odd";
    ensemble.put(odd, &format!("{:016}", FencingToken::MAX)).unwrap();
    refusal(fenced(&node, "odd", 1, 0, 1), RefusalReason::Exhausted);
    ensemble.put(odd, "9999999999999999999").unwrap();
    assert_eq!(fenced(&node, "odd", 1, 0, 1).unwrap_err().kind, NodeErrorKind::WrongType);
    assert!(!ensemble.keys().unwrap().contains(&"redlock:odd".to_owned()));
    // Counters share leases: they do not cost one each.
    let before = ensemble.leases().unwrap().len();
    for lock in 0..20 {
        counter(fenced(&node, &format!("many-{lock}"), 1, 0, 1));
        release(&node, &format!("many-{lock}"), 1).unwrap();
    }
    eventually("no lease is left but that of the counters", || {
        ensemble.leases().unwrap().len() <= before + 1
    });
}

#[test]
fn long_lock_does_not_prolong_the_counters_of_others() {
    const DAY: u64 = 86_400;
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));

    let mut request = redlock_testkit::asking::acquisition("long", 1, DAY * 1_000);
    request.fence = Some(redlock::node::Fence::new(0, 1, millis(600_000)));
    counter(block_on(Arc::clone(&node).acquire(request)));
    token(&node, "short", 1);

    assert!(kept(&ensemble, "long") > DAY);
    assert!(kept(&ensemble, "short") < 1_000, "{}", kept(&ensemble, "short"));
}

#[test]
fn processes_share_the_lease_of_counters_that_are_far_ahead() {
    const YEAR: u64 = 365 * 86_400;
    let ensemble = start_unsynced(1);
    let first = token(&with_clock_off_by(&ensemble, YEAR.cast_signed()), "elsewhere", 1);

    for (process, lock) in (1..).zip(["a", "a", "b", "c", "a"]) {
        let next = token(&with_clock_off_by(&ensemble, -i64::from(process)), lock, process);
        assert!(next > first, "{next} after {first}");
        assert!(kept(&ensemble, lock) > YEAR);
    }

    let is_long = |&lease: &_| ensemble.lease_lasts(lease).unwrap() > Some(86_400);
    assert_eq!(ensemble.leases().unwrap().into_iter().filter(is_long).count(), 1);

    // Another client has the same id for too short a time, as if its clock were ahead.
    let common = lease_of(&ensemble, "#redlock:aux:redlock:a");
    ensemble.revoke(common).unwrap();
    ensemble.ask("lease/grant", &format!(r#"{{"ID":"{common}","TTL":"3600"}}"#)).unwrap();

    token(&with_clock_off_by(&ensemble, 0), "d", 1);
    assert!(kept(&ensemble, "d") > YEAR);
}
