//! Mistakes in sharing locks with other libraries. Each gives two holders, or none.

use std::time::Duration;

use futures::executor::block_on;
use redlock::AcquireError;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{connect, eventually};

use crate::interop::rivals::Library;

const LONG: Duration = Duration::from_secs(300);

#[test]
#[ignore = "second tier: installs Python packages"]
fn the_same_name_is_not_the_same_key() {
    let fleet = RedisFleet::start(3).unwrap();
    let _ours = block_on(connect(&fleet).lock("a").acquire()).unwrap();
    // These names look right but give other keys: rslock and redlock-py add no prefix, and pottery
    // always adds one.
    let wrong = [(Library::Rslock, "a"), (Library::RedlockPy, "a"), (Library::Pottery, "redlock:a")];
    let mut rivals = wrong.map(|(library, name)| library.lock(&fleet, name, LONG));
    for (rival, (library, name)) in rivals.iter_mut().zip(wrong) {
        assert_eq!(rival.try_acquire(), library != Library::RedlockPy, "{library:?} {name}");
    }
    let keys = ["a", "redlock:a", "redlock:redlock:a"];
    let has = |key: &&str| fleet.server(0).command(&["EXISTS", key]).unwrap().integer() == Some(1);
    // Each client waited only for a majority, so this server may lag.
    eventually("every lock has a key of its own", || keys.iter().all(has));
}

#[test]
fn key_of_the_wrong_type_blocks_the_lock() {
    let fleet = RedisFleet::start(3).unwrap();
    // As Redisson stores a lock.
    for server in &fleet {
        server.command(&["HSET", "redlock:a", "4e3f:1", "1"]).unwrap();
        server.command(&["PEXPIRE", "redlock:a", "300000"]).unwrap();
    }
    let locks = connect(&fleet);
    let error = block_on(locks.lock("a").try_acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("a value that is not a lock"), "{error}");
    for server in &fleet {
        assert_eq!(server.command(&["TYPE", "redlock:a"]).unwrap().text(), Some("hash"));
    }
}
