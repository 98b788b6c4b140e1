//! A client of a simulation, with its clock, its pauses and its crash.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::BoxFuture;

use super::VirtualEnv;
use super::executor::{Executor, Sleep};
use super::skewed_node::SkewedNode;
use crate::env::{Env, RandomError};
use crate::id::Instant;
use crate::node::Node;

/// The error of a client's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClientClock {
    /// The rate error in parts per million. With 5,000 the clock gains 5 ms a second. At least
    /// -900,000.
    pub rate_ppm: i32,
    /// How far the clock is ahead at the start of the simulation.
    pub offset: Duration,
}

const MILLION: i128 = 1_000_000;

impl ClientClock {
    /// A clock with this rate error in parts per million, which starts at the true time.
    pub fn with_rate(rate_ppm: i32) -> Self {
        Self { rate_ppm, offset: Duration::ZERO }
    }

    fn rate(self) -> i128 {
        MILLION + i128::from(self.rate_ppm.max(-900_000))
    }

    pub(super) fn start(self) -> Instant {
        VirtualEnv::START.saturating_add(self.offset)
    }

    /// The clock's reading at a given true time.
    pub(super) fn local(self, at: Instant) -> Instant {
        let passed = i128::from(at.as_nanos()) - i128::from(VirtualEnv::START.as_nanos());
        instant(i128::from(self.start().as_nanos()) + (passed * self.rate()).div_euclid(MILLION))
    }

    /// The first true time at which the clock shows `local`.
    pub(super) fn true_time(self, local: Instant) -> Instant {
        let passed = i128::from(local.as_nanos()) - i128::from(self.start().as_nanos());
        let rate = self.rate();
        let nanos = passed * MILLION;
        instant(i128::from(VirtualEnv::START.as_nanos()) + (nanos + rate - 1).div_euclid(rate))
    }
}

/// A clock that can be stopped.
#[derive(Debug)]
pub(super) struct StoppableClock {
    clock: ClientClock,
    /// The periods in which the clock stood still, in true time. They are in order and do not
    /// overlap.
    stops: Vec<(Instant, Instant)>,
}

impl StoppableClock {
    pub(super) fn new(clock: ClientClock) -> Self {
        Self { clock, stops: Vec::new() }
    }

    /// Stops the clock from `now` until `until`. If it is stopped already, the later end counts.
    /// `now` must never go backwards.
    pub(super) fn stop(&mut self, now: Instant, until: Instant) {
        match self.stops.last_mut() {
            Some((_, end)) if now <= *end => *end = until.max(*end),
            _ => self.stops.push((now, until.max(now))),
        }
    }

    /// The clock's reading at a given true time.
    pub(super) fn local(&self, at: Instant) -> Instant {
        let stood = self.stops.iter().map(|&(from, until)| at.min(until).saturating_since(from)).sum();
        self.clock.local(at.saturating_sub(stood))
    }

    /// The first true time at which the clock shows `local`.
    pub(super) fn true_time(&self, local: Instant) -> Instant {
        let mut at = self.clock.true_time(local);
        for &(from, until) in &self.stops {
            if at > from {
                at = at.saturating_add(until.saturating_since(from));
            }
        }
        at
    }
}

fn instant(nanos: i128) -> Instant {
    Instant::from_nanos(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX))
}

/// The environment of one client: a process that can be paused and killed.
///
/// Pauses and crashes affect the tasks of the client, but not code that the main future of the test
/// polls itself. Use [`ClientEnv::run`] to run code inside the client.
pub struct ClientEnv {
    executor: Arc<Executor>,
    number: usize,
}

impl ClientEnv {
    pub(super) fn new(executor: Arc<Executor>, clock: ClientClock) -> Arc<Self> {
        let number = executor.add_client(clock);
        Arc::new(Self { executor, number })
    }

    /// Runs `future` as a task of this client. Returns its result once it has ended, or `None` if
    /// the client crashed. Dropping the returned future does not stop the task.
    pub fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let (sender, receiver) = oneshot::channel();
        self.spawn(Box::pin(async move {
            // The caller may have dropped the receiver.
            let _ = sender.send(future.await);
        }));
        Box::pin(async { receiver.await.ok() })
    }

    /// Pauses all tasks of the client until the true time `at`. Its clock and timers continue.
    /// Replaces a current pause. With the largest [`Instant`] the pause lasts until
    /// [`ClientEnv::resume`].
    pub fn pause_until(&self, at: Instant) {
        self.executor.pause(self.number, at);
    }

    /// Stops the clock of the client until the true time `at`, whether the client is paused or not.
    /// Extends a current stop.
    ///
    /// Together with a pause of the same length, this simulates a sleeping machine whose clock does
    /// not count suspend time (`CLOCK_MONOTONIC` on Linux). The library uses a clock that does
    /// count it, and a test shows why. To simulate a sleep with that clock, use only a pause.
    pub fn stop_clock_until(&self, at: Instant) {
        self.executor.stop_clock(self.number, at);
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.executor.resume(self.number);
    }

    /// Whether it is paused.
    pub fn is_paused(&self) -> bool {
        self.executor.is_paused(self.number)
    }

    /// Drops all tasks of the client, including any that it spawns later.
    pub fn crash(&self) {
        self.executor.crash(self.number);
    }

    /// The reading of the client's clock at a given true time.
    pub fn local(&self, at: Instant) -> Instant {
        self.executor.with_clock(self.number, |clock| clock.local(at))
    }

    /// The first true time at which the client's clock shows `local`.
    pub fn true_time(&self, local: Instant) -> Instant {
        self.executor.with_clock(self.number, |clock| clock.true_time(local))
    }

    /// Returns `node`, which uses the true clock, as this client sees it. Deadlines are translated
    /// from the client's clock, as a backend does for a remote server.
    pub fn reach(&self, node: Arc<dyn Node>) -> Arc<dyn Node> {
        Arc::new(SkewedNode::new(node, Arc::clone(&self.executor), self.number))
    }
}

impl Env for ClientEnv {
    fn now(&self) -> Instant {
        self.executor.now(Some(self.number))
    }

    fn wall_micros(&self) -> u64 {
        self.now().as_nanos() / 1_000
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(Sleep::new(&self.executor, Some(self.number), at))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.executor.fill_random(bytes);
        Ok(())
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.executor.spawn(Some(self.number), task);
    }
}

impl fmt::Debug for ClientEnv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientEnv").field("number", &self.number).finish_non_exhaustive()
    }
}
