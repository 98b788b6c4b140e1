//! A holder's work takes effect after its lock has gone to another client.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::Instant;
use redlock_testkit::network::Direction;

use super::fixture::NAME;
use super::{Fixture, Result, Scenario, bad_if, scenario};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("cut-off-between-steps", cut_off_between_steps)
        .about("a holder that is cut off begins a step with too little validity, and the next holder starts during it")
        .source("any loop that only asks whether its lock is still held")
        .kills(&["step_validity"]),
    scenario("late-write", late_write)
        .about("a write times out and its lock is released, so the write lands under the next holder")
        .source("any lock that is released when its work returns an error")
        .patient()
        .kills(&["step_delay"]),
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
