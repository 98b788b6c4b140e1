//! A backend that uses a directory as its node, for locks between the processes of one machine.
//!
//! Each lock is a small text file, which is read and changed under flock(2). Its times are those of
//! `CLOCK_BOOTTIME`, which all users of the directory share, so TTLs and deadlines are exact. These
//! rules hold:
//!
//! * If a holder is killed (`kill -9`), its lock stays held until the TTL has passed. A kill during
//!   a write leaves either the old or the new record, so any other content was not written by this
//!   library. Such a file is never mistaken for a free lock, and causes an error that names it.
//! * A takeover delay or a long step keeps a lock for longer, but not beyond a reboot.
//! * After a reboot all locks are free, since their holders are gone. Fencing tokens continue from
//!   where they were, even after a power failure and with a wrong wall clock. To achieve that, one
//!   number is synced to disk in advance, about once per minute of use. Locking never waits for the
//!   disk.
//! * Files of unused locks are removed as new ones are created, each after its fencing retention.
//!   Files of released locks are removed earlier if the file system is nearly full. Tokens keep
//!   increasing in both cases.
//! * All users of a directory must have the same clock. Known network file systems are rejected, as
//!   is a process whose time namespace differs from that of the directory's current users, unless
//!   both have the same offsets. A process that cannot read its own offsets is rejected once
//!   another has recorded some. Containers of one machine share its clock, whatever boot id they
//!   show. But while no process uses the directory, a different boot id looks like a reboot. That
//!   frees the locks that were left to expire, and moves the fencing tokens about a minute ahead.
//! * Removing, replacing or moving the directory frees its locks. A holder notices at its next
//!   renewal. Fencing tokens then restart from the clock, so they are higher than the earlier ones
//!   unless the clock was set back, or changing boot ids had moved them ahead of it. With the
//!   restart guard, a client that had the old directory open stops acquiring locks for
//!   `maxExpiration`.
//!
//! Choose a directory that nobody clears. `/run` and `/run/lock` are only emptied by a boot, when
//! no holder is left. systemd removes a user's files in `/dev/shm` and `/run/user` when they log
//! out, and `PrivateTmp` or `DynamicUser` gives a service its own `/tmp` and `/var/tmp`. Such
//! directories are refused while the restart guard is on. systemd-tmpfiles does not remove old
//! files while a process uses the directory.
//!
//! A directory in memory loses its period records with each boot, so
//! [`once_per`](crate::Lock::once_per) is refused there. The same goes for any directory below
//! `/run`, unless it is on a volume from a disk.
//!
//! On Linux, waiters are woken through inotify(7). Where that is unavailable, they poll.
//!
//! Files inherit the permissions of the directory. If the node creates the directory, only the
//! current user can access it. To share it among several users, create it beforehand with a common
//! group: `install -d -m 2770 -g GROUP /run/lock/orders`. Files created by root are given to the
//! directory's owner. Symbolic links in the directory are refused.
//!
//! Each held lock and each period record needs a block and an inode. While no process uses the
//! directory, systemd may remove its old files: by default after 10 days in `/tmp`, and after 30
//! days in `/var/tmp`. Distributions may change these defaults.
//!
//! # On macOS
//! * **A reboot frees all locks.** The directory stores the id of the boot
//!   (`kern.bootsessionuuid`).
//! * **Network file systems are refused:** every mount that is not local, FUSE, and shared folders
//!   of virtual machines.
//! * **Names must differ in more than case** on a case-insensitive volume, which is the default.
//!   Otherwise, using the second name fails with an error.
//! * **Removing unused files is slower,** because each pass has to list the directory from the
//!   start, up to the files that it checks.

mod carry;
mod clock_folder;
mod config;
mod cursor;
mod directory;
mod failure;
mod file_system;
mod folder;
#[cfg(fuzzing)]
pub mod fuzz;
mod location;
mod machine;
mod name;
#[cfg(target_os = "linux")]
mod notify;
mod number_file;
mod open;
mod period;
mod record;
mod root;
mod sweep;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;

pub use config::FileConfig;

use crate::backend::fault::Fault;
use crate::backend::marker::quarantine::Quarantine;
use crate::backend::record::rules::{Decision, Record, Rules};
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::watchers::Watchers;
use crate::env::Env;
use crate::id::{Instant, LockName};
#[cfg(target_os = "linux")]
use crate::node::Watch;
use crate::node::{
    Abilities, AcquireRequest, ClockReading, Durability, Examination, ExtendRequest, GuardGap, Identity,
    Incarnation, Inspection, LateRequests, NamePage, Node, NodeError, NodeErrorKind, NodeFuture, PeriodLoss,
    PeriodRecord, PeriodRequest, PeriodScope, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest,
};
use crate::protections::Protections;
use carry::carried;
use directory::{Clocks, LEAD, OpenDirectory};
use failure::{Result, cannot};
use name::Key;
use open::LazyDirectory;
use root::Root;
use table::Found;

/// A directory as a node. See the [module](self).
pub struct FileNode {
    address: Arc<str>,
    prefix: String,
    timeout: Duration,
    env: Arc<dyn Env>,
    protections: Protections,
    guard_gap: Option<GuardGap>,
    is_cleared_at_boot: bool,
    opening: Arc<LazyDirectory>,
    /// Mutexes that make the requests for one name run one at a time, in the order in which they
    /// started.
    turns: Vec<tokio::sync::Mutex<()>>,
    watchers: Arc<Watchers<LockName, ()>>,
    #[cfg(target_os = "linux")]
    notifier: std::sync::Mutex<Option<notify::Notifier>>,
}

impl std::fmt::Debug for FileNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileNode").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The number of mutexes in `turns`. Names are assigned to them by hash.
const TURNS: usize = 64;
/// The initial pause before retrying a file that another process has locked.
const FIRST_PAUSE: Duration = Duration::from_micros(50);
/// The maximum pause between retries. The pause doubles until it reaches this value.
const MAX_PAUSE: Duration = Duration::from_millis(5);
/// The minimum timeout of a request without a deadline.
const MIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of one attempt on a file.
enum Attempt<T> {
    /// The request has ended with this value.
    Done(T),
    /// The attempt must be retried, because another process has locked the file or changed it in
    /// the meantime.
    Again,
    /// This counter value exceeds the reserved range, so it must be reserved before the next
    /// attempt.
    Reserve(u64),
}

impl FileNode {
    /// Creates a node for this directory. The directory is not opened until [`Node::probe`] or the
    /// first request.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the path is invalid, or the prefix is too long.
    pub fn start(
        config: FileConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, StoreConfigError> {
        config.validate()?;
        let root = Root { path: config.directory()?, may_be_created: config.may_be_created() };
        let guard_gap = guard_gap(&config, &root)?;
        let is_cleared_at_boot = file_system::is_cleared_at_boot(&root.path);
        let address = config.address().into();
        let quarantine = config.quarantine.map(|timer| Quarantine::new(&address, &env, timer));
        let opening = LazyDirectory::new(root, config.given_machine().cloned(), quarantine, Arc::clone(&env));
        Ok(Arc::new(Self {
            address,
            prefix: config.key_prefix().to_owned(),
            timeout: config.node_timeout.max(MIN_TIMEOUT),
            env,
            protections,
            guard_gap,
            is_cleared_at_boot,
            opening: Arc::new(opening),
            turns: std::iter::repeat_with(Default::default).take(TURNS).collect(),
            watchers: Arc::default(),
            #[cfg(target_os = "linux")]
            notifier: std::sync::Mutex::default(),
        }))
    }

    fn key(&self, name: &LockName) -> Key {
        Key::new(&self.prefix, name.as_bytes())
    }

    /// Retries `attempt` on the file of `key` until it is done or the deadline has passed. Once
    /// started, the work continues even if this future is no longer polled, because later requests
    /// are waiting for its mutex in `turns`.
    async fn perform<T: Send + 'static>(
        self: &Arc<Self>,
        key: Key,
        deadline: Option<Instant>,
        attempt: impl Fn(&Self, &OpenDirectory, &Key) -> Result<Attempt<T>> + Send + Sync + 'static,
    ) -> Result<T, NodeError> {
        let node = Arc::clone(self);
        let done = carried(&*self.env, async move { node.take_turn(&key, deadline, attempt).await });
        done.await.unwrap_or_else(|| Err(open::ended().to_error(&self.address)))
    }

    /// Locks the key's mutex in `turns`, and then retries `attempt` until it is done.
    async fn take_turn<T>(
        &self,
        key: &Key,
        deadline: Option<Instant>,
        attempt: impl Fn(&Self, &OpenDirectory, &Key) -> Result<Attempt<T>>,
    ) -> Result<T, NodeError> {
        let _turn = self.turns[key.number() % TURNS].lock().await;

        let failed = |failure: Fault| failure.to_error(&self.address);
        let give_up_at = deadline.unwrap_or_else(|| self.env.now().saturating_add(self.timeout));
        let mut pause = FIRST_PAUSE;

        loop {
            let directory = self.opening.directory().await.map_err(failed)?;
            let outcome = attempt(self, &directory, key);

            // Discard the outcome if the directory was moved or removed, because other processes
            // will not see what we wrote there.
            if !directory.is_in_place() {
                if self.env.now() > give_up_at {
                    return Err(failed(cannot("use", &directory.folder.path)(Errno::NOENT)));
                }
                continue;
            }

            match outcome.map_err(failed)? {
                Attempt::Done(value) => {
                    self.opening.reserve_ahead(&directory, self.env.wall_micros());
                    return Ok(value);
                }
                Attempt::Reserve(counter) => {
                    self.opening.reserve(&directory, counter).await.map_err(failed)?
                }
                Attempt::Again => {
                    let now = self.env.now();
                    if now > give_up_at {
                        return Err(self.busy_error(&directory, key));
                    }

                    self.env.sleep_until(now.saturating_add(pause)).await;
                    pause = (pause * 2).min(MAX_PAUSE);
                }
            }
        }
    }

    fn busy_error(&self, directory: &OpenDirectory, key: &Key) -> NodeError {
        let problem = format!(
            "{} stayed locked by another process; check whether that process is suspended",
            directory.path(key).display()
        );
        NodeError::not_applied(&self.address, NodeErrorKind::Timeout, problem)
    }

    /// Applies `decide` to the stored record and writes the result, retrying until the deadline.
    fn decide(
        self: Arc<Self>,
        name: LockName,
        deadline: Instant,
        decide: impl Fn(Rules, &Record) -> Decision<Reply> + Send + Sync + 'static,
    ) -> NodeFuture<Reply> {
        let attempt =
            move |node: &Self, directory: &OpenDirectory, key: &Key| node.change(directory, key, &decide);
        Box::pin(async move { self.perform(self.key(&name), Some(deadline), attempt).await })
    }

    /// Makes one attempt to read the stored record, apply `decide` to it, and write the new record.
    fn change<T>(
        &self,
        directory: &OpenDirectory,
        key: &Key,
        decide: impl Fn(Rules, &Record) -> Decision<T>,
    ) -> Result<Attempt<T>> {
        let mut found = directory.take(key, || self.env.now())?;
        loop {
            let record = match &found {
                Found::Busy => return Ok(Attempt::Again),
                Found::Nothing => Record::default(),
                Found::Locked(locked) => locked.record.clone(),
            };

            // A sweep may have removed this lock's counter, so start a new counter at the floor,
            // which is at least as high as every removed one.
            let floor = if record.counter == 0 { directory.floor()? } else { 0 };
            let clocks = Clocks::read(&*self.env);
            let rules = Rules { now: clocks.now, wall: clocks.wall, floor, protections: self.protections };
            let (value, new) = decide(rules, &record);
            let Some(new) = new else { return Ok(Attempt::Done(value)) };

            // Only the directory's mark survives a power failure, so the mark must be at least as
            // high as a counter before we grant it.
            if new.counter > directory.mark() {
                return Ok(Attempt::Reserve(new.counter));
            }

            if let Found::Locked(locked) = found {
                locked.write(key, &new)?;
                drop(locked);
                if record == Record::default() {
                    directory.sweep(clocks);
                }
                return Ok(Attempt::Done(value));
            }

            // Until our file exists, another process may use this lock and sweep it. So publish a
            // blank record, keep it locked, and decide again with the current floor.
            let created = directory.with_space(clocks, || directory.create(key, Record::default()))?;
            let Some(created) = created else { return Ok(Attempt::Again) };
            found = Found::Locked(created);
        }
    }

    /// Returns the stored record and the current time.
    async fn read(self: &Arc<Self>, name: &LockName) -> Result<(Record, Instant), NodeError> {
        if self.opening.is_unused().await.map_err(|failure| failure.to_error(&self.address))? {
            return Ok((Record::default(), self.env.now()));
        }

        self.perform(self.key(name), None, Self::try_read).await
    }

    fn try_read(&self, directory: &OpenDirectory, key: &Key) -> Result<Attempt<(Record, Instant)>> {
        match directory.take(key, || self.env.now())? {
            Found::Busy => Ok(Attempt::Again),
            Found::Nothing => Ok(Attempt::Done((Record::default(), self.env.now()))),
            Found::Locked(locked) => Ok(Attempt::Done((locked.record, self.env.now()))),
        }
    }

    #[cfg(target_os = "linux")]
    fn cannot_watch(&self, error: &dyn std::fmt::Display) -> NodeError {
        let problem = format!("cannot watch files: {error}; waiters poll instead");
        NodeError::not_applied(&self.address, NodeErrorKind::Unsupported, problem)
    }

    /// Completes when `name` is free.
    #[cfg(target_os = "linux")]
    async fn until_free(
        self: Arc<Self>,
        name: LockName,
        mut first: Option<notify::Ticket>,
    ) -> Result<(), NodeError> {
        let mut watcher = self.watchers.watch(name.clone());
        loop {
            // The file is watched before it is read, so that no change is missed.
            watcher.skip_earlier();
            let ticket = match first.take() {
                Some(ticket) => Some(ticket),
                None => self.ticket(&name).await?,
            };
            let Some(ticket) = ticket else {
                // A name without a file is free.
                return Ok(());
            };

            let (record, now) = self.read(&name).await?;
            let Some(left) = record.left(now) else { return Ok(()) };

            let expires = self.env.sleep_until(now.saturating_add(left));
            tokio::select! {
                biased;
                // The lock may have been extended or taken again, so it is read once more.
                () = watcher.changed() => {}
                () = expires => {}
            }
            drop(ticket);
        }
    }

    /// Starts watching the file of `name`. Returns `None` if the file does not exist.
    #[cfg(target_os = "linux")]
    async fn ticket(&self, name: &LockName) -> Result<Option<notify::Ticket>, NodeError> {
        let directory = self.opening.for_query().await.map_err(|failure| failure.to_error(&self.address))?;
        let Some(directory) = directory else { return Ok(None) };
        let path = directory.path(&self.key(name));

        // The first waiter starts the notifier.
        let mut notifier = crate::env::lock(&self.notifier);
        let running = match &mut *notifier {
            Some(running) => running,
            None => {
                let started = notify::Notifier::start(&self.env, &self.watchers);
                notifier.insert(started.map_err(|error| self.cannot_watch(&error))?)
            }
        };

        running.watch(name, &path).map_err(|error| self.cannot_watch(&error))
    }
}

/// Why the restart guard cannot protect this directory, if it cannot.
fn guard_gap(config: &FileConfig, root: &Root) -> Result<Option<GuardGap>, StoreConfigError> {
    if config.quarantine.is_none() {
        return Ok(Some(GuardGap::StartedWithout));
    }

    location::guard_gap(&root.path).map_err(|error| config::bad_directory(&root.path, error))
}

impl Node for FileNode {
    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            fencing: true,
            ttl_granularity: Duration::ZERO,
            longest_ttl: None,
            notification: cfg!(target_os = "linux"),
            durability: Durability::Durable,
            late_requests: LateRequests::Refused,
            round_trips: 1,
            settable_clock: false,
            descriptions: true,
            can_revoke: true,
            has_periods: true,
            period_loss: self.is_cleared_at_boot.then_some(PeriodLoss::Reboot),
            guard_gap: self.guard_gap,
            ..Abilities::default()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let failed = |failure: Fault| failure.to_error(&self.address);
            let Some(directory) = self.opening.for_query().await.map_err(failed)? else {
                return Ok(Identity::default());
            };
            let counter_bound = directory.read_mark().map_err(failed)?;
            Ok(Identity {
                instance: Some(format!("directory {}", directory.instance)),
                ceiling: Some(counter_bound),
                ..Identity::default()
            })
        })
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            let key = self.key(&request.name);
            self.perform(key, Some(request.deadline), move |node, directory, key| {
                if let Some(refusal) = node.opening.quarantine.as_ref().and_then(Quarantine::refusal) {
                    return Ok(Attempt::Done(refusal));
                }
                node.change(directory, key, |rules, record| rules.acquire(record, &request))
            })
            .await
        })
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.decide(request.name.clone(), request.deadline, move |rules, record| {
            rules.extend(record, &request)
        })
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.decide(request.name.clone(), request.deadline, move |rules, record| {
            rules.raise(record, &request)
        })
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        Box::pin(async move {
            let key = self.key(&request.name);
            let unsettled = request.unsettled;

            let attempt = move |node: &Self, directory: &OpenDirectory, key: &Key| {
                let attempt = node.change(directory, key, |rules, record| rules.release(record, &request))?;
                if matches!(attempt, Attempt::Done(true)) {
                    // Waiters of this process are notified at once.
                    node.watchers.notify(&request.name, ());
                }
                Ok(attempt)
            };
            let was_held = self.perform(key, None, attempt).await?;

            // A wrapper around this node may still deliver a delayed request until its deadline.
            let now = self.env.now();
            let is_settled = unsettled.is_none_or(|deadline| now > deadline);
            Ok(Released::new(was_held, is_settled))
        })
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        self.decide(request.name.clone(), request.deadline, move |rules, record| {
            rules.revoke(record, &request)
        })
    }

    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let failed = |failure: Fault| failure.to_error(&self.address);
            if self.opening.is_unused().await.map_err(failed)? {
                return Ok(NamePage::new(Vec::new(), None));
            }
            let directory = self.opening.directory().await.map_err(failed)?;
            let texts = directory.key_texts().map_err(failed)?;
            let names = texts.iter().filter_map(|text| name::name_of(&self.prefix, text)).collect();
            Ok(NamePage::new(names, None))
        })
    }

    fn period(
        self: Arc<Self>,
        _scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(async move {
            self.apply_period(request).await.map_err(|failure| failure.to_error(&self.address))
        })
    }

    fn list_periods(self: Arc<Self>, _scope: PeriodScope) -> NodeFuture<NamePage> {
        Box::pin(async move { self.period_names().map_err(|failure| failure.to_error(&self.address)) })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(async move {
            let (record, now) = self.read(&name).await?;
            if record.holder(now).is_none()
                && let Some(quarantine) = &self.opening.quarantine
            {
                quarantine.validate_vacancy().map_err(|failure| failure.to_error(&self.address))?;
            }
            Ok(record.inspection(now))
        })
    }

    #[cfg(target_os = "linux")]
    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        Box::pin(async move {
            let first = self.ticket(&name).await?;
            let watch: Watch = match first {
                None => Box::pin(std::future::ready(Ok(()))),
                first => Box::pin(self.until_free(name, first)),
            };
            Ok(watch)
        })
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let failed = |failure: Fault| failure.to_error(&self.address);
            self.opening.for_query().await.map_err(failed)?;

            let lifetime = self.opening.root().lifetime().map_err(failed)?;
            let quarantine = self.opening.quarantine.as_ref().and_then(Quarantine::left);
            Ok(Examination { quarantine, ..Examination::new(vec![lifetime]) })
        })
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.opening.incarnation()
    }

    fn clock(&self) -> Option<ClockReading> {
        let now = self.env.now();
        Some(ClockReading::new(self.env.wall_micros(), now, now))
    }
}
