//! An environment whose clocks a test can move, and whose timers it can delay.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use redlock::Instant;
use redlock::env::{Env, RandomError};
use redlock::testing::real_env;

#[derive(Debug)]
pub struct MovedEnv {
    real: Arc<dyn Env>,
    ahead: AtomicU64,
    wall: AtomicI64,
    timer_delay: AtomicU64,
    stopped_at: OnceLock<Instant>,
    spawned: AtomicU64,
}

impl MovedEnv {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            real: real_env().unwrap(),
            ahead: AtomicU64::new(0),
            wall: AtomicI64::new(0),
            timer_delay: AtomicU64::new(0),
            stopped_at: OnceLock::new(),
            spawned: AtomicU64::new(0),
        })
    }

    /// Advances both clocks.
    pub fn pass(&self, time: Duration) {
        self.skip(time);
        self.set_wall(i64::try_from(time.as_micros()).unwrap());
    }

    /// Advances only the monotonic clock.
    pub fn skip(&self, time: Duration) {
        self.ahead.fetch_add(u64::try_from(time.as_nanos()).unwrap(), Ordering::SeqCst);
    }

    /// Delays the timers that are armed from now on.
    pub fn delay_timers(&self, delay: Duration) {
        self.timer_delay.store(u64::try_from(delay.as_nanos()).unwrap(), Ordering::SeqCst);
    }

    /// The clock shows this time from now on.
    pub fn stop_at(&self, time: Instant) {
        self.stopped_at.set(time).unwrap();
    }

    /// Steps the wall clock by this many microseconds.
    pub fn set_wall(&self, micros: i64) {
        self.wall.fetch_add(micros, Ordering::SeqCst);
    }

    /// The number of tasks that were started.
    pub fn spawned(&self) -> u64 {
        self.spawned.load(Ordering::SeqCst)
    }

    fn ahead(&self) -> Duration {
        Duration::from_nanos(self.ahead.load(Ordering::SeqCst))
    }
}

impl Env for MovedEnv {
    fn now(&self) -> Instant {
        self.stopped_at.get().copied().unwrap_or_else(|| self.real.now().saturating_add(self.ahead()))
    }

    fn wall_micros(&self) -> u64 {
        self.real.wall_micros().saturating_add_signed(self.wall.load(Ordering::SeqCst))
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        let delay = Duration::from_nanos(self.timer_delay.load(Ordering::SeqCst));
        self.real.sleep_until(at.saturating_sub(self.ahead()).saturating_add(delay))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.real.fill_random(bytes)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.spawned.fetch_add(1, Ordering::SeqCst);
        self.real.spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.real.spawn_blocking(work);
    }
}
