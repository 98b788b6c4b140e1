//! Runs the tasks that must be on time even if the log has stalled the I/O thread, where h2 and rustls log at DEBUG.

use std::panic::AssertUnwindSafe;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use super::real::start_thread;
use super::side_thread::set_side_runtime;
use super::{Env, block_on, is_library_thread, side_runtime};

type Task = BoxFuture<'static, ()>;

/// One thread for any number of tasks. It ends when this is dropped and its tasks are complete.
pub(crate) struct Watchdog(mpsc::UnboundedSender<Task>);

impl Watchdog {
    /// This needs the I/O thread once, so call it before there is anything to watch.
    pub(crate) fn start(env: &dyn Env) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel::<Task>();
        let tasks = stream::poll_fn(move |context| receiver.poll_recv(context));

        // One task's panic must not end the others.
        let running = tasks.for_each_concurrent(None, |task| AssertUnwindSafe(task).catch_unwind().map(drop));

        env.spawn(on_own_thread(running.boxed()).boxed());
        Self(sender)
    }

    /// The task may wait for timers and channels, but not for I/O.
    pub(crate) fn spawn(&self, task: Task) {
        drop(self.0.send(task));
    }
}

/// Moves a task from the I/O thread to a new one. It stays if no thread can start, and in other environments.
async fn on_own_thread(task: Task) {
    let runtime = match Handle::try_current() {
        Ok(runtime) if is_library_thread() => runtime,
        _ => return task.await,
    };
    let side_runtime = side_runtime();

    // A failed start drops its closure, so the task follows through a channel.
    let (sender, receiver) = oneshot::channel::<Task>();
    let work = move || {
        set_side_runtime(side_runtime);
        let _context = runtime.enter();
        if let Ok(task) = block_on(receiver) {
            block_on(task);
        }
    };

    match start_thread("redlock-watch", work) {
        Ok(()) => drop(sender.send(task)),
        Err(_) => task.await,
    }
}
