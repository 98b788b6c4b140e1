//! Sends commands, collected operations, and the bytes that the socket did not take at once.
//!
//! On a busy connection, a task on the caller's runtime sends the batch when the other tasks add no more to it.
//! The I/O thread would come too early, and send many small batches. That costs four tasks 23 % of their
//! throughput, and sixteen 9 % (benchmark `throughput`, current-thread runtime).

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore};

use super::Connection;
use crate::env::{Process, callers_runtime, lock};
use crate::id::Instant;

/// The longest time for which a batch waits for a caller's runtime. That runtime may be blocked or gone.
const MAX_DEFERRAL: Duration = Duration::from_millis(2);

/// The most tasks that a connection leaves on callers' runtimes. They would pile up on a blocked one.
pub(super) const MAX_TASKS: usize = 64;

/// The work that is left after a request has been queued.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Flush {
    /// Everything is written, or an earlier flush will send it.
    NotNeeded,
    /// By the reader's task on the I/O thread, at once.
    ByReader,
    /// By a task on the caller's runtime. The reader takes over after [`MAX_DEFERRAL`].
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

    /// Leaves the flush to a task on the caller's runtime, if there is one with capacity.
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
    /// Sends the collected batches now.
    pub(crate) fn send_collected(&self) {
        let now = self.env.now();
        let flush = lock(&self.output).send_collected(now);
        self.flusher.arrange(flush);
    }

    /// Does the reader's flushes.
    pub(super) async fn flush_on_demand(&self) -> Infallible {
        loop {
            self.flusher.needed.notified().await;
            self.send_collected();
            let written = std::future::poll_fn(|context| lock(&self.output).write(context)).await;
            if written.is_err() {
                // The read reports the cause, such as a certificate that the server does not accept.
                return std::future::pending().await;
            }
        }
    }

    /// Does a caller's flush if its runtime is blocked. Renewals may wait behind that batch.
    pub(super) async fn flush_overdue(&self) -> Infallible {
        const STEP: u64 = MAX_DEFERRAL.as_nanos() as u64;
        loop {
            self.flusher.deferred.notified().await;
            // All connections use the same instants, so that the thread wakes up once.
            self.env.sleep_until(Instant::from_nanos(self.env.now().as_nanos().next_multiple_of(STEP))).await;
            self.send_collected();
        }
    }
}

/// Lets the runtime's other tasks add to the batch, and sends it when it has stopped growing.
async fn flush_when_complete(connection: Weak<Connection>, process: Process) {
    let mut size = 0;
    loop {
        // A runtime may come back here before all ready tasks have run. That affects only the size of the batch.
        tokio::task::yield_now().await;

        let Some(connection) = connection.upgrade() else { return };
        // In a forked child the socket is the parent's.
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
