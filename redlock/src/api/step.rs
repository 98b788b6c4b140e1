//! Steps: pieces of work that start only if the lock is certain to outlast them.

use std::fmt;
use std::panic::Location;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::StepError;
use crate::api::blocking::thread::block_on;
use crate::api::guard::Held;
use crate::api::working::Working;
use crate::engine::hold::lease::{Hold, Lease};
use crate::id::Instant;
use crate::protocol::safety::lease::StepRequest;
use crate::protocol::safety::stop::Report;
use crate::telemetry::{LockEvent, StepEnd, events};

/// A piece of work in progress under a lock. Created by [`Held::step`] or [`Held::long_step`],
/// and ended by [`done`](Step::done).
///
/// **While it exists,** it is a [work token](Working): the lock is renewed, and neither released
/// nor handed off, even if its guard is gone or `run` was cancelled. Move the step into the thread
/// or task that does the work. Within its stated time, the [`run`](crate::Lock::run) or election of
/// its own lock cancels the work only if that lock is lost.
///
/// **If it is dropped without `done`,** as by `?`, a timeout, a cancellation or a panic, its
/// requests may still be in flight. So the lock is kept for the step's stated time from that
/// moment, and the latest of several such deadlines applies. If renewals fail or have stopped,
/// as after a renewal limit, a stall or a shutdown, the lock can expire earlier, but not before the
/// stated time has passed since the step began. The warning "step was abandoned" shows where in
/// your code it began, and `redlock_steps_total` counts it.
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
    /// The exception is a jump of most nodes' clocks, which can shorten the validity afterwards. If
    /// the step no longer fits and renewals fail, it is cancelled like other work.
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
    /// * **Longer work needs [`long_step`](Held::long_step).** A short step around it does not
    ///   protect it.
    /// * **Let `step()?` end your loop.** A `select!` on [`stop_requested`](Held::stop_requested)
    ///   would drop the step in its other arm. A clean-up runs after the request to stop, so it
    ///   cannot take a step. If it needs a thread, give that a [work token](Held::working).
    /// * **Each lock needs its own step,** also after [`acquire_all`](crate::Lock::acquire_all).
    ///   Inside another `run` or a leader's work, take one on the outer lock too, or that may
    ///   cancel the work in the middle of the step.
    ///
    /// # Errors
    /// The first of these that applies:
    ///
    /// * [`StepError::TooLong`] if `longest` exceeds half of the TTL.
    /// * [`StepError::Lost`] if the lock is lost.
    /// * [`StepError::StopRequested`] if the guard is gone, `run` has ended or was cancelled, or
    ///   the leader must step down.
    /// * [`StepError::Expiring`] if renewals are late, and too little validity is left. Only this
    ///   error is worth a retry.
    #[track_caller]
    pub fn step(&self, longest: Duration) -> Result<Step, StepError> {
        let claim = Claim::new(self, longest, Location::caller());
        let request = claim.request();
        claim.admit(|hold, stated_end| hold.begin_step(request, stated_end))
    }

    /// Starts a [step](Held::step) of any length. It takes one round to the nodes, which then keep
    /// the lock for `longest`, even if this process dies or is cut off.
    ///
    /// ```no_run
    /// # async fn migrate() -> std::io::Result<()> { Ok(()) }
    /// # async fn example(held: redlock::Held) -> Result<(), Box<dyn std::error::Error>> {
    /// let step = held.long_step(std::time::Duration::from_secs(300)).await?;
    /// migrate().await?;
    /// step.done();
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Use it for work that can take more than a third of the TTL.
    ///
    /// * **The stated time is also how long a crash or a `?` blocks others,** so call
    ///   [`done`](Step::done) after a definite failure too.
    ///   [`Locks::force_revoke`](crate::Locks::force_revoke) frees such a lock earlier.
    /// * **`done` does not shorten the keys.** The release deletes them as usual, but a holder that
    ///   cannot release blocks others until the stated end. The lock is not
    ///   [handed over](crate::Lock::handoff), and its renewals keep their longer validity until
    ///   that end.
    /// * **The validity never exceeds [`max_ttl`](crate::LocksBuilder::max_ttl).** With the
    ///   defaults, the work continues through an outage of about 25 s. After a longer one the lock
    ///   is lost, and [`run`](crate::Lock::run) cancels the work, but the keys stay.
    /// * **Two faults together can let another holder in early.** Renewals restore the keys on a
    ///   node that has lost its data. But if the holder has stopped renewing, and so many nodes
    ///   lose the key that a quorum lacks it, others can begin after their quarantine. To rule that
    ///   out, persist the servers' data, or keep the step and a third of the TTL within `max_ttl`.
    /// * **A deploy waits for the step.** Give [`shutdown`](crate::Locks::shutdown) that time. The
    ///   step is renewed until its stated end even after the shutdown has returned.
    ///
    /// The nodes keep the lock a little longer than stated: by a quarter of the TTL, and by twice
    /// the drift allowance. On etcd, an election starts a dead holder's time again.
    ///
    /// Cancel safe: if the future is dropped, no step has begun. As after a refusal, the nodes may
    /// still keep the lock for `longest`, unless it is released.
    ///
    /// # Errors
    /// As [`step`](Held::step), with these differences:
    ///
    /// * [`StepError::Unsupported`] instead of `TooLong`, if a node cannot keep a lock that long.
    ///   On ZooKeeper, keys end with the session, which allows about 19 s with the servers'
    ///   default `maxSessionTimeout`.
    /// * [`StepError::Expiring`] also if the round has failed, or if renewals have stopped because
    ///   of [`renew_at_most`](crate::Lock::renew_at_most) or a shutdown.
    #[track_caller]
    pub fn long_step(&self, longest: Duration) -> impl Future<Output = Result<Step, StepError>> + Send + '_ {
        self.begin_long_step(longest, Location::caller())
    }

    /// As [`long_step`](Held::long_step), for code without an async runtime. It blocks for one
    /// round.
    ///
    /// # Errors
    /// As [`long_step`](Held::long_step).
    #[track_caller]
    pub fn long_step_blocking(&self, longest: Duration) -> Result<Step, StepError> {
        block_on(self.long_step(longest))
    }

    fn begin_long_step(
        &self,
        longest: Duration,
        taken_at: &'static Location<'static>,
    ) -> BoxFuture<'_, Result<Step, StepError>> {
        Box::pin(async move {
            let claim = Claim::new(self, longest, taken_at);
            let request = claim.request();

            let mut covered_until = Instant::NEVER;
            for hold in &self.holds {
                let until = hold.cover_long_step(request).map_err(|error| self.refused(error))?;
                covered_until = covered_until.min(until);
            }

            // The machine knows why the round has failed, and chooses the error.
            let kept_until = self.extend().await.is_ok().then_some(covered_until);
            claim.admit(|hold, stated_end| hold.begin_long_step(request, stated_end, kept_until))
        })
    }

    fn refused(&self, error: StepError) -> StepError {
        self.first_lease().driver.meters.step_ended(StepEnd::Refused);
        error
    }

    /// The lease of the first group. It logs and counts for all of them.
    pub(super) fn first_lease(&self) -> &Lease {
        &self.holds[0].lease
    }
}

/// A step that was asked for, but not admitted yet.
struct Claim<'a> {
    held: &'a Held,
    longest: Duration,
    taken_at: &'static Location<'static>,
    working: Option<Working>,
}

impl<'a> Claim<'a> {
    /// Takes the work token first, so that the lock cannot be released between the checks and the
    /// work.
    fn new(held: &'a Held, longest: Duration, taken_at: &'static Location<'static>) -> Self {
        Self { held, longest, taken_at, working: held.working_at(taken_at) }
    }

    fn request(&self) -> StepRequest {
        StepRequest { longest: self.longest, has_token: self.working.is_some() }
    }

    /// Begins the step in every hold, or in none. `begin` gets the stated end of the step.
    fn admit(self, begin: impl Fn(&Hold, Instant) -> Result<(), StepError>) -> Result<Step, StepError> {
        let Self { held, longest, taken_at, working } = self;
        let began = held.now();
        let stated_end = began.saturating_add(longest);

        for (index, hold) in held.holds.iter().enumerate() {
            if let Err(error) = begin(hold, stated_end) {
                held.holds[..index].iter().for_each(|earlier| earlier.report(Report::StepEnded(stated_end)));
                return Err(held.refused(error));
            }
        }

        Ok(Step { held: held.clone(), longest, began, taken_at, working })
    }
}

impl Step {
    /// Reports that the work has ended and has nothing in flight, so the lock may be released at
    /// once. Call it after a definite refusal too, such as a declined card.
    ///
    /// If the step has taken longer than stated, the warning "step took longer than stated" shows
    /// where in your code it began. That is not an error, because the work has happened.
    pub fn done(mut self) {
        let took = self.held.now().saturating_since(self.began);
        let is_overdue = took > self.longest;

        // End the step before logging, because the log may block.
        self.end(if is_overdue { StepEnd::Overdue } else { StepEnd::Done });

        if is_overdue && self.held.first_lease().may_log(LockEvent::SlowStep) {
            events::slow_step(self.held.name(), took, self.longest, self.taken_at);
        }
    }

    /// Ends the step, which may release the lock.
    fn end(&mut self, end: StepEnd) {
        self.held.report(Report::StepEnded(self.began.saturating_add(self.longest)));
        self.working = None;
        self.held.first_lease().driver.meters.step_ended(end);
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        // After a fork the step belongs to the parent.
        if self.working.is_none() || self.held.is_forked() {
            return;
        }

        for hold in &self.held.holds {
            hold.abandon_step(self.longest);
        }

        // This event is queued, so it cannot delay the release. Queue it first, because a shutdown
        // flushes the log as soon as the lock is released.
        if self.held.first_lease().may_log(LockEvent::AbandonedStep) {
            events::abandoned_step(self.held.name(), self.longest, self.taken_at);
        }
        self.end(StepEnd::Abandoned);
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
