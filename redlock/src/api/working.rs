//! A token for work that a dropped future does not stop.

use std::fmt;
use std::sync::Arc;

use crate::api::guard::Held;
use crate::engine::hold::lease::Hold;
use crate::engine::hold::work::Work;
use crate::id::LockName;

/// Marks work that runs under a lock, in another thread or task. From [`Held::working`] or
/// [`Term::working`](crate::Term::working).
///
/// Dropping a future does not stop a thread or task that it has spawned. Move a token there, and bind it to a name:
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
/// While a token lives:
///
/// * **The lock is renewed, and neither released nor handed off.** The guard may be dropped or released, and `run`
///   may return or be cancelled. None of them waits for the token. The last token releases the lock in the background.
///   After [`let_expire`](crate::LockGuard::let_expire), it leaves the lock to expire instead.
/// * [`Locks::shutdown`](crate::Locks::shutdown) waits for it and counts it as an open guard, also after a loss.
/// * After a loss, its keys stay on the nodes until they expire.
/// * A leadership has [further rules](crate::Term::working).
///
/// **A token stops no work, and prevents no loss.** Let the work check [`Held::is_valid`] between its steps, and use
/// the [fencing token](Held::fencing_token). A token that is never dropped keeps the lock until the process ends, or
/// until the limit of [`Lock::renew_at_most`](crate::Lock::renew_at_most).
#[must_use = "the work counts as ended as soon as its token is dropped"]
pub struct Working {
    name: LockName,
    /// One for each hold.
    _work: Vec<Arc<Work>>,
}

impl Held {
    /// Returns a token that keeps the lock while work runs in another thread or task: see [`Working`].
    /// Returns `None` once the lock is lost or released. The work must not begin then.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    pub fn working(&self) -> Option<Working> {
        let work = self.holds.iter().map(Hold::begin_work).collect::<Option<_>>()?;
        self.keep_until_stopped();

        // A loss between these two steps has released the keys.
        if !self.is_valid() {
            return None;
        }

        Some(Working { name: self.name().clone(), _work: work })
    }

    /// Whether a token lives. Each token covers all holds.
    pub(crate) fn has_work(&self) -> bool {
        self.holds[0].has_work()
    }

    /// Completes when no token lives.
    pub(crate) async fn work_ended(&self) {
        self.holds[0].work_ended().await;
    }

    /// Announces the end of the guard, and returns whether a token outlasts it. Otherwise no more are issued.
    pub(crate) fn end_guard(&self) -> bool {
        self.holds[0].end_guard().is_some()
    }
}

impl fmt::Debug for Working {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Working").field("name", &self.name).finish_non_exhaustive()
    }
}
