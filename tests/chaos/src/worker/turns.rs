//! The loop of a worker's task: acquire, hold and release.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use redlock::node::LockMode;
use redlock::{FencingToken, Lock, LockGuard, Locks};

use super::control::Control;
use super::hold::Holding;
use super::options::{Habit, Options, name_of};
use super::update::update;
use crate::history::{ClientEvent, HoldId, Journal, own_lock};
use crate::resource::ResourceClient;

/// The time limit for an acquire after the faults.
const CALM_LIMIT: Duration = Duration::from_secs(60);

/// The time between two checks of a holder for the end of its hold.
const STEP: Duration = Duration::from_millis(10);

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
    random: StdRng,
    /// The next hold id of this process.
    next: Arc<AtomicU64>,
}

enum Way {
    Waits(Duration),
    Tries,
    Drops(Duration),
}

enum Span {
    For(Duration),
    /// A percentage of the TTL.
    Ttls(u32),
    /// To the end of its validity, without renewal.
    Unrenewed,
}

/// The wait between the read and the write of an update.
#[derive(Clone, Copy)]
struct Pause {
    time: Duration,
    /// Whether the holder checks its lock before the write. Otherwise a paused holder writes after its validity.
    looks: bool,
}

impl Turns {
    /// Creates the loop of one task.
    pub(super) fn new(
        options: &Options,
        task: u64,
        next: Arc<AtomicU64>,
        locks: Locks,
        journal: Journal,
        resource: Option<ResourceClient>,
        control: Control,
    ) -> Self {
        let &Options { client, names, habit, seed, .. } = options;
        let random = StdRng::seed_from_u64(seed.wrapping_add(500_009 * task));
        let process = std::process::id();
        Self { client, names, habit, process, locks, journal, resource, control, random, next }
    }

    /// Takes turns until the faults have ended, and then acquires every lock once.
    pub(super) async fn take(mut self) -> io::Result<()> {
        while !self.control.is_calm() {
            self.turn().await?;
            self.pause(Duration::from_millis(20)).await;
        }
        for number in 0..self.names {
            let lock = self.locks.lock(name_of(number));
            if let Some(holding) =
                self.acquire(&name_of(number), lock, LockMode::Exclusive, Way::Waits(CALM_LIMIT)).await?
            {
                holding.end(true).await?;
            }
        }
        Ok(())
    }

    /// Acquires the uncontested lock repeatedly, and once more after the faults. A long wait for it shows that the
    /// nodes grant nothing.
    pub(super) async fn take_own(mut self) -> io::Result<()> {
        let name = own_lock(self.client);
        loop {
            let is_last = self.control.is_calm();
            let lock = self.locks.lock(&name);
            if let Some(holding) =
                self.acquire(&name, lock, LockMode::Exclusive, Way::Waits(CALM_LIMIT)).await?
            {
                self.pause(Duration::from_millis(50)).await;
                holding.end(true).await?;
            }
            if is_last {
                return Ok(());
            }
            self.pause(Duration::from_millis(500)).await;
        }
    }

    async fn turn(&mut self) -> io::Result<()> {
        let name = name_of(self.random.random_range(0..self.names.max(1)));
        let (way, span) = match self.habit {
            Habit::Mixed => (self.way(), self.span()),
            Habit::Careless | Habit::Leads => (Way::Waits(CALM_LIMIT), Span::For(Duration::ZERO)),
        };
        let lock = self.locks.lock(&name);
        let lock =
            if matches!(span, Span::Unrenewed) { lock.renew_at_most(Duration::from_nanos(1)) } else { lock };
        let mode = self.mode();
        let Some(holding) = self.acquire(&name, lock, mode, way).await? else { return Ok(()) };
        let began = Instant::now();
        if mode == LockMode::Exclusive
            && let Some(pause) = self.update_now(&span, holding.held().ttl().get())
        {
            self.update(&holding, pause)?;
        }
        let until = match span {
            Span::For(time) => Some(began + time),
            Span::Ttls(hundredths) => Some(began + holding.held().ttl().get() * hundredths / 100),
            Span::Unrenewed => None,
        };
        while holding.held().is_valid()
            && until.is_none_or(|until| Instant::now() < until)
            && !self.control.is_calm()
        {
            let left = until.map_or(STEP, |until| until.saturating_duration_since(Instant::now()));
            tokio::time::sleep(left.min(STEP)).await;
        }
        holding.end(self.random.random_bool(0.8)).await
    }

    async fn acquire(
        &mut self,
        name: &str,
        lock: Lock,
        mode: LockMode,
        way: Way,
    ) -> io::Result<Option<Holding>> {
        let hold: HoldId = self.next.fetch_add(1, Ordering::Relaxed);
        let shared = mode == LockMode::Shared;
        let lock = if shared { lock.shared() } else { lock };
        self.journal.note(ClientEvent::Wants { hold, name: name.to_owned(), shared })?;
        match ask(lock, way).await {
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
            !pause.looks || held.is_valid()
        });
        self.journal.note(ClientEvent::Added { hold: holding.hold, element, fenced, unfenced })
    }

    /// A quarter of the turns only read, if the nodes have shared locks.
    fn mode(&mut self) -> LockMode {
        let may_read = self.habit == Habit::Mixed && self.locks.nodes().iter().all(|node| node.can_share());
        if may_read && self.random.random_ratio(1, 4) { LockMode::Shared } else { LockMode::Exclusive }
    }

    fn way(&mut self) -> Way {
        match self.random.random_range(0..10) {
            0..6 => Way::Waits(self.millis(200, 3000)),
            6..8 => Way::Tries,
            _ => Way::Drops(self.millis(0, 200)),
        }
    }

    /// Most holds are short, because a lock can fail only when it changes hands.
    fn span(&mut self) -> Span {
        match self.random.random_range(0..80) {
            0 => Span::Ttls(self.random.random_range(50..200)),
            1 => Span::Unrenewed,
            _ => Span::For(self.millis(0, 80)),
        }
    }

    /// Decides whether a hold updates the resource. An update fills its hold, so a pause of the holder falls
    /// between the read and the write.
    fn update_now(&mut self, span: &Span, ttl: Duration) -> Option<Pause> {
        match self.habit {
            Habit::Careless | Habit::Leads => Some(Pause { time: ttl * 2, looks: false }),
            Habit::Mixed => self.random.random_bool(0.9).then(|| {
                let time = match span {
                    Span::For(time) => *time,
                    Span::Ttls(hundredths) => ttl * *hundredths / 100,
                    Span::Unrenewed => ttl * 5 / 4,
                };
                Pause { time, looks: self.random.random_bool(0.1) }
            }),
        }
    }

    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(self.random.random_range(from..to))
    }

    /// Sleeps for a random time.
    async fn pause(&mut self, up_to: Duration) {
        tokio::time::sleep(up_to.mul_f64(self.random.random())).await;
    }
}

async fn ask(lock: Lock, way: Way) -> Result<LockGuard, String> {
    match way {
        Way::Waits(limit) => lock.wait_at_most(limit).acquire().await.map_err(|error| error.to_string()),
        Way::Tries => match lock.try_acquire().await {
            Ok(guard) => guard.ok_or_else(|| "somebody else has it".to_owned()),
            Err(error) => Err(error.to_string()),
        },
        Way::Drops(limit) => match tokio::time::timeout(limit, lock.acquire()).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("dropped".to_owned()),
        },
    }
}
