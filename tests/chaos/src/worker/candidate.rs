//! The candidate of a worker. It campaigns continually, and records its terms and its work.
//!
//! A term is recorded as a hold of the election's name. Work within a valid term is [`Holds`]. Work after the term is
//! [`Works`], which is a violation unless the process got no CPU time.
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

const STEP: Duration = Duration::from_millis(10);

/// The time that the work needs to stop. This far exceeds the tolerance for scheduling delays.
const TAIL: Duration = Duration::from_millis(300);

/// Campaigns until the faults have ended, and then leads once more.
pub(super) struct Candidate {
    wish: Wish,
    random: StdRng,
}

/// The term that a candidate wants next.
#[derive(Debug, Clone, Copy, Default)]
struct Wanted {
    hold: HoldId,
    /// Whether the campaign began after the faults.
    in_calm: bool,
}

impl Candidate {
    pub(super) fn new(
        locks: &Locks,
        seed: u64,
        next: Arc<AtomicU64>,
        journal: Journal,
        control: Control,
    ) -> Self {
        let random = StdRng::seed_from_u64(seed.wrapping_add(700_001));
        let (election, wanted, watches) = (locks.election(ELECTION), Arc::default(), Arc::default());
        Self { wish: Wish { election, journal, control, next, wanted, watches }, random }
    }

    pub(super) async fn stand(mut self) -> io::Result<()> {
        let wish = self.wish.clone();
        wish.anew();
        let end = wish.election.run(|term| self.work(term)).await;
        // Records the end of the last campaign, which won no term.
        let why = end.as_ref().err().map_or_else(|| "has led".to_owned(), ToString::to_string);
        wish.note(ClientEvent::GaveUp { hold: wish.wanted().hold, why });
        // Every leadership has ended.
        let watches = mem::take(&mut *locked(&wish.watches));
        for watch in watches {
            watch.join().map_err(|_| io::Error::other("a thread that watches a term has panicked"))??;
        }
        end.map(drop).map_err(io::Error::other)
    }

    fn work(&mut self, term: Term) -> impl Future<Output = ControlFlow<()>> + use<> {
        let (control, wish) = (self.wish.control.clone(), self.wish.clone());
        let is_last = wish.wanted().in_calm;
        let ttl = term.valid_until().saturating_since(term.since());
        let (is_deaf, steps_down) = (self.random.random_bool(0.5), self.random.random_bool(0.5));
        // Work that ignores the stop signal must last long enough to meet a partition of more than one TTL.
        let longest = if is_deaf { ttl * 3 } else { ttl };
        let length = if is_last { Duration::ZERO } else { longest.mul_f64(self.random.random()) };
        async move {
            let Some(active) = ActiveTerm::begin(term, wish) else { return ControlFlow::Continue(()) };
            let over = |since: Instant, limit| since.elapsed() >= limit || control.is_calm();
            let began = Instant::now();
            let mut told = None;
            while !over(began, length) && told.is_none_or(|told| is_deaf || !over(told, TAIL)) {
                active.goes_on();
                let stop = async {
                    // After the stop signal, each wait for it would complete at once.
                    if told.is_some() {
                        std::future::pending().await
                    } else {
                        active.term.stop_requested().await
                    }
                };
                tokio::select! {
                    _ = stop => told = Some(Instant::now()),
                    () = tokio::time::sleep(STEP) => {}
                }
            }
            if steps_down && !is_last {
                active.wish.election.set_eligible(false);
                let told = Instant::now();
                while !over(told, TAIL) {
                    active.goes_on();
                    tokio::time::sleep(STEP).await;
                }
            }
            if is_last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
}

/// The state that a candidate shares with the work of its terms.
#[derive(Clone)]
struct Wish {
    election: Election,
    journal: Journal,
    control: Control,
    /// The next hold id of this process.
    next: Arc<AtomicU64>,
    wanted: Arc<Mutex<Wanted>>,
    watches: Arc<Mutex<Vec<JoinHandle<io::Result<()>>>>>,
}

impl Wish {
    fn wanted(&self) -> Wanted {
        *locked(&self.wanted)
    }

    fn anew(&self) {
        let hold = self.next.fetch_add(1, Ordering::Relaxed);
        *locked(&self.wanted) = Wanted { hold, in_calm: self.control.is_calm() };
        self.note(ClientEvent::Wants { hold, name: ELECTION.to_owned(), shared: false });
    }

    fn note(&self, what: ClientEvent) {
        written(self.journal.note(what));
    }
}

/// A term, until its work has returned or was dropped.
struct ActiveTerm {
    term: Term,
    hold: HoldId,
    wish: Wish,
}

impl ActiveTerm {
    /// Records the start of a term at the first poll of its work. Returns `None` if the term is already over.
    fn begin(term: Term, wish: Wish) -> Option<Self> {
        let hold = wish.wanted().hold;
        // A term that is valid now has been valid since its start.
        if term.remaining().is_zero() {
            return None;
        }
        let (token, valid_until) = (Some(term.epoch().get()), term.valid_until().as_nanos());
        written(wish.journal.note_at(term.since(), ClientEvent::Acquired { hold, token, valid_until }));
        let (watched, notes) = (term.clone(), wish.journal.clone());
        let watch = move || match block_on(watched.lost()) {
            // The leader has resigned.
            None => Ok(()),
            Some(why) => {
                let valid_until = watched.valid_until().as_nanos();
                notes.note(ClientEvent::Lost { hold, why: format!("{why:?}"), valid_until })
            }
        };
        let watch = written(thread::Builder::new().name("term".to_owned()).spawn(watch));
        locked(&wish.watches).push(watch);
        Some(Self { term, hold, wish })
    }

    fn goes_on(&self) {
        // The clock is read before the check. A validity has no gaps, so a valid term was also valid at that time.
        let (now, hold) = (redlock::Instant::now(), self.hold);
        let valid_until = self.term.valid_until().as_nanos();
        let leads = !self.term.remaining().is_zero();
        let what = if leads { ClientEvent::Holds { hold, valid_until } } else { ClientEvent::Works { hold } };
        written(self.wish.journal.note_at(now, what));
    }
}

impl Drop for ActiveTerm {
    fn drop(&mut self) {
        let hold = self.hold;
        self.wish.note(ClientEvent::Releases { hold });
        self.wish.note(ClientEvent::Released { hold, outcome: "its work has ended".to_owned() });
        // The candidate may campaign again after it has resigned this term.
        self.wish.election.set_eligible(true);
        self.wish.anew();
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A failed write is fatal, because an incomplete history could get a wrong verdict.
fn written<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| {
        eprintln!("a worker cannot write down what it does: {error}");
        process::exit(1)
    })
}
