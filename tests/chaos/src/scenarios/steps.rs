//! A holder's work takes effect after its lock has gone to another client.

use std::cell::Cell;
use std::future::pending;
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::executor::block_on;
use futures::future::join;
use redlock::{AcquireError, Instant, RunError};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::{KEY, NAME};
use super::{Finding, Fixture, Result, Scenario, bad, bad_if, join_client, scenario};
use crate::fleet::Action;

const HOUR: Duration = Duration::from_secs(3_600);

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("cut-off-between-steps", cut_off_between_steps)
        .about("a holder that is cut off begins a step with too little validity, and the next holder starts during it")
        .source("any loop that only asks whether its lock is still held")
        .kills(&["step_validity"]).needs_real_time(),
    scenario("late-write", late_write)
        .about("a write times out and its lock is released, so the write lands under the next holder")
        .source("any lock that is released when its work returns an error")
        .patient()
        .kills(&["step_delay"]),
    scenario("cut-off-in-long-step", cut_off_in_long_step)
        .about("a holder is cut off during a statement that outlasts the TTL, and the next holder starts beside it")
        .source("any schema migration under a lock with a TTL")
        .ttl(2_000)
        .kills(&["long_step_keys"]).needs_real_time(),
    scenario("amnesia-in-long-step", amnesia_in_long_step)
        .about("the nodes forget a long step, and grant the lock again while its holder still relies on it")
        .source("any lock whose TTL exceeds the time that a restarted node waits")
        .ttl(2_000)
        .kills(&["long_step_validity"]).needs_real_time(),
    scenario("missed-release", missed_release)
        .about("a node misses the release of a long step, and refuses the free lock for an hour")
        .source("any quorum lock with long TTLs")
        .patient()
        .kills(&["stray_removal"]).needs_real_time(),
    scenario("slow-long-acquire", slow_long_acquire)
        .about("the first key of a slow acquire is taken for a stray one, and its owner still counts that vote")
        .source("any clean-up that deletes keys without a quorum")
        .patient()
        .kills(&["stray_round"]).needs_real_time(),
    scenario("forced-too-early", forced_too_early)
        .about("an operator frees the lock of a long step, although its holder is only cut off and still relies on it")
        .source("any lock that is freed by deleting its key")
        .ttl(2_000)
        .kills(&["revoke_wait"]).needs_real_time(),
    scenario("write-in-flight", write_in_flight)
        .about("work is cancelled only when its lock expires, so its last write lands under the next holder")
        .source("any lock that cancels its work at the loss")
        .kills(&["cancel_at_margin"]).needs_real_time(),
    scenario("release-within-margin", release_within_margin)
        .about("work stops a margin before its lock expires, but its release lets the next holder in at once")
        .source("any lock that is released after its work was told to stop")
        .kills(&["margin_delay"]).needs_real_time(),
    scenario("deploy-during-step", deploy_during_step)
        .about("a leader that steps down is cancelled between a payment and its record, and the next one pays again")
        .source("any election with a fixed grace period")
        .patient()
        .kills(&["step_finishes"]),
    scenario("deploy-during-inner-step", deploy_during_inner_step)
        .about("a leader that steps down is cancelled while it pays in a step of the order's own lock")
        .source("any election that knows nothing of the locks inside its work")
        .patient()
        .kills(&["inner_step"]),
    scenario("transfer-during-deploy", transfer_during_deploy)
        .about("a shutdown comes between a debit and its credit, and refuses the credit its lock")
        .source("any client that refuses all locks once it shuts down")
        .patient()
        .kills(&["step_acquires"]),
    scenario("step-at-the-end-of-a-shutdown", step_at_the_end_of_a_shutdown)
        .about("a loop begins payments until its shutdown has run out of time, so the exit interrupts the last")
        .source("any shutdown that only waits for its holders")
        .patient()
        .kills(&["step_fits"]),
];

/// The time that each step really takes. It is short, so that the last one begins as late as the
/// library allows.
const ACTUAL_STEP: Duration = Duration::from_millis(10);

fn cut_off_between_steps(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;
    let longest = fixture.ttl() / 2;
    fixture.cut(0, Direction::Requests);

    // Read the time before each call, so that a stall cannot make a step look late.
    let mut last_start = guard.acquired_at();
    loop {
        let now = Instant::now();
        let Ok(step) = guard.step(longest) else { break };
        last_start = now;
        thread::sleep(ACTUAL_STEP);
        step.done();
    }

    let _rival = fixture.acquire(&other)?;
    let available = Instant::now().saturating_since(last_start);
    bad_if(
        available < longest,
        format!("a step of {longest:?} had only {available:.0?} before the next holder"),
    )
}

fn late_write(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    drop(guard.step(fixture.ttl() / 2)?);
    block_on(guard.release())?;

    bad_if(
        fixture.keep_trying(&other.lock(NAME)).is_some(),
        "another client has the lock while the write may still land",
    )
}

fn cut_off_in_long_step(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;
    let longest = fixture.ttl() * 3;

    let began = Instant::now();
    let _step = guard.long_step_blocking(longest)?;
    fixture.cut(0, Direction::Both);

    let available = fixture.acquire(&other)?.acquired_at().saturating_since(began);
    bad_if(
        available < longest,
        format!("a step of {longest:?} had only {available:.0?} before the next holder"),
    )
}

fn amnesia_in_long_step(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    let _step = guard.long_step_blocking(2 * LIMIT)?;
    fixture.cut(0, Direction::Both);
    fixture.act_on(0..fixture.nodes(), Action::Flush)?;

    let _rival = fixture.acquire(&other)?;
    bad_if(guard.is_valid(), "the holder of a long step relies on a lock that another client has")
}

fn missed_release(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    guard.long_step_blocking(HOUR)?.done();
    let is_long = || Ok(fixture.command(0, &["TTL", KEY])?.as_u64() > Some(HOUR.as_secs() / 2));
    fixture.eventually("the first node has the long key", is_long)?;
    fixture.proxy(0, 0).cut(Direction::Requests);
    drop(guard);
    fixture.eventually("the others have the release", || Ok(fixture.nodes_with_lock()? == 1))?;

    fixture.draw_token(&other)?;
    block_on(other.shutdown(LIMIT));
    bad_if(fixture.has_lock(0)?, "a node keeps refusing a lock that was released")
}

fn slow_long_acquire(fixture: &Fixture) -> Result {
    let locks = fixture.connect(fixture.builder(0)?.fencing(false))?;
    let cleaner = fixture.client(1)?;
    let rival = fixture.client(1)?;

    fixture.proxy(0, 1).cut(Direction::Requests);
    fixture.proxy(0, 2).cut(Direction::Requests);
    let lock = locks.lock(NAME).takeover_delay(HOUR);
    let acquiring = thread::spawn(move || block_on(lock.try_acquire()));
    fixture.eventually("the first node has granted", || fixture.has_lock(0))?;

    fixture.draw_token(&cleaner)?;
    block_on(cleaner.shutdown(LIMIT));
    fixture.proxy(0, 1).mend();

    let guard = join_client(acquiring)??;
    bad_if(guard.is_some() && fixture.try_acquire(&rival).is_some(), "two clients hold the lock")
}

fn forced_too_early(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire(&locks)?;

    let _step = guard.long_step_blocking(2 * LIMIT)?;
    fixture.cut(0, Direction::Both);
    block_on(other.force_revoke(NAME))?;

    let _rival = fixture.acquire(&other)?;
    bad_if(guard.is_valid(), "a forced revocation has freed a lock within its validity")
}

fn write_in_flight(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;

    let result = block_on(locks.lock(NAME).wait_at_most(LIMIT).run(|_| {
        fixture.cut(0, Direction::Both);
        pending::<()>()
    }));
    let cancelled_at = Instant::now();
    if let Err(RunError::Acquire(error)) = result {
        return Err(error.into());
    }

    // Half of the stop margin allows for a late cancellation.
    let available = fixture.acquire(&other)?.acquired_at().saturating_since(cancelled_at);
    bad_if(available < fixture.ttl() / 8, format!("the last write had only {available:.0?} to land"))
}

fn release_within_margin(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire_unrenewed(&locks)?;

    block_on(guard.stop_requested());
    let valid_until = guard.valid_until();
    block_on(guard.finish());

    let early = valid_until.saturating_since(fixture.acquire(&other)?.acquired_at());
    bad_if(!early.is_zero(), format!("the next holder has taken {early:.0?} of the stop margin"))
}

fn deploy_during_step(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let election = &locks.election(NAME).grace(ACTUAL_STEP);
    let is_recorded = &Cell::new(false);

    block_on(election.keep_running(|term| async move {
        let step = term.step(fixture.ttl() / 2);
        election.retire();
        let step = step?;

        pay().await;
        is_recorded.set(true);
        step.done();
        Ok::<_, redlock::StepError>(())
    }))?;

    bad_if(!is_recorded.get(), "a leader was cancelled within the stated time of its step")
}

fn deploy_during_inner_step(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let order = &fixture.acquire(&locks)?;
    let election = &locks.election("leader").grace(ACTUAL_STEP);
    let is_recorded = &Cell::new(false);

    block_on(election.keep_running(|_| async move {
        let step = order.step(fixture.ttl() / 4);
        election.retire();
        let step = step?;

        pay().await;
        is_recorded.set(true);
        step.done();
        Ok::<_, redlock::StepError>(())
    }))?;

    bad_if(!is_recorded.get(), "a leader was cancelled within the stated time of an inner step")
}

/// A payment that takes much longer than the grace.
async fn pay() {
    let (paid, payment) = oneshot::channel::<()>();
    thread::spawn(move || {
        thread::sleep(50 * ACTUAL_STEP);
        drop(paid);
    });
    let _ = payment.await;
}

fn transfer_during_deploy(fixture: &Fixture) -> Result {
    let locks = fixture.client(0)?;
    let debit = fixture.acquire(&locks)?;
    let step = debit.step(fixture.ttl() / 2)?;

    let transfer = async {
        let credit = locks.lock("credit").wait_at_most(LIMIT).acquire().await.map(drop);
        step.done();
        drop(debit);
        credit
    };
    match block_on(join(locks.shutdown(LIMIT), transfer)).1 {
        Err(AcquireError::ShutDown) => bad("a running step was refused its second lock"),
        credit => credit.map(|()| Finding::Good).map_err(Into::into),
    }
}

fn step_at_the_end_of_a_shutdown(fixture: &Fixture) -> Result {
    const TIMEOUT: Duration = Duration::from_secs(2);

    let locks = fixture.client(0)?;
    let guard = fixture.acquire(&locks)?;
    let mut shutdown = Box::pin(locks.shutdown(TIMEOUT));
    let _ = (&mut shutdown).now_or_never();

    thread::sleep(TIMEOUT / 2);
    bad_if(guard.step(TIMEOUT).is_ok(), "a step begins that cannot end before the shutdown does")
}
