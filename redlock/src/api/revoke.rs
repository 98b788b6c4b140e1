//! Tells the holder of a lock to stop, wherever it runs.
//!
//! The owner token on the nodes is replaced by its tombstone. The holder finds the tombstone with its next renewal, and
//! others find a lock that is taken until the holder's validity has ended (docs/protocol.md, "Revoking").
//! Each reader of a shared lock is revoked in this way.

mod error;

use std::time::Duration;

use futures::future::join_all;

use crate::engine::core::Core;
use crate::engine::driver::Doubt;
use crate::engine::holder::HolderInfo;
use crate::engine::look::{Holding, LockView, NodeView, look_at_all, look_with_retries};
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Incarnation, Instant, LockName, OwnerToken, Ttl};
use crate::node::{Description, Effect, LockMode, MemoryStatus, NodeError, OwnerId, Reply, RevokeRequest};
use crate::protocol::safety::admit::Objection;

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
    let timeout = settings.node_timeout(settings.ttl);
    let mut view = look_with_retries(driver, name, timeout).await;
    let mut planned = plan(core, &view, timeout);
    // A look ends when one holder is certain. Ruling out further readers may need the other replies.
    if matches!(planned, Err(RevokeError::TooFewNodes { .. }))
        && view.nodes.iter().any(|node| !node.is_awaited)
    {
        view = look_at_all(driver, view.name, timeout).await;
        planned = plan(core, &view, timeout);
    }
    let Some((holding, revocations)) = planned? else { return Ok(None) };
    run(core, revocations, view, timeout).await.map(|()| Some(holding))
}

/// The holder, and a revocation for each of its owners. `None` if nobody holds the lock.
fn plan<'a>(
    core: &'a Core,
    view: &LockView,
    timeout: Duration,
) -> Result<Option<(Holding, Vec<Revocation<'a>>)>, RevokeError> {
    if view.is_held_by_nobody() {
        return Ok(None);
    }
    let (name, needed) = (view.name.clone(), view.quorum.blocking());
    let holder = view.holder();
    let readers: Vec<OwnerId> = view.possible_readers().collect();
    let (mode, owners) = if readers.is_empty() || holder.as_ref().is_some_and(|holder| holder.readers == 0) {
        (LockMode::Exclusive, view.likely_owner().into_iter().collect())
    } else {
        (LockMode::Shared, readers)
    };
    // Write only if the nodes that have replied can stop each owner, and confirm its end.
    let can_be_stopped = |&owner: &OwnerId| {
        let takes_part = |node: &&NodeView| node.has_lease_of(owner) || node.is_vacant();
        view_of(view, owner, mode).nodes.iter().filter(takes_part).count() >= needed
    };
    let may_miss_reader = mode == LockMode::Shared && view.could_hold(None);
    // The holder of another node set is revoked with the list of that set.
    let may_be_in_this_set =
        |&owner: &OwnerId| view_of(view, owner, mode).possible_votes(Some(owner)) >= view.quorum.size();
    let can_revoke =
        !may_miss_reader && owners.iter().all(can_be_stopped) && owners.iter().any(may_be_in_this_set);
    let Some(&first) = owners.first().filter(|_| can_revoke) else {
        return Err(RevokeError::TooFewNodes {
            name,
            reached: 0,
            needed: view.witnesses,
            nodes: view.doubts(),
        });
    };
    let revocations = owners.iter().map(|owner| Some(Revocation::new(core, owner.token()?, mode, timeout)));
    let Some(revocations) = revocations.collect() else { return Err(RevokeError::Foreign { name }) };
    let holding = match mode {
        LockMode::Exclusive => holder.unwrap_or_else(|| Holding::of(view, first)),
        LockMode::Shared => {
            Holding { readers: owners.len(), ..holder.unwrap_or_else(|| view.describe_reader(first)) }
        }
    };
    Ok(Some((holding, revocations)))
}

/// The part of a view that concerns one owner.
fn view_of(view: &LockView, owner: OwnerId, mode: LockMode) -> LockView {
    match mode {
        LockMode::Exclusive => view.clone(),
        LockMode::Shared => view.of_reader(owner),
    }
}

/// Writes tombstones and looks at the nodes in turn, until their replies show the end. Time alone never does.
async fn run(
    core: &Core,
    mut open: Vec<Revocation<'_>>,
    mut view: LockView,
    timeout: Duration,
) -> Result<(), RevokeError> {
    let env = &core.driver.env;
    let mut has_written = false;
    loop {
        let steps = join_all(open.iter_mut().map(|revocation| revocation.step(&view))).await;
        has_written |= open.iter().any(|revocation| revocation.effect == Effect::Unknown);
        let pauses = steps.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| match error {
            RevokeError::Unconfirmed { name, nodes } if !has_written => {
                RevokeError::TooFewNodes { name, reached: 0, needed: view.witnesses, nodes }
            }
            error => error,
        })?;
        open.retain(|revocation| revocation.confirmations < CONFIRMATIONS);
        if open.is_empty() {
            return Ok(());
        }
        if let Some(pause) = pauses.into_iter().flatten().min() {
            env.sleep_until(env.now().saturating_add(pause)).await;
        }
        view = look_at_all(&core.driver, view.name, timeout).await;
    }
}

/// The revocation of one owner.
struct Revocation<'a> {
    core: &'a Core,
    token: OwnerToken,
    mode: LockMode,
    timeout: Duration,
    description: Option<Description>,
    /// The latest expiry of the owner's key that was seen. Tombstones last until then.
    expires: Instant,
    /// For each node, the memory in which the owner's key was seen. Such a memory has not lost it, even in quarantine.
    had_key: Vec<Option<Incarnation>>,
    /// Whether a tombstone may have been written.
    effect: Effect,
    started: Instant,
    stalls: usize,
    confirmations: usize,
}

impl<'a> Revocation<'a> {
    fn new(core: &'a Core, token: OwnerToken, mode: LockMode, timeout: Duration) -> Self {
        let env = &*core.driver.env;
        Self {
            core,
            token,
            mode,
            timeout,
            description: HolderInfo::new(core.by.clone(), None).now(env).description(),
            expires: env.now(),
            had_key: vec![None; core.driver.nodes().len()],
            effect: Effect::None,
            started: env.now(),
            stalls: 0,
            confirmations: 0,
        }
    }

    /// Acts on one look. Returns the pause before the next one, or `None` if this one shows the end.
    async fn step(&mut self, view: &LockView) -> Result<Option<Duration>, RevokeError> {
        let env = &self.core.driver.env;
        let view = view_of(view, (&self.token).into(), self.mode);
        self.note_keys(&view);
        if self.has_ended(&view) {
            self.confirmations += 1;
            return Ok(None);
        }
        let max_wait = LONG_WAIT.max(self.core.settings.ttl.get().saturating_mul(3));
        if let Some(remaining) = self.blocked_for(&view).filter(|left| *left > max_wait) {
            return Err(RevokeError::TooLong { name: view.name, remaining });
        }
        if view.nodes.iter().any(|node| self.has_key(node)) {
            self.confirmations = 0;
        }
        let deadline = self.started.saturating_add(max_wait.saturating_mul(2));
        let is_waiting = self.is_waiting(&view) && env.now() < deadline;
        let failures = self.write_tombstones(&view).await;
        self.stalls += usize::from(!is_waiting);
        if self.stalls == MAX_STALLS {
            let nodes = if failures.is_empty() { view.doubts() } else { failures };
            return Err(RevokeError::Unconfirmed { name: view.name, nodes });
        }
        let left = self.blocked_for(&view).unwrap_or(self.expires.saturating_since(env.now()));
        Ok(Some(if is_waiting { (left / 3).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE }))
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
            |node: &NodeView| node.reply().is_some() && !self.has_key(node) && !self.has_tombstone(node);
        let confirming = view.nodes.iter().zip(&self.had_key).filter(|&(node, &had_key)| {
            let has_not_lost_key = |doubt: &Doubt| {
                doubt.objection == Objection::Forgetful && had_key.is_some() && had_key == incarnation(node)
            };
            is_clear(node) && node.doubt.as_ref().is_none_or(has_not_lost_key)
        });
        let granting = view.nodes.iter().filter(|node| is_clear(node) && node.may_grant());
        // Half of an even number of nodes can stop the owner, while the other half still keeps others out.
        let clear = view.nodes.iter().filter(|node| is_clear(node));
        confirming.count() >= view.witnesses
            && clear.count() >= view.quorum.size()
            && (granting.count() >= view.quorum.size()
                || view.nodes.iter().all(|node| is_clear(node) || node.reply().is_none()))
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
        let needs_one = |node: &NodeView| {
            let is_void = node.answer.is_ok() && node.reply().is_none();
            self.has_key(node) || (node.owner().is_none() && !is_void && left >= MIN_PAUSE)
        };
        let nodes = (0..view.nodes.len()).filter(|&node| needs_one(&view.nodes[node])).collect();
        let ttl = Ttl::new(left.max(Ttl::MIN)).unwrap_or(settings.max_ttl);
        let mut request =
            RevokeRequest::new(view.name.clone(), self.token, ttl, now.saturating_add(self.timeout));
        request.mode = self.mode;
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
}

fn remaining(node: &NodeView) -> Option<Duration> {
    node.reply()?.remaining
}

fn incarnation(node: &NodeView) -> Option<Incarnation> {
    match node.standing {
        MemoryStatus::Marked(marker) => Some(marker.incarnation),
        _ => None,
    }
}
