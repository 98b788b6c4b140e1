//! An in-process node, backed by a table behind a mutex.

mod guard;
mod period;
mod queue;
mod readers;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::select;

use crate::backend::record::refused;
use crate::backend::record::rules::{Decision, Record, Rules};
use crate::backend::watchers::Watchers;
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};
use crate::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Code, Durability, Examination, ExtendRequest, Identity,
    Incarnation, Inspection, LockMode, MarkRequest, MemoryStatus, NamePage, Node, NodeError, NodeErrorKind,
    NodeFuture, PeriodRecord, PeriodRequest, PeriodScope, QueuePlace, RaiseRequest, RefusalReason,
    ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};
use crate::protections::Protections;

/// A node that lives in this process, so its locks are lost when the process exits.
///
/// Every operation completes on its first poll, and never fails. The time comes from the
/// environment. Expired entries are removed as new ones are added, so the table has at most about
/// twice as many entries as the peak number of locks.
pub struct MemoryNode {
    address: String,
    env: Arc<dyn Env>,
    protections: Protections,
    /// Whether the node keeps a marker. Only simulations need one, because real clients never
    /// outlive the table.
    guarded: bool,
    table: Mutex<Table>,
    watchers: Arc<Watchers<LockName, ()>>,
    /// Notifies waiters when the earlier waiter that they are watching leaves the queue.
    followers: Arc<Watchers<QueuePlace, ()>>,
}

#[derive(Debug)]
struct Table {
    server: guard::ServerState,
    /// The lock and fencing counter of each name. A record can outlive its lock, to keep the
    /// counter.
    records: HashMap<LockName, Record>,
    /// The number of records at which the obsolete ones are next removed.
    sweep_at: usize,
    queues: queue::Queues,
    periods: period::Periods,
    roster: Vec<u8>,
    readers: HashMap<LockName, Vec<readers::Reader>>,
}

/// Below this number of records nothing is swept.
const MIN_SWEEP_RECORDS: usize = 1_024;

impl MemoryNode {
    /// Creates an empty table. `address` is its display name; nodes of one quorum need different
    /// ones.
    pub fn new(address: impl Into<String>, env: Arc<dyn Env>) -> Arc<Self> {
        Self::start(address.into(), env, Default::default())
    }

    /// Creates an empty table with only the given safeguards enabled.
    #[cfg(feature = "testing")]
    pub fn with_protections(
        address: impl Into<String>,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Arc<Self> {
        Self::start(address.into(), env, protections)
    }

    /// Like [`with_protections`](MemoryNode::with_protections), but the node keeps a marker, like a
    /// server that can lose its data.
    #[cfg(feature = "testing")]
    pub fn guarded(address: impl Into<String>, env: Arc<dyn Env>, protections: Protections) -> Arc<Self> {
        Self::create(address.into(), env, protections, true)
    }

    pub(crate) fn start(address: String, env: Arc<dyn Env>, protections: Protections) -> Arc<Self> {
        Self::create(address, env, protections, false)
    }

    fn create(address: String, env: Arc<dyn Env>, protections: Protections, guarded: bool) -> Arc<Self> {
        let table = Mutex::new(Table::new(guard::ServerState::new(env.now())));
        Arc::new(Self {
            address,
            env,
            protections,
            guarded,
            table,
            watchers: Arc::default(),
            followers: Arc::default(),
        })
    }

    /// Forgets every lock, like a server without persistence that is killed and started again.
    #[cfg(feature = "testing")]
    pub fn crash_losing_memory(&self) {
        let mut table = lock(&self.table);
        *table = Table::new(table.server.after_restart(self.env.now()));
        drop(table);
        self.watchers.notify_all(());
        self.followers.notify_all(());
    }

    /// Forgets every lock, like a server after FLUSHALL. The process keeps running.
    #[cfg(feature = "testing")]
    pub fn flush(&self) {
        let mut table = lock(&self.table);
        *table = Table::new(table.server.after_flush());
        drop(table);
        self.watchers.notify_all(());
        self.followers.notify_all(());
    }

    /// Moves the node's clock by this many microseconds. This affects when its locks expire.
    #[cfg(feature = "testing")]
    pub fn step_clock(&self, micros: i64) {
        lock(&self.table).server.step_clock(micros);
    }

    /// Forgets a name's fencing counter, and nothing else.
    #[cfg(feature = "testing")]
    pub fn forget_counter(&self, name: &LockName) {
        if let Some(record) = lock(&self.table).records.get_mut(name) {
            record.counter = 0;
        }
    }

    /// Forgets who holds a name, like a server that evicts keys.
    #[cfg(feature = "testing")]
    pub fn evict(&self, name: &LockName) {
        if let Some(record) = lock(&self.table).records.get_mut(name) {
            record.owner = None;
        }
    }

    /// The number of locks, including expired ones that were not removed yet.
    #[cfg(feature = "testing")]
    pub fn len(&self) -> usize {
        lock(&self.table).records.values().filter(|record| record.owner.is_some()).count()
    }

    /// Whether there are no locks at all.
    #[cfg(feature = "testing")]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether anyone currently holds `name` on this node.
    #[cfg(feature = "testing")]
    pub fn is_held_by_anyone(&self, name: &LockName) -> bool {
        self.inspect_now(name).held
    }

    /// Calls `decide` with the lock's record while holding the mutex, and stores the new record if
    /// it returns one.
    fn change<T>(
        &self,
        name: &LockName,
        decide: impl FnOnce(&mut Table, &Rules, &Record) -> Decision<T>,
    ) -> T {
        let mut table = lock(&self.table);
        // Read the time after taking the mutex, so that a thread that had to wait does not act on
        // an outdated time.
        let now = self.node_time(&table);
        let rules = Rules { now, wall: now.as_micros(), floor: 0, protections: self.protections };

        let record = table.record(name, now);
        let (reply, new) = decide(&mut table, &rules, &record);
        if let Some(new) = new {
            table.sweep_if_due(now);
            table.records.insert(name.clone(), new);
        }
        reply
    }

    fn acquire_now(&self, request: &AcquireRequest) -> Reply {
        self.change_for(&request.name, request.owner, request.mode, |table, rules, record| {
            self.decide_acquire(table, rules, record, request)
        })
    }

    /// Decides an acquire. Checks, in this order, the deadline, the quarantine, the reader limit,
    /// the lock's own rules and the wait queue.
    fn decide_acquire(
        &self,
        table: &mut Table,
        rules: &Rules,
        record: &Record,
        request: &AcquireRequest,
    ) -> Decision<Reply> {
        if rules.is_stale(request.deadline) {
            return (refused(RefusalReason::Stale), None);
        }
        if let Some(refusal) = self.quarantine_refusal(table, rules.now) {
            return (Reply::Refused(refusal), None);
        }

        // New tokens must exceed those that the node gave out before it lost its data.
        let rules = Rules { floor: table.server.floor(), ..*rules };
        let decision = match table.refusal_if_full(request, rules.now) {
            Some(refusal) => (Reply::Refused(refusal), None),
            None => rules.acquire(record, request),
        };

        let decision = table.queues.apply(request, record, decision, rules.now);
        table.server.sign(decision)
    }

    fn extend_now(&self, request: &ExtendRequest) -> Reply {
        self.change_for(&request.name, request.owner, request.mode, |table, rules, record| {
            // Extensions are allowed during a quarantine, but not without a marker. A late request
            // is left to `rules`, which refuses it as stale.
            if self.is_unmarked(table) && !rules.is_stale(request.deadline) {
                return (refused(RefusalReason::Quarantined), None);
            }
            table.server.sign(rules.extend(record, request))
        })
    }

    fn revoke_now(&self, request: &RevokeRequest) -> Reply {
        self.change_for(&request.name, request.owner, request.mode, |table, rules, record| {
            if self.is_unmarked(table) && !rules.is_stale(request.deadline) {
                return (refused(RefusalReason::Quarantined), None);
            }
            rules.revoke(record, request)
        })
    }

    fn release_now(&self, request: &ReleaseRequest) -> Released {
        let (was_held, now) =
            self.change_for(&request.name, request.owner, request.mode, |_, rules, record| {
                let (was_held, new) = rules.release(record, request);
                ((was_held, rules.now), new)
            });
        if was_held {
            self.watchers.notify(&request.name, ());
        }

        if let Some(ticket) = request.leaving {
            self.leave_now(&QueuePlace::new(request.name.clone(), ticket));
        }

        // A wrapper around this node may still deliver a delayed request until its deadline.
        let settled = request.unsettled.is_none_or(|deadline| now > deadline);
        Released { has_left: request.leaving.is_some(), ..Released::new(was_held, settled) }
    }

    fn leave_now(&self, place: &QueuePlace) {
        self.change(&place.queue, |table, rules, _| (table.queues.leave(place, rules.now), None));
        self.followers.notify(place, ());
    }

    /// Watches a name until it may be granted in this mode.
    fn watch_for(self: Arc<Self>, name: LockName, mode: LockMode) -> NodeFuture<Watch> {
        Box::pin(async move {
            let mut watcher = self.watchers.watch(name.clone());
            let watch: Watch = Box::pin(async move {
                loop {
                    watcher.skip_earlier();
                    let Some(left) = self.blocked_for(&name, mode) else { return Ok(()) };

                    let expires = self.env.sleep_until(self.env.now().saturating_add(left));
                    let notified = std::pin::pin!(watcher.changed());
                    // The lock may have been extended or acquired again, so the loop checks it
                    // again.
                    drop(select(notified, expires).await);
                }
            });
            Ok(watch)
        })
    }

    /// How much longer the current holders block a request in this mode, or `None` if they do not
    /// block it.
    fn blocked_for(&self, name: &LockName, mode: LockMode) -> Option<Duration> {
        let inspection = self.inspect_now(name);
        let can_join_readers = mode == LockMode::Shared && !inspection.readers.is_empty();
        if !inspection.held || can_join_readers {
            return None;
        }

        inspection.remaining
    }

    /// Watches for [`Blocker::FullQueue`].
    async fn watch_full_queue(self: Arc<Self>, place: QueuePlace) -> Result<Watch, NodeError> {
        let ahead =
            self.change(&place.queue, |table, rules, _| (table.queues.overflow(&place, rules.now), None));
        let Some(ahead) = ahead else {
            // The queue has capacity again, so the watch completes at once.
            return Ok(Box::pin(std::future::ready(Ok(()))));
        };

        self.watch_blocker(Blocker::Waiter(QueuePlace::new(place.queue, ahead))).await
    }

    fn inspect_now(&self, name: &LockName) -> Inspection {
        let table = lock(&self.table);
        let now = self.node_time(&table);
        Inspection {
            waiters: table.queues.waiters(name, now),
            readers: table.reader_entries(name, now),
            ..table.record(name, now).inspection(now)
        }
    }
}

impl Table {
    fn new(server: guard::ServerState) -> Self {
        Self {
            server,
            records: HashMap::new(),
            sweep_at: MIN_SWEEP_RECORDS,
            periods: period::Periods::default(),
            roster: Vec::new(),
            queues: queue::Queues::default(),
            readers: HashMap::new(),
        }
    }

    /// The record of a lock. Its counter is 0 if the counter's retention has expired.
    fn record(&self, name: &LockName, now: Instant) -> Record {
        let record = self.records.get(name).cloned().unwrap_or_default();
        let counter = if now < record.kept { record.counter } else { 0 };
        Record { counter, ..record }
    }

    /// Removes obsolete records. This runs only when the table has doubled in size, so the
    /// amortised cost per record is constant.
    fn sweep_if_due(&mut self, now: Instant) {
        if self.records.len() < self.sweep_at {
            return;
        }

        self.records.retain(|_, record| record.holder(now).is_some() || now < record.kept);
        self.readers.retain(|_, readers| readers.iter().any(|reader| now < reader.ends));
        self.sweep_at = self.records.len().saturating_mul(2).max(MIN_SWEEP_RECORDS);
        self.records.shrink_to(self.sweep_at);
    }
}

impl Node for MemoryNode {
    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            notification: true,
            durability: Durability::None,
            descriptions: true,
            can_revoke: true,
            has_queue: true,
            can_share: true,
            has_periods: true,
            ..Abilities::default()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let mut identity = Identity::default();
            if self.guarded {
                identity.roster = Some(lock(&self.table).roster.clone());
                identity.processes = vec![lock(&self.table).server.process()];
            }

            identity.ceiling = Some(self.counter_bound());
            Ok(identity)
        })
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move { Ok(self.acquire_now(&request)) })
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        Box::pin(async move { Ok(self.extend_now(&request)) })
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            Ok(self.change_for(&request.name, request.owner, request.mode, |_, rules, record| {
                rules.raise(record, &request)
            }))
        })
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        Box::pin(async move { Ok(self.release_now(&request)) })
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        Box::pin(async move { Ok(self.revoke_now(&request)) })
    }

    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let table = lock(&self.table);
            let now = self.node_time(&table);
            let held = table.records.iter().filter(|(_, record)| record.holder(now).is_some());
            Ok(NamePage::new(held.map(|(name, _)| name.clone()).collect(), None))
        })
    }

    fn period(
        self: Arc<Self>,
        _scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(async move { Ok(lock(&self.table).periods.apply(request, &self.protections)) })
    }

    fn list_periods(self: Arc<Self>, _scope: PeriodScope) -> NodeFuture<NamePage> {
        Box::pin(async move { Ok(lock(&self.table).periods.names()) })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(async move { Ok(self.inspect_now(&name)) })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.watch_for(name, LockMode::Exclusive)
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        Box::pin(async move {
            self.leave_now(&place);
            Ok(())
        })
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        let place = match blocker {
            Blocker::Holder(name) => return self.watch(name),
            Blocker::Writer(name) => return self.watch_for(name, LockMode::Shared),
            Blocker::Waiter(place) => place,
            Blocker::FullQueue(place) => return Box::pin(self.watch_full_queue(place)),
        };

        Box::pin(async move {
            // The watch begins before the check, so that a waiter cannot leave unnoticed in
            // between.
            let mut watcher = self.followers.watch(place.clone());
            let table = lock(&self.table);
            let has_left = table.queues.has_left(&place, self.node_time(&table));
            let watch: Watch = Box::pin(async move {
                if !has_left {
                    watcher.changed().await;
                }
                Ok(())
            });
            Ok(watch)
        })
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async { Ok(Examination::new(vec![Code::InProcess.good("in this process")])) })
    }

    fn clock(&self) -> Option<ClockReading> {
        let now = self.env.now();
        let node = lock(&self.table).server.time(now);
        Some(ClockReading::new(node.as_micros(), now, now))
    }

    fn memory_status(&self) -> MemoryStatus {
        if self.guarded { lock(&self.table).server.status() } else { MemoryStatus::Unguarded }
    }

    fn incarnation(&self) -> Option<Incarnation> {
        lock(&self.table).server.incarnation()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move {
            if self.guarded {
                return Ok(self.mark_now(&request));
            }
            let detail = "a table in memory keeps no marker";
            Err(NodeError::not_applied(&self.address.as_str().into(), NodeErrorKind::Unsupported, detail))
        })
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(async move {
            let mut table = lock(&self.table);
            if table.roster == expected {
                table.roster = new;
            }
            Ok(table.roster.clone())
        })
    }
}

impl fmt::Debug for MemoryNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryNode").field("address", &self.address).finish_non_exhaustive()
    }
}
