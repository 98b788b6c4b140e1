//! Measures how late a busy machine wakes a thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Measures the scheduling delay of this process, for tests of exact times.
pub struct Lateness {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Duration>,
}

impl Lateness {
    /// Begins to measure, on a thread that does nothing but sleep.
    pub fn start() -> Self {
        const TICK: Duration = Duration::from_millis(2);
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let mut worst = Duration::ZERO;
            while !stopped.load(Ordering::SeqCst) {
                let started = Instant::now();
                thread::sleep(TICK);
                worst = worst.max(started.elapsed().saturating_sub(TICK));
            }
            worst
        });
        Self { stop, thread }
    }

    /// The time to allow for one thread to wake another. It is short unless the machine was starved
    /// meanwhile.
    pub fn allowance(self) -> Duration {
        self.stop.store(true, Ordering::SeqCst);
        Duration::from_millis(100) + 2 * self.thread.join().unwrap()
    }
}
