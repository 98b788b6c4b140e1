//! Detects background tasks that end before they are complete.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;

use super::{Env, RandomError};
use crate::id::Instant;

/// An environment that records whether one of its tasks has panicked, or was dropped by its
/// executor.
///
/// No task is restarted, because it may have left its state half changed.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) inner: Arc<dyn Env>,
    has_lost_task: Arc<AtomicBool>,
}

impl Supervisor {
    pub(crate) fn new(inner: Arc<dyn Env>) -> Arc<Self> {
        Arc::new(Self { inner, has_lost_task: Arc::default() })
    }

    pub(crate) fn has_lost_task(&self) -> bool {
        self.has_lost_task.load(Ordering::Relaxed)
    }
}

/// Sets the flag if it is dropped before its task is complete.
struct Running(Option<Arc<AtomicBool>>);

impl Running {
    fn complete(mut self) {
        self.0 = None;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(has_lost_task) = &self.0 {
            has_lost_task.store(true, Ordering::Relaxed);
        }
    }
}

impl Env for Supervisor {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let running = Running(Some(Arc::clone(&self.has_lost_task)));
        self.inner.spawn(Box::pin(async move {
            task.await;
            running.complete();
        }));
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn wall_micros(&self) -> u64 {
        self.inner.wall_micros()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(at)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.inner.fill_random(bytes)
    }

    fn jitter(&self) -> u64 {
        self.inner.jitter()
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.inner.spawn_blocking(work);
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(host, port)
    }
}
