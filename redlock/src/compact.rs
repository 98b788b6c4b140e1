//! Generic helpers that compile to little code.
//!
//! The body of an `async fn` is compiled in each codegen unit that awaits it, including those of
//! the user's crate. A large or shared body therefore returns a `BoxFuture`, and public functions
//! are thin wrappers. The path of a free lock uses [`precompiled`], which does not allocate.
//! Operators' functions such as `change_nodes` stay `async fn`, so only their callers compile them.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use futures::future::BoxFuture;

/// Hides the type of a future, so that its body is compiled once, and not by each caller.
pub(crate) fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Makes a boxed future `Sync`, for the public futures that have to be. The mutex is never locked.
pub(crate) fn shareable<T>(future: BoxFuture<'_, T>) -> impl Future<Output = T> + Sync {
    let mut future = Mutex::new(future);
    poll_fn(move |context| future.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll(context))
}

/// As `futures::future::join_all`, which compiles to about 20 kB for each type of future. This
/// passes it only one type.
pub(crate) fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut all = Vec::new();
    for future in futures {
        all.push(boxed(future));
    }
    join_boxed(all)
}

fn join_boxed<'a, T: Send + 'a>(futures: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    Box::pin(async move {
        let mut outputs = Vec::new();
        outputs.resize_with(futures.len(), || None);

        let mut tasks = Vec::new();
        for (future, output) in futures.into_iter().zip(&mut outputs) {
            tasks.push(boxed(async move { *output = Some(future.await) }));
        }
        run_all(tasks).await;
        outputs.into_iter().flatten().collect()
    })
}

fn run_all<'a>(tasks: Vec<BoxFuture<'a, ()>>) -> BoxFuture<'a, Vec<()>> {
    Box::pin(futures::future::join_all(tasks))
}

/// Lets the other tasks run, on any executor.
pub(crate) fn yield_now() -> impl Future<Output = ()> + Unpin {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if has_yielded {
            return Poll::Ready(());
        }

        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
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
