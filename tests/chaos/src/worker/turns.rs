//! The loop of a worker's task: acquire, hold and release.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use redlock::node::LockMode;
use redlock::{FencingToken, Held, Lock, LockGuard, Locks};

use super::control::Control;
use super::hold::Holding;
use super::options::{Habit, Options, name_of};
use super::update::update;
use crate::history::{ClientEvent, HoldId, Journal, own_lock};
use crate::resource::ResourceClient;

/// The time limit for an acquire after the faults.
const CALM_TIMEOUT: Duration = Duration::from_secs(60);

/// The time between two checks of a holder for the end of its hold.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Turns {
    client: usize,
    names: usize,
    habit: Habit,
    /// Makes elements unique among the processes of a client.
    process: u32,
    locks: Locks,
    journal: Journal,
    resource: Option<ResourceClient>,
    control: Control,
    rng: StdRng,
    /// The next hold id of this process.
    next_hold: Arc<AtomicU64>,
}

/// How a task asks for a lock.
enum Attempt {
    /// Waits with the lock's own timeout.
    Wait(Duration),
    Try,
    /// Drops the acquire's future after this time.
    CancelAfter(Duration),
}

/// How long a task keeps a lock.
enum HoldLength {
    Fixed(Duration),
    PercentOfTtl(u32),
    /// To the end of its validity, without renewal.
    Unrenewed,
}

/// The wait between the read and the write of an update.
#[derive(Clone, Copy)]
struct Pause {
    time: Duration,
    /// Whether the holder checks its lock before the write.
    /// Otherwise a paused holder writes after its validity.
    checks_lock: bool,
}

impl Turns {
    /// Creates the loop of one task.
    pub(super) fn new(
        options: &Options,
        task: u64,
        next_hold: Arc<AtomicU64>,
        locks: Locks,
        journal: Journal,
        resource: Option<ResourceClient>,
        control: Control,
    ) -> Self {
        let &Options { client, names, habit, seed, .. } = options;
        let rng = StdRng::seed_from_u64(seed.wrapping_add(500_009 * task));
        let process = std::process::id();
        Self { client, names, habit, process, locks, journal, resource, control, rng, next_hold }
    }

    /// Takes turns until the faults have ended, and then acquires every lock once.
    pub(super) async fn run(mut self) -> io::Result<()> {
        while !self.control.is_calm() {
            self.turn().await?;
            self.sleep_up_to(Duration::from_millis(20)).await;
        }

        for number in 0..self.names {
            if let Some(holding) = self.wait_for(&name_of(number)).await? {
                holding.end(true).await?;
            }
        }
        Ok(())
    }

    /// Acquires the uncontested lock repeatedly, and once more after the faults.
    /// A long wait for it shows that the nodes grant nothing.
    pub(super) async fn run_uncontested(mut self) -> io::Result<()> {
        let name = own_lock(self.client);
        loop {
            let is_last = self.control.is_calm();
            if let Some(holding) = self.wait_for(&name).await? {
                self.sleep_up_to(Duration::from_millis(50)).await;
                holding.end(true).await?;
            }
            if is_last {
                return Ok(());
            }

            self.sleep_up_to(Duration::from_millis(500)).await;
        }
    }

    async fn turn(&mut self) -> io::Result<()> {
        let name = name_of(self.rng.random_range(0..self.names.max(1)));
        let (attempt, length) = match self.habit {
            Habit::Mixed => (self.draw_attempt(), self.draw_length()),
            Habit::Careless | Habit::Leads => {
                (Attempt::Wait(CALM_TIMEOUT), HoldLength::Fixed(Duration::ZERO))
            }
        };

        let mut lock = self.locks.lock(&name);
        if matches!(length, HoldLength::Unrenewed) {
            lock = lock.renew_at_most(Duration::from_nanos(1));
        }

        let mode = self.draw_mode();
        let Some(holding) = self.acquire(&name, lock, mode, attempt).await? else { return Ok(()) };
        let began = Instant::now();

        if mode == LockMode::Exclusive
            && let Some(pause) = self.draw_update(&length, holding.held().ttl().get())
        {
            self.update(&holding, pause)?;
        }

        let until = match length {
            HoldLength::Fixed(time) => Some(began + time),
            HoldLength::PercentOfTtl(percent) => Some(began + holding.held().ttl().get() * percent / 100),
            HoldLength::Unrenewed => None,
        };
        self.hold_until(holding.held(), until).await;

        let releases_explicitly = self.rng.random_bool(0.8);
        holding.end(releases_explicitly).await
    }

    /// Waits until this time, the loss of the lock or the end of the faults, whichever comes first.
    async fn hold_until(&self, held: &Held, until: Option<Instant>) {
        while held.is_valid() && !self.control.is_calm() {
            let left = until.map_or(CHECK_INTERVAL, |until| until.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                return;
            }

            tokio::time::sleep(left.min(CHECK_INTERVAL)).await;
        }
    }

    /// Acquires a lock exclusively, with a long timeout.
    async fn wait_for(&mut self, name: &str) -> io::Result<Option<Holding>> {
        let lock = self.locks.lock(name);
        self.acquire(name, lock, LockMode::Exclusive, Attempt::Wait(CALM_TIMEOUT)).await
    }

    async fn acquire(
        &mut self,
        name: &str,
        lock: Lock,
        mode: LockMode,
        attempt: Attempt,
    ) -> io::Result<Option<Holding>> {
        let hold: HoldId = self.next_hold.fetch_add(1, Ordering::Relaxed);
        let shared = mode == LockMode::Shared;
        let lock = if shared { lock.shared() } else { lock };
        self.journal.note(ClientEvent::Wants { hold, name: name.to_owned(), shared })?;

        match make_attempt(lock, attempt).await {
            Ok(guard) => Holding::begin(hold, guard, &self.journal),
            Err(why) => {
                self.journal.note(ClientEvent::GaveUp { hold, why })?;
                Ok(None)
            }
        }
    }

    fn update(&mut self, holding: &Holding, pause: Pause) -> io::Result<()> {
        let Some(resource) = &mut self.resource else { return Ok(()) };
        let element = format!("{}-{}-{}", self.client, self.process, holding.hold);
        let held = holding.held();
        let token = held.fencing_token().map(FencingToken::get);

        let (fenced, unfenced) = update(resource, &held.name().to_string(), token, &element, || {
            // Blocks the thread, as real work does. Other threads watch the hold.
            thread::sleep(pause.time);
            !pause.checks_lock || held.is_valid()
        });
        self.journal.note(ClientEvent::Added { hold: holding.hold, element, fenced, unfenced })
    }

    /// A quarter of the turns only read, if the nodes have shared locks.
    fn draw_mode(&mut self) -> LockMode {
        let may_read =
            self.habit == Habit::Mixed && self.locks.nodes().iter().all(|node| node.abilities().can_share);
        if !may_read {
            return LockMode::Exclusive;
        }

        if self.rng.random_ratio(1, 4) { LockMode::Shared } else { LockMode::Exclusive }
    }

    fn draw_attempt(&mut self) -> Attempt {
        match self.rng.random_range(0..10) {
            0..6 => Attempt::Wait(self.draw_millis(200, 3000)),
            6..8 => Attempt::Try,
            _ => Attempt::CancelAfter(self.draw_millis(0, 200)),
        }
    }

    /// Most holds are short, because a lock can fail only when it changes hands.
    fn draw_length(&mut self) -> HoldLength {
        match self.rng.random_range(0..80) {
            0 => HoldLength::PercentOfTtl(self.rng.random_range(50..200)),
            1 => HoldLength::Unrenewed,
            _ => HoldLength::Fixed(self.draw_millis(0, 80)),
        }
    }

    /// Decides whether a hold updates the resource. An update fills its hold, so a pause of the
    /// holder falls between the read and the write.
    fn draw_update(&mut self, length: &HoldLength, ttl: Duration) -> Option<Pause> {
        if matches!(self.habit, Habit::Careless | Habit::Leads) {
            return Some(Pause { time: ttl * 2, checks_lock: false });
        }

        let updates = self.rng.random_bool(0.9);
        if !updates {
            return None;
        }

        let time = match *length {
            HoldLength::Fixed(time) => time,
            HoldLength::PercentOfTtl(percent) => ttl * percent / 100,
            HoldLength::Unrenewed => ttl * 5 / 4,
        };
        Some(Pause { time, checks_lock: self.rng.random_bool(0.1) })
    }

    fn draw_millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(from..to))
    }

    /// Sleeps for a random time.
    async fn sleep_up_to(&mut self, longest: Duration) {
        tokio::time::sleep(longest.mul_f64(self.rng.random())).await;
    }
}

/// Returns the guard, or the reason for the history.
async fn make_attempt(lock: Lock, attempt: Attempt) -> Result<LockGuard, String> {
    match attempt {
        Attempt::Wait(timeout) => {
            lock.wait_at_most(timeout).acquire().await.map_err(|error| error.to_string())
        }
        Attempt::Try => match lock.try_acquire().await {
            Ok(guard) => guard.ok_or_else(|| "somebody else has it".to_owned()),
            Err(error) => Err(error.to_string()),
        },
        Attempt::CancelAfter(timeout) => match tokio::time::timeout(timeout, lock.acquire()).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("dropped".to_owned()),
        },
    }
}
