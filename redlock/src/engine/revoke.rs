//! Stops the holder of a lock, wherever it runs, by the rules of `protocol::safety::revoke`.
//!
//! A *tombstone* replaces the owner's key on the nodes. It fails that owner's renewals, and keeps
//! others out until the key would have expired. A *forced* revocation releases it earlier, once the
//! owner's validity has ended.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};

use crate::engine::core::ClientState;
use crate::engine::fleet::round_log::{NOT_SENT, RoundSummary, describe_reply};
use crate::engine::fleet::{Driver, IndexedReply};
use crate::engine::hold::holder::HolderInfo;
use crate::engine::query::inspect::{Holding, LockView, inspect_all_nodes, inspect_with_retries};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Instant, LockName, Ttl};
use crate::node::{
    Description, Effect, LockMode, NodeError, OwnerId, ReleaseRequest, Released, Reply, RevokeRequest,
};
use crate::protocol::safety::query::Snapshot;
use crate::protocol::safety::revoke::force::{self, Countdown};
use crate::protocol::safety::revoke::{self, Revocation, RevocationState, Targets};
use crate::telemetry::log::Route;

/// A revocation gives up after this many inspections without progress.
const MAX_STALLS: usize = 8;
/// The shortest pause between two inspections.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause between two inspections.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A revocation fails instead of waiting if its tombstones would block the lock for too long. The
/// limit is this duration or three TTLs, whichever is longer.
const LONG_WAIT: Duration = Duration::from_secs(60);
/// A forced revocation waits for at most this many countdowns. Each fault can restart one.
const MAX_COUNTDOWNS: u32 = 4;

/// The cause of a [`RevokeError`](crate::RevokeError).
pub(crate) enum Failure {
    /// The node with this address cannot revoke.
    Unsupported(Arc<str>),
    /// The lock's value is not an owner token of this library.
    Foreign,
    /// Too few nodes are usable. Nothing was written.
    TooFewNodes { needed: usize, nodes: Vec<NodeError> },
    /// Tombstones may have been written, but the end of the holder could not be confirmed.
    Unconfirmed(Vec<NodeError>),
    /// The tombstones block the lock for this time, which is too long to wait.
    TooLong(Duration),
}

/// Revokes the lock, waits until its validity has ended, and returns its former holder. Returns
/// `None` without writing anything if nobody held it.
pub(crate) async fn revoke(client: &ClientState, name: LockName) -> Result<Option<Holding>, Failure> {
    let revoker = Revoker::new(client)?;
    let driver = &client.driver;

    let mut view = inspect_with_retries(driver, name, revoker.timeout).await;
    // If the first inspection returned early with too few replies, repeat it and wait for all
    // nodes. Their replies may be needed to rule out further readers.
    if select_targets(&view) == Targets::TooFewNodes && view.nodes.iter().any(|node| !node.is_awaited) {
        view = inspect_all_nodes(driver, view.name, revoker.timeout).await;
    }

    let (holding, targets) = find_holders(driver, &view)?;
    revoker.run(targets, view).await?;
    Ok(holding)
}

/// Like [`revoke`], but releases the tombstones once the validity has ended. That includes those of
/// earlier revocations, and long keys without a quorum, even if nobody holds the lock.
pub(crate) async fn force_revoke(client: &ClientState, name: LockName) -> Result<Option<Holding>, Failure> {
    let revoker = Revoker::new(client)?;
    let driver = &client.driver;

    let mut view = inspect_with_retries(driver, name, revoker.timeout).await;
    // Any node may have an earlier tombstone.
    if view.nodes.iter().any(|node| !node.is_awaited) {
        view = inspect_all_nodes(driver, view.name, revoker.timeout).await;
    }

    let snapshot = view.snapshot();
    let max_ttl = client.settings.max_ttl.get();
    let long_keys = force::long_keys(&snapshot, max_ttl);
    let has_only_long_keys = !long_keys.is_empty() && force::has_only_long_keys(&snapshot, max_ttl);
    let (holding, mut targets) = match find_holders(driver, &view) {
        Err(Failure::TooFewNodes { .. }) if force::has_only_leftovers(&snapshot) || has_only_long_keys => {
            (possible_holder(&view, &long_keys), Vec::new())
        }
        found => found?,
    };

    for (tombstone, is_reader) in force::leftovers(&snapshot) {
        if !is_among(tombstone, &targets) {
            targets.push(Target::new(driver, tombstone, mode_of(is_reader))?);
        }
    }
    for target in &mut targets {
        target.countdown = Some(revoker.countdown());
    }

    let mut strays = Vec::new();
    for (owner, is_reader) in long_keys {
        if !is_among(owner, &targets) {
            strays.push(Target::new(driver, owner, mode_of(is_reader))?);
        }
    }

    let name = view.name.clone();
    let clearing = join_all(strays.into_iter().map(|stray| revoker.clear(stray, &name, &snapshot)));
    let (revoked, cleared) = join(revoker.run(targets, view), clearing).await;
    revoked?;
    cleared.into_iter().collect::<Result<(), _>>()?;
    Ok(holding)
}

/// Describes an owner of long keys that may hold the lock, although it has no quorum of our nodes.
/// It could use the other list of an open change.
fn possible_holder(view: &LockView, owners: &[(OwnerId, bool)]) -> Option<Holding> {
    let snapshot = view.snapshot();
    let &(owner, is_reader) = owners.iter().find(|(owner, _)| snapshot.could_hold(Some(*owner)))?;

    Some(if is_reader { view.describe_reader(owner) } else { Holding::of(view, owner) })
}

fn is_among(owner: OwnerId, targets: &[Target]) -> bool {
    targets.iter().any(|target| owner.is_same_lease((&target.revocation.token).into()))
}

fn mode_of(is_reader: bool) -> LockMode {
    if is_reader { LockMode::Shared } else { LockMode::Exclusive }
}

/// The owners to revoke, and their description for the result.
fn find_holders(driver: &Driver, view: &LockView) -> Result<(Option<Holding>, Vec<Target>), Failure> {
    // An owner is revoked even if it only might have a quorum. `view.holder()` can then be `None`,
    // so fall back to the replies that name the owner.
    let (holding, mode, owners) = match select_targets(view) {
        Targets::Nobody => return Ok((None, Vec::new())),
        Targets::TooFewNodes => {
            return Err(Failure::TooFewNodes { needed: view.witnesses, nodes: view.doubts() });
        }
        Targets::Writer(owner) => {
            let writer = view.holder().unwrap_or_else(|| Holding::of(view, owner));
            (writer, LockMode::Exclusive, vec![owner])
        }
        Targets::Readers(owners) => {
            // `Targets::Readers` is never empty.
            let first = view.holder().unwrap_or_else(|| view.describe_reader(owners[0]));
            (Holding { readers: owners.len(), ..first }, LockMode::Shared, owners)
        }
    };

    let mut targets = Vec::new();
    for owner in owners {
        targets.push(Target::new(driver, owner, mode)?);
    }
    Ok((Some(holding), targets))
}

/// The owners that must be revoked, according to this inspection.
fn select_targets(view: &LockView) -> Targets {
    let has_writer = view.holder().is_some_and(|holder| holder.readers == 0);
    revoke::targets(&view.snapshot(), has_writer)
}

/// The parameters of one revocation. They apply to every owner being revoked, of which a shared
/// lock can have several.
struct Revoker<'a> {
    client: &'a ClientState,
    timeout: Duration,
    description: Option<Description>,
    /// A time before the first inspection.
    started: Instant,
}

/// One owner that is being revoked.
struct Target {
    revocation: Revocation,
    mode: LockMode,
    /// Set if the revocation is forced.
    countdown: Option<Countdown>,
    /// Whether a tombstone may have been written.
    effect: Effect,
    /// The number of attempts that made no progress, not counting those that just waited for
    /// tombstones to expire.
    stalls: usize,
}

impl<'a> Revoker<'a> {
    fn new(client: &'a ClientState) -> Result<Self, Failure> {
        let env = &*client.driver.env;
        if let Some(node) = client.driver.node_without(|abilities| abilities.can_revoke) {
            return Err(Failure::Unsupported(node));
        }

        // The tombstones describe this process, so that others can see who has revoked the lock.
        let description = HolderInfo::new(client.host_and_pid.clone(), None).now(env).description();
        let timeout = client.settings.node_timeout(client.settings.ttl);
        Ok(Self { client, timeout, description, started: env.now() })
    }

    fn countdown(&self) -> Countdown {
        let ClientState { driver, settings, .. } = self.client;
        Countdown::new(
            driver.nodes().len(),
            settings.max_ttl.get(),
            settings.drift_factor,
            driver.protections,
        )
    }

    /// Removes the long keys of an owner that has no quorum. That owner may yet get one, as in the
    /// middle of an acquire. So each node must first have had the tombstone for a whole countdown.
    async fn clear(&self, mut stray: Target, name: &LockName, seen: &Snapshot) -> Result<(), Failure> {
        let driver = &self.client.driver;
        let nodes = stray.revocation.nodes_with_key(seen);
        let mut failures = self.write_tombstones(&mut stray, name, nodes.clone(), Duration::ZERO).await;

        let mut countdown = self.countdown();
        self.sight(&stray, name, &mut countdown).await;
        driver.env.sleep_until(driver.env.now().saturating_add(countdown.length())).await;
        let asked = driver.env.now();
        let view = self.sight(&stray, name, &mut countdown).await;

        let released = countdown.nodes_past_validity(asked);
        failures.extend(self.release(&stray, name, released.clone()).await);

        // A node that has restarted or missed a read keeps its tombstone.
        let snapshot = view.snapshot();
        let is_clear =
            |node: &usize| released.contains(node) || stray.revocation.is_gone_from(&snapshot.nodes[*node]);
        if failures.is_empty() && nodes.iter().all(is_clear) {
            return Ok(());
        }

        failures.extend(view.doubts());
        Err(Failure::Unconfirmed(failures))
    }

    /// Inspects all nodes, and records which of them have an owner's tombstone.
    async fn sight(&self, target: &Target, name: &LockName, countdown: &mut Countdown) -> LockView {
        let driver = &self.client.driver;
        let asked = driver.env.now();
        let view = inspect_all_nodes(driver, name.clone(), self.timeout).await;

        countdown.record_tombstones(&target.revocation, &view.snapshot(), &(asked..driver.env.now()));
        view
    }

    /// Alternates between writing tombstones and inspecting the nodes, until every owner's lock has
    /// ended.
    async fn run(&self, mut open: Vec<Target>, mut view: LockView) -> Result<(), Failure> {
        let env = &self.client.driver.env;
        let mut has_written = false;
        let mut asked = self.started;

        loop {
            let snapshot = view.snapshot();
            let (states, mut ended) = self.remove_ended(&mut open, &snapshot, &(asked..env.now()));

            // The lock has ended, but a minority of the nodes could still refuse it for a long
            // time. Ignore failures, because the others are enough.
            ended.retain(|target| target.countdown.is_some() && target.is_stored(&snapshot));
            join_all(ended.iter_mut().map(|target| self.free(target, &view.name, &snapshot))).await;

            if open.is_empty() {
                return Ok(());
            }

            // Skip owners whose lock appears to have ended. They only need the next inspection to
            // confirm that.
            let mut attempts = Vec::new();
            for (target, state) in open.iter_mut().zip(states) {
                if state == RevocationState::Open {
                    attempts.push(self.advance(target, &view, &snapshot));
                }
            }
            let result: Result<Vec<_>, _> = join_all(attempts).await.into_iter().collect();

            // Remember whether any tombstone may have been written, because finished targets are
            // removed from `open`.
            if open.iter().any(|target| target.effect == Effect::Unknown) {
                has_written = true;
            }
            let pauses = match result {
                Ok(pauses) => pauses,
                // No tombstone was written, so report a definite failure: no holder was affected.
                Err(Failure::Unconfirmed(nodes)) if !has_written => {
                    return Err(Failure::TooFewNodes { needed: view.witnesses, nodes });
                }
                Err(failure) => return Err(failure),
            };

            if let Some(pause) = pauses.into_iter().min() {
                env.sleep_until(env.now().saturating_add(pause)).await;
            }
            asked = env.now();
            view = inspect_all_nodes(&self.client.driver, view.name, self.timeout).await;
        }
    }

    /// Updates each target with a new inspection, and removes those whose lock is now confirmed to
    /// have ended. Returns the states of the remaining targets, and the removed ones.
    fn remove_ended(
        &self,
        targets: &mut Vec<Target>,
        snapshot: &Snapshot,
        read: &Range<Instant>,
    ) -> (Vec<RevocationState>, Vec<Target>) {
        let max_ttl = self.client.settings.max_ttl.get();
        let mut states = Vec::new();
        let mut ended = Vec::new();

        for mut target in std::mem::take(targets) {
            let state = target.revocation.observe(snapshot, read.end, max_ttl);
            if state == RevocationState::Ended {
                ended.push(target);
                continue;
            }

            if let Some(countdown) = &mut target.countdown {
                countdown.observe(&target.revocation, snapshot, read);
            }
            targets.push(target);
            states.push(state);
        }
        (states, ended)
    }

    /// Handles an owner whose lock has not ended yet. Returns the pause before the next inspection.
    async fn advance(
        &self,
        target: &mut Target,
        view: &LockView,
        seen: &Snapshot,
    ) -> Result<Duration, Failure> {
        if target.countdown.as_ref().is_some_and(Countdown::is_over) {
            let failures = self.free(target, &view.name, seen).await;
            target.count_stall(view, failures)?;
            return Ok(MIN_PAUSE.saturating_mul(1 << target.stalls).min(MAX_PAUSE));
        }

        // After the deadline, waiting also counts as a stall, which guarantees that the revocation
        // terminates.
        let env = &self.client.driver.env;
        let blocked_for = target.blocked_for(seen);
        let deadline = self.deadline(target, blocked_for)?;
        let is_waiting = target.is_waiting(seen, env.now()) && env.now() < deadline;

        // Write missing tombstones in every attempt, because a node loses its tombstone if it
        // restarts.
        let (nodes, left) = target.revocation.missing_tombstones(seen, env.now());
        let failures = self.write_tombstones(target, &view.name, nodes, left).await;
        if !is_waiting {
            target.count_stall(view, failures)?;
        }

        let until_expiry = target.revocation.expires.saturating_since(env.now());
        let left = blocked_for.unwrap_or(until_expiry);
        // Keep inspecting while waiting for the tombstones to expire, so that a node that loses its
        // tombstone gets a new one.
        let pause = if is_waiting { (left / 3).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE };
        Ok(pause)
    }

    /// The end of the wait for this owner. Fails if a revocation that is not forced would have to
    /// wait for too long.
    fn deadline(&self, target: &Target, blocked_for: Option<Duration>) -> Result<Instant, Failure> {
        if let Some(countdown) = &target.countdown {
            // A countdown can be much shorter than the pauses between inspections.
            let one_wait = countdown.length().saturating_add(MAX_PAUSE);
            return Ok(self.started.saturating_add(one_wait.saturating_mul(MAX_COUNTDOWNS)));
        }

        let max_wait = LONG_WAIT.max(self.client.settings.ttl.get().saturating_mul(3));
        if let Some(remaining) = blocked_for
            && remaining > max_wait
        {
            return Err(Failure::TooLong(remaining));
        }

        Ok(self.started.saturating_add(max_wait.saturating_mul(2)))
    }

    /// Removes the keys and tombstones of an owner whose validity has ended. Returns the failures.
    async fn free(&self, target: &mut Target, name: &LockName, seen: &Snapshot) -> Vec<NodeError> {
        // A node that has missed the revocation still has the key. Revoke it there first, so that
        // one release serves all nodes.
        let missed = target.revocation.nodes_with_key(seen);
        let mut failures = self.write_tombstones(target, name, missed, Duration::ZERO).await;

        target.effect = Effect::Unknown;
        let all = Vec::from_iter(0..self.client.driver.nodes().len());
        failures.extend(self.release(target, name, all).await);
        failures
    }

    /// Releases an owner's tombstones on these nodes, and returns the failures.
    async fn release(&self, target: &Target, name: &LockName, nodes: Vec<usize>) -> Vec<NodeError> {
        let driver = &self.client.driver;

        // The request names the tombstone, so it cannot remove a later holder's key, however late
        // it arrives.
        let mut request = ReleaseRequest::new(name.clone(), target.revocation.token.tombstone(), None);
        request.mode = target.mode;

        let started = driver.env.now();
        let calls =
            nodes.into_iter().map(|node| (node, Arc::clone(&driver.nodes()[node]).release(request.clone())));
        let replies = driver.request_until(calls, self.timeout, |_| false).await;
        log_release(driver, name, started, &replies);

        replies.into_iter().filter_map(|(_, reply)| reply.err()).collect()
    }

    /// Writes a tombstone that lasts for at least `left` to these nodes, and returns the failures.
    async fn write_tombstones(
        &self,
        target: &mut Target,
        name: &LockName,
        nodes: Vec<usize>,
        left: Duration,
    ) -> Vec<NodeError> {
        let driver = &self.client.driver;
        let settings = &self.client.settings;
        let now = driver.env.now();

        let ttl = Ttl::new(left.max(Ttl::MIN)).unwrap_or(settings.max_ttl);
        let mut request =
            RevokeRequest::new(name.clone(), target.revocation.token, ttl, now.saturating_add(self.timeout));
        request.mode = target.mode;
        request.retention = settings.fencing.unwrap_or(DEFAULT_FENCING_RETENTION);
        request.description.clone_from(&self.description);

        let replies = driver.revoke(nodes, &request, self.timeout).await;
        log_round(driver, name, now, &replies);

        let mut failures = Vec::new();
        for (_, reply) in replies {
            if matches!(reply, Ok(Reply::Granted(_)) | Err(NodeError { effect: Effect::Unknown, .. })) {
                // Record that a tombstone may exist. `Unknown` is used for confirmed writes too.
                target.effect = Effect::Unknown;
            }
            failures.extend(reply.err());
        }
        failures
    }
}

fn log_round(driver: &Driver, name: &LockName, started: Instant, replies: &[IndexedReply<Reply>]) {
    // No request was sent, because no node lacks the tombstone.
    if replies.is_empty() {
        return;
    }

    let is_done = replies.iter().all(|(_, reply)| matches!(reply, Ok(Reply::Granted(_))));
    let verdict = if is_done { "done" } else { "incomplete" };

    let round =
        RoundSummary { lock: Some(name), operation: "revoke", verdict, started, route: Route::InPlace };
    driver.log_round(round, &|node| {
        let outcome = describe_reply(replies, node, |reply| match reply {
            Reply::Granted(_) => "revoked".to_owned(),
            Reply::Refused(refusal) => refusal.reason.to_string(),
        });
        outcome.unwrap_or_else(|| NOT_SENT.to_owned())
    });
}

fn log_release(driver: &Driver, name: &LockName, started: Instant, replies: &[IndexedReply<Released>]) {
    let is_done = replies.iter().all(|(_, reply)| reply.is_ok());
    let verdict = if is_done { "done" } else { "incomplete" };

    let round =
        RoundSummary { lock: Some(name), operation: "clean up", verdict, started, route: Route::InPlace };
    driver.log_round(round, &|node| {
        let describe = |reply: &Released| if reply.was_held { "released" } else { "no tombstone" }.to_owned();
        describe_reply(replies, node, describe).unwrap_or_else(|| NOT_SENT.to_owned())
    });
}

impl Target {
    /// Starts tracking an owner. Fails if it has no owner token, which is needed to derive its
    /// tombstone.
    fn new(driver: &Driver, owner: OwnerId, mode: LockMode) -> Result<Self, Failure> {
        let token = owner.token().ok_or(Failure::Foreign)?;
        let revocation = Revocation::new(token, driver.nodes().len(), driver.env.now());

        Ok(Self { revocation, mode, countdown: None, effect: Effect::None, stalls: 0 })
    }

    /// Counts an attempt without progress, and fails if there were too many.
    fn count_stall(&mut self, view: &LockView, failures: Vec<NodeError>) -> Result<(), Failure> {
        self.stalls += 1;
        if self.stalls < MAX_STALLS {
            return Ok(());
        }

        let causes = if failures.is_empty() { view.doubts() } else { failures };
        Err(Failure::Unconfirmed(causes))
    }

    /// Whether a node shows the owner's key or its tombstone.
    fn is_stored(&self, seen: &Snapshot) -> bool {
        seen.nodes.iter().any(|node| node.key_of((&self.revocation.token).into()).is_some())
    }

    /// How much longer the tombstones will keep other clients from reaching a quorum. `None` if the
    /// replies show too few tombstones to block one.
    fn blocked_for(&self, seen: &Snapshot) -> Option<Duration> {
        let mut left: Vec<_> =
            seen.nodes.iter().filter_map(|node| self.revocation.tombstone(node)?.remaining).collect();

        // A quorum is possible again as soon as fewer than `blocking` tombstones are left.
        left.sort_unstable();
        left.into_iter().nth_back(seen.quorum.blocking() - 1)
    }

    /// Whether all that is left is to wait: the owner has lost its quorum, but the tombstones have
    /// not expired yet.
    fn is_waiting(&self, seen: &Snapshot, now: Instant) -> bool {
        let keys = seen.count(|node| self.revocation.key(node).is_some());
        if keys >= seen.quorum.size() {
            return false;
        }

        // Keep waiting even if no reply shows a tombstone, because one may be on a node that is
        // silent now.
        let may_be_unseen = self.effect == Effect::Unknown && now < self.revocation.expires;
        may_be_unseen || seen.nodes.iter().any(|node| self.revocation.tombstone(node).is_some())
    }
}
