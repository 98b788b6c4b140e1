//! Stops the holder of a lock, wherever it runs, by the rules of `protocol::safety::revoke`.
//!
//! A *tombstone* replaces the owner's key on the nodes. It fails that owner's renewals, and keeps
//! others out until the key would have expired.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::engine::core::ClientState;
use crate::engine::fleet::round_log::{NOT_SENT, RoundSummary, describe_reply};
use crate::engine::fleet::{Driver, IndexedReply};
use crate::engine::hold::holder::HolderInfo;
use crate::engine::query::inspect::{Holding, LockView, inspect_all_nodes, inspect_with_retries};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Instant, LockName, Ttl};
use crate::node::{Description, Effect, LockMode, NodeError, OwnerId, Reply, RevokeRequest};
use crate::protocol::safety::query::Snapshot;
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
    let driver = &client.driver;
    let env = &*driver.env;
    if let Some(node) = driver.node_without(|abilities| abilities.can_revoke) {
        return Err(Failure::Unsupported(node));
    }

    let timeout = client.settings.node_timeout(client.settings.ttl);
    let mut view = inspect_with_retries(driver, name, timeout).await;
    // If the first inspection returned early with too few replies, repeat it and wait for all
    // nodes. Their replies may be needed to rule out further readers.
    if select_targets(&view) == Targets::TooFewNodes && view.nodes.iter().any(|node| !node.is_awaited) {
        view = inspect_all_nodes(driver, view.name, timeout).await;
    }

    // Describe the holder for the result. An owner is revoked even if it only might have a quorum.
    // `view.holder()` can then be `None`, so fall back to the replies that name the owner.
    let (holding, mode, owners) = match select_targets(&view) {
        Targets::Nobody => return Ok(None),
        Targets::TooFewNodes => {
            return Err(Failure::TooFewNodes { needed: view.witnesses, nodes: view.doubts() });
        }
        Targets::Writer(owner) => {
            let writer = view.holder().unwrap_or_else(|| Holding::of(&view, owner));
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
        targets.push(Target::new(driver, owner)?);
    }

    // The tombstones describe this process, so that others can see who has revoked the lock.
    let description = HolderInfo::new(client.host_and_pid.clone(), None).now(env).description();
    let revoker = Revoker { client, mode, timeout, description, started: env.now() };
    revoker.run(targets, view).await?;
    Ok(Some(holding))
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
    mode: LockMode,
    timeout: Duration,
    description: Option<Description>,
    started: Instant,
}

/// One owner that is being revoked.
struct Target {
    revocation: Revocation,
    /// Whether a tombstone may have been written.
    effect: Effect,
    /// The number of attempts that made no progress, not counting those that just waited for
    /// tombstones to expire.
    stalls: usize,
}

impl Revoker<'_> {
    /// Alternates between writing tombstones and inspecting the nodes, until every owner's lock has
    /// ended.
    async fn run(&self, mut open: Vec<Target>, mut view: LockView) -> Result<(), Failure> {
        let env = &self.client.driver.env;
        let mut has_written = false;

        loop {
            let snapshot = view.snapshot();
            let states = self.remove_ended(&mut open, &snapshot);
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
            view = inspect_all_nodes(&self.client.driver, view.name, self.timeout).await;
        }
    }

    /// Updates each target with a new inspection, and removes those whose lock is now confirmed to
    /// have ended. Returns the states of the remaining targets.
    fn remove_ended(&self, targets: &mut Vec<Target>, snapshot: &Snapshot) -> Vec<RevocationState> {
        let max_ttl = self.client.settings.max_ttl.get();
        let mut states = Vec::new();

        for mut target in std::mem::take(targets) {
            let state = target.revocation.observe(snapshot, self.client.driver.env.now(), max_ttl);
            if state != RevocationState::Ended {
                targets.push(target);
                states.push(state);
            }
        }
        states
    }

    /// Handles an owner whose lock has not ended yet. Returns the pause before the next inspection.
    async fn advance(
        &self,
        target: &mut Target,
        view: &LockView,
        seen: &Snapshot,
    ) -> Result<Duration, Failure> {
        let env = &self.client.driver.env;
        let max_wait = LONG_WAIT.max(self.client.settings.ttl.get().saturating_mul(3));
        let blocked_for = target.blocked_for(seen);
        if let Some(remaining) = blocked_for
            && remaining > max_wait
        {
            return Err(Failure::TooLong(remaining));
        }

        // After the deadline, waiting also counts as a stall, which guarantees that the revocation
        // terminates.
        let deadline = self.started.saturating_add(max_wait.saturating_mul(2));
        let is_waiting = target.is_waiting(seen, env.now()) && env.now() < deadline;

        // Write missing tombstones in every attempt, because a node loses its tombstone if it
        // restarts.
        let failures = self.write_tombstones(target, &view.name, seen).await;

        if !is_waiting {
            target.stalls += 1;
        }
        if target.stalls == MAX_STALLS {
            let causes = if failures.is_empty() { view.doubts() } else { failures };
            return Err(Failure::Unconfirmed(causes));
        }

        let until_expiry = target.revocation.expires.saturating_since(env.now());
        let left = blocked_for.unwrap_or(until_expiry);
        // Keep inspecting while waiting for the tombstones to expire, so that a node that loses its
        // tombstone gets a new one.
        let pause = if is_waiting { (left / 3).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE };
        Ok(pause)
    }

    /// Writes the tombstone where it is missing, and returns the failures.
    async fn write_tombstones(
        &self,
        target: &mut Target,
        name: &LockName,
        seen: &Snapshot,
    ) -> Vec<NodeError> {
        let driver = &self.client.driver;
        let settings = &self.client.settings;
        let now = driver.env.now();
        let (nodes, left) = target.revocation.missing_tombstones(seen, now);

        // The tombstone lasts for the longest time that any node would have kept the lock.
        let ttl = Ttl::new(left.max(Ttl::MIN)).unwrap_or(settings.max_ttl);
        let mut request =
            RevokeRequest::new(name.clone(), target.revocation.token, ttl, now.saturating_add(self.timeout));
        request.mode = self.mode;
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

impl Target {
    /// Starts tracking an owner. Fails if it has no owner token, which is needed to derive its
    /// tombstone.
    fn new(driver: &Driver, owner: OwnerId) -> Result<Self, Failure> {
        let token = owner.token().ok_or(Failure::Foreign)?;
        let revocation = Revocation::new(token, driver.nodes().len(), driver.env.now());

        Ok(Self { revocation, effect: Effect::None, stalls: 0 })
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
