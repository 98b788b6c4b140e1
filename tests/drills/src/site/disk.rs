//! A disk whose flushes take a chosen time. They never reach the machine's disk, whose load would
//! decide the figures.

mod flushes;

use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use flushes::Flushes;

#[derive(Clone, Default)]
pub(super) struct Disk(Arc<Mutex<Option<Slowdown>>>);

struct Slowdown {
    flush_time: Duration,
    end: Instant,
    has_delayed: bool,
}

impl Disk {
    /// Runs `start`. The processes that it starts use this disk.
    pub(super) fn attach<T: Send>(&self, start: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        // This thread ends with the last user of the disk, so it must not inherit the interception.
        let (sender, receiver) = mpsc::channel();
        let disk = self.clone();
        thread::spawn(move || receiver.recv().map(|flushes| disk.serve(&flushes)));

        // An interception cannot be undone, so it gets a thread too.
        let start_attached = move || {
            sender
                .send(Flushes::intercept().context("a slow disk needs Linux 5.9 or later, with seccomp")?)?;
            start()
        };
        thread::scope(|scope| scope.spawn(start_attached).join()).unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Lets each flush take `flush_time`. Returns after `duration`, when the last ones end too.
    pub(super) fn slow_down(&self, flush_time: Duration, duration: Duration) -> Result<()> {
        *self.slowdown() = Some(Slowdown { flush_time, end: Instant::now() + duration, has_delayed: false });
        sleep(duration);

        let slowdown = self.slowdown().take();
        ensure!(slowdown.is_some_and(|slowdown| slowdown.has_delayed), "no server has flushed its disk");
        Ok(())
    }

    fn serve(&self, flushes: &Flushes) {
        thread::scope(|scope| {
            while let Some(flush) = flushes.receive() {
                let Some(delay) = self.delay_flush() else {
                    flushes.complete(flush);
                    continue;
                };

                scope.spawn(move || {
                    sleep(delay);
                    flushes.complete(flush);
                });
            }
        });
    }

    fn delay_flush(&self) -> Option<Duration> {
        let mut slowdown = self.slowdown();
        let slowdown = slowdown.as_mut()?;
        slowdown.has_delayed = true;
        Some(slowdown.flush_time.min(slowdown.end.saturating_duration_since(Instant::now())))
    }

    fn slowdown(&self) -> MutexGuard<'_, Option<Slowdown>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
