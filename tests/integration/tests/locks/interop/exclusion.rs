//! A holder excludes the clients of every library until its lock is released or expires.

use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{LostReason, ReleaseError};
use redlock_testkit::support::{
    LIMIT, assert_no_key_is_left, builder_with_prefix, connect, eventually, servers_with, start_for_prefix,
};

use crate::interop::rivals::Library;

const LONG: Duration = Duration::from_secs(300);
/// Short enough to wait for, and long enough for one round on a busy machine.
const SHORT: Duration = Duration::from_secs(2);

fn excludes_both_ways(library: Library) {
    let fleet = RedisFleet::start(5).unwrap();
    let locks = connect(&fleet);
    let mut rival = library.lock(&fleet, library.name_of("redlock:a"), LONG);

    let ours = block_on(locks.lock("a").acquire()).unwrap();
    assert!(!rival.try_acquire());
    let token = ours.fencing_token();
    block_on(ours.release()).unwrap();
    assert_no_key_is_left(&fleet);

    assert!(rival.try_acquire());
    eventually("they have the key that we have", || servers_with(&fleet, "redlock:a") == 5);
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_none());
    if library != Library::RedlockPy {
        assert!(rival.extend());
        assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_none());
    }
    rival.release();
    let ours = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    assert!(ours.fencing_token() > token, "theirs in between does not matter to our tokens");
}

fn expired_holder_spares_its_successor(library: Library) {
    let fleet = RedisFleet::start(5).unwrap();
    let locks = connect(&fleet);
    let mut rival = library.lock(&fleet, library.name_of("redlock:a"), LONG);

    // Their lock expires, and we take over.
    assert!(rival.try_acquire());
    eventually("all servers have their key", || servers_with(&fleet, "redlock:a") == 5);
    for server in fleet.iter() {
        server.command(&["PEXPIRE", "redlock:a", "100"]).unwrap();
    }
    let ours = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    assert!(!rival.extend(), "{library:?} extends what it holds no longer");
    rival.release();
    // A majority is enough, because their keys may have expired at different moments.
    assert!(servers_with(&fleet, "redlock:a") >= 3, "{library:?} released what is ours");
    block_on(ours.extend()).unwrap();
    block_on(ours.release()).unwrap();

    // Our lock expires, and they take over.
    let lock = locks.lock("b").ttl(SHORT).renew_at_most(Duration::from_nanos(1));
    let ours = block_on(lock.acquire()).unwrap();
    assert_eq!(block_on(ours.lost()), Some(LostReason::RenewLimit));
    let mut rival = library.lock(&fleet, library.name_of("redlock:b"), LONG);
    eventually("ours has expired", || servers_with(&fleet, "redlock:b") == 0);
    assert!(rival.try_acquire());
    let has_it = servers_with(&fleet, "redlock:b");
    assert!(block_on(ours.extend()).is_err());
    assert!(matches!(block_on(ours.release()), Err(ReleaseError::NotHeld { .. })));
    // The count can grow if their library did not wait for all servers.
    assert!(servers_with(&fleet, "redlock:b") >= has_it, "we released what is theirs");
    assert!(block_on(locks.lock("b").try_acquire()).unwrap().is_none());
}

/// A test with each library.
macro_rules! with_each_library {
    ($($behaviour:ident),+) => {$(mod $behaviour {
        use super::{Library, $behaviour as behaves};

        #[test]
        #[ignore = "second tier: needs real time, because rslock has fixed timeouts"]
        fn rslock() {
            behaves(Library::Rslock);
        }

        #[test]
        #[ignore = "second tier: installs Python packages"]
        fn redlock_py() {
            behaves(Library::RedlockPy);
        }

        #[test]
        #[ignore = "second tier: installs Python packages"]
        fn pottery() {
            behaves(Library::Pottery);
        }
    })+};
}

with_each_library!(excludes_both_ways, expired_holder_spares_its_successor);

#[test]
fn with_an_empty_prefix_the_key_is_the_name() {
    let fleet = start_for_prefix(3, "");
    let locks = block_on(builder_with_prefix(&fleet, "").init()).unwrap();
    let _ours = block_on(locks.lock("mutex:a").acquire()).unwrap();
    // `mutex:` is what redis-semaphore for Node puts in front of every name.
    let mut rival = Library::Rslock.lock(&fleet, "mutex:a", LONG);
    assert!(!rival.try_acquire());
    // A majority was enough for us.
    eventually("all servers have that key", || servers_with(&fleet, "mutex:a") == 3);
}
