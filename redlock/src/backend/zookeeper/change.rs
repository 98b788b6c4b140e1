//! Acquire, extend and raise. Each one reads the name's znodes, and then runs a transaction that
//! takes effect only if they have not changed since.

use std::time::Duration;

use zookeeper_client::{CreateMode, Error, MultiWriter};

use super::clash;
use super::failure::is_conflict;
use super::opening::number;
use super::paths::NamePaths;
use super::pin::{Pin, Pinning, failed_at};
use super::record::{Counter, Holder};
use super::restart_guard;
use super::session::{NameState, Session, StoredLock};
use super::state::ZooKeeperState;
use super::swept::Swept;
use crate::backend::fault::Fault;
use crate::backend::record::refused;
use crate::id::{Instant, LockName, OwnerToken, Ttl};
use crate::node::fence::{keep_for, next_counter};
use crate::node::{
    Description, Fence, Grant, NodeError, NodeErrorKind, OwnerId, Raise, Refusal, RefusalReason, Reply,
};

/// The maximum number of attempts when other clients keep writing to the lock's znodes.
pub(super) const MAX_ATTEMPTS: usize = 8;
/// An allowance for the reply's latency, added to the time that the session must outlast.
const REPLY_TIME: Duration = Duration::from_millis(200);
/// How far above a counter the counter bound is set. The margin saves most locks from having to
/// write the bound.
const BOUND_LEAD_MICROS: u64 = 60_000_000;

/// An acquire, extend or raise request.
pub(super) struct LockRequest {
    pub(super) name: LockName,
    pub(super) owner: OwnerToken,
    pub(super) ttl: Ttl,
    pub(super) deadline: Instant,
    /// The owner's description. `None` keeps the stored one.
    pub(super) description: Option<Description>,
    pub(super) kind: RequestKind,
}

pub(super) enum RequestKind {
    /// Takes a free lock. With a fence, the counter advances.
    Acquire(Option<Fence>),
    /// Prolongs the owner's lock. With `restore`, a missing lock is created.
    Extend { fence: Option<Raise>, restore: bool },
    /// Raises the counter, and leaves the owner's lock as it is.
    Raise(Raise),
}

/// The value to store in a fencing counter, and how long to keep it from now.
#[derive(Clone, Copy)]
struct Count {
    value: u64,
    keep: Duration,
}

/// One attempt at a request, with the state that was read for it.
struct Attempt<'a> {
    request: &'a LockRequest,
    shared: &'a ZooKeeperState,
    session: &'a Session,
    paths: &'a NamePaths,
    seen: NameState,
    /// The state of `#redlock:swept`, read before `seen`.
    swept: Swept,
    /// The pin on the name's znode, if any. It was created before both reads.
    pin: Option<&'a Pin<'a>>,
}

/// The result of an attempt's transaction.
enum Written {
    /// The transaction has succeeded.
    Done(Reply),
    /// The name has changed since the read.
    Conflict,
    /// A sweep may have removed the counter since the read.
    Swept,
}

impl LockRequest {
    pub(super) async fn run(self, shared: &ZooKeeperState) -> Result<Reply, NodeError> {
        let session = &*shared.session().await?;
        shared.check_ttl(session, self.ttl.get())?;
        if matches!(self.kind, RequestKind::Acquire(_)) {
            restart_guard::check_id(shared).await?;
            if let Some(refusal) = shared.quarantine.refusal() {
                return Ok(refusal);
            }
        }
        let paths = &shared.tree.name(&self.name);

        // A pin is needed only after a sweep has made an attempt fail.
        let mut pinning: Option<Pinning<'_>> = None;
        let mut pin = None;

        for _ in 0..MAX_ATTEMPTS {
            // Send the read of `#redlock:swept` first, so that any sweep after the counter's read
            // changes the version that we saw.
            let swept = Swept::read(shared, session);
            let seen = session.read(paths).await.map_err(|error| shared.failed(error))?;
            let swept = swept.await.map_err(|error| shared.failed(error))?;
            if let Some(reply) = pinning.take() {
                pin = reply.await;
            }

            let attempt = Attempt { request: &self, shared, session, paths, seen, swept, pin: pin.as_ref() };
            if let Some(refusal) = attempt.refusal() {
                if !self.is_raise() {
                    // The owner does not hold the lock, and none of its earlier requests can still
                    // run, so stop tracking it.
                    shared.leases.forget(&self.name, self.owner);
                }
                return refusal;
            }

            // This is not one of the refusals above, because the owner may hold the lock. It must
            // then stay tracked, so that it is removed when its TTL ends.
            if attempt.seen.has_foreign_data {
                return Err(wrong_type(shared, &paths.name));
            }

            let count = match attempt.count() {
                Ok(count) => count,
                Err(refusal) => return Ok(refusal),
            };

            // The lock ends with the session, so the session must outlast the TTL.
            if !self.is_raise() {
                session.wait_until_outlasts(self.ttl.get().saturating_add(REPLY_TIME)).await;
            }
            if shared.protections.stale_deadline() && shared.env.now() > self.deadline {
                return Ok(refused(RefusalReason::Stale));
            }

            match attempt.write(count).await? {
                Written::Done(reply) => return Ok(reply),
                Written::Conflict => {}
                Written::Swept => {
                    pinning = Some(attempt.pin_name(session).map_err(|error| shared.failed(error))?);
                }
            }
        }

        Err(too_many_conflicts(shared))
    }

    fn is_raise(&self) -> bool {
        matches!(self.kind, RequestKind::Raise(_))
    }

    fn may_create(&self) -> bool {
        matches!(self.kind, RequestKind::Acquire(_) | RequestKind::Extend { restore: true, .. })
    }
}

impl Attempt<'_> {
    /// The refusal or error that the stored state calls for, or `None` if the request may proceed.
    fn refusal(&self) -> Option<Result<Reply, NodeError>> {
        let Self { request, shared, paths, seen, .. } = self;
        let Some(lock) = &seen.lock else {
            if !request.may_create() {
                return Some(Ok(refused(RefusalReason::Missing)));
            }
            return clash::refusal(shared, paths, seen).map(Err);
        };
        let Some(holder) = &lock.holder else { return Some(Err(wrong_type(shared, &paths.lock))) };

        let skips_owner_check =
            matches!(request.kind, RequestKind::Extend { .. }) && !shared.protections.extend_owner_check();
        if holder.owner == request.owner.to_hex() || skips_owner_check {
            return None;
        }

        let refusal = Refusal::new(RefusalReason::Held, remaining(shared, lock));
        let owner = OwnerId::of_stored(holder.owner.as_bytes());
        Some(Ok(Reply::Refused(refusal.of_owner(owner))))
    }

    /// Whether a concurrent sweep could invalidate the counter value that this attempt starts from.
    /// A held lock prevents its counter from being swept, so renewals are not affected.
    fn depends_on_sweeps(&self) -> bool {
        self.seen.lock.is_none() || self.seen.counter_value().is_none()
    }

    /// Computes the counter to store. Returns `None` if the counter is not to be changed, and a
    /// refusal if it is exhausted.
    fn count(&self) -> Result<Option<Count>, Reply> {
        // A missing counter may have been swept, so continue from the highest swept value.
        let base = self.seen.counter_value().unwrap_or(self.swept.value);
        let now = self.shared.leader_micros();

        let (value, retention) = match &self.request.kind {
            RequestKind::Acquire(None) | RequestKind::Extend { fence: None, .. } => return Ok(None),
            RequestKind::Acquire(Some(fence)) => {
                (self.counter_for_acquire(base, fence, now)?, fence.retention)
            }
            RequestKind::Extend { fence: Some(raise), .. } | RequestKind::Raise(raise) => {
                (base.max(raise.to), raise.retention)
            }
        };

        let keep = keep_for(value, now, self.request.ttl.get(), retention);
        Ok(Some(Count { value, keep }))
    }

    fn counter_for_acquire(&self, base: u64, fence: &Fence, now: u64) -> Result<u64, Reply> {
        let protections = &self.shared.protections;

        // An owner that repeats its acquire keeps its token.
        if self.seen.lock.is_some() && base > 0 && protections.fence_once() {
            return Ok(base);
        }

        next_counter(base, fence, now, protections).ok_or_else(|| refused(RefusalReason::Exhausted))
    }

    /// Pins the name's znode, and creates it without a counter if it was missing.
    fn pin_name<'s>(&self, session: &'s Session) -> Result<Pinning<'s>, Error> {
        let mut writer = session.begin()?;
        if self.seen.counter.is_none() {
            self.add_name(&mut writer, Counter::default())?;
        }
        Pin::send(&*self.shared.env, session, writer, &self.paths.name)
    }

    /// The expiry that this client has recorded for the existing lock.
    fn noted_end(&self) -> Option<Instant> {
        match self.seen.lock {
            Some(_) => self.shared.leases.end(&self.request.name, self.request.owner),
            // The lock is being created, so ignore any recorded expiry. It belongs to a lock that
            // is gone, or to an attempt that was never granted.
            None => None,
        }
    }

    /// Runs the transaction. A lock is granted only if the session is certain to outlast its TTL.
    async fn write(&self, count: Option<Count>) -> Result<Written, NodeError> {
        /// The index of the sweep check in the transaction. It follows the session check.
        const SWEEP_CHECK: usize = 1;

        let Self { request, shared, session, seen, .. } = self;
        let LockRequest { name, owner, .. } = request;
        let ttl = request.ttl.get();
        let earlier_end = self.noted_end();

        // Record an expiry before sending, so that the lock is removed even if no reply arrives.
        if seen.lock.is_none() {
            shared.leases.keep(name, *owner, request.deadline.saturating_add(ttl));
        }

        let top = match count {
            Some(Count { value, .. }) if value > shared.top() => self.top(value).await?,
            _ => None,
        };

        // Keep the session open before sending. The lock may move to this session even if no reply
        // arrives, and its owner still relies on the earlier grant.
        let sent = shared.env.now();
        session.keep_open_until(earlier_end.unwrap_or_else(|| sent.saturating_add(ttl)));

        let lives_until = session.lives_until(sent);
        let mut writer = self.transaction(count, top).map_err(|error| shared.failed(error))?;
        let result = writer.commit().await;

        let checks_sweeps = count.is_some() && self.depends_on_sweeps();
        if checks_sweeps && result.as_ref().is_err_and(|error| failed_at(error, SWEEP_CHECK)) {
            return Ok(Written::Swept);
        }
        match result.map_err(Error::from) {
            Ok(results) => shared.saw_results(&results, sent),
            Err(error) if is_conflict(&error) => return Ok(Written::Conflict),
            Err(error) => return Err(Fault::from(error).to_error(&shared.address)),
        }

        if let Some((_, value)) = top {
            shared.saw_top(value);
        }
        let now = shared.env.now();
        shared.used.note(name, now, ttl, count.map_or(Duration::ZERO, |count| count.keep));

        let grant = count.map_or_else(Grant::default, |count| Grant::with_counter(count.value));
        if request.is_raise() {
            return Ok(Written::Done(Reply::Granted(grant)));
        }

        // The owner may still rely on an earlier grant, so a shorter TTL does not shorten the lock.
        let end = now.saturating_add(ttl);
        shared.leases.set(name, *owner, earlier_end.map_or(end, |earlier| earlier.max(end)));
        session.keep_open_until(end);

        if lives_until < end {
            let detail = "the reply came so late that the session may end before the TTL";
            return Err(NodeError::maybe_applied(&shared.address, NodeErrorKind::NotReady, detail));
        }
        Ok(Written::Done(Reply::Granted(grant)))
    }

    /// Reads the counter bound. If it is below `value`, returns its current version and the new
    /// bound to write.
    async fn top(&self, value: u64) -> Result<Option<(i32, u64)>, NodeError> {
        let found = self.session.client.get_data(&self.shared.tree.top()).await;
        let (data, stat) = found.map_err(|error| self.shared.failed(error))?;
        self.shared.saw_top(number(&data));

        // Another request may already have raised the bound far enough.
        if value <= self.shared.top() {
            return Ok(None);
        }

        Ok(Some((stat.version, value.saturating_add(BOUND_LEAD_MICROS))))
    }

    /// Builds the transaction, which checks the versions that were read.
    fn transaction(&self, count: Option<Count>, top: Option<(i32, u64)>) -> Result<MultiWriter<'_>, Error> {
        let Self { request, shared, session, paths, seen, swept, pin } = self;
        let mut writer = session.begin()?;

        // The check fails if a sweep may have removed this name's counter meanwhile.
        if count.is_some() && self.depends_on_sweeps() {
            match pin {
                Some(pin) => pin.check(&mut writer)?,
                None => writer.add_check_version(&shared.tree.swept(), swept.version)?,
            }
        }

        if let Some((version, top)) = top {
            writer.add_set_data(&shared.tree.top(), top.to_string().as_bytes(), Some(version))?;
        }
        self.add_counter(&mut writer, count)?;

        match &seen.lock {
            // A raise only checks that the owner still has the lock.
            Some(lock) if request.is_raise() => {
                check_holder(&mut writer, shared, session, lock)?;
                writer.add_check_version(&paths.lock, lock.version)?;
            }
            _ => self.add_lock(&mut writer)?,
        }
        Ok(writer)
    }

    /// Adds the operation on the name's znode, which holds the counter: a create, a write or just a
    /// version check.
    fn add_counter(&self, writer: &mut MultiWriter<'_>, count: Option<Count>) -> Result<(), Error> {
        let Self { session, paths, seen, .. } = self;
        let new = count.map(|count| self.counter_record(count));
        let Some((stored, version)) = seen.counter else {
            return self.add_name(writer, new.unwrap_or_default());
        };

        // A lock that moves to this session is recreated, so its version restarts at 0. In that
        // case write the counter even if it is unchanged, so that other clients can detect the move
        // from the name's version.
        let is_of_other_session = seen.holder().is_some_and(|holder| holder.session != session.id);
        if new.is_none() && !is_of_other_session {
            return writer.add_check_version(&paths.name, version);
        }

        writer.add_set_data(&paths.name, new.unwrap_or(stored).text().as_bytes(), Some(version))
    }

    /// The counter record to store. Its retention is never shorter than that of the stored one.
    fn counter_record(&self, count: Count) -> Counter {
        let now = Duration::from_micros(self.shared.leader_micros());
        let needed = u64::try_from(now.saturating_add(count.keep).as_millis()).unwrap_or(u64::MAX);
        let stored = self.seen.counter.map_or(0, |(counter, _)| counter.keep_until);
        Counter { value: count.value, keep_until: needed.max(stored) }
    }

    /// Creates the name's znode.
    fn add_name(&self, writer: &mut MultiWriter<'_>, counter: Counter) -> Result<(), Error> {
        let Self { session, paths, seen, .. } = self;
        if let (Some(above), Some(path)) = (seen.above, &paths.above) {
            // Fail if another prefix has started to use the parent znode as a lock name since the
            // read.
            writer.add_check_version(path, above.version)?;
        }
        writer.add_create(&paths.name, counter.text().as_bytes(), &session.options(CreateMode::Persistent))
    }

    /// Adds the write of the lock's znode, owned by this session. The lock lasts for the TTL, or
    /// longer if an earlier grant promised more.
    fn add_lock(&self, writer: &mut MultiWriter<'_>) -> Result<(), Error> {
        let Self { request, shared, session, paths, seen, .. } = self;
        let left = self.noted_end().map_or(Duration::ZERO, |end| end.saturating_since(shared.env.now()));
        let ttl = request.ttl.get().max(left);

        let stored_description = seen.holder().and_then(|holder| holder.description.as_ref());
        let description = request.description.as_ref().or(stored_description).cloned();
        let text = Holder::new(&request.owner, ttl, &session.id, description).text();

        let options = session.options(CreateMode::Ephemeral);
        let Some(lock) = &seen.lock else { return writer.add_create(&paths.lock, text.as_bytes(), &options) };
        if lock.holder.as_ref().is_some_and(|holder| holder.session == session.id) {
            return writer.add_set_data(&paths.lock, text.as_bytes(), Some(lock.version));
        }

        // The znode would disappear with the session that created it, so recreate it under this
        // session in the same transaction.
        check_holder(writer, shared, session, lock)?;
        writer.add_delete(&paths.lock, Some(lock.version))?;
        writer.add_create(&paths.lock, text.as_bytes(), &options)
    }
}

/// Adds a check that the holder's session is still alive. Checking the lock's version is not
/// enough, because once that session has ended, another owner's lock may have the same version.
pub(super) fn check_holder(
    writer: &mut MultiWriter<'_>,
    shared: &ZooKeeperState,
    session: &Session,
    lock: &StoredLock,
) -> Result<(), Error> {
    /// With this version, a check only requires that the znode exists.
    const ANY_VERSION: i32 = -1;

    let Some(holder) = &lock.holder else { return Ok(()) };
    if holder.session == session.id {
        // The transaction checks its own session already.
        return Ok(());
    }

    writer.add_check_version(&shared.tree.session(&holder.session), ANY_VERSION)
}

/// The remaining TTL of a lock. `None` if the TTL has expired, but the znode still exists because
/// the holder's session is alive.
pub(super) fn remaining(shared: &ZooKeeperState, lock: &StoredLock) -> Option<Duration> {
    let holder = lock.holder.as_ref()?;
    let written = Duration::from_millis(u64::try_from(lock.written).ok()?);
    let end = written.saturating_add(holder.ttl);

    let now_micros = match shared.clock() {
        Some(clock) => clock.at(shared.env.now()),
        // Only writes reveal the ensemble's clock, so a read-only client uses its own instead.
        None => shared.env.wall_micros(),
    };
    let now = Duration::from_micros(now_micros);
    if end <= now {
        return None;
    }

    Some(end - now)
}

pub(super) fn too_many_conflicts(shared: &ZooKeeperState) -> NodeError {
    let detail = format!("gave up after {MAX_ATTEMPTS} write conflicts on the lock's znode; try again");
    shared.error(NodeErrorKind::NotReady, detail)
}

pub(super) fn wrong_type(shared: &ZooKeeperState, path: &str) -> NodeError {
    let detail = format!(
        "{path} contains data that this lock did not write, such as another program's data or a lock with \
         another prefix; set another prefix, give the lock another name, or remove it"
    );
    shared.error(NodeErrorKind::WrongType, detail)
}
