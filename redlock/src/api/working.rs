//! Work tokens, which keep a lock for work that continues after its future is dropped.

use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use crate::api::guard::Held;
use crate::engine::hold::work::{Origin, Work};
use crate::id::{Instant, LockName};
use crate::protocol::safety::lease::GuardEnd;

/// Keeps a lock for work in another thread or task that cannot be a step: a job without a known
/// duration, or a clean-up after a request to stop. Created by [`Held::working`]. For other work,
/// use [`Held::step`] or [`Held::long_step`], which also protect it in an outage.
///
/// Dropping a future does not stop a thread or task that it has spawned. Move a token into that
/// thread or task, and bind it to a name:
///
/// ```no_run
/// # fn write_archive() {}
/// # async fn example(held: redlock::Held) -> Result<(), Box<dyn std::error::Error>> {
/// let working = held.working().ok_or("the lock is lost")?;
/// let job = tokio::task::spawn_blocking(move || {
///     let _working = working; // `let _ = working` would leave it behind.
///     write_archive();
/// });
/// job.await?;
/// # Ok(())
/// # }
/// ```
///
/// A loop needs no token, because it can take a [step](Held::step) for each item. A loop that has
/// one must not run until [`Held::is_valid`] fails or [`Held::lost`] completes, because the token
/// itself keeps the lock valid.
///
/// While a token exists:
///
/// * **The lock is renewed, and neither released nor handed off.** The guard may be dropped or
///   released, and `run` may return or be cancelled. None of these waits for the token. Dropping
///   the last token releases the lock in the background, or leaves it to expire if
///   [`let_expire`](crate::LockGuard::let_expire) was called.
/// * [`Locks::shutdown`](crate::Locks::shutdown) waits for the token and counts it as an open
///   guard, even after a loss.
/// * If the lock is lost, its keys stay on the nodes unless they expire.
///
/// A token cannot prevent a loss, or interrupt its job. Set a
/// [takeover delay](crate::Lock::takeover_delay) as long as the job, which keeps other clients out
/// during an outage, and protect your data with the [fencing token](Held::fencing_token).
///
/// # Leaders
/// A leader gets no token once it has stalled, or once its [grace](crate::Election::grace) has
/// passed, even if that is the default grace. While a token outlasts the leader's work:
///
/// * The leadership is not resigned, and its `Election` does not campaign again.
///   [Heartbeats](crate::Term::heartbeat) are still due.
/// * If you have set a grace and it passes after a request to step down, the leadership is left to
///   expire, and is lost as [`Stalled`](crate::LostReason::Stalled). The default grace of
///   `keep_running` does not affect existing tokens.
/// * After a TTL, [`health`](crate::Election::health) becomes [`Stalled`](crate::Health::Stalled).
///   However, the candidate stays healthy while a [shutdown](crate::Locks::shutdown) is waiting, or
///   while a grace that you have set is running.
/// * After a loss, `health` is [`Overdue`](crate::Health::Overdue), and the
///   [overrun hook](crate::Election::on_overrun) is called.
///
/// # Tokens that live too long
/// Renewal stops only at a limit that you have set:
/// [`Lock::renew_at_most`](crate::Lock::renew_at_most), the timeout of a shutdown, or a leader's
/// [`grace`](crate::Election::grace) or [heartbeat timeout](crate::Election::heartbeat_timeout).
/// Otherwise, a token that is never dropped keeps the lock until the process ends. Once tokens have
/// outlived their guard by a TTL, the warning "lock is kept only by a work token" shows where in
/// your code they were created.
#[must_use = "the work counts as ended as soon as its token is dropped"]
pub struct Working {
    name: LockName,
    /// Only the first hold records the origin, so a lock in two groups of nodes logs one warning.
    _first: Origin,
    /// The work record of the hold in a second group.
    _others: Vec<Arc<Work>>,
}

impl Held {
    /// Returns a token that keeps the lock while work runs in another thread or task: see
    /// [`Working`]. If you know how long the work can take, use [`step`](Held::step) or
    /// [`long_step`](Held::long_step), which also protect it in an outage.
    ///
    /// Returns `None` once the lock is lost or released. The work must not start in that case.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    #[track_caller]
    pub fn working(&self) -> Option<Working> {
        self.working_at(Location::caller())
    }

    /// As [`working`](Held::working), for a caller at this location.
    pub(super) fn working_at(&self, taken_at: &'static Location<'static>) -> Option<Working> {
        let first = Origin::record(self.holds[0].begin_work()?, taken_at);

        let mut others = Vec::new();
        for hold in &self.holds[1..] {
            others.push(hold.begin_work()?);
        }
        Some(Working { name: self.name().clone(), _first: first, _others: others })
    }

    /// The time from which work tokens count as overdue. `None` unless the guard ended while a
    /// token existed.
    pub(crate) fn tokens_overdue_at(&self) -> Option<Instant> {
        self.holds[0].tokens_overdue_at()
    }

    /// Whether a work token exists. Checking the first hold is enough, because each token covers
    /// all holds.
    pub(crate) fn has_work(&self) -> bool {
        self.holds[0].has_work()
    }

    /// Completes when no work token is left.
    pub(crate) async fn work_ended(&self) {
        self.holds[0].work_ended().await;
    }

    /// Records that the guard has ended, and returns whether a work token still exists. If none
    /// does, new tokens are refused from now on.
    pub(crate) fn end_guard(&self) -> bool {
        let hold = &self.holds[0];
        let Some(_work) = hold.close_tokens() else { return false };

        hold.end_guard(GuardEnd { has_tokens: true, ..GuardEnd::default() });
        true
    }
}

impl fmt::Debug for Working {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Working").field("name", &self.name).finish_non_exhaustive()
    }
}
