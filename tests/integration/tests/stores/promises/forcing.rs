//! A forced revocation. It waits for `maxExpiration`, so it has servers with a short one.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::{LockGuard, Locks};
use redlock::node::{ExtendRequest, LockMode, Reply};
use redlock::testing::owner_of;
use redlock::{Instant, LostReason, RevokeError, Ttl};
use redlock_testkit::support::{LIMIT, SHORT_TTL, eventually};

use super::fixture::{Fixture, Tier, assert_not_before};
use super::stores::Store;

pub(super) fn long_keys_are_freed_after_the_validity(store: &'static Store) {
    let fixture =
        &Fixture::with_settings(store, Tier::First, &format!("maxExpiration = \"{SHORT_TTL:?}\"\n"));
    if !store.features.revokes {
        assert!(matches!(fixture.client().force_revoke("a"), Err(RevokeError::Unsupported { .. })));
        return;
    }

    thread::scope(|scope| {
        scope.spawn(|| free(fixture, "writer", LockMode::Exclusive));
        if store.features.shares {
            scope.spawn(|| free(fixture, "reader", LockMode::Shared));
        }
    });
}

fn free(fixture: &Fixture, name: &str, mode: LockMode) {
    let [holder, operator, waiter] = [(); 3].map(|()| fixture.client());
    let lock = holder.lock(name);
    let guard = if mode == LockMode::Shared { lock.shared() } else { lock }.acquire().unwrap();
    prolong(&holder, &guard, mode);

    assert!(matches!(operator.revoke(name), Err(RevokeError::TooLong { .. })));
    let next = thread::scope(|scope| {
        scope.spawn(|| assert!(operator.force_revoke(name).unwrap().is_some()));
        assert_eq!(guard.wait_lost(), Some(LostReason::Revoked));

        let next = waiter.lock(name).acquire().unwrap();
        assert_not_before(guard.valid_until());
        next
    });

    assert!(next.fencing_token() > guard.fencing_token());
    next.release().unwrap();
}

/// Makes every node keep the holder's key for an hour.
fn prolong(holder: &Locks, guard: &LockGuard, mode: LockMode) {
    let ttl = Ttl::new(Duration::from_secs(3_600)).unwrap();
    let mut request = ExtendRequest::new(guard.name().clone(), owner_of(guard), ttl, Instant::now() + LIMIT);
    request.mode = mode;

    for node in holder.as_async().nodes() {
        eventually("the node has the key", || {
            matches!(block_on(Arc::clone(node).extend(request.clone())), Ok(Reply::Granted(_)))
        });
    }
}
