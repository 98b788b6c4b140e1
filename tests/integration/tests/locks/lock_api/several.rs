//! Several locks in one call, from more than one `Locks`.

use std::time::{Duration, Instant};

use redlock::AcquireError;
use redlock::blocking::Lock;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{LIMIT, assert_no_key_is_left, builder, eventually, patient, servers_with};

#[test]
fn one_name_is_held_on_both_fleets() {
    let fleets = [(); 2].map(|()| RedisFleet::start(1).unwrap());
    let clients = fleets.each_ref().map(|fleet| builder(fleet).build_blocking().unwrap());
    let guards = Lock::acquire_all(clients.iter().map(|locks| locks.lock("a"))).unwrap();
    assert_eq!(guards.len(), 2);
    assert_eq!(fleets.each_ref().map(|fleet| servers_with(fleet, "redlock:a")), [1, 1]);
}

#[test]
fn one_name_from_two_clients_of_a_fleet_is_refused() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = builder(&fleet).build_blocking().unwrap();
    for host in ["127.0.0.1", "localhost"] {
        let urls = fleet.urls().into_iter().map(|url| url.replace("127.0.0.1", host));
        let other = patient().nodes(urls).restart_guard(false).node_timeout(LIMIT);
        let other = other.build_blocking().unwrap();
        let twice = || [locks.lock("a").wait_at_most(LIMIT), other.lock("a").wait_at_most(LIMIT)];
        for error in [Lock::acquire_all(twice()).unwrap_err(), Lock::acquire_each(twice()).unwrap_err()] {
            assert!(matches!(error, AcquireError::DuplicateName { .. }), "{host}: {error}");
        }
        assert_no_key_is_left(&fleet);
    }
}

#[test]
fn nodes_keep_a_minimum_hold_time_from_delivery() {
    const LEAST: Duration = Duration::from_secs(20);
    let fleet = RedisFleet::start(1).unwrap();
    let locks = builder(&fleet).build_blocking().unwrap();
    fleet.server(0).command(&["SET", "redlock:b", "somebody", "PX", "600000"]).unwrap();
    let remaining = || locks.look("a").unwrap().holder().and_then(|holding| holding.remaining);
    let wanted = [locks.lock("a").ttl(LEAST / 2).hold_at_least(LEAST), locks.lock("b")];
    let job = std::thread::spawn(|| Lock::acquire_each(wanted).map(drop));
    eventually("the wait has used some of the time", || {
        remaining().is_some_and(|left| left < LEAST - Duration::from_secs(1))
    });
    let freed = Instant::now();
    fleet.server(0).command(&["DEL", "redlock:b"]).unwrap();
    job.join().unwrap().unwrap();
    assert!(remaining().unwrap() + freed.elapsed() >= LEAST - Duration::from_millis(100));
}
