//! An environment whose clock skips 1,000 s when a test says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use redlock::Instant;
use redlock::env::{Env, RandomError};
use redlock::testing::real_env;

#[derive(Debug)]
pub(crate) struct Skipping {
    real: Arc<dyn Env>,
    has_skipped: AtomicBool,
}

impl Skipping {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { real: real_env().unwrap(), has_skipped: AtomicBool::new(false) })
    }

    pub(crate) fn skip(&self) {
        self.has_skipped.store(true, Ordering::SeqCst);
    }

    fn lead(&self) -> u64 {
        u64::from(self.has_skipped.load(Ordering::SeqCst)) * 1_000_000_000_000
    }
}

impl Env for Skipping {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.real.now().as_nanos() + self.lead())
    }

    fn wall_micros(&self) -> u64 {
        self.real.wall_micros()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.real.sleep_until(Instant::from_nanos(at.as_nanos().saturating_sub(self.lead())))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.real.fill_random(bytes)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn(task);
    }
}
