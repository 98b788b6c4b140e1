//! Timers that count suspend time, on a thread of their own.
//!
//! The timers of an async runtime stop while the machine is suspended, and need a free worker
//! thread. These do not. On Linux the thread blocks on a `timerfd` with `CLOCK_BOOTTIME`. On other
//! systems it checks the clock every 50 ms.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Once};
use std::task::{Context, Poll, Waker};

use super::real::start_thread;
use super::{MutexGuard, Process, clock, lock};
use crate::id::Instant;

/// Called with the reason if the system refuses to set a timer.
pub(crate) type TimerFailed = fn(&dyn fmt::Display);

/// The timer thread. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Timer {
    state: Arc<TimerState>,
}

#[derive(Debug)]
struct TimerState {
    process: Process,
    alarm: Alarm,
    queue: Mutex<Queue>,
    failed: TimerFailed,
    report_once: Once,
}

#[derive(Debug, Default)]
struct Queue {
    /// The pending sleeps by deadline. The number distinguishes sleeps with the same deadline.
    sleepers: BTreeMap<(Instant, u64), Waker>,
    next: u64,
    /// When the alarm will ring. This may be too early, for a sleep that was dropped, but never too
    /// late.
    armed: Option<Instant>,
    stopped: bool,
}

impl Queue {
    /// Removes the sleeps whose deadline is at or before `now`.
    fn take_due(&mut self, now: Instant) -> BTreeMap<(Instant, u64), Waker> {
        let after_now = now.saturating_add(std::time::Duration::from_nanos(1));
        let later = self.sleepers.split_off(&(after_now, 0));
        std::mem::replace(&mut self.sleepers, later)
    }

    /// Draws the number of a new sleep.
    fn next_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

impl Timer {
    pub(super) fn start(failed: TimerFailed) -> io::Result<Self> {
        let process = Process::current();
        let alarm = Alarm::new()?;
        let state = Arc::new(TimerState {
            process,
            alarm,
            queue: Mutex::default(),
            failed,
            report_once: Once::new(),
        });

        let thread = Arc::clone(&state);
        start_thread("redlock-timer", move || thread.run())?;
        Ok(Self { state })
    }

    pub(super) fn sleep_until(&self, at: Instant) -> Sleep {
        Sleep { state: Arc::clone(&self.state), at, key: None, waker: None }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // A forked child shares the alarm with its parent.
        if self.state.process.is_forked() {
            return;
        }

        // An alarm in the past wakes the thread at once.
        self.state.lock().stopped = true;
        self.state.report(self.state.alarm.set(Instant::from_nanos(1)));
    }
}

impl TimerState {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    /// Wakes the due sleeps after each alarm, until the timer is dropped.
    fn run(&self) {
        loop {
            self.alarm.wait();
            let mut queue = self.lock();
            if queue.stopped {
                return;
            }

            let due = queue.take_due(clock::now());
            queue.armed = None;
            self.arm_and_unlock(queue);

            // A caller's waker that panics must not stop the timers of all locks.
            for waker in due.into_values() {
                drop(std::panic::catch_unwind(|| waker.wake()));
            }
        }
    }

    /// Sets the alarm for the earliest sleep, unless it will ring early enough anyway.
    fn arm_and_unlock(&self, mut queue: MutexGuard<'_, Queue>) {
        let Some((&(first, _), _)) = queue.sleepers.first_key_value() else { return };
        if queue.armed.is_some_and(|armed| armed <= first) {
            return;
        }

        queue.armed = Some(first);
        let result = self.alarm.set(first);
        drop(queue);

        self.report(result);
    }

    /// Reports the first failure to set the alarm. That logs, so do not hold the mutex.
    fn report(&self, result: io::Result<()>) {
        if let Err(error) = result {
            self.report_once.call_once(|| (self.failed)(&error));
        }
    }
}

/// A pending sleep. Dropping it cancels it.
#[derive(Debug)]
pub(super) struct Sleep {
    state: Arc<TimerState>,
    at: Instant,
    key: Option<u64>,
    /// The waker that the timer thread will call.
    waker: Option<Waker>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let now = clock::now();
        if now >= this.at {
            return Poll::Ready(());
        }

        // The timer is already in the queue with this waker, so the lock is not needed.
        if this.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            return Poll::Pending;
        }

        if this.state.process.is_forked() {
            // A forked child has no timer thread. It also shares the alarm with its parent, so it
            // must not change it.
            std::thread::sleep(this.at.saturating_since(now));
            return Poll::Ready(());
        }

        // Cloning or dropping a waker runs the executor's code, so do neither under the mutex.
        let waker = context.waker().clone();
        this.waker = Some(waker.clone());

        let mut queue = this.state.lock();
        let number = *this.key.get_or_insert_with(|| queue.next_number());
        let replaced = queue.sleepers.insert((this.at, number), waker);
        this.state.arm_and_unlock(queue);

        drop(replaced);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let Some(number) = self.key else { return };

        // The waker is dropped outside of the mutex.
        let waker = self.state.lock().sleepers.remove(&(self.at, number));
        drop(waker);
    }
}

#[cfg(target_os = "linux")]
mod alarm {
    use std::io;
    use std::os::fd::OwnedFd;

    use rustix::io::Errno;
    use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

    use crate::id::Instant;

    #[derive(Debug)]
    pub(super) struct Alarm {
        timer: OwnedFd,
    }

    /// Names the call unless it failed for a shortage, which callers may detect by the error's
    /// code.
    fn name_refused_call(error: Errno) -> io::Error {
        if matches!(error, Errno::MFILE | Errno::NFILE | Errno::NOMEM) {
            return error.into();
        }

        io::Error::new(error.kind(), format!("timerfd_create with CLOCK_BOOTTIME: {error}"))
    }

    impl Alarm {
        pub(super) fn new() -> io::Result<Self> {
            let timer = rustix::time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)
                .map_err(name_refused_call)?;
            Ok(Self { timer })
        }

        /// Rings at `at`, or immediately if that has passed. Replaces the previous setting.
        pub(super) fn set(&self, at: Instant) -> io::Result<()> {
            // Zero would switch the alarm off.
            let nanos = at.as_nanos().max(1);
            let value = Timespec {
                tv_sec: i64::try_from(nanos / 1_000_000_000).unwrap_or(i64::MAX),
                tv_nsec: i64::try_from(nanos % 1_000_000_000).unwrap_or(0),
            };

            let spec = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
            rustix::time::timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &spec)?;
            Ok(())
        }

        /// Blocks until the alarm rings.
        pub(super) fn wait(&self) {
            let mut count = [0; 8];
            // After an interruption the caller checks the clock, as after an alarm.
            let _ = rustix::io::read(&self.timer, &mut count);
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod alarm {
    use std::io;
    use std::sync::{Condvar, Mutex, PoisonError};
    use std::time::Duration;

    use super::clock;
    use crate::env::lock_unchecked;
    use crate::id::Instant;

    #[derive(Debug)]
    pub(super) struct Alarm {
        at: Mutex<Option<Instant>>,
        changed: Condvar,
    }

    impl Alarm {
        /// The longest wait between two clock reads. The wait itself may not count suspend time.
        const POLL_INTERVAL: Duration = Duration::from_millis(50);

        /// This implementation cannot fail.
        pub(super) fn new() -> io::Result<Self> {
            Ok(Self { at: Mutex::new(None), changed: Condvar::new() })
        }

        pub(super) fn set(&self, at: Instant) -> io::Result<()> {
            *lock_unchecked(&self.at) = Some(at);
            self.changed.notify_one();
            Ok(())
        }

        pub(super) fn wait(&self) {
            let mut at = lock_unchecked(&self.at);
            loop {
                let left = at.map(|at| at.saturating_since(clock::now()));
                at = match left {
                    Some(Duration::ZERO) => {
                        *at = None;
                        return;
                    }
                    Some(left) => {
                        let slice = left.min(Self::POLL_INTERVAL);
                        self.changed.wait_timeout(at, slice).unwrap_or_else(PoisonError::into_inner).0
                    }
                    None => self.changed.wait(at).unwrap_or_else(PoisonError::into_inner),
                };
            }
        }
    }
}

use alarm::Alarm;

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant as StdInstant};

    use futures::executor::block_on;
    use futures::stream::FuturesUnordered;
    use futures::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn sleepers_wake_before_later_ones_and_not_early() {
        let timer = Timer::start(|_| ()).unwrap();
        let start = clock::now();
        let sleep = |ms| {
            let at = start.saturating_add(Duration::from_millis(ms));
            timer.sleep_until(at).map(move |()| assert!(clock::now() >= at))
        };
        let mut sleeps: FuturesUnordered<_> = [3_600_000, 30, 10, 20].map(sleep).into_iter().collect();
        assert_eq!(block_on(sleeps.by_ref().take(3).count()), 3);
        assert!(sleeps.next().now_or_never().is_none());
    }

    #[test]
    fn a_dropped_sleep_leaves_no_sleeper_behind() {
        let timer = Timer::start(|_| ()).unwrap();
        let far = clock::now().saturating_add(Duration::from_secs(3600));
        let mut sleep = timer.sleep_until(far);
        assert!((&mut sleep).now_or_never().is_none());
        assert_eq!(timer.state.lock().sleepers.len(), 1);
        drop(sleep);
        assert!(timer.state.lock().sleepers.is_empty());
    }

    #[test]
    fn the_timer_thread_ends_with_the_timer() {
        let timer = Timer::start(|_| ()).unwrap();
        let state = Arc::downgrade(&timer.state);
        drop(timer);
        let start = StdInstant::now();
        while state.strong_count() > 0 {
            assert!(start.elapsed() < Duration::from_secs(10), "the thread is still there");
            std::thread::yield_now();
        }
    }

    #[test]
    fn forked_child_leaves_the_alarm_of_its_parent_alone() {
        let timer = Timer::start(|_| ()).unwrap();
        let inherited = Timer { state: Arc::clone(&timer.state) };

        Process::as_child(|| {
            let sleep = inherited.sleep_until(clock::now() + Duration::from_millis(10));
            assert!(sleep.now_or_never().is_some());
            drop(inherited);
        });
        assert!(!timer.state.lock().stopped);
    }
}
