//! Several locks in one call, from more than one `Locks`.

use redlock::AcquireError;
use redlock::blocking::Lock;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{LIMIT, assert_no_key_is_left, builder, patient, servers_with};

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
