//! Typical mistakes in a store of one's own. The suite must fail each on real time, behind a
//! blocking driver.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::{
    AcquireRequest, ExtendRequest, OwnerId, Refusal, RefusalReason, ReleaseRequest, Released, Reply,
};
use redlock::testing::conformance::{self, Outcome, Subject};
use redlock::testing::real_env;
use redlock::{LockName, OwnerToken, Protections};

use crate::conformance::memory::Tables;
use crate::conformance::wrong::{Ask, Look, Place, Wrong, WrongNode};

/// The time between the read and the write of a request.
const GAP_MILLIS: u64 = 10;

#[derive(Clone, Copy)]
pub(crate) enum Driver {
    Blocking,
    Async,
}

impl Driver {
    /// The first statement of a request. Its result may be outdated on return.
    async fn read_owner(self, at: &Place, name: &LockName) -> Option<OwnerId> {
        let owner = Look(name.clone()).ask(Arc::clone(&at.node)).await.unwrap().owner;
        match self {
            Self::Blocking => std::thread::sleep(Duration::from_millis(GAP_MILLIS)),
            Self::Async => at.sleep(GAP_MILLIS).await,
        }
        owner
    }

    async fn is_owner(self, at: &Place, name: &LockName, owner: OwnerToken) -> bool {
        self.read_owner(at, name).await == Some(OwnerId::from(&owner))
    }
}

pub(crate) fn extension_in_two_steps(driver: Driver) -> Wrong {
    Wrong::default().on(move |at, mut request: ExtendRequest| async move {
        if driver.is_owner(&at, &request.name, request.owner).await {
            at.table.evict(&request.name);
            request.restore = true;
        }
        request.ask(at.node).await
    })
}

pub(crate) fn release_in_two_steps(driver: Driver) -> Wrong {
    Wrong::default().on(move |at, request: ReleaseRequest| async move {
        let was_held = driver.is_owner(&at, &request.name, request.owner).await;
        if was_held {
            at.table.evict(&request.name);
        }
        Ok(Released::new(was_held, true))
    })
}

/// Asserts that `check` fails with an expectation that contains `rule`.
fn assert_fails(wrong: Wrong, check: &str, rule: &str) {
    let env = real_env().unwrap();
    let protections = wrong.lacks.map(|name| Protections::without(name).unwrap());
    let tables = Tables::new(&env, false, protections.unwrap_or_default());
    let subject = Subject::new(Arc::clone(&env), move |namespace| {
        let table = tables.table(namespace);
        let place = Place { node: table.clone(), table, env: Arc::clone(&env) };
        Arc::new(WrongNode { place, wrong: wrong.clone() })
    });

    let check = conformance::suite().into_iter().find(|known| known.name() == check).unwrap();
    let outcome = check.run(&subject);
    assert!(matches!(&outcome, Outcome::Failed { expected, .. } if expected.contains(rule)), "{outcome:?}");
}

#[test]
fn acquire_in_two_steps_fails() {
    let wrong = Wrong::default().on(|at, request: AcquireRequest| async move {
        if Driver::Blocking.read_owner(&at, &request.name).await.is_none() {
            at.table.evict(&request.name);
        }
        request.ask(at.node).await
    });
    assert_fails(wrong, "of_many_at_once_one_gets_it", "gets the name");
}

#[test]
fn extension_in_two_steps_fails() {
    assert_fails(extension_in_two_steps(Driver::Blocking), "extension_is_atomic", "owner");
}

/// The second step sets only the expiry, as `GET` and `PEXPIRE` do.
#[test]
fn extension_of_the_next_owner_fails() {
    let wrong = Wrong::default().lacking("extend_owner_check").on(|at, request: ExtendRequest| async move {
        if !Driver::Blocking.is_owner(&at, &request.name, request.owner).await {
            return Ok(Reply::Refused(Refusal::new(RefusalReason::Missing, None)));
        }
        request.ask(at.node).await
    });
    assert_fails(wrong, "extension_is_atomic", "the next owner keeps");
}

#[test]
fn release_in_two_steps_fails() {
    assert_fails(
        release_in_two_steps(Driver::Blocking),
        "release_is_atomic",
        "the next owner keeps the name",
    );
}
