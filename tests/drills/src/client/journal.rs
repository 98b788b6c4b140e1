//! Logs the token of each guard, and the time in which it was valid. The runner checks the logs
//! of all processes for two holders.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redlock::FencingToken;
use tokio::time::sleep;

/// A shorter overlap with another process can go unnoticed.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

struct Hold {
    name: String,
    token: Option<FencingToken>,
    from: Duration,
    until: Duration,
    is_valid: Box<dyn Fn() -> bool + Send>,
}

impl Hold {
    fn print(&self) {
        let token = self.token.map_or("none".to_owned(), |token| token.to_string());
        println!("held {} {token} {} {}", self.name, self.from.as_nanos(), self.until.as_nanos());
    }
}

/// The clock is always read before a guard is asked. So a stall of this process cannot lengthen a
/// hold.
#[derive(Clone, Default)]
pub(crate) struct Journal(Arc<Mutex<Vec<Hold>>>);

impl Journal {
    /// Samples the guards regularly. That is needed only if another process uses the same names.
    pub(crate) async fn keep_sampling(self) {
        loop {
            sleep(SAMPLE_INTERVAL).await;
            self.sample();
        }
    }

    pub(crate) fn add(
        &self,
        name: &str,
        token: Option<FencingToken>,
        is_valid: impl Fn() -> bool + Send + 'static,
    ) {
        let now = monotonic_time();
        if is_valid() {
            self.holds().push(Hold {
                name: name.to_owned(),
                token,
                from: now,
                until: now,
                is_valid: Box::new(is_valid),
            });
        }

        // An earlier guard that is still valid now overlaps with the new one, however briefly.
        self.sample();
    }

    /// Logs the holds that have not ended yet.
    pub(crate) fn finish(&self) {
        self.sample();
        self.holds().drain(..).for_each(|hold| hold.print());
    }

    fn sample(&self) {
        let now = monotonic_time();
        let mut holds = self.holds();

        for ended in holds.extract_if(.., |hold| !(hold.is_valid)()) {
            ended.print();
        }
        for hold in holds.iter_mut() {
            hold.until = now;
        }
    }

    fn holds(&self) -> MutexGuard<'_, Vec<Hold>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unlike an `Instant`, this time can be compared between processes.
pub(crate) fn monotonic_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_nanos(time.tv_nsec.unsigned_abs())
}
