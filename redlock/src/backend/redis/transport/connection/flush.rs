//! Flushes commands, collected operations, and any bytes that the socket could not accept
//! immediately.
//!
//! On a busy connection, a task on the caller's runtime sends the batch once the other tasks have
//! stopped adding to it. The I/O thread would flush too early and send many small batches, which
//! reduces throughput by 23 % with four tasks and by 9 % with sixteen (benchmark `throughput`,
//! current-thread runtime).

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore};

use super::Connection;
use crate::env::{Process, callers_runtime, lock};
use crate::id::Instant;

/// The longest time that a batch waits for the caller's runtime to flush it. That runtime may be
/// blocked or shut down.
const MAX_DEFERRAL: Duration = Duration::from_millis(2);

/// The maximum number of flush tasks that a connection spawns on callers' runtimes. Without a
/// limit, they would pile up on a blocked runtime.
pub(super) const MAX_TASKS: usize = 64;

/// Who must flush the output after a request has been queued.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Flush {
    /// Everything is written, or an earlier flush will send it.
    NotNeeded,
    /// The reader's task on the I/O thread flushes immediately.
    ByReader,
    /// A task on the caller's runtime flushes. The reader takes over after [`MAX_DEFERRAL`].
    ByCaller,
}

pub(super) struct Flusher {
    connection: Weak<Connection>,
    process: Process,
    /// Notifies the reader to flush now.
    needed: Notify,
    /// Notifies the reader to flush within [`MAX_DEFERRAL`].
    deferred: Notify,
    tasks: Arc<Semaphore>,
}

impl Flusher {
    pub(super) fn new(connection: Weak<Connection>) -> Self {
        Self {
            connection,
            process: Process::current(),
            needed: Notify::new(),
            deferred: Notify::new(),
            tasks: Arc::new(Semaphore::new(MAX_TASKS)),
        }
    }

    /// Wakes or starts the task that flushes. The output must be unlocked.
    pub(super) fn arrange(&self, flush: Flush) {
        match flush {
            Flush::NotNeeded => {}
            Flush::ByReader => self.needed.notify_one(),
            Flush::ByCaller => self.defer(),
        }
    }

    /// Spawns a task on the caller's runtime to flush. Falls back to the reader if there is no
    /// runtime, or if there are too many such tasks.
    fn defer(&self) {
        let Ok(permit) = Arc::clone(&self.tasks).try_acquire_owned() else {
            return self.arrange(Flush::ByReader);
        };
        let Some(runtime) = callers_runtime() else {
            drop(permit);
            return self.arrange(Flush::ByReader);
        };

        let connection = self.connection.clone();
        let process = self.process;
        runtime.spawn(async move {
            flush_when_complete(connection, process).await;
            drop(permit);
        });
        self.deferred.notify_one();
    }
}

impl Connection {
    /// Flushes whenever the reader is asked to.
    pub(super) async fn flush_on_demand(&self) -> ! {
        loop {
            self.flusher.needed.notified().await;
            self.send_collected();
            let written = std::future::poll_fn(|context| lock(&self.output).write(context)).await;
            if written.is_err() {
                // Leave it to the reading side to report the cause, such as a client certificate
                // that the server rejected.
                std::future::pending().await
            }
        }
    }

    /// Flushes deferred batches after a short delay, in case the caller's runtime is blocked.
    /// Renewals may be queued behind such a batch.
    pub(super) async fn flush_overdue(&self) -> ! {
        const STEP: u64 = MAX_DEFERRAL.as_nanos() as u64;
        loop {
            self.flusher.deferred.notified().await;
            // Round up to a multiple of `STEP`, so that the I/O thread wakes up only once for all
            // connections.
            self.env.sleep_until(Instant::from_nanos(self.env.now().as_nanos().next_multiple_of(STEP))).await;
            self.send_collected();
        }
    }
}

/// Lets the runtime's other tasks add to the batch, and sends it when it has stopped growing.
async fn flush_when_complete(connection: Weak<Connection>, process: Process) {
    let mut size = 0;
    loop {
        // The runtime may resume this task before all other ready tasks have run. That only makes
        // the batch smaller.
        tokio::task::yield_now().await;

        let Some(connection) = connection.upgrade() else { return };
        // A forked child shares its parent's socket, so it must not write to it.
        if process.is_forked() {
            return;
        }

        let grown = lock(&connection.output).queue.grown_from(size);
        match grown {
            Some(grown) => size = grown,
            None => return connection.send_collected(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::backend::redis::tests::server::{FakeRedis, connect, extend};

    #[tokio::test]
    async fn forked_child_sends_no_batch_of_its_parent() {
        let server = FakeRedis::start().await;
        let node = connect(server.config()).await;
        let connection = Arc::clone(&node.session().unwrap().connection);

        // The first request is sent alone, and the second is collected.
        for _ in 0..2 {
            assert!(extend(&node).now_or_never().is_none());
        }

        let mut flush = Box::pin(flush_when_complete(Arc::downgrade(&connection), Process::current()));
        Process::as_child(|| while flush.as_mut().now_or_never().is_none() {});
        assert_eq!(lock(&connection.output).queue.grown_from(0), Some(1));
    }
}
