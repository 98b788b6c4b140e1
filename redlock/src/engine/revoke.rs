//! Tells the holder of a lock to stop, wherever it runs, by the rules of `protocol::safety::revoke`.

use std::sync::Arc;
use std::time::Duration;

use crate::compact::{SortFew as _, join_all};
use crate::engine::core::Core;
use crate::engine::fleet::round_log::{NOT_ASKED, RoundSummary, describe_reply};
use crate::engine::fleet::{Driver, IndexedReply};
use crate::engine::hold::holder::HolderInfo;
use crate::engine::query::look::{Holding, LockView, inspect_with_retries, look_at_all};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Instant, LockName, Ttl};
use crate::node::{Description, Effect, LockMode, NodeError, Reply, RevokeRequest};
use crate::protocol::safety::query::Snapshot;
use crate::protocol::safety::revoke::{self, Revocation, RevocationState, Targets};

/// The number of inspections without progress that end a revocation.
const MAX_STALLS: usize = 8;
/// The range of the pause between two inspections.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A wait is refused if it is longer than this, and longer than three TTLs.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// The cause of a [`RevokeError`](crate::RevokeError).
pub(crate) enum Failure {
    Unsupported(Arc<str>),
    Foreign,
    TooFewNodes { needed: usize, nodes: Vec<NodeError> },
    Unconfirmed(Vec<NodeError>),
    TooLong(Duration),
}

/// Returns the holder of the lock, once its validity has ended. `None`: nobody held it, and nothing was written.
pub(crate) async fn revoke(core: &Core, name: LockName) -> Result<Option<Holding>, Failure> {
    let (driver, env) = (&core.driver, &*core.driver.env);
    if let Some(node) = driver.nodes().iter().find(|node| !node.can_revoke()) {
        return Err(Failure::Unsupported(node.address().into()));
    }
    let timeout = core.settings.node_timeout(core.settings.ttl);
    let targets = |view: &LockView| {
        revoke::targets(&view.snapshot(), view.holder().is_some_and(|holder| holder.readers == 0))
    };
    let mut view = inspect_with_retries(driver, name, timeout).await;
    // An inspection ends when one holder is certain. Ruling out further readers may need the other replies.
    if targets(&view) == Targets::TooFewNodes && view.nodes.iter().any(|node| !node.is_awaited) {
        view = look_at_all(driver, view.name, timeout).await;
    }
    let (holding, mode, owners) = match targets(&view) {
        Targets::Nobody => return Ok(None),
        Targets::TooFewNodes => {
            return Err(Failure::TooFewNodes { needed: view.witnesses, nodes: view.doubts() });
        }
        Targets::Writer(owner) => {
            (view.holder().unwrap_or_else(|| Holding::of(&view, owner)), LockMode::Exclusive, vec![owner])
        }
        Targets::Readers(owners) => {
            let first = view.holder().unwrap_or_else(|| view.describe_reader(owners[0]));
            (Holding { readers: owners.len(), ..first }, LockMode::Shared, owners)
        }
    };
    let mut open = Vec::new();
    for owner in owners {
        let revocation = Revocation::new(owner.token().ok_or(Failure::Foreign)?, view.nodes.len(), env.now());
        open.push(Target { revocation, effect: Effect::None, stalls: 0 });
    }
    let description = HolderInfo::new(core.by.clone(), None).now(env).description();
    Revoker { core, mode, timeout, description, started: env.now() }.run(open, view).await?;
    Ok(Some(holding))
}

/// The parameters that all owners of one lock share.
struct Revoker<'a> {
    core: &'a Core,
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
    stalls: usize,
}

impl Revoker<'_> {
    /// Writes tombstones and inspects the nodes in turn, until every owner has ended.
    async fn run(&self, mut open: Vec<Target>, mut view: LockView) -> Result<(), Failure> {
        let env = &self.core.driver.env;
        let mut has_written = false;
        loop {
            let (snapshot, max_ttl) = (view.snapshot(), self.core.settings.max_ttl.get());
            let mut states = Vec::new();
            open.retain_mut(|target| {
                let state = target.revocation.observe(&snapshot, env.now(), max_ttl);
                states.extend((state != RevocationState::Ended).then_some(state));
                state != RevocationState::Ended
            });
            if open.is_empty() {
                return Ok(());
            }
            let active = open.iter_mut().zip(states).filter(|(_, state)| *state == RevocationState::Open);
            let steps: Vec<_> = active.map(|(target, _)| self.step(target, &view, &snapshot)).collect();
            let pauses = join_all(steps).await.into_iter().collect::<Result<Vec<_>, _>>();
            has_written |= open.iter().any(|target| target.effect == Effect::Unknown);
            let pauses = pauses.map_err(|failure| match failure {
                Failure::Unconfirmed(nodes) if !has_written => {
                    Failure::TooFewNodes { needed: view.witnesses, nodes }
                }
                failure => failure,
            })?;
            if let Some(pause) = pauses.into_iter().min() {
                env.sleep_until(env.now().saturating_add(pause)).await;
            }
            view = look_at_all(&self.core.driver, view.name, self.timeout).await;
        }
    }

    /// Acts on an inspection that does not show the end of this owner. Returns the pause before the next one.
    async fn step(&self, target: &mut Target, view: &LockView, seen: &Snapshot) -> Result<Duration, Failure> {
        let env = &self.core.driver.env;
        let max_wait = LONG_WAIT.max(self.core.settings.ttl.get().saturating_mul(3));
        let blocked_for = target.blocked_for(seen);
        if let Some(remaining) = blocked_for.filter(|left| *left > max_wait) {
            return Err(Failure::TooLong(remaining));
        }
        let deadline = self.started.saturating_add(max_wait.saturating_mul(2));
        let is_waiting = target.is_waiting(seen, env.now()) && env.now() < deadline;
        let failures = self.write_tombstones(target, &view.name, seen).await;
        target.stalls += usize::from(!is_waiting);
        if target.stalls == MAX_STALLS {
            return Err(Failure::Unconfirmed(if failures.is_empty() { view.doubts() } else { failures }));
        }
        let left = blocked_for.unwrap_or(target.revocation.expires.saturating_since(env.now()));
        Ok(if is_waiting { (left / 3).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE })
    }

    /// Writes the tombstone where it is missing, and returns the failures.
    async fn write_tombstones(
        &self,
        target: &mut Target,
        name: &LockName,
        seen: &Snapshot,
    ) -> Vec<NodeError> {
        let (driver, settings) = (&self.core.driver, &self.core.settings);
        let now = driver.env.now();
        let (nodes, left) = target.revocation.missing_tombstones(seen, now);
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
                target.effect = Effect::Unknown;
            }
            failures.extend(reply.err());
        }
        failures
    }
}

fn log_round(driver: &Driver, name: &LockName, started: Instant, replies: &[IndexedReply<Reply>]) {
    // No node was asked, because none lacks the tombstone.
    if replies.is_empty() {
        return;
    }

    let is_done = replies.iter().all(|(_, reply)| matches!(reply, Ok(Reply::Granted(_))));
    let verdict = if is_done { "done" } else { "incomplete" };

    let round = RoundSummary { lock: Some(name), operation: "revoke", verdict, started };
    driver.log_round(round, &|node| {
        let outcome = describe_reply(replies, node, |reply| match reply {
            Reply::Granted(_) => "revoked".to_owned(),
            Reply::Refused(refusal) => refusal.reason.to_string(),
        });
        outcome.unwrap_or_else(|| NOT_ASKED.to_owned())
    });
}

impl Target {
    /// The time for which the tombstones prevent a quorum.
    fn blocked_for(&self, seen: &Snapshot) -> Option<Duration> {
        let mut left: Vec<_> =
            seen.nodes.iter().filter_map(|node| self.revocation.tombstone(node)?.remaining).collect();
        left.sort_few();
        left.into_iter().nth_back(seen.quorum.blocking() - 1)
    }

    /// Whether only time must pass: the owner has no quorum, and tombstones have yet to expire.
    fn is_waiting(&self, seen: &Snapshot, now: Instant) -> bool {
        let may_be_unseen = self.effect == Effect::Unknown && now < self.revocation.expires;
        seen.count(|node| self.revocation.key(node).is_some()) < seen.quorum.size()
            && (may_be_unseen || seen.nodes.iter().any(|node| self.revocation.tombstone(node).is_some()))
    }
}
