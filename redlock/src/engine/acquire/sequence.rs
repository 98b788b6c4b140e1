//! Acquires several locks one after the other, all or nothing.

use futures::future::BoxFuture;

/// Acquires `count` locks, and passes their guards to `combine`, with the number of attempts. `acquire` takes the lock
/// that follows the guards so far.
///
/// Releases all and starts over if `combine` returns `None`, or if the future that `abort` makes from the guards
/// so far completes during a wait.
///
/// Cancel safe: the guards are dropped with the future.
pub(crate) async fn acquire_sequence<G, T, E, Acquire, Combine>(
    count: usize,
    acquire: impl Fn(&[G]) -> Acquire,
    abort: impl Fn(&[G]) -> BoxFuture<'_, ()>,
    combine: impl Fn(Vec<G>, u32) -> Combine,
) -> Result<T, E>
where
    Acquire: Future<Output = Result<G, E>>,
    Combine: Future<Output = Result<Option<T>, E>>,
{
    let mut attempts = 0_u32;
    'attempt: loop {
        attempts = attempts.saturating_add(1);

        let mut guards = Vec::with_capacity(count);
        for _ in 0..count {
            let guard = tokio::select! {
                biased;
                guard = acquire(&guards) => guard?,
                () = abort(&guards) => continue 'attempt,
            };
            guards.push(guard);
        }

        if let Some(combined) = combine(guards, attempts).await? {
            return Ok(combined);
        }
    }
}
