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

#[test]
fn counters_rise_despite_clocks_and_restarts() {
    let ensemble = EtcdEnsemble::start(1).unwrap();
    let off_by = |seconds: i64| {
        let env = MovedEnv::new();
        env.set_wall(seconds * 1_000_000);
        EtcdNode::start(config(&ensemble), env, Protections::default()).unwrap()
    };
    let node = off_by(0);
    let counter_bound = || block_on(Arc::clone(&node).probe()).unwrap().ceiling.unwrap();
    assert_eq!(counter_bound(), 0, "there is no counter yet");
    let turn = |node: &Arc<EtcdNode>, number| {
        let token = counter(fenced(node, "a", number, 0, 5));
        release(node, "a", number).unwrap();
        token
    };
    let now = real_env().unwrap().wall_micros();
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
    assert!(counter(fenced(&node, "b", 1, 0, 1)) < third, "each name has a counter of its own");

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
