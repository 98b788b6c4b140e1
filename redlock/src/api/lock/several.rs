//! Acquires several locks together, with one guard for each argument.

use std::collections::{BTreeMap, HashMap};

use futures::future::BoxFuture;

use super::Lock;
use super::collection::{Several, into_collection};
use super::merge::merge_duplicates;
use super::ordered::Ordered;
use super::request::Siblings;
use super::second_chance::second_chance;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::compact::join_all;
use crate::engine::acquire::pipeline::acquire_pipelined;
use crate::engine::acquire::start_over::until_all_held;
use crate::engine::hold::error::ExtendError;
use crate::id::Instant;
use crate::{LockState, LostReason};

impl Lock {
    /// Acquires several locks, all or nothing. Prefer [`acquire_each`](Lock::acquire_each), which
    /// differs as follows:
    ///
    /// | | `acquire_all` | `acquire_each` |
    /// |---|---|---|
    /// | order of the guards | sorted by name | that of the arguments |
    /// | a lock that is given twice | is merged, and has one guard | is an error |
    /// | [`wait_at_most`](Lock::wait_at_most) | limits each lock separately | the shortest limits the whole call |
    ///
    /// A name that is given twice for one [`Locks`](crate::Locks) is acquired once: exclusively,
    /// unless both are [shared](Lock::shared). It gets the longer TTL, takeover delay, minimum hold
    /// time and period of the two, and the tighter limits. Equal names on different `Locks` are
    /// different locks, as in [`acquire_each`](Lock::acquire_each).
    ///
    /// The call waits for busy locks in the order of their names, regardless of the order of the
    /// arguments, so two callers cannot deadlock. Free locks are acquired together, unless one has
    /// [`retries`](Lock::retries) or a wait limit of zero. Locks that are already held are renewed
    /// while the call waits for the next one. Limits apply to each lock separately. If a lock is
    /// lost meanwhile, all of them are acquired again. One that has only reached its
    /// [renewal limit](Lock::renew_at_most) is simply taken again at the end, if it is still free.
    ///
    /// Cancel safe, as [`acquire`](Lock::acquire): a dropped future holds none of the locks.
    ///
    /// # Errors
    /// * [`AcquireError::DuplicateName`] if one name comes from two `Locks` with the same nodes.
    /// * Otherwise the first error of [`acquire`](Lock::acquire). The locks that were acquired
    ///   before it are released in the background.
    pub async fn acquire_all(locks: impl IntoIterator<Item = Self>) -> Result<Vec<LockGuard>, AcquireError> {
        acquire_all(locks.into_iter().collect()).await
    }

    /// Acquires several locks, all or nothing. Returns the guards in the order of the arguments: an
    /// array for an array, a `Vec` for a `Vec`.
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use redlock::Lock;
    ///
    /// let locks = redlock::Locks::builder().memory().build().await?;
    /// let [from, to] = Lock::acquire_each(["account:9", "account:10"].map(|name| locks.lock(name))).await?;
    /// assert_eq!((from.name().as_bytes(), to.name().as_bytes()), (&b"account:9"[..], &b"account:10"[..]));
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// The call waits for busy locks in the order of their names, compared byte by byte, regardless
    /// of the order of the arguments. [`acquire_all`](Lock::acquire_all) uses the same order, so
    /// two callers cannot deadlock. The first lock takes one round. The others are then requested
    /// together, as far as the nodes have capacity. While the call waits for a lock, it does not
    /// hold any later one. If a lock has [`retries`](Lock::retries) or a wait limit of zero, the
    /// call acquires the locks one at a time, to avoid additional attempts.
    ///
    /// Equal names on different [`Locks`](crate::Locks) are different locks. They are acquired in
    /// the order of their nodes' addresses, so all clients must write these addresses identically.
    /// `Locks` whose nodes have the same addresses count as one here, even with different prefixes.
    ///
    /// The shortest [`wait_at_most`](Lock::wait_at_most) of the locks limits the whole call,
    /// whereas [`retries`](Lock::retries) apply to each lock separately. Locks that are already
    /// held are renewed while the call waits for the next one. If a lock is lost meanwhile, all of
    /// them are acquired again. [`hold_at_least`](Lock::hold_at_least),
    /// [`renew_at_most`](Lock::renew_at_most) and [`once_per`](Lock::once_per) count from the end
    /// of the whole wait. Storing these times on the nodes happens after the wait, so the wait
    /// limit does not interrupt it.
    ///
    /// Cancel safe, as [`acquire`](Lock::acquire): a dropped future holds none of the locks.
    ///
    /// # Errors
    /// * [`AcquireError::DuplicateName`] if a lock is given twice. No lock is held in that case.
    /// * Otherwise the first error of [`acquire`](Lock::acquire). The locks that were acquired
    ///   before it are released in the background. If contention for one lock has used up the wait
    ///   limit, [`AcquireError::Busy`] names that lock.
    pub async fn acquire_each<S: Several<Item = Self>>(locks: S) -> Result<S::Of<LockGuard>, AcquireError> {
        Ok(into_collection::<S, _>(acquire_each(locks.into_iter().collect()).await?))
    }
}

/// Sorts the locks by name and then by node addresses, and returns each with its original index.
/// Fails if a name is given twice for the same nodes.
fn in_order(locks: &[Lock]) -> Result<Vec<(usize, &Lock)>, AcquireError> {
    let mut order = BTreeMap::new();
    let mut taken = HashMap::new();

    for (index, lock) in locks.iter().enumerate() {
        let (_, name, _) = lock.validate()?;
        let groups = lock.addresses();

        for nodes in &groups {
            // The two groups of a single lock may have the same addresses, which does not make it a
            // duplicate.
            let earlier = taken.insert((name.clone(), nodes.clone()), index);
            if earlier.is_some_and(|earlier| earlier != index) {
                return Err(AcquireError::DuplicateName { name });
            }
        }

        order.insert((name, groups), (index, lock));
    }

    Ok(order.into_values().collect())
}

fn acquire_all(locks: Vec<Lock>) -> BoxFuture<'static, Result<Vec<LockGuard>, AcquireError>> {
    Box::pin(async move {
        let mut locks = merge_duplicates(locks)?;
        loop {
            let Some(first) = locks.first() else { return Ok(Vec::new()) };
            let started = first.now()?;

            let ordered: Vec<&Lock> = in_order(&locks)?.into_iter().map(|(_, lock)| lock).collect();
            match acquire_in_order(&ordered, None).await {
                Err(error) => second_chance(&mut locks, error, started).await?,
                guards => return guards,
            }
        }
    })
}

fn acquire_each(mut locks: Vec<Lock>) -> BoxFuture<'static, Result<Vec<LockGuard>, AcquireError>> {
    Box::pin(async move {
        let (indices, guards) = loop {
            let (indices, ordered): (Vec<usize>, Vec<&Lock>) = in_order(&locks)?.into_iter().unzip();
            let Some(first) = locks.first() else { return Ok(Vec::new()) };

            let started = first.now()?;
            let limit = locks.iter().filter_map(|lock| lock.wait_limit).min();
            let deadline = limit.map(|limit| started.saturating_add(limit));
            match acquire_in_order(&ordered, Some((started, deadline))).await {
                Ok(guards) => break (indices, guards),
                Err(error) => second_chance(&mut locks, error, started).await?,
            }
        };

        // Return to the order of the arguments.
        let mut each: Vec<Option<LockGuard>> = locks.iter().map(|_| None).collect();
        for (index, guard) in indices.into_iter().zip(guards) {
            each[index] = Some(guard);
        }

        Ok(each.into_iter().flatten().collect())
    })
}

/// Acquires the locks in the given order, and starts over if one is lost meanwhile. `wait` is the
/// start and deadline of a wait that all locks share. If it is `None`, each lock has its own wait
/// limit.
pub(super) fn acquire_in_order<'a>(
    locks: &'a [&'a Lock],
    wait: Option<(Instant, Option<Instant>)>,
) -> BoxFuture<'a, Result<Vec<LockGuard>, AcquireError>> {
    Box::pin(async move {
        let Some(first) = locks.first() else { return Ok(Vec::new()) };
        let began = first.now()?;
        let ordered = &Ordered::new(locks, wait);

        // Losing a lock does not interrupt the wait for a later one, so that wait can still reach
        // its limit.
        let attempt = |attempts| async move {
            if attempts > 1 {
                ordered.keep_arrival(began);
            }

            let guards = acquire_pipelined(ordered).await?;
            let Some(guards) = replace_outlasted(locks, guards).await else { return Ok(None) };
            restart_or_repeat(locks, guards, began, attempts).await
        };

        let guards = until_all_held(attempt).await?;
        if locks.iter().any(|lock| lock.once_per.is_some()) {
            return Lock::start_periods(locks, guards).await;
        }

        LockGuard::deliver(&guards)?;
        Ok(guards)
    })
}

/// Takes each lock again whose renewal limit has run out during the wait, if it is still free.
/// Starting over instead would give up the later locks, and a wait that is always longer than the
/// limit would never end. Returns `None` if the call must start over after all.
///
/// This cannot deadlock, because it does not wait for a holder.
async fn replace_outlasted(locks: &[&Lock], guards: Vec<LockGuard>) -> Option<Vec<LockGuard>> {
    let is_outlasted = |guard: &LockGuard| guard.state() == LockState::Lost(LostReason::RenewLimit);
    if !guards.iter().any(is_outlasted) {
        return Some(guards);
    }

    let replacements = locks.iter().zip(guards).map(|(lock, guard)| async move {
        if !is_outlasted(&guard) {
            return Some(guard);
        }

        // Wait for the release, so that the old keys do not refuse the new request.
        let _ = guard.release().await;

        // A deadline at the start allows one attempt.
        let now = lock.now().ok()?;
        lock.acquire_until(now, Some(now), Siblings::default()).await.ok()
    });
    join_all(replacements).await.into_iter().collect()
}

/// Restarts the minimum hold times and renewal limits once all locks are held. Returns `None` if
/// the locks must be acquired again. `locks` must not be empty.
async fn restart_or_repeat(
    locks: &[&Lock],
    guards: Vec<LockGuard>,
    began: Instant,
    attempts: u32,
) -> Result<Option<Vec<LockGuard>>, AcquireError> {
    let is_limited = locks.iter().any(|lock| lock.wait_limit.is_some() || lock.max_retries.is_some());

    match LockGuard::restart_times(&guards).await {
        Ok(()) => Ok(Some(guards)),
        Err(ExtendError::Failed { name, nodes }) if is_limited => {
            Err(AcquireError::unavailable(name, locks[0].since(began), attempts, nodes))
        }
        // Start over if a lock was lost, or if the extension failed and the call has no limit.
        Err(_) => Ok(None),
    }
}
