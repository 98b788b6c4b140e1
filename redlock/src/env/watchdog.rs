//! Runs the tasks that must be on time even if the log has stalled the I/O thread, where h2 and
//! rustls log at DEBUG.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::sync::mpsc;

use super::real::{mark_library_thread, move_to_new_thread};
use super::side_thread::set_side_runtime;
use super::{Env, block_on, side_runtime};

type Task = BoxFuture<'static, ()>;

/// One thread for any number of tasks. It ends when this is dropped and its tasks are complete.
pub(crate) struct Watchdog(mpsc::UnboundedSender<Task>);

impl Watchdog {
    /// This needs the I/O thread once, so call it before there is anything to watch.
    pub(crate) fn start(env: &Arc<dyn Env>) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel::<Task>();
        let tasks = stream::poll_fn(move |context| receiver.poll_recv(context));

        let task_env = Arc::clone(env);
        let running = tasks.for_each_concurrent(None, move |task| isolate(task, Arc::clone(&task_env)));

        env.spawn(on_own_thread(running.boxed()).boxed());
        Self(sender)
    }

    /// The task may wait for timers and channels, but not for I/O.
    pub(crate) fn spawn(&self, task: Task) {
        drop(self.0.send(task));
    }
}

/// Keeps a task's panic from ending the other tasks. It resumes in a task of `env`, where the
/// supervisor notices it.
async fn isolate(task: Task, env: Arc<dyn Env>) {
    if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
        env.spawn(Box::pin(async move { resume_unwind(panic) }));
    }
}

/// Moves a task from the I/O thread to a new one. It stays if no thread can start, and in other
/// environments.
async fn on_own_thread(task: Task) {
    let side_runtime = side_runtime();
    let run = move |task: Task| {
        mark_library_thread();
        set_side_runtime(side_runtime);
        block_on(task);
    };

    if let Err(task) = move_to_new_thread("redlock-watch", task, run) {
        task.await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::env::{RealEnv, Supervisor};

    #[test]
    fn panic_reaches_the_supervisor_and_spares_other_tasks() {
        const LIMIT: Duration = Duration::from_secs(30);

        let supervisor = Supervisor::new(Arc::new(RealEnv::start(|_| ()).unwrap()));
        let env: Arc<dyn Env> = supervisor.clone();
        let watchdog = Watchdog::start(&env);
        watchdog.spawn(Box::pin(async { resume_unwind(Box::new(())) }));

        let started = Instant::now();
        while !supervisor.has_lost_task() {
            assert!(started.elapsed() < LIMIT, "the panic went unnoticed");
            std::thread::sleep(Duration::from_millis(1));
        }

        let (sender, receiver) = std::sync::mpsc::channel();
        watchdog.spawn(Box::pin(async move { sender.send(()).unwrap() }));
        receiver.recv_timeout(LIMIT).unwrap();
    }
}
