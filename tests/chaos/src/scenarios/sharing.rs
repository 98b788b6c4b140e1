//! Semaphores, minimum hold times and revocations.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Reply, RevokeRequest};
use redlock::testing::owner_of;
use redlock::{Instant, Lock, LockName, Locks, LostReason, Permit, Ttl};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::NAME;
use super::{Fixture, Result, Scenario, bad, bad_if, scenario};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("job-runs-twice", job_runs_twice)
        .about("a short job is started on several machines, ends on the first one, and runs on the next one")
        .source("cron with a plain lock; ShedLock has lockAtLeastFor against it")
        .patient()
        .kills(&["at_least"]),
    scenario("permits-of-the-dead", permits_of_the_dead)
        .about("a client dies with its permits, and nobody gets them back, or others get more than there are")
        .source("Redisson (a permit of an RSemaphore has no end)"),
    scenario("revoked-too-late", revoked_too_late)
        .about("the request to revoke a holder arrives when the next one has the lock, and takes it away")
        .source("whoever revokes by DEL or SET without a comparison")
        .patient()
        .kills(&["revoke_seen"]),
    scenario("revoked-while-working", revoked_while_working)
        .about("a holder is told to stop, and another client gets the lock before it has stopped")
        .source("consul and etcd (a session that is destroyed frees its locks at once)")
        .patient()
        .kills(&["revoke_keeps_out"]),
];

fn job_runs_twice(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let min_hold = fixture.ttl() / 2;

    let first_run = block_on(job(&locks, min_hold).acquire())?;
    block_on(first_run.release())?;

    let runs_again = fixture.keep_trying(&job(&other, min_hold)).is_some();
    bad_if(runs_again, format!("the job runs again within {min_hold:?}"))
}

fn job(locks: &Locks, min_hold: Duration) -> Lock {
    locks.lock(NAME).hold_at_least(min_hold).wait_at_most(LIMIT)
}

/// Makes one attempt to get one of two permits.
fn try_acquire_permit(locks: &Locks) -> Option<Permit> {
    block_on(locks.semaphore(NAME, 2).try_acquire()).ok().flatten()
}

fn permits_of_the_dead(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    let mut held: Vec<Permit> = Vec::new();
    fixture.eventually("a client has both permits", || {
        if let Some(permit) = try_acquire_permit(&locks) {
            held.push(permit);
        }

        Ok(held.len() == 2)
    })?;

    if try_acquire_permit(&other).is_some() && held.iter().all(|permit| permit.is_valid()) {
        return bad("three clients hold a semaphore with two permits");
    }

    // The holder's renewals no longer reach a node.
    fixture.cut(0, Direction::Requests);
    let next = block_on(other.semaphore(NAME, 2).wait_at_most(LIMIT).acquire());
    let Ok(next) = next else { return bad("the permits of a dead client are never free again") };

    let is_slot_held = held.iter().any(|permit| permit.is_valid() && permit.slot() == next.slot());
    bad_if(is_slot_held, "two clients hold one slot")
}

fn revoked_too_late(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    let former = fixture.acquire(&locks)?;
    let owner = owner_of(&former);
    fixture.await_lock_everywhere()?;
    block_on(former.release())?;
    fixture.eventually("every node has released", || Ok(fixture.nodes_with_lock()? == 0))?;

    let guard = fixture.acquire(&other)?;
    fixture.await_lock_everywhere()?;

    // The revocation of the former holder arrives only now.
    for node in locks.nodes() {
        let deadline = Instant::now().saturating_add(LIMIT);
        let request = RevokeRequest::new(LockName::new(NAME)?, owner, Ttl::new(fixture.ttl())?, deadline);
        if let Reply::Granted(_) = block_on(Arc::clone(node).revoke(request))? {
            return bad("a node takes the lock from a holder whom nobody has revoked");
        }
    }

    bad_if(block_on(guard.extend()).is_err(), "a holder lost its lock by the revocation of another")
}

fn revoked_while_working(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;
    fixture.await_lock_everywhere()?;

    // The revocation reaches only one node.
    let request = RevokeRequest::new(
        LockName::new(NAME)?,
        owner_of(&guard),
        Ttl::new(fixture.ttl())?,
        Instant::now().saturating_add(LIMIT),
    );
    block_on(Arc::clone(&other.nodes()[0]).revoke(request))?;

    // The next renewal needs the reply of that node, because another one refuses connections.
    fixture.proxy(0, 1).crash();
    fixture.proxy(0, 1).reset();
    if block_on(guard.extend()).is_ok() || block_on(guard.lost()) != Some(LostReason::Revoked) {
        return bad("a holder that was revoked is not told so");
    }

    fixture.proxy(0, 1).recover();

    // The holder needs time to stop, and has not released the lock yet.
    bad_if(
        fixture.keep_trying(&other.lock(NAME)).is_some(),
        "another client has the lock while the holder still has time to stop",
    )
}
