//! Work tokens, which keep a lock for work that continues after its future is dropped.

use std::fmt;
use std::panic::Location;
use std::sync::Arc;

use crate::api::guard::Held;
use crate::engine::hold::lease::Hold;
use crate::engine::hold::work::{Origin, Work};
use crate::id::{Instant, LockName};
use crate::protocol::LostReason;

/// Keeps a lock for a long job in another thread or task. Created by [`Held::working`] or
/// [`Term::working`](crate::Term::working). For work that takes at most half of the TTL, use
/// [`Held::step`], which also protects it in an outage.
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
/// * A leadership has [further rules](crate::Term::working).
///
/// A token cannot prevent a loss, or interrupt its job. Set a
/// [takeover delay](crate::Lock::takeover_delay) as long as the job, which keeps other clients out
/// during an outage, and protect your data with the [fencing token](Held::fencing_token).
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
    _origin: Origin,
    /// The work record of each hold.
    _work: Vec<Arc<Work>>,
}

impl Held {
    /// Returns a token that keeps the lock while a long job runs in another thread or task: see
    /// [`Working`]. For work that takes at most half of the TTL, use [`step`](Held::step), which
    /// also protects it in an outage.
    ///
    /// Returns `None` once the lock is lost or released. The work must not start in
    /// that case.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    #[track_caller]
    pub fn working(&self) -> Option<Working> {
        let work: Vec<_> = self.holds.iter().map(Hold::begin_work).collect::<Option<_>>()?;

        // Only the first hold records the origin, so a lock in two groups of nodes logs one
        // warning.
        let origin = Origin::record(&work[0], Location::caller());
        Some(Working { name: self.name().clone(), _origin: origin, _work: work })
    }

    /// Completes when spawned work should stop: with the reason if the lock was lost, or with
    /// `None` if its guard was dropped, released or left to expire. With
    /// [`Lock::run`](crate::Lock::run), the guard is gone once the work's future returns, panics or
    /// is cancelled.
    ///
    /// Unlike [`lost`](Held::lost), this also completes while a [work token](Working) keeps the
    /// lock. The work can then finish under the lock, and drop its token.
    ///
    /// [`Locks::shutdown`](crate::Locks::shutdown) waits for the guard, and does not request a
    /// stop. To stop before the lock is lost when renewals are failing, also await
    /// [`at_risk`](Held::at_risk).
    ///
    /// Cancel safe and level-triggered: a request to stop is never withdrawn.
    pub async fn stop_requested(&self) -> Option<LostReason> {
        tokio::select! {
            biased;
            reason = self.lost() => reason,
            () = self.left_to_tokens() => None,
        }
    }

    /// Whether the lock was lost or its guard is gone: see
    /// [`stop_requested`](Held::stop_requested). It gives no advance notice of a loss, so a loop
    /// should call [`step`](Held::step) instead. It does not block or need a runtime.
    pub fn is_stop_requested(&self) -> bool {
        // Check for a fork first, because a forked child must not take the mutex. Check the
        // validity last, so that a concurrent handoff is not missed: the next holder can overwrite
        // the state that `is_left_to_tokens` reads, but this hold stays invalid.
        self.holds[0].lease.is_forked() || self.is_left_to_tokens() || !self.is_valid()
    }

    /// Whether the guard ended while a work token still existed.
    pub(crate) fn is_left_to_tokens(&self) -> bool {
        self.holds[0].is_left_to_tokens()
    }

    /// Completes when the guard ends while a work token still exists.
    pub(crate) async fn left_to_tokens(&self) {
        self.holds[0].left_to_tokens().await;
    }

    /// The time at which work tokens will have outlived the guard by a TTL. `None` unless the guard
    /// ended while a token existed.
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
        self.holds[0].end_guard().is_some()
    }
}

impl fmt::Debug for Working {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Working").field("name", &self.name).finish_non_exhaustive()
    }
}
