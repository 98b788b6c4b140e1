//! The public calls that acquire one lock. They repeat an attempt that gets a second chance.

use std::time::Duration;

use super::Lock;
use crate::api::cancel::run_under;
use crate::api::error::{AcquireError, RunError};
use crate::api::guard::{Held, LockGuard};
use crate::compact::precompiled;

impl Lock {
    /// Waits until the lock is held. There is no time limit unless
    /// [`wait_at_most`](Lock::wait_at_most) or [`retries`](Lock::retries) sets one.
    ///
    /// Waiters of one `Locks` get the lock in FIFO order, except those with a retry limit. On
    /// Redis, processes are served in order too
    /// ([`LocksBuilder::wait_queue`](crate::LocksBuilder::wait_queue)). If this process holds the
    /// lock for a TTL while the call waits, the waiting task may be the holder itself. The call
    /// then logs the warning "acquisition waits for a lock that this process holds itself".
    ///
    /// The call also waits through outages, in which no quorum replies or too many nodes are in
    /// quarantine. If an outage lasts longer than a TTL, its cause is logged (INFO,
    /// "acquisition waits for nodes"). [`Locks::readiness`](crate::Locks::readiness) reports the
    /// cause at any time. The call fails immediately if a quorum cannot grant because of a problem
    /// that waiting cannot solve: a missing permission, a wrong password, a key that holds
    /// something else, or a TTL that the nodes cannot grant.
    ///
    /// A future that is kept but no longer polled blocks the later waiters of its `Locks`, as with
    /// any fair mutex. It can also
    /// [delay other processes](crate::manual::threads#a-call-that-is-not-polled) for up to two
    /// TTLs.
    ///
    /// Cancel safe: a dropped future holds nothing, and whatever it was granted is released in the
    /// background. It also loses its place in the queue. For that reason, do not call `acquire()`
    /// in each iteration of a `select!` loop: every call starts at the end of the queue, and may
    /// never get the lock. Create the future once, outside the loop:
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let locks = redlock::Locks::builder().memory().build().await?;
    /// # let mut tick = tokio::time::interval(Duration::from_millis(100));
    /// let mut acquiring = std::pin::pin!(locks.lock("report").acquire());
    /// let guard = loop {
    ///     tokio::select! {
    ///         guard = &mut acquiring => break guard?,
    ///         _ = tick.tick() => println!("still waiting"),
    ///     }
    /// };
    /// # guard.release().await?;
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// # Errors
    /// With a limit: [`AcquireError::Busy`] or [`AcquireError::Unavailable`] when it is reached,
    /// with the last reply of each node. [`AcquireError::Overloaded`] if this process had no
    /// capacity for the call until then.
    ///
    /// At once:
    /// * [`AcquireError::Unavailable`] if waiting does not help
    ///   ([`Readiness::needs_people`](crate::Readiness::needs_people))
    /// * [`AcquireError::InvalidName`], [`AcquireError::InvalidTtl`] and
    ///   [`AcquireError::TtlAboveMax`] for an invalid request
    /// * [`AcquireError::NodeSetChanged`] if this client has the list of nodes from before a change
    /// * [`AcquireError::ShutDown`] after [`Locks::shutdown`](crate::Locks::shutdown), unless the
    ///   caller is in a running step
    /// * [`AcquireError::NoDefault`] for a lock from [`redlock::lock`](crate::lock) if no default
    ///   was set
    /// * [`AcquireError::Forked`] in a child process
    /// * [`AcquireError::Random`] if the system cannot provide random numbers
    #[inline(never)]
    pub fn acquire(&self) -> impl Future<Output = Result<LockGuard, AcquireError>> + Send + use<> {
        let mut lock = self.clone();
        precompiled(async move {
            loop {
                let started = lock.now()?;
                match lock.acquire_once(started).await {
                    Err(error) => lock.second_chance(error, started).await?,
                    guard => return guard,
                }
            }
        })
    }

    /// Takes the lock if it is free, without waiting for a holder. Returns `None` if somebody else
    /// holds it.
    ///
    /// It usually takes one round trip, but can take longer in these cases:
    ///
    /// * Clients that ask at the same moment can split the votes. They retry after short random
    ///   pauses, up to 16 times, so that one of them wins.
    /// * If one of the nodes that granted the holder's lock is down, it can take a few
    ///   [node timeouts](crate::LocksBuilder::node_timeout) to tell a held lock from a split vote.
    /// * When the call first finds too few nodes connected, it waits up to 2 s for them, because
    ///   they may be restarting.
    /// * If the client is [overloaded](AcquireError::Overloaded), the call waits for its turn to
    ///   contact the nodes, for up to one second, or two node timeouts if that is longer.
    /// * If the job of [`once_per`](Lock::once_per) is due within a second, the call waits for that.
    ///
    /// [`wait_at_most`](Lock::wait_at_most) and [`retries`](Lock::retries) have no effect.
    ///
    /// Cancel safe, as [`acquire`](Lock::acquire).
    ///
    /// # Errors
    /// * [`AcquireError::Unavailable`] if too few nodes replied to decide.
    /// * [`AcquireError::Overloaded`] if the call's turn did not come in time.
    /// * Otherwise as [`acquire`](Lock::acquire), but never [`AcquireError::Busy`].
    #[doc(alias = "try_lock")]
    #[inline(never)]
    pub fn try_acquire(
        &self,
    ) -> impl Future<Output = Result<Option<LockGuard>, AcquireError>> + Send + use<> {
        let mut lock = self.clone().wait_at_most(Duration::ZERO);
        precompiled(async move {
            loop {
                let started = lock.now()?;
                let error = match lock.try_once(started).await {
                    Err(error) => error,
                    guard => return guard,
                };

                match lock.second_chance(error, started).await {
                    Err(AcquireError::NotDue(_)) => return Ok(None),
                    result => result?,
                }
            }
        })
    }

    /// Acquires the lock, runs `work`, and releases the lock. If the lock is lost first, or only
    /// its [stop margin](Lock::stop_margin) is left, the future of the work is dropped, which
    /// cancels it at its current await point. An admitted [step](Held::step) may finish unless the
    /// lock is lost, and work that awaits [`Held::stop_requested`] gets time to clean up.
    ///
    /// `work` receives a view of the held lock, to pass on or to check before a side effect. If the
    /// work panics, the lock is released. The work's future is always dropped before the release,
    /// so its destructors run under the lock. If `run` cancels the work and the lock has a
    /// [takeover delay](Lock::takeover_delay), the lock is left to expire instead.
    ///
    /// **Threads and tasks that the work has spawned are not cancelled,** even if it awaits them.
    /// Nor are requests that it has sent. Do such work in [steps](Held::step), which keep the lock
    /// until their effects have landed.
    ///
    /// Returns once a majority of the nodes has confirmed the release. An unconfirmed release is
    /// not an error.
    ///
    /// Cancel safe: a dropped future drops the work first, and then releases the lock in the
    /// background.
    ///
    /// # Errors
    /// * [`RunError::Acquire`] if the lock was not acquired.
    /// * [`RunError::Lost`] if the work was cancelled, if the lock was known to be lost before the
    ///   work had ended, or if the release finds that its keys were deleted, replaced or revoked.
    ///   In the last case the work has finished, and its output is dropped. A release that is
    ///   skipped or deferred, as for a handoff, cannot find that.
    pub fn run<T, F, W>(&self, work: F) -> impl Future<Output = Result<T, RunError>> + use<T, F, W>
    where
        F: FnOnce(Held) -> W,
        W: Future<Output = T>,
    {
        let lock = self.clone();
        async move {
            let guard = lock.acquire().await?;
            let work = Box::pin(work(guard.held()));
            run_under(guard, work).await
        }
    }
}
