//! Stops the holder of a lock, wherever it runs, by the rules of `protocol::safety::revoke`.
//!
//! A *tombstone* replaces the owner's key on the nodes. It fails that owner's renewals, and keeps
//! others out until the key would have expired. A *forced* revocation releases it earlier, once the
//! owner's validity has ended.

mod log;
mod targets;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;

use crate::compact::join_all;
use crate::engine::core::ClientState;
use crate::engine::query::inspect::{Holding, LockView, inspect_all_nodes, inspect_with_retries};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{FencingToken, Instant, LockName, Ttl};
use crate::node::{Effect, NodeError, ReleaseRequest, Reply, RevokeRequest};
use crate::protocol::safety::query::Snapshot;
use crate::protocol::safety::revoke::force::Countdown;
use crate::protocol::safety::revoke::{RevocationState, Targets};
use log::{log_release, log_round};
use targets::{ForcedTargets, Target, select_targets};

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
    /// The same for a forced revocation, because the owner's longest validity is unknown.
    UnknownValidity(Duration),
    /// The holder lacks the fencing token that the caller has named. Nothing was written.
    OtherHolder(Box<Holding>),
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

    let (holding, targets) = revoker.find_holders(&view)?;
    revoker.run(targets, view).await?;
    Ok(holding)
}

/// Like [`revoke`], but releases the tombstones once the validity has ended. That includes those of
/// earlier revocations, and long keys without a quorum, even if nobody holds the lock. With a `token`,
/// it touches only the keys of that holder.
pub(crate) async fn force_revoke(
    client: &ClientState,
    name: LockName,
    token: Option<FencingToken>,
) -> Result<Option<Holding>, Failure> {
    let revoker = Revoker::new(client)?;
    let driver = &client.driver;
    let mut view = inspect_with_retries(driver, name, revoker.timeout).await;

    // Any node may have an earlier tombstone.
    if view.nodes.iter().any(|node| !node.is_awaited) {
        view = inspect_all_nodes(driver, view.name, revoker.timeout).await;
    }

    let ForcedTargets { holding, mut targets, mut minorities } = revoker.find_forced_targets(&view)?;
    if let Some(token) = token {
        if let Some(holder) = holding.as_ref().filter(|holder| !holder.has_token(token)) {
            return Err(Failure::OtherHolder(Box::new(holder.clone())));
        }

        targets.retain(|target| target.holding.has_token(token));
        minorities.retain(|target| target.holding.has_token(token));
    }

    let snapshot = view.snapshot();
    for target in &mut targets {
        let has_no_quorum = !snapshot.could_hold(Some((&target.revocation.token).into()));
        let wait = target.max_validity.or_else(|| has_no_quorum.then(|| revoker.longest_round()));
        target.countdown = wait.map(|time| revoker.countdown(time));
    }

    let name = view.name.clone();
    let clearing = join_all(minorities.into_iter().map(|target| revoker.clear(target, &name, &snapshot)));
    let (revoked, cleared) = join(revoker.run(targets, view), clearing).await;

    if let Err(Failure::TooLong(remaining)) = revoked {
        return Err(Failure::UnknownValidity(remaining));
    }
    revoked?;
    cleared.into_iter().collect::<Result<(), _>>()?;
    Ok(holding)
}

/// The parameters of one revocation. They apply to every owner being revoked, of which a shared
/// lock can have several.
struct Revoker<'a> {
    client: &'a ClientState,
    timeout: Duration,
    /// A time before the inspection that selects the targets.
    started: Instant,
}

impl<'a> Revoker<'a> {
    fn new(client: &'a ClientState) -> Result<Self, Failure> {
        let env = &*client.driver.env;
        if let Some(node) = client.driver.node_without(|abilities| abilities.can_revoke) {
            return Err(Failure::Unsupported(node));
        }

        let timeout = client.settings.node_timeout(client.settings.ttl);
        Ok(Self { client, timeout, started: env.now() })
    }

    /// The wait for an owner that has neither a quorum nor a stamp. Only an acquire round can rely on
    /// its keys, and that is short.
    fn longest_round(&self) -> Duration {
        self.client.settings.max_ttl.get()
    }

    fn countdown(&self, max_validity: Duration) -> Countdown {
        let driver = &self.client.driver;
        Countdown::new(driver.nodes().len(), max_validity, driver.drift, driver.protections)
    }

    /// Removes the long keys of an owner that has no quorum. That owner may yet get one, as in the
    /// middle of an acquire. So each node must first have had the tombstone for a whole countdown.
    async fn clear(&self, mut stray: Target, name: &LockName, seen: &Snapshot) -> Result<(), Failure> {
        let driver = &self.client.driver;
        let nodes = stray.revocation.nodes_with_key(seen);
        let mut failures = self.write_tombstones(&mut stray, name, nodes.clone(), Duration::ZERO).await;

        let mut countdown =
            self.countdown(stray.max_validity.map_or(self.longest_round(), |time| time.max(Ttl::MIN)));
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
        let replies = driver.release(nodes, &request, self.timeout).await;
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
        request.description.clone_from(&target.description);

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
