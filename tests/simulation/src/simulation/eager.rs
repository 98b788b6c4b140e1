//! A network that can reply before the sender's call returns.
//!
//! A real I/O thread does so when the sending thread loses its CPU. The simulation has one thread,
//! so the network's tasks begin inside that call instead.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use redlock::Instant;
use redlock::env::{Env, RandomError};

/// An environment that polls each new task once inside `spawn`.
#[derive(Debug)]
pub(crate) struct EagerEnv(pub(crate) Arc<dyn Env>);

impl Env for EagerEnv {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn wall_micros(&self) -> u64 {
        self.0.wall_micros()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.0.sleep_until(at)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.0.fill_random(bytes)
    }

    fn spawn(&self, mut task: BoxFuture<'static, ()>) {
        if (&mut task).now_or_never().is_none() {
            self.0.spawn(task);
        }
    }
}
