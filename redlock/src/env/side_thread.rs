//! Keeps code that logs by itself away from the I/O thread, where a stalled log would stop all
//! renewals.
//!
//! Each I/O thread has a side thread with a runtime of its own. It runs fred, ZooKeeper's client,
//! and the tasks that the program's layers spawn for our background lines.

use std::cell::RefCell;

use tokio::runtime::Handle;

thread_local! {
    static SIDE_RUNTIME: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

pub(super) fn set_side_runtime(runtime: Option<Handle>) {
    SIDE_RUNTIME.set(runtime);
}

/// The side runtime of the current thread. Callers' threads and other environments have none.
pub(crate) fn side_runtime() -> Option<Handle> {
    SIDE_RUNTIME.try_with(|runtime| runtime.borrow().clone()).ok()?
}

/// Runs work on the side thread if the current thread has one, and in place otherwise. Returns
/// `None` if the work panics. Dropping the future cancels the work.
#[cfg(any(feature = "redis", feature = "zookeeper"))]
pub(crate) async fn off_io_thread<T: Send + 'static>(
    work: futures::future::BoxFuture<'static, T>,
) -> Option<T> {
    use futures::FutureExt as _;

    let work = std::panic::AssertUnwindSafe(work).catch_unwind();
    let Some(runtime) = side_runtime() else { return work.await.ok() };

    let (mut sender, result) = tokio::sync::oneshot::channel();
    let task = async move {
        tokio::select! {
            biased;
            () = sender.closed() => {}
            output = work => drop(sender.send(output.ok())),
        }
    };

    runtime.spawn(task.boxed());
    result.await.ok()?
}
