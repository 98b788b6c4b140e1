//! Tells the holder of a lock to stop, wherever it runs.
//!
//! The owner token on the nodes is replaced by its tombstone. The holder finds the tombstone with its next renewal, and
//! others find a lock that is taken until the holder's validity has ended (docs/protocol.md, "Revoking").

mod error;

use std::time::Duration;

use crate::engine::core::Core;
use crate::engine::holder::HolderInfo;
use crate::engine::look::{Holding, LockView, NodeView, look_at_all, look_with_retries};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Incarnation, Instant, LockName, OwnerToken, Ttl};
use crate::node::{Description, Effect, MemoryStatus, NodeError, OwnerId, Reply, RevokeRequest};

pub use error::RevokeError;

/// How many looks without progress end a revocation.
const MAX_STALLS: usize = 8;
/// How many looks must show the end. The nodes are not read at one instant, so one look can miss a late renewal.
const CONFIRMATIONS: usize = 2;
/// The range of the pause between two looks.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A wait is refused if it is longer than this, and longer than three TTLs.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// Returns who held the lock, once its validity has ended. `None`: nobody held it, and nothing was written.
pub(crate) async fn revoke(core: &Core, name: LockName) -> Result<Option<Holding>, RevokeError> {
    let (driver, settings) = (&core.driver, &core.settings);
    if let Some(node) = driver.nodes().iter().find(|node| !node.can_revoke()) {
        return Err(RevokeError::Unsupported { node: node.address().into() });
    }
    let (needed, timeout) = (driver.quorum.blocking(), settings.node_timeout(settings.ttl));
    let view = look_with_retries(driver, name.clone(), timeout).await;
    if view.is_held_by_nobody() {
        return Ok(None);
    }
    // Write only if the nodes that have replied can stop this owner, and confirm its end.
    let can_be_stopped = |&owner: &OwnerId| {
        let takes_part = |node: &&NodeView| {
            node.has_lease_of(owner)
                || (!node.forgot && node.answer.as_ref().is_ok_and(|answer| !answer.held))
        };
        view.nodes.iter().filter(takes_part).count() >= needed
    };
    let Some(owner) = view.likely_owner().filter(can_be_stopped) else {
        return Err(RevokeError::TooFewNodes { name, reached: 0, needed, nodes: view.doubts() });
    };
    let Some(token) = owner.token() else { return Err(RevokeError::Foreign { name }) };
    let holding = view.holder().unwrap_or_else(|| Holding::of(&view, owner));
    let revocation = Revocation {
        core,
        token,
        timeout,
        description: HolderInfo::new(core.by.clone(), None).now(&*driver.env).description(),
        expires: driver.env.now(),
        had_key: vec![None; view.nodes.len()],
        effect: Effect::None,
    };
    revocation.run(view).await.map(|()| Some(holding))
}

/// The revocation of one owner.
struct Revocation<'a> {
    core: &'a Core,
    token: OwnerToken,
    timeout: Duration,
    description: Option<Description>,
    /// The latest expiry of the owner's key that was seen. Tombstones last until then.
    expires: Instant,
    /// For each node, the memory in which the owner's key was seen. Such a memory has not lost it, even in quarantine.
    had_key: Vec<Option<Incarnation>>,
    /// Whether a tombstone may have been written.
    effect: Effect,
}

impl Revocation<'_> {
    /// Writes tombstones and looks at the nodes in turn, until their replies show the end. Time alone never does.
    async fn run(mut self, mut view: LockView) -> Result<(), RevokeError> {
        let driver = &self.core.driver;
        let max_wait = LONG_WAIT.max(self.core.settings.ttl.get().saturating_mul(3));
        let deadline = driver.env.now().saturating_add(max_wait.saturating_mul(2));
        let (mut stalls, mut confirmations) = (0, 0);
        loop {
            self.note_keys(&view);
            if self.has_ended(&view) {
                confirmations += 1;
                if confirmations == CONFIRMATIONS {
                    return Ok(());
                }
            } else if let Some(remaining) = self.blocked_for(&view).filter(|left| *left > max_wait) {
                return Err(RevokeError::TooLong { name: view.name, remaining });
            } else {
                if view.nodes.iter().any(|node| self.has_key(node)) {
                    confirmations = 0;
                }
                let is_waiting = self.is_waiting(&view) && driver.env.now() < deadline;
                let failures = self.write_tombstones(&view).await;
                stalls += usize::from(!is_waiting);
                if stalls == MAX_STALLS {
                    return Err(self.failure(view, failures));
                }
                let now = driver.env.now();
                let left = self.blocked_for(&view).unwrap_or(self.expires.saturating_since(now));
                let pause = if is_waiting { (left / 3).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE };
                driver.env.sleep_until(now.saturating_add(pause)).await;
            }
            view = look_at_all(driver, view.name, self.timeout).await;
        }
    }

    fn has_key(&self, node: &NodeView) -> bool {
        node.has_lease_of((&self.token).into()) && !self.has_tombstone(node)
    }

    fn has_tombstone(&self, node: &NodeView) -> bool {
        node.owner() == Some((&self.token.tombstone()).into())
    }

    fn note_keys(&mut self, view: &LockView) {
        let (now, max_ttl) = (self.core.driver.env.now(), self.core.settings.max_ttl.get());
        for (index, node) in view.nodes.iter().enumerate() {
            if self.has_key(node) {
                // The first look may have seen only the tombstones of an earlier revocation.
                self.token = node.owner().and_then(|owner| owner.token()).unwrap_or(self.token);
                self.had_key[index] = incarnation(node);
                // A foreign client may have removed the expiry of the key.
                let left = remaining(node).unwrap_or(max_ttl).min(max_ttl);
                self.expires = self.expires.max(now.saturating_add(left));
            }
        }
    }

    /// Whether the owner cannot be valid any more, and nothing of it keeps others out.
    fn has_ended(&self, view: &LockView) -> bool {
        let is_clear =
            |node: &NodeView| node.answer.is_ok() && !self.has_key(node) && !self.has_tombstone(node);
        let confirming = view.nodes.iter().zip(&self.had_key).filter(|&(node, &had_key)| {
            is_clear(node) && (!node.forgot || (had_key.is_some() && had_key == incarnation(node)))
        });
        let granting = view.nodes.iter().filter(|node| is_clear(node) && node.may_grant());
        // Half of an even number of nodes can stop the owner, while the other half still keeps others out.
        let clear = view.nodes.iter().filter(|node| is_clear(node));
        view.quorum.blocked_by(confirming.count())
            && clear.count() >= view.quorum.size()
            && (granting.count() >= view.quorum.size()
                || view.nodes.iter().all(|node| is_clear(node) || node.answer.is_err()))
    }

    /// How long so many nodes keep the tombstone that nobody gets a quorum.
    fn blocked_for(&self, view: &LockView) -> Option<Duration> {
        let tombstones = view.nodes.iter().filter(|node| self.has_tombstone(node));
        let mut left: Vec<Duration> = tombstones.filter_map(remaining).collect();
        left.sort_unstable();
        left.into_iter().nth_back(view.quorum.blocking() - 1)
    }

    /// Whether only time must pass: the owner has no quorum, and tombstones have yet to expire.
    fn is_waiting(&self, view: &LockView) -> bool {
        let may_be_unseen = self.effect == Effect::Unknown && self.core.driver.env.now() < self.expires;
        view.nodes.iter().filter(|node| self.has_key(node)).count() < view.quorum.size()
            && (may_be_unseen || view.nodes.iter().any(|node| self.has_tombstone(node)))
    }

    /// Writes the tombstone where it is missing, and returns the failures. A tombstone that was seen is left alone:
    /// stores that count in seconds would prolong it with each write.
    async fn write_tombstones(&mut self, view: &LockView) -> Vec<NodeError> {
        let (driver, settings) = (&self.core.driver, &self.core.settings);
        let now = driver.env.now();
        let left = self.expires.saturating_since(now);
        let needs_one = |node: &NodeView| self.has_key(node) || (node.owner().is_none() && left >= MIN_PAUSE);
        let nodes = (0..view.nodes.len()).filter(|&node| needs_one(&view.nodes[node])).collect();
        let ttl = Ttl::new(left.max(Ttl::MIN)).unwrap_or(settings.max_ttl);
        let mut request =
            RevokeRequest::new(view.name.clone(), self.token, ttl, now.saturating_add(self.timeout));
        request.retention = settings.fencing.unwrap_or(DEFAULT_FENCING_RETENTION);
        request.description.clone_from(&self.description);
        let mut failures = Vec::new();
        for (_, reply) in driver.revoke(nodes, &request, self.timeout).await {
            if matches!(reply, Ok(Reply::Granted(_)) | Err(NodeError { effect: Effect::Unknown, .. })) {
                self.effect = Effect::Unknown;
            }
            failures.extend(reply.err());
        }
        failures
    }

    fn failure(&self, view: LockView, failures: Vec<NodeError>) -> RevokeError {
        let nodes = if failures.is_empty() { view.doubts() } else { failures };
        let (name, needed) = (view.name, view.quorum.blocking());
        match self.effect {
            Effect::None => RevokeError::TooFewNodes { name, reached: 0, needed, nodes },
            Effect::Unknown => RevokeError::Unconfirmed { name, nodes },
        }
    }
}

fn remaining(node: &NodeView) -> Option<Duration> {
    node.answer.as_ref().ok()?.remaining
}

fn incarnation(node: &NodeView) -> Option<Incarnation> {
    match node.standing {
        MemoryStatus::Marked(marker) => Some(marker.incarnation),
        _ => None,
    }
}
