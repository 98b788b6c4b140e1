//! The options of a job that starts once per period.

use std::time::Duration;

use crate::Lock;
#[cfg(doc)]
use crate::{AcquireError, Held};

impl Lock {
    /// Lets a job start at most once per `period`. The period may be from 10 ms to 365 days,
    /// regardless of [`max_ttl`](crate::LocksBuilder::max_ttl).
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let locks = redlock::Locks::builder().memory().build().await?;
    /// # async fn send_report() {}
    /// let nightly = locks.lock("nightly").once_per(Duration::from_secs(24 * 3600));
    /// if let Some(guard) = nightly.try_acquire().await? {
    ///     send_report().await;
    ///     guard.finish().await;
    /// }
    /// assert!(nightly.try_acquire().await?.is_none());
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// [`keep_running`](Lock::keep_running) runs the job whenever it is due. With a timer of your own,
    /// use the other methods. They take the lock as usual, and record the job's start on a quorum of
    /// nodes before they return the guard. Until the period ends, [`try_acquire`](Lock::try_acquire)
    /// returns `None`, and the others fail with [`AcquireError::NotDue`]. Callers without `once_per`
    /// ignore the period. The wait limit does not interrupt the recording of the start, because that
    /// could use up the period without running the job.
    ///
    /// **The period may equal your timer's.** A caller that is slightly early waits until the job is
    /// due: for up to a tenth of the period, 2 minutes and its wait limit, counted from the start of
    /// the call. [`retries`](Lock::retries) does not shorten that, but `try_acquire` and a wait limit
    /// of zero wait for at most 1 s. If a job can start later than that, choose a shorter period, or
    /// the next tick is skipped.
    ///
    /// After such a wait, the new period counts from the end of the last one, so starts do not creep.
    /// Periods never overlap, and each has at most one start. But two starts can be closer than a
    /// period by the first one's delay in waking up, which is at most 1 s or a tenth of the period.
    ///
    /// A job that fails or is killed still consumes its period, unless it
    /// [gives it back](crate::Held::give_back_period) or somebody calls
    /// [`reset_period`](Lock::reset_period). To count only a job that has succeeded, add
    /// [`retry_failed`](Lock::retry_failed). An acquisition that fails or is cancelled removes its
    /// record of the start, if it can still reach the nodes.
    ///
    /// This guarantee is weaker than the lock's: the job can start again if every node that replies
    /// has lost its data, or if most of their clocks are set forward. Two runs still do not
    /// overlap.
    ///
    /// Several nodes must be able to list their records, so that one that has restarted can get
    /// them back. Redis needs the permission `+scan` for that, and memcached cannot do it.
    /// Otherwise acquiring fails with [`AcquireError::CannotListPeriods`]. A single node needs no
    /// list.
    ///
    /// A single memcached loses its records with each restart, and a directory in memory, as below
    /// `/run`, with each reboot. There, acquiring fails with [`AcquireError::PeriodNotKept`]. The
    /// in-process store is accepted, because it is meant for tests.
    ///
    /// The lock must be exclusive. It is not [handed over](Lock::handoff), and always has a fencing
    /// token.
    ///
    /// # Special cases
    /// | case | result |
    /// |---|---|
    /// | The job is cancelled or revoked, or its client dies just before it | The period is used up, until a reset |
    /// | No quorum replies | An error, never a skip |
    /// | Nodes restart empty | The record is copied back by the client that ends a quarantine, by [`copy_periods`](crate::Locks::copy_periods), and by each attempt that skips the job. If all nodes lose it before that, the job is due. With persistence, the record survives a restart |
    /// | Sentinel or a Cluster fails over | A start that was not replicated can be lost. In a planned Sentinel failover, the client records the start again on the new master, provided that this master accepts writes before the lock expires or the client exits |
    /// | A node misses that a period was reset or given back | The job is due as long as one of the nodes that reply has recorded the end of the period |
    /// | Clocks differ or are changed | The period follows the median of the nodes' clocks, so its precision depends on how well they agree (memcached: within 2 s). etcd has no clock, so the clients' clocks are used |
    /// | The machine of a lock directory reboots | The record survives |
    /// | Callers give different periods | The period of the last start counts. A caller that is due by its own period logs the warning "job waits for a longer period" |
    /// | `acquire_all`, `acquire_each` | All periods start, or none. Each guard gives back its own |
    /// | Groups change | The record is read and written in both groups. Keep `LockGroups::changing` for one whole period |
    /// | `hold_at_least` | Applies only if the job runs, not if it is skipped. A reset and the retry of a failed job both wait for the minimum hold time |
    /// | Shared locks, semaphores, elections | They have no periods. A reader keeps the job out like any holder |
    /// | Metrics | A skip counts as an acquisition, because it holds the lock for a moment |
    #[doc(alias = "throttle")]
    pub fn once_per(self, period: Duration) -> Self {
        self.with(|lock| lock.once_per = Some(period))
    }

    /// Lets the period of [`once_per`](Lock::once_per) count only once the job has succeeded. After
    /// any other end, even the death of its machine, the next caller runs the job again. It has no
    /// effect without `once_per`.
    ///
    /// With [`keep_running`](Lock::keep_running), a job succeeds by returning `Ok`, and any replica
    /// repeats a failed one. Other callers must call [`mark_succeeded`](Held::mark_succeeded):
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let locks = redlock::Locks::builder().memory().build().await?;
    /// # async fn send_report() -> std::io::Result<()> { Ok(()) }
    /// let nightly = locks.lock("nightly").once_per(Duration::from_secs(24 * 3600)).retry_failed();
    /// if let Some(guard) = nightly.try_acquire().await? {
    ///     send_report().await?;
    ///     guard.mark_succeeded().await?;
    ///     guard.finish().await;
    /// }
    /// assert!(nightly.try_acquire().await?.is_none());
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// **The job must be safe to repeat,** because it can die just before its success is recorded.
    ///
    /// # Special cases
    /// | case | result |
    /// |---|---|
    /// | The job is running | Its lock keeps others out. [`Locks::period`](crate::Locks::period) shows no period yet |
    /// | The job outlasts its period | The period counts from the job's start, so the job is due again at once |
    /// | Other callers do not use this option | Each respects the periods of the others. Their starts count even if they fail |
    /// | `acquire_all`, `acquire_each` | Each guard marks its own success. A name that is given twice is retried unless one request has a period without this option |
    /// | Groups change | The success is recorded in both groups |
    /// | The node set changes | A client with the list from before a finished change cannot record its success |
    /// | `hold_at_least` | A retry waits for the minimum hold time |
    /// | Nodes restart empty | A recorded success is copied back like any other period |
    pub fn retry_failed(self) -> Self {
        self.with(|lock| lock.retries_failed = true)
    }
}
