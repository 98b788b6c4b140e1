//! The candidate of a worker. It campaigns continually, and records its terms and its work.
//!
//! A term is recorded as a hold of the election's name. Work within a valid term is [`Holds`].
//! Work after the term is [`Works`], which is a violation unless the process got no CPU time.
//!
//! [`Holds`]: ClientEvent::Holds
//! [`Works`]: ClientEvent::Works

use std::ops::ControlFlow;
use std::process;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, mem};

use futures::executor::block_on;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use redlock::{Election, Locks, Term};

use super::control::Control;
use crate::history::{ClientEvent, ELECTION, HoldId, Journal};

/// The time between two records of the work.
const WORK_INTERVAL: Duration = Duration::from_millis(10);

/// The time that the work needs to stop. This far exceeds the tolerance for scheduling delays.
const STOP_TIME: Duration = Duration::from_millis(300);

/// Campaigns until the faults have ended, and then leads once more.
pub(super) struct Candidate {
    state: SharedState,
    rng: StdRng,
}

/// The term that a candidate wants next.
#[derive(Debug, Clone, Copy, Default)]
struct Campaign {
    hold: HoldId,
    /// Whether the campaign began after the faults.
    is_after_faults: bool,
}

/// The random choices for the work of one term.
#[derive(Clone, Copy)]
struct WorkPlan {
    length: Duration,
    ignores_stop: bool,
    steps_down: bool,
    /// Whether the candidate retires after this term.
    is_last: bool,
}

impl Candidate {
    pub(super) fn new(
        locks: &Locks,
        seed: u64,
        next_hold: Arc<AtomicU64>,
        journal: Journal,
        control: Control,
    ) -> Self {
        let rng = StdRng::seed_from_u64(seed.wrapping_add(700_001));
        let state = SharedState {
            election: locks.election(ELECTION),
            journal,
            control,
            next_hold,
            campaign: Arc::default(),
            watchers: Arc::default(),
        };
        Self { state, rng }
    }

    pub(super) async fn run(mut self) -> io::Result<()> {
        let state = self.state.clone();
        state.begin_campaign();
        let result = state.election.run(|term| self.work(term)).await;

        // Records the end of the last campaign, which won no term.
        let why = match &result {
            Ok(_) => "has led".to_owned(),
            Err(error) => error.to_string(),
        };
        state.record(ClientEvent::GaveUp { hold: state.campaign().hold, why });

        // Every leadership has ended.
        let watchers = mem::take(&mut *locked(&state.watchers));
        for watcher in watchers {
            watcher.join().map_err(|_| io::Error::other("a thread that watches a term has panicked"))??;
        }

        result.map(drop).map_err(io::Error::other)
    }

    fn work(&mut self, term: Term) -> impl Future<Output = ControlFlow<()>> + use<> {
        let state = self.state.clone();
        let plan = self.draw_plan(&term);

        async move {
            let Some(active) = ActiveTerm::begin(term, state) else { return ControlFlow::Continue(()) };

            active.work(plan).await;
            if plan.is_last {
                return ControlFlow::Break(());
            }

            if plan.steps_down {
                active.step_down().await;
            }

            ControlFlow::Continue(())
        }
    }

    fn draw_plan(&mut self, term: &Term) -> WorkPlan {
        let is_last = self.state.campaign().is_after_faults;
        let ttl = term.valid_until().saturating_since(term.acquired_at());
        let ignores_stop = self.rng.random_bool(0.5);
        let steps_down = self.rng.random_bool(0.5);

        // Work that ignores the stop signal must last long enough to meet a partition of more than
        // one TTL.
        let longest = if ignores_stop { ttl * 3 } else { ttl };
        let length = if is_last { Duration::ZERO } else { longest.mul_f64(self.rng.random()) };

        WorkPlan { length, ignores_stop, steps_down, is_last }
    }
}

/// The state that a candidate shares with the work of its terms.
#[derive(Clone)]
struct SharedState {
    election: Election,
    journal: Journal,
    control: Control,
    /// The next hold id of this process.
    next_hold: Arc<AtomicU64>,
    campaign: Arc<Mutex<Campaign>>,
    watchers: Arc<Mutex<Vec<JoinHandle<io::Result<()>>>>>,
}

impl SharedState {
    fn campaign(&self) -> Campaign {
        *locked(&self.campaign)
    }

    fn begin_campaign(&self) {
        let hold = self.next_hold.fetch_add(1, Ordering::Relaxed);
        *locked(&self.campaign) = Campaign { hold, is_after_faults: self.control.is_calm() };
        self.record(ClientEvent::Wants { hold, name: ELECTION.to_owned(), shared: false });
    }

    fn record(&self, event: ClientEvent) {
        or_exit(self.journal.note(event));
    }
}

/// A term, until its work has returned or was dropped.
struct ActiveTerm {
    term: Term,
    hold: HoldId,
    state: SharedState,
}

impl ActiveTerm {
    /// Records the start of a term at the first poll of its work. Returns `None` if the term is
    /// already over.
    fn begin(term: Term, state: SharedState) -> Option<Self> {
        let hold = state.campaign().hold;

        // A term that is valid now has been valid since its start.
        if term.remaining().is_zero() {
            return None;
        }

        let token = Some(term.epoch().get());
        let valid_until = term.valid_until().as_nanos();
        or_exit(
            state.journal.note_at(term.acquired_at(), ClientEvent::Acquired { hold, token, valid_until }),
        );

        let watcher = thread::Builder::new().name("term".to_owned()).spawn({
            let term = term.clone();
            let journal = state.journal.clone();
            move || record_loss(hold, &term, &journal)
        });
        let watcher = or_exit(watcher);
        locked(&state.watchers).push(watcher);

        Some(Self { term, hold, state })
    }

    /// Works for the planned time, or until shortly after the stop signal if the plan obeys it.
    async fn work(&self, plan: WorkPlan) {
        let began = Instant::now();
        let mut stop_requested_at = None;

        while !self.is_time_up(began, plan.length) {
            if !plan.ignores_stop && stop_requested_at.is_some_and(|at| self.is_time_up(at, STOP_TIME)) {
                return;
            }

            self.record_work();

            // After the stop signal, each wait for it would complete at once.
            let awaits_signal = stop_requested_at.is_none();
            tokio::select! {
                _ = self.term.stop_requested(), if awaits_signal => stop_requested_at = Some(Instant::now()),
                () = tokio::time::sleep(WORK_INTERVAL) => {}
            }
        }
    }

    /// Withdraws from the election, and works on for a moment. The term must last until that work
    /// has ended.
    async fn step_down(&self) {
        self.state.election.set_eligible(false);

        let began = Instant::now();
        while !self.is_time_up(began, STOP_TIME) {
            self.record_work();
            tokio::time::sleep(WORK_INTERVAL).await;
        }
    }

    /// The end of the faults cuts all work short.
    fn is_time_up(&self, since: Instant, length: Duration) -> bool {
        since.elapsed() >= length || self.state.control.is_calm()
    }

    fn record_work(&self) {
        // The clock is read before the check.
        // A validity has no gaps, so a valid term was also valid at that time.
        let now = redlock::Instant::now();
        let hold = self.hold;
        let valid_until = self.term.valid_until().as_nanos();
        let is_leading = !self.term.remaining().is_zero();

        let event =
            if is_leading { ClientEvent::Holds { hold, valid_until } } else { ClientEvent::Works { hold } };
        or_exit(self.state.journal.note_at(now, event));
    }
}

impl Drop for ActiveTerm {
    fn drop(&mut self) {
        let hold = self.hold;
        self.state.record(ClientEvent::Releases { hold });
        self.state.record(ClientEvent::Released { hold, outcome: "its work has ended".to_owned() });

        // The candidate may campaign again after it has resigned this term.
        self.state.election.set_eligible(true);
        self.state.begin_campaign();
    }
}

/// Waits for the end of a term, and records it unless the leader has resigned.
pub(super) fn record_loss(hold: HoldId, term: &Term, journal: &Journal) -> io::Result<()> {
    let Some(reason) = block_on(term.lost()) else { return Ok(()) };

    let valid_until = term.valid_until().as_nanos();
    journal.note(ClientEvent::Lost { hold, why: format!("{reason:?}"), valid_until })
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A failed write is fatal, because an incomplete history could get a wrong verdict.
fn or_exit<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        eprintln!("a worker cannot write down what it does: {error}");
        process::exit(1)
    })
}
