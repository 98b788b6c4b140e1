//! Starts the library's tokio runtime. tokio panics if it lacks threads or descriptors; this module returns errors.
//!
//! The runtime keeps a helper thread from its start. If no further one can start, tokio queues blocking work for
//! that thread. This also covers fred, which uses `spawn_blocking` for every connection.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::LogThread;
use super::real::start_thread;

/// Helper threads start on demand and stay, so their number is limited. It allows one for each node.
const MAX_HELPERS: usize = 64;

thread_local! {
    static WAKEUP_HOOK: Cell<fn()> = const { Cell::new(|| ()) };
}

/// Calls `hook` now, and whenever the runtime of this thread wakes up or gets a task.
pub(super) fn set_wakeup_hook(hook: fn()) {
    WAKEUP_HOOK.set(hook);
    hook();
}

/// Runs a runtime on the I/O thread until the sender of `stopped` is dropped.
pub(super) fn start(stopped: oneshot::Receiver<()>) -> io::Result<Handle> {
    // These trials find a shortage without a panic, unless it begins just after them.
    drop((io::pipe()?, io::pipe()?, io::pipe()?));
    drop(std::thread::Builder::new().spawn(|| ())?.join());

    let runtime = catch_unwind(build).map_err(|_| io::Error::other("too many open files"))??;
    let handle = runtime.handle().clone();
    let runtime = Detached(Some(runtime));

    // Empty work starts the first helper thread.
    drop(spawn_blocking(&handle, || ())?);

    // Tasks log until they are dropped, so the log thread must outlast the runtime.
    let log = LogThread::start()?;
    start_thread("redlock-io", move || {
        runtime.run(stopped);
        drop(log);
    })?;
    Ok(handle)
}

/// Builds a runtime whose helper threads never end for being idle.
fn build() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .thread_name("redlock-helper")
        .on_thread_unpark(|| WAKEUP_HOOK.get()())
        .max_blocking_threads(MAX_HELPERS)
        .thread_keep_alive(Duration::from_secs(u32::MAX.into()))
        .build()
}

/// Returns a channel whose tasks the I/O thread spawns itself.
///
/// A spawn from another thread costs a system call. tokio also starts such tasks one at a time, so each of their
/// requests would get a write of its own.
pub(super) fn spawner(runtime: &Handle) -> mpsc::UnboundedSender<BoxFuture<'static, ()>> {
    let (sender, mut tasks) = mpsc::unbounded_channel();
    runtime.spawn(async move {
        while let Some(task) = tasks.recv().await {
            // A busy thread may not sleep for a long time.
            WAKEUP_HOOK.get()();
            tokio::spawn(task);
        }
    });
    sender
}

/// Runs work on a helper thread. After an error the work stays queued for the next free one.
pub(super) fn spawn_blocking<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    catch_unwind(AssertUnwindSafe(|| runtime.spawn_blocking(work)))
        .map_err(|_| io::Error::other("no thread can be started"))
}

/// A runtime whose drop does not wait for helper threads. A name lookup may hang, and a wait panics in async code.
struct Detached(Option<Runtime>);

impl Detached {
    fn run(self, stopped: oneshot::Receiver<()>) {
        if let Some(runtime) = &self.0 {
            let _ = runtime.block_on(stopped);
        }
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
