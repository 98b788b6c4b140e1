//! Data of every stored format opens whole.
//!
//! `tests/compat/formats/README.md` describes the fixtures.

mod etcd_node;
mod file_node;
mod fixture;
mod redis_node;

use std::time::Duration;

use futures::executor::block_on;
use redlock::{Lock, Locks};

use fixture::Fixture;

const HOUR: Duration = Duration::from_secs(3600);

/// Acquires and releases a free lock, and returns its token.
#[track_caller]
fn next_token(lock: Lock) -> u64 {
    let guard = block_on(lock.try_acquire()).unwrap().expect("the lock is free");
    let token = guard.fencing_token().unwrap().get();
    block_on(guard.release()).unwrap();
    token
}

#[track_caller]
fn is_refused(lock: Lock) -> bool {
    block_on(lock.try_acquire()).unwrap().is_none()
}

#[track_caller]
fn assert_token_rises(locks: &Locks, fixture: &Fixture, name: &str) {
    let token = next_token(locks.lock(name));
    assert!(token > fixture.token(name), "{fixture}: {name} got the token {token}");
}

/// The lock, the leadership and the permit of the fixture exclude others, and show their holders.
fn assert_holders_remain(locks: &Locks, fixture: &Fixture) {
    assert!(is_refused(locks.lock("held")), "{fixture}");
    let holding = block_on(locks.look("held")).unwrap().holder().unwrap();
    assert_eq!(holding.holder.unwrap().text, "sh", "{fixture}");

    let leader = block_on(locks.election("boss").leader()).unwrap().unwrap();
    assert_eq!((leader.value.as_str(), leader.epoch.get()), ("web-3", fixture.token("boss")), "{fixture}");

    if fixture.has("import") {
        assert!(block_on(locks.semaphore("import", 1).try_acquire()).unwrap().is_none(), "{fixture}");
    }
}

fn assert_period_remains(locks: &Locks, fixture: &Fixture) {
    assert!(is_refused(locks.lock("nightly").once_per(HOUR)), "{fixture}");

    let period = block_on(locks.period("nightly")).unwrap().unwrap();
    assert_eq!((period.length, period.started_by.unwrap().text.as_str()), (HOUR, "sh"), "{fixture}");
}
