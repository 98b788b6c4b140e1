//! An environment on tokio's clock, for tests that pause it.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::BoxFuture;
use rand::TryRng as _;
use rand::rngs::SysRng;
use tokio::runtime::Handle;

use crate::env::{Env, RandomError};
use crate::id::Instant;
use crate::telemetry::log;

/// Returns an environment that uses the clock, timers and tasks of the current tokio runtime.
///
/// Pass it to [`LocksBuilder::env`](crate::LocksBuilder::env) in a test with paused time, so that
/// TTLs and wait limits follow that time. Use memory nodes: a real server's clock does not pause.
/// Nodes and `Locks` that work together need clones of the same environment.
///
/// # Panics
/// Outside of a tokio runtime.
pub fn tokio_env() -> Arc<dyn Env> {
    log::never_queue_on_this_thread();

    Arc::new(TokioEnv {
        runtime: Handle::current(),
        tokio_start: tokio::time::Instant::now(),
        start: Instant::now(),
        wall_start: UNIX_EPOCH.elapsed().unwrap_or_default(),
    })
}

#[derive(Debug)]
struct TokioEnv {
    runtime: Handle,
    tokio_start: tokio::time::Instant,
    start: Instant,
    wall_start: Duration,
}

impl TokioEnv {
    fn elapsed(&self) -> Duration {
        // A thread outside the runtime would read the real clock.
        let _context = self.runtime.enter();
        self.tokio_start.elapsed()
    }
}

impl Env for TokioEnv {
    fn now(&self) -> Instant {
        self.start.saturating_add(self.elapsed())
    }

    fn wall_micros(&self) -> u64 {
        u64::try_from((self.wall_start + self.elapsed()).as_micros()).unwrap_or(u64::MAX)
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        let _context = self.runtime.enter();
        Box::pin(tokio::time::sleep(at.saturating_since(self.now())))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        SysRng.try_fill_bytes(bytes).map_err(|error| RandomError(error.to_string()))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        drop(self.runtime.spawn(task));
    }
}
