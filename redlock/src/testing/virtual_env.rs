//! A deterministic environment on virtual time. It uses one thread and never waits, and runs with
//! the same seed are identical.
//!
//! The main future and all spawned tasks are polled in the order in which they were woken. If none
//! can continue, time jumps to the next timer. A simulation can contain several clients, each with
//! its own clock. Each client can be paused, like a stopped process, and crashed.

mod client;
mod executor;
mod skewed_node;
#[cfg(test)]
mod tests;

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::env::{Env, RandomError};
use crate::id::Instant;
use crate::telemetry::log;
use executor::{Executor, Sleep};

pub use client::{ClientClock, ClientEnv};

/// A simulation, with its executor, virtual time and random numbers. Dropping it drops all of its
/// tasks.
pub struct VirtualEnv {
    executor: Arc<Executor>,
}

impl VirtualEnv {
    /// The true time at which every simulation starts. It is not zero, to reveal mistakes that
    /// involve the origin of the clock.
    pub const START: Instant = Instant::from_nanos(1_000_000 * 1_000_000_000);

    /// Creates a simulation whose random numbers are determined by `seed`.
    pub fn new(seed: u64) -> Self {
        log::never_queue_on_this_thread();
        Self { executor: Executor::new(seed) }
    }

    /// The environment outside of all clients, with the true time and without pauses. Use it for
    /// nodes, networks and the test itself.
    pub fn env(&self) -> Arc<dyn Env> {
        Arc::new(World { executor: Arc::clone(&self.executor) })
    }

    /// Creates a client with this clock.
    pub fn client(&self, clock: ClientClock) -> Arc<ClientEnv> {
        ClientEnv::new(Arc::clone(&self.executor), clock)
    }

    /// The true time.
    pub fn now(&self) -> Instant {
        self.executor.now(None)
    }

    /// Completes after `duration` of true time.
    pub fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(Sleep::new(&self.executor, None, self.now().saturating_add(duration)))
    }

    /// Advances the true time by `duration`, and runs everything that happens meanwhile.
    pub fn advance(&self, duration: Duration) {
        self.block_on(self.sleep(duration));
    }

    /// A random number of the simulation, determined by its seed.
    pub fn random(&self) -> u64 {
        self.executor.random()
    }

    /// The number of spawned tasks that have not ended, including those of paused clients.
    pub fn tasks(&self) -> usize {
        self.executor.tasks()
    }

    /// Runs `future` and all spawned tasks until `future` is done. Unfinished tasks continue with
    /// the next call.
    ///
    /// # Panics
    /// If nothing can continue any more, if tasks wake each other forever without time passing, or
    /// if it is called recursively.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.executor.block_on(pin!(future))
    }
}

impl Drop for VirtualEnv {
    fn drop(&mut self) {
        self.executor.close();
    }
}

impl fmt::Debug for VirtualEnv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualEnv").field("now", &self.now()).finish_non_exhaustive()
    }
}

struct World {
    executor: Arc<Executor>,
}

impl Env for World {
    fn now(&self) -> Instant {
        self.executor.now(None)
    }

    fn wall_micros(&self) -> u64 {
        self.now().as_nanos() / 1_000
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(Sleep::new(&self.executor, None, at))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.executor.fill_random(bytes);
        Ok(())
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.executor.spawn(None, task);
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("now", &self.now()).finish_non_exhaustive()
    }
}
