//! Generic helpers that compile to little code.
//!
//! The body of an `async fn` is compiled in each codegen unit that awaits it, including those of
//! the user's crate. A large or shared body therefore returns a `BoxFuture`, and public functions
//! are thin wrappers. The path of a free lock uses [`precompiled`], which does not allocate.
//! Operators' functions such as `change_nodes` stay `async fn`, so only their callers compile them.
//!
//! Some joins and sets are filled with a loop or `extend`, because `collect` compiles more code for
//! each type. For a `BTreeSet`, that includes a sort.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use futures::future::{BoxFuture, MaybeDone};

/// Hides the type of a future, so that its body is compiled once, and not by each caller.
pub(crate) fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Makes a boxed future `Sync`, for the public futures that have to be. The mutex is never locked.
pub(crate) fn shareable<T>(future: BoxFuture<'_, T>) -> impl Future<Output = T> + Sync {
    let mut future = Mutex::new(future);
    poll_fn(move |context| future.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll(context))
}

/// As [`boxed`], without the allocation, for the path of a free lock. Callers still compile the
/// future's destructor. The function that returns this must be neither generic nor inlined.
pub(crate) fn precompiled<F: Future>(future: F) -> impl Future<Output = F::Output> {
    Precompiled { future, poll: F::poll }
}

pin_project_lite::pin_project! {
    struct Precompiled<F: Future> {
        #[pin]
        future: F,
        poll: fn(Pin<&mut F>, &mut Context<'_>) -> Poll<F::Output>,
    }
}

impl<F: Future> Future for Precompiled<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        (this.poll)(this.future, context)
    }
}

/// Sorts a short slice, such as one value for each node, in quadratic time. The standard sort
/// compiles to several kilobytes for each type.
pub(crate) fn sort_few<T: Ord + Copy>(values: &mut [T]) {
    sort_few_by_key(values, |&value| value);
}

/// As [`sort_few`], by a key.
pub(crate) fn sort_few_by_key<T, K: Ord>(values: &mut [T], key: impl Fn(&T) -> K) {
    for unsorted in 1..values.len() {
        let mut index = unsorted;
        while index > 0 && key(&values[index]) < key(&values[index - 1]) {
            values.swap(index, index - 1);
            index -= 1;
        }
    }
}

/// As [`futures::future::join_all`], which compiles two schedulers for each type of future.
pub(crate) fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    join_until_final(box_each(futures, |_| false))
}

/// As [`join_all`], but the first error drops the other futures.
pub(crate) fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let results = join_until_final(box_each(futures, Result::is_err));
    Box::pin(async move { results.await.into_iter().collect() })
}

/// One future of a join. It keeps its output, so that the scheduler need not know the type.
struct Joined<'a, T> {
    future: MaybeDone<BoxFuture<'a, T>>,
    /// Whether an output ends the whole join.
    is_final: fn(&T) -> bool,
}

/// A [`Joined`] of any type. It fails if its output is final.
type Task<'a> = &'a mut (dyn Future<Output = Result<(), ()>> + Send + Unpin);

impl<T> Future for Joined<'_, T> {
    type Output = Result<(), ()>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        ready!(Pin::new(&mut self.future).poll(context));

        match &self.future {
            MaybeDone::Done(output) if (self.is_final)(output) => Poll::Ready(Err(())),
            _ => Poll::Ready(Ok(())),
        }
    }
}

fn box_each<'a, T>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
    is_final: fn(&T) -> bool,
) -> Vec<Joined<'a, T>> {
    let futures = futures.into_iter();
    let mut all = Vec::with_capacity(futures.size_hint().0);
    for future in futures {
        all.push(Joined { future: MaybeDone::Future(boxed(future)), is_final });
    }
    all
}

/// Returns the outputs so far, in order, once all are ready or one is final.
fn join_until_final<'a, T: Send + 'a>(mut all: Vec<Joined<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    Box::pin(async move {
        let mut tasks: Vec<Task<'_>> = Vec::with_capacity(all.len());
        for joined in &mut all {
            tasks.push(joined);
        }
        run_until_error(tasks).await;

        // `filter_map` and `collect` would compile to much more code.
        let mut outputs = Vec::with_capacity(all.len());
        for joined in &mut all {
            if let Some(output) = Pin::new(&mut joined.future).take_output() {
                outputs.push(output);
            }
        }
        outputs
    })
}

fn run_until_error(tasks: Vec<Task<'_>>) -> BoxFuture<'_, ()> {
    Box::pin(async move { drop(futures::future::try_join_all(tasks).await) })
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;
    use futures::channel::oneshot;

    use super::*;

    #[test]
    fn few_values_are_sorted_as_by_the_standard_sort() {
        for length in 0..=5 {
            for digits in 0..4_u32.pow(length) {
                let mut values: Vec<_> = (0..length).map(|place| digits / 4_u32.pow(place) % 4).collect();
                let mut expected = values.clone();
                expected.sort_unstable();

                sort_few(&mut values);
                assert_eq!(values, expected);
            }
        }
    }

    #[test]
    fn outputs_keep_their_order() {
        for count in [0, 3, 100] {
            let (senders, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| oneshot::channel()).unzip();
            let mut all = join_all(receivers);
            for (index, sender) in senders.into_iter().enumerate().rev() {
                assert!((&mut all).now_or_never().is_none());
                sender.send(index).unwrap();
            }
            assert_eq!(futures::executor::block_on(all), (0..count).map(Ok).collect::<Vec<_>>());
        }
    }

    #[test]
    fn first_error_ends_the_wait() {
        let futures = [boxed(ready(Ok(1))), boxed(pending()), boxed(ready(Err(3)))];
        assert_eq!(try_join_all(futures).now_or_never(), Some(Err(3)));
    }
}
