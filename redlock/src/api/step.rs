//! Steps: pieces of work that start only if the lock is certain to outlast them.

use std::fmt;
use std::panic::Location;
use std::time::Duration;

use crate::api::guard::Held;
use crate::api::working::Working;
use crate::id::Instant;
use crate::protocol::safety::step::{Conditions, may_start};
use crate::telemetry::{LockEvent, events};
use crate::{LockState, StepError};

/// A piece of work in progress under a lock. Created by [`Held::step`] or
/// [`Term::step`](crate::Term::step), and ended by [`done`](Step::done).
///
/// **While it exists,** it is a [work token](Working): the lock is renewed, and neither released
/// nor handed off, even if its guard is gone or `run` was cancelled. Move the step into the thread
/// or task that does the work.
///
/// **If it is dropped without `done`,** as by `?`, a timeout, a cancellation or a panic, its
/// requests may still be in flight. So the lock is kept for the step's stated time from that
/// moment, and the latest of several such deadlines applies. If renewals fail or have stopped,
/// as after a renewal limit, a stall or a shutdown, the lock can expire earlier, but not before the
/// stated time has passed since the step began.
///
/// # Releases
/// [`release`](crate::LockGuard::release), [`finish`](crate::LockGuard::finish),
/// [`run`](crate::Lock::run) and [`resign`](crate::Leadership::resign) never wait for a step, so
/// `Ok` does not mean that the lock is free. If only an abandoned step keeps the lock, its views
/// count it as released, and [`Held::kept_until`] shows when the nodes follow.
///
/// [`Locks::shutdown`](crate::Locks::shutdown) waits for live steps and for delayed releases, up to
/// its timeout. [`linger`](crate::LocksBuilder::linger) waits for delayed releases too. If the
/// process exits first, the keys expire.
#[must_use = "call `done` after the work, or the lock is kept for the step's whole time"]
pub struct Step {
    held: Held,
    longest: Duration,
    began: Instant,
    taken_at: &'static Location<'static>,
    /// `None` once the step is done.
    working: Option<Working>,
}

impl Held {
    /// Starts a piece of work whose last effect comes within `longest`. Fails unless the lock is
    /// certain to outlast it, so that not even an outage lets another holder start in that time.
    ///
    /// ```no_run
    /// # fn upload(_: &str) -> std::io::Result<()> { Ok(()) }
    /// # fn example(held: redlock::Held, files: &[&str]) -> Result<(), Box<dyn std::error::Error>> {
    /// for file in files {
    ///     let step = held.step(std::time::Duration::from_secs(2))?;
    ///     upload(file)?;
    ///     step.done();
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The [`Step`] keeps the lock until you call [`done`](Step::done). If it is dropped instead,
    /// the lock stays for another `longest`. This call neither blocks nor contacts a node, so use
    /// it in async code and in threads alike.
    ///
    /// * **State the worst case,** including effects that land after a timeout. It may be at most
    ///   half of the TTL. With a third or less, a brief outage rarely refuses a step.
    /// * **A step cannot interrupt work.** Work that overruns, or a process that is paused, can
    ///   still overlap with the next holder, so use [fencing tokens](Held::fencing_token) too.
    /// * **Take the step before you take an item from a queue,** or a refusal loses the item. The
    ///   wait for the item counts towards the step, so give it a short timeout, and call `done` if
    ///   nothing came.
    /// * **A longer job needs [`working`](Held::working) and a
    ///   [takeover delay](crate::Lock::takeover_delay).** A short step around it does not protect
    ///   it.
    /// * **Each lock needs its own step,** also after [`acquire_all`](crate::Lock::acquire_all).
    ///
    /// # Errors
    /// The first of these that applies:
    ///
    /// * [`StepError::TooLong`] if `longest` exceeds half of the TTL.
    /// * [`StepError::Lost`] if the lock is lost.
    /// * [`StepError::StopRequested`] if the guard is gone, or `run` has ended or was cancelled.
    /// * [`StepError::Expiring`] if renewals are late, and too little validity is left. Only this
    ///   error is worth a retry.
    #[track_caller]
    pub fn step(&self, longest: Duration) -> Result<Step, StepError> {
        self.begin_step(longest, Duration::ZERO, &|| false)
    }

    /// Starts a step for any kind of holder. A leader has a stop margin, and further reasons to
    /// stop.
    #[track_caller]
    pub(crate) fn begin_step(
        &self,
        longest: Duration,
        stop_margin: Duration,
        must_step_down: &dyn Fn() -> bool,
    ) -> Result<Step, StepError> {
        // Take the token first, so that the lock cannot be released between the checks and the
        // work.
        let working = self.working();

        let began = self.now();
        let remaining = self.valid_until().saturating_since(began);
        let is_stop_requested = working.is_none() || self.is_stop_requested() || must_step_down();

        // Read the state last, so that a loss during these checks is reported as a loss.
        let loss = if let LockState::Lost(reason) = self.state() { Some(reason) } else { None };

        let conditions =
            Conditions { ttl: self.ttl().get(), loss, is_stop_requested, remaining, stop_margin };
        may_start(longest, conditions, &self.holds[0].lease.driver.protections)?;

        Ok(Step { held: self.clone(), longest, began, taken_at: Location::caller(), working })
    }
}

impl Step {
    /// Reports that the work has ended and has nothing in flight, so the lock may be released at
    /// once. Call it after a definite refusal too, such as a declined card.
    ///
    /// If the step has taken longer than stated, the warning "step took longer than stated" shows
    /// where in your code it began. That is not an error, because the work has happened.
    pub fn done(mut self) {
        // Drop the token before logging, because the log may block.
        self.working = None;

        let took = self.held.now().saturating_since(self.began);
        if took > self.longest && self.held.holds[0].lease.may_log(LockEvent::SlowStep) {
            events::slow_step(self.held.name(), took, self.longest, self.taken_at);
        }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        // The token must outlive this loop, because dropping it may release the lock.
        let Some(_working) = self.working.take() else { return };

        for hold in &self.held.holds {
            hold.abandon_step(self.longest);
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step")
            .field("name", self.held.name())
            .field("longest", &self.longest)
            .finish_non_exhaustive()
    }
}
