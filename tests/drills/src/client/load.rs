//! The work of one client: leaders, held locks, free locks and a contended lock.

use std::time::{Duration, Instant};

use anyhow::Result;
use redlock::{Election, Leadership, LockGuard, Locks, LocksBuilder};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::journal::Journal;

pub(crate) const LEADERS: u32 = 12;
/// The hash tags lead to the three masters of a Cluster. So an event hits the same locks of each
/// client.
const SHARDS: [&str; 3] = ["{b}", "{c}", "{a}"];
const LONG_LOCK: &str = "{b}long";
const AWAITED_LOCK: &str = "{b}awaited";
const CONTENDED_LOCK: &str = "{b}contended";
const IDLE_LOCK: &str = "{b}idle";
/// Longer than any cell allows for the idle client's lock.
const WAKE_LIMIT: Duration = Duration::from_secs(10);
const CONTENDED_HOLD_TIME: Duration = Duration::from_millis(600);
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(4);
/// New servers on a busy machine are slow at first.
pub(crate) const SETUP_LIMIT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub(crate) struct Settings {
    /// The number of shards over which the free locks are spread.
    pub(crate) shards: usize,
    /// The number of *cautious* leaders, whose stop margin is larger than the default.
    pub(crate) cautious_leaders: usize,
    pub(crate) cautious_ttl: Duration,
    pub(crate) cautious_margin: Duration,
    pub(crate) short_locks: u32,
    pub(crate) short_ttl: Duration,
    /// The time between two calls for free locks.
    pub(crate) call_interval: Duration,
    /// Whether a new client asks for the names that the running ones hold.
    pub(crate) asks_for_held_names: bool,
    /// Whether the new client waits for all held names at once. Otherwise it tries one after the
    /// other.
    pub(crate) has_standbys: bool,
    /// Whether another process uses the same names.
    pub(crate) shares_names: bool,
}

#[derive(Clone)]
pub(crate) struct Load {
    settings: Settings,
    start: Instant,
    journal: Journal,
}

impl Load {
    pub(crate) fn new(settings: Settings) -> Self {
        let journal = Journal::default();
        if settings.shares_names {
            tokio::spawn(journal.clone().keep_sampling());
        }
        Self { settings, start: Instant::now(), journal }
    }

    /// Completes the log.
    pub(crate) fn finish(&self) {
        self.journal.finish();
        self.report("end");
        println!("ended");
    }

    /// Prints a line of the log: `SECONDS KIND [DETAIL]`.
    pub(crate) fn report(&self, entry: &str) {
        println!("{:.6} {}", self.start.elapsed().as_secs_f64(), entry.replace('\n', " "));
    }

    /// Wins all elections, and leads in the background.
    pub(crate) async fn lead(&self, clients: &[Locks]) -> Result<()> {
        let mut pace = interval(spacing(clients[0].ttl(), LEADERS));
        for (name, locks) in names("leader", LEADERS).zip(clients.iter().cycle()) {
            pace.tick().await;
            self.lead_one(locks.election(&name), name, "stopped").await?;
        }
        Ok(())
    }

    /// Starts the cautious leaders. Each of these clients gets at least one.
    pub(crate) async fn lead_cautiously(&self, clients: &[Locks]) -> Result<()> {
        let Settings { cautious_leaders, cautious_ttl, cautious_margin, .. } = self.settings;
        let count = u32::try_from(clients.len().max(cautious_leaders))?;
        let mut pace = interval(spacing(cautious_ttl, count));
        for (name, locks) in names("cautious", count).zip(clients.iter().cycle()) {
            pace.tick().await;
            let election = locks.election(&name).ttl(cautious_ttl).stop_margin(cautious_margin);
            self.lead_one(election, name, "cautious-stopped").await?;
        }
        Ok(())
    }

    async fn lead_one(&self, election: Election, name: String, stop_entry: &'static str) -> Result<()> {
        let leadership = election.wait_at_most(SETUP_LIMIT).campaign().await?;
        self.record_leader(&name, &leadership);

        let load = self.clone();
        tokio::spawn(async move {
            let reason = leadership.stop_requested().await;
            load.report(&format!("{stop_entry} {name} {reason:?}"));
        });
        Ok(())
    }

    /// Takes the long lock and the short ones, and holds them in the background.
    pub(crate) async fn hold(&self, locks: &Locks) -> Result<()> {
        self.hold_one(locks, LONG_LOCK.to_owned(), locks.max_ttl()).await?;

        let mut pace = interval(spacing(self.settings.short_ttl, self.settings.short_locks));
        let mut tasks = Vec::new();
        for name in names("short", self.settings.short_locks) {
            pace.tick().await;
            let load = self.clone();
            let locks = locks.clone();
            tasks.push(tokio::spawn(
                async move { load.hold_one(&locks, name, load.settings.short_ttl).await },
            ));
        }

        for task in tasks {
            task.await??;
        }
        Ok(())
    }

    async fn hold_one(&self, locks: &Locks, name: String, ttl: Duration) -> Result<()> {
        let guard = locks.lock(&name).ttl(ttl).wait_at_most(SETUP_LIMIT).acquire().await?;
        self.record_holder(&name, &guard);

        let load = self.clone();
        tokio::spawn(async move {
            let reason = guard.lost().await;
            load.report(&format!("lost {name} {reason:?}"));
        });
        Ok(())
    }

    /// Holds a lock for which the rival waits. It is never renewed, so no renewal can tell its
    /// holder of a loss in time.
    pub(crate) async fn hold_against(&self, locks: &Locks, rival: &Locks) -> Result<()> {
        let lock = locks.lock(AWAITED_LOCK).ttl(locks.max_ttl()).renew_at_most(Duration::from_millis(1));
        let guard = lock.wait_at_most(SETUP_LIMIT).acquire().await?;
        self.record_holder(AWAITED_LOCK, &guard);

        let load = self.clone();
        let awaited = rival.lock(AWAITED_LOCK).wait_at_most(locks.max_ttl());
        tokio::spawn(async move {
            while guard.is_valid() {
                if let Ok(second) = awaited.acquire().await {
                    return load.record_holder(AWAITED_LOCK, &second);
                }
                sleep(RETRY_INTERVAL).await;
            }
        });
        Ok(())
    }

    /// Starts calls at a fixed pace, however long the earlier ones take.
    pub(crate) async fn take_free_locks(self, locks: Locks) {
        let mut pace = interval(self.settings.call_interval);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for (number, shard) in SHARDS.into_iter().take(self.settings.shards).cycle().enumerate() {
            pace.tick().await;
            let load = self.clone();
            let locks = locks.clone();
            tokio::spawn(async move {
                if let Err(error) = load.take_free_lock(&locks, shard, number).await {
                    load.report(&format!("failed {error}"));
                }
            });
        }
    }

    async fn take_free_lock(&self, locks: &Locks, shard: &str, number: usize) -> Result<()> {
        self.report(&format!("called {shard}"));
        let start = Instant::now();
        let Some(guard) = locks.lock(format!("{shard}free{number}")).try_acquire().await? else {
            anyhow::bail!("a free lock was refused as held");
        };
        let acquire_time = start.elapsed();
        self.report(&format!("granted {shard}"));

        let start = Instant::now();
        guard.release().await?;
        self.report(&format!("cycle {}", (acquire_time + start.elapsed()).as_secs_f64()));
        Ok(())
    }

    /// Holds the contended lock before the other process asks for it, so that a handover does not
    /// depend on luck.
    pub(crate) async fn take_first_turn(&self, locks: &Locks) -> Result<()> {
        let guard = locks.lock(CONTENDED_LOCK).wait_at_most(SETUP_LIMIT).acquire().await?;
        self.record_holder(CONTENDED_LOCK, &guard);
        Ok(())
    }

    pub(crate) async fn contend(self, locks: Locks) {
        let lock = locks.lock(CONTENDED_LOCK).ttl(self.settings.short_ttl).wait_at_most(WAIT_LIMIT);
        loop {
            match lock.acquire().await {
                Ok(guard) => {
                    self.record_holder(CONTENDED_LOCK, &guard);
                    self.report("turn");
                    sleep(CONTENDED_HOLD_TIME).await;
                }
                Err(error) => self.report(&format!("failed {error}")),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Takes one free lock with a client that has lived through the event.
    pub(crate) async fn resume(self, locks: Locks, number: usize) {
        self.report("resuming");
        self.take_first_lock(&locks, &format!("{{b}}resumed{number}")).await;
        self.report("resumed");
    }

    /// Takes one lock with the client that stays idle throughout the event, so that it knows the
    /// old store.
    pub(crate) async fn use_once(&self, idle: &Locks) -> Result<()> {
        let guard = idle.lock(IDLE_LOCK).wait_at_most(SETUP_LIMIT).acquire().await?;
        Ok(guard.release().await?)
    }

    /// Takes that client's next lock. Only its periodic checks can have told it of the event.
    pub(crate) async fn wake(&self, idle: &Locks) {
        self.report("waking");
        if timeout(WAKE_LIMIT, self.take_first_lock(idle, IDLE_LOCK)).await.is_ok() {
            self.report("woken");
        }
    }

    async fn take_first_lock(&self, locks: &Locks, name: &str) {
        while let Err(error) = locks.lock(name).acquire().await {
            self.report(&format!("failed {error}"));
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Starts a new `Locks`, which knows nothing of the time before the event. The first one asks
    /// for every held name.
    pub(crate) async fn join(self, builder: LocksBuilder, number: usize) {
        self.report("joining");
        let builder = builder.wait_at_most(WAIT_LIMIT);
        let locks = loop {
            match builder.clone().build().await {
                Ok(locks) => break locks,
                Err(error) => self.report(&format!("failed {error}")),
            }
            sleep(RETRY_INTERVAL).await;
        };

        if number == 0 && self.settings.asks_for_held_names {
            self.ask_for_held_names(&locks);
        }

        self.take_first_lock(&locks, &format!("{{b}}first{number}")).await;
        self.report("joined");
    }

    fn ask_for_held_names(&self, locks: &Locks) {
        if self.settings.has_standbys {
            self.start_standbys(locks);
        } else {
            tokio::spawn(self.clone().try_held_names(locks.clone()));
        }
    }

    fn held_locks(&self) -> impl Iterator<Item = String> + use<> {
        names("short", self.settings.short_locks).chain([LONG_LOCK.to_owned()])
    }

    async fn try_held_names(self, locks: Locks) {
        for name in self.held_locks() {
            if let Ok(Some(guard)) = locks.lock(&name).try_acquire().await {
                self.record_holder(&name, &guard);
            }
            sleep(RETRY_INTERVAL).await;
        }

        for name in names("leader", LEADERS) {
            if let Ok(Some(leadership)) = locks.election(&name).try_campaign().await {
                self.record_leader(&name, &leadership);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn start_standbys(&self, locks: &Locks) {
        for name in self.held_locks() {
            tokio::spawn(self.clone().wait_for_lock(locks.clone(), name));
        }
        for name in names("leader", LEADERS) {
            tokio::spawn(self.clone().wait_for_leadership(locks.clone(), name));
        }
    }

    async fn wait_for_lock(self, locks: Locks, name: String) {
        if let Ok(guard) = locks.lock(&name).acquire().await {
            self.record_holder(&name, &guard);
        }
    }

    async fn wait_for_leadership(self, locks: Locks, name: String) {
        if let Ok(leadership) = locks.election(&name).wait_at_most(WAIT_LIMIT).campaign().await {
            self.record_leader(&name, &leadership);
        }
    }

    /// Waits for one held lock and one leadership on each shard, however long that takes.
    pub(crate) fn take_over(&self, locks: &Locks) {
        let count = SHARDS.len() as u32;
        for name in names("short", count) {
            tokio::spawn(self.clone().take_over_lock(locks.clone(), name));
        }
        for name in names("leader", count) {
            tokio::spawn(self.clone().take_over_leadership(locks.clone(), name));
        }
    }

    async fn take_over_lock(self, locks: Locks, name: String) {
        while let Err(error) = self.hold_one(&locks, name.clone(), self.settings.short_ttl).await {
            self.report(&format!("failed {error}"));
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn take_over_leadership(self, locks: Locks, name: String) {
        while let Err(error) = self.lead_one(locks.election(&name), name.clone(), "stopped").await {
            self.report(&format!("failed {error}"));
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn record_holder(&self, name: &str, guard: &LockGuard) {
        let held = guard.held();
        self.journal.add(name, guard.fencing_token(), move || held.is_valid());
    }

    pub(crate) fn record_leader(&self, name: &str, leadership: &Leadership) {
        let term = leadership.term();
        self.journal.add(name, Some(leadership.epoch()), move || term.is_valid());
    }
}

pub(crate) fn names(kind: &'static str, count: u32) -> impl Iterator<Item = String> {
    (0..count).zip(SHARDS.into_iter().cycle()).map(move |(number, shard)| format!("{shard}{kind}{number}"))
}

/// Spreads locks evenly over their renewal interval. The losses then hardly depend on the moment of
/// the event.
pub(crate) fn spacing(ttl: Duration, count: u32) -> Duration {
    ttl / 3 / count
}
