//! A forced revocation. It waits for `maxExpiration`, so it has servers with a short one.

use std::thread;
use std::time::Duration;

use redlock::blocking::Locks;
use redlock::node::LockMode;
use redlock::{HoldReason, Holding, LostReason, RevokeError};
use redlock_testkit::support::{SHORT_TTL, eventually};

use super::fixture::{Fixture, Tier, assert_not_before};

const HOUR: Duration = Duration::from_secs(3_600);

pub(super) fn long_keys_are_freed_after_the_validity(usual: &Fixture, name: &str) {
    let store = usual.store;
    if !store.features.revokes {
        assert!(matches!(usual.client().force_revoke(name), Err(RevokeError::Unsupported { .. })));
        return;
    }

    let fixture =
        &Fixture::with_settings(store, Tier::First, &format!("maxExpiration = \"{SHORT_TTL:?}\"\n"));
    thread::scope(|scope| {
        scope.spawn(|| abandon_step(fixture));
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
    let _step = guard.long_step_blocking(HOUR).unwrap();
    let original = holding(&operator, name);
    assert_eq!(original.reason, HoldReason::Live);

    assert!(matches!(operator.revoke(name), Err(RevokeError::TooLong { .. })));
    let reason = holding(&operator, name).reason;
    assert!(
        matches!(&reason, HoldReason::Revoked { holder, .. } if holder.as_deref() == original.holder.as_ref()),
        "{reason:?}"
    );

    let force = || match guard.fencing_token().filter(|_| mode == LockMode::Exclusive) {
        Some(token) => operator.force_revoke_token(name, token),
        None => operator.force_revoke(name),
    };
    let next = thread::scope(|scope| {
        scope.spawn(|| assert!(force().unwrap().is_some()));
        assert_eq!(guard.wait_lost(), Some(LostReason::Revoked));

        let next = waiter.lock(name).acquire().unwrap();
        assert_not_before(guard.valid_until());
        next
    });

    assert!(next.fencing_token() > guard.fencing_token());
    next.release().unwrap();
}

fn abandon_step(fixture: &Fixture) {
    let [holder, operator] = [(); 2].map(|()| fixture.client());
    let guard = holder.lock("abandoned").acquire().unwrap();
    drop(guard.long_step_blocking(HOUR).unwrap());
    drop(guard);

    eventually("the nodes have the reason", || {
        holding(&operator, "abandoned").reason == HoldReason::AbandonedStep
    });
    assert!(holding(&operator, "abandoned").why().unwrap().contains("redlock revoke --force --token"));
}

fn holding(locks: &Locks, name: &str) -> Holding {
    locks.look(name).unwrap().holder().unwrap()
}
