//! The wait queue with dead waiters, and with far more waiters than it stores.

use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::Locks;

use super::client::{Order, Way};
use super::{Crowd, Stage};
use crate::Result;
use crate::lines::Asked;

/// The time that waiters get to join the queue and to refresh their entries.
const SETTLE: Duration = Duration::from_secs(1);

impl Stage<'_> {
    /// Describes both measurements.
    pub(super) fn extremes(&self) -> Result<String> {
        let locks = block_on(Locks::builder().nodes(self.urls.clone()).build())?;
        Ok(format!("{} {}", self.killed_waiters(&locks)?, self.flood(&locks)?))
    }

    fn killed_waiters(&self, locks: &Locks) -> Result<String> {
        let count = self.effort.processes.iter().copied().max().unwrap_or(2);
        let lock = locks.lock("killed");
        let guard = block_on(lock.acquire())?;
        let mut crowd = Crowd::start(Way::Queue, count.into(), &self.urls)?;
        crowd.send_all(&Order::Acquire { name: "killed".into() })?;
        std::thread::sleep(SETTLE);
        crowd.0.iter_mut().try_for_each(Asked::kill)?;
        block_on(guard.release())?;
        let released = Instant::now();
        drop(block_on(lock.acquire())?);
        Ok(format!(
            "After {count} waiters were killed, the free lock was idle for {:.1?}.",
            released.elapsed()
        ))
    }

    fn flood(&self, locks: &Locks) -> Result<String> {
        let count = self.effort.flood;
        let mut crowd = Crowd::start(Way::Queue, count.into(), &self.urls)?;
        let bystander = block_on(locks.lock("bystander").ttl(Duration::from_secs(3)).acquire())?;
        let guard = block_on(locks.lock("flood").acquire())?;
        let counter = self.reset_counter()?;
        crowd.send_all(&Order::Together { name: "flood".into(), tasks: 1, counter })?;
        std::thread::sleep(SETTLE * u32::from(count) / 100);
        let released = Instant::now();
        let was_held = guard.is_valid();
        drop(guard);
        crowd.accounts()?;
        let took = released.elapsed();
        self.check_counter(count.into())?;
        let lost = usize::from(!was_held) + usize::from(!bystander.is_valid());
        Ok(format!(
            "{count} waiting processes were served in {took:.1?}, and {lost} of 2 held locks were lost meanwhile."
        ))
    }
}
