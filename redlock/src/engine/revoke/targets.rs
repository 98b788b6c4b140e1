//! Selects the owners to revoke, and tracks each of them.

use std::time::Duration;

use super::{Failure, MAX_STALLS, Revoker};
use crate::engine::hold::description::OwnDescription;
use crate::engine::hold::holder::Holder;
use crate::engine::query::inspect::{Holding, LockView};
use crate::id::Instant;
use crate::node::{Description, Effect, LockMode, NodeError, OwnerId};
use crate::protocol::safety::query::Snapshot;
use crate::protocol::safety::revoke::force::{self, Countdown};
use crate::protocol::safety::revoke::{self, Revocation, Targets};
use crate::protocol::safety::stamp::{Stamp, StampKind};

/// One owner that is being revoked.
pub(super) struct Target {
    pub(super) revocation: Revocation,
    pub(super) mode: LockMode,
    /// The owner, as the first inspection has shown it.
    pub(super) holding: Holding,
    /// The result of [`force::max_validity`] for that inspection.
    pub(super) max_validity: Option<Duration>,
    /// The description of its tombstones.
    pub(super) description: Option<Description>,
    /// Set if the revocation is forced.
    pub(super) countdown: Option<Countdown>,
    /// Whether a tombstone may have been written.
    pub(super) effect: Effect,
    /// The number of attempts that made no progress, not counting those that just waited for
    /// tombstones to expire.
    pub(super) stalls: usize,
}

/// The owners whose keys a forced revocation removes.
pub(super) struct ForcedTargets {
    pub(super) holding: Option<Holding>,
    /// The holders, and the tombstones of earlier revocations.
    pub(super) targets: Vec<Target>,
    /// The owners of long keys that have no quorum.
    pub(super) minorities: Vec<Target>,
}

impl Revoker<'_> {
    /// The owners to revoke, and their description for the result.
    pub(super) fn find_holders(&self, view: &LockView) -> Result<(Option<Holding>, Vec<Target>), Failure> {
        // An owner is revoked even if it only might have a quorum. `view.holder()` can then be `None`,
        // so fall back to the replies that name the owner.
        let (holding, is_reader, owners) = match select_targets(view) {
            Targets::Nobody => return Ok((None, Vec::new())),
            Targets::TooFewNodes => {
                return Err(Failure::TooFewNodes { needed: view.witnesses, nodes: view.doubts() });
            }
            Targets::Writer(owner) => {
                (view.holder().unwrap_or_else(|| Holding::of(view, owner)), false, vec![owner])
            }
            Targets::Readers(owners) => {
                // `Targets::Readers` is never empty.
                let first = view.holder().unwrap_or_else(|| view.describe_reader(owners[0]));
                (Holding { readers: owners.len(), ..first }, true, owners)
            }
        };

        let targets = owners.into_iter().map(|owner| self.target(view, owner, is_reader));
        Ok((Some(holding), targets.collect::<Result<_, _>>()?))
    }

    pub(super) fn find_forced_targets(&self, view: &LockView) -> Result<ForcedTargets, Failure> {
        let snapshot = view.snapshot();
        let max_ttl = self.client.settings.max_ttl.get();
        let long_keys = force::long_keys(&snapshot, max_ttl);
        let has_only_long_keys = !long_keys.is_empty() && force::has_only_long_keys(&snapshot, max_ttl);

        let (holding, mut targets) = match self.find_holders(view) {
            Err(Failure::TooFewNodes { .. })
                if force::has_only_leftovers(&snapshot) || has_only_long_keys =>
            {
                // Such an owner could hold the lock with the other list of an open change.
                let possible = long_keys.iter().find(|(owner, _)| snapshot.could_hold(Some(*owner)));
                (possible.map(|&(owner, is_reader)| describe(view, owner, is_reader)), Vec::new())
            }
            found => found?,
        };

        for (tombstone, is_reader) in force::leftovers(&snapshot) {
            if !is_among(tombstone, &targets) {
                targets.push(self.target(view, tombstone, is_reader)?);
            }
        }

        let others = long_keys.into_iter().filter(|&(owner, _)| !is_among(owner, &targets));
        let minorities =
            others.map(|(owner, is_reader)| self.target(view, owner, is_reader)).collect::<Result<_, _>>()?;
        Ok(ForcedTargets { holding, targets, minorities })
    }

    /// Starts tracking an owner. Fails if it has no owner token, which is needed to derive its
    /// tombstone.
    fn target(&self, view: &LockView, owner: OwnerId, is_reader: bool) -> Result<Target, Failure> {
        let token = owner.token().ok_or(Failure::Foreign)?;
        let driver = &self.client.driver;
        let now = driver.env.now();

        let holding = describe(view, owner, is_reader);

        let read_time = now.saturating_since(self.started);
        let snapshot = view.snapshot();
        let max_validity = force::max_validity(&snapshot, owner, read_time, driver.drift);
        let stored_validity = force::validity_to_store(&snapshot, owner, max_validity);
        let least_time = snapshot.keys_of(owner).filter_map(|key| key.remaining).min().unwrap_or_default();

        Ok(Target {
            revocation: Revocation::new(token, driver.nodes().len(), now),
            mode: if is_reader { LockMode::Shared } else { LockMode::Exclusive },
            description: self.describe_tombstone(&holding, stored_validity, least_time),
            holding,
            max_validity,
            countdown: None,
            effect: Effect::None,
            stalls: 0,
        })
    }

    /// A tombstone replaces the holder's description with that of the revoker. It keeps what a later
    /// operator needs: the holder's machine, its tokens and its longest validity. No tombstone is shorter
    /// than `key_time`.
    fn describe_tombstone(
        &self,
        holding: &Holding,
        max_validity: Option<Duration>,
        key_time: Duration,
    ) -> Option<Description> {
        let stamp = max_validity.map(|max_validity| Stamp {
            kind: StampKind::Revoked,
            key_time,
            ttl: max_validity,
            max_validity,
            tokens: holding.tokens,
            wall_age: Duration::ZERO,
        });

        let text = holding.original_holder().map(Holder::as_former);
        let env = &*self.client.driver.env;
        OwnDescription::new(self.client.host_and_pid.clone(), text).now(env).stamped(stamp, env)
    }
}

/// The owners that must be revoked, according to this inspection.
pub(super) fn select_targets(view: &LockView) -> Targets {
    let has_writer = view.holder().is_some_and(|holder| holder.readers == 0);
    revoke::targets(&view.snapshot(), has_writer)
}

fn describe(view: &LockView, owner: OwnerId, is_reader: bool) -> Holding {
    if is_reader { view.describe_reader(owner) } else { Holding::of(view, owner) }
}

fn is_among(owner: OwnerId, targets: &[Target]) -> bool {
    targets.iter().any(|target| owner.is_same_lease((&target.revocation.token).into()))
}

impl Target {
    /// Counts an attempt without progress, and fails if there were too many.
    pub(super) fn count_stall(&mut self, view: &LockView, failures: Vec<NodeError>) -> Result<(), Failure> {
        self.stalls += 1;
        if self.stalls < MAX_STALLS {
            return Ok(());
        }

        let causes = if failures.is_empty() { view.doubts() } else { failures };
        Err(Failure::Unconfirmed(causes))
    }

    /// Whether a node shows the owner's key or its tombstone.
    pub(super) fn is_stored(&self, seen: &Snapshot) -> bool {
        seen.nodes.iter().any(|node| node.key_of((&self.revocation.token).into()).is_some())
    }

    /// How much longer the tombstones will keep other clients from reaching a quorum. `None` if the
    /// replies show too few tombstones to block one.
    pub(super) fn blocked_for(&self, seen: &Snapshot) -> Option<Duration> {
        let mut left: Vec<_> =
            seen.nodes.iter().filter_map(|node| self.revocation.tombstone(node)?.remaining).collect();

        // A quorum is possible again as soon as fewer than `blocking` tombstones are left.
        left.sort_unstable();
        left.into_iter().nth_back(seen.quorum.blocking() - 1)
    }

    /// Whether all that is left is to wait: the owner has lost its quorum, but the tombstones have
    /// not expired yet.
    pub(super) fn is_waiting(&self, seen: &Snapshot, now: Instant) -> bool {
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
