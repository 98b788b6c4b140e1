//! Tells the holder of a lock to stop, wherever it runs.
//!
//! The owner token on the nodes is replaced by its tombstone. The holder finds the tombstone with its next renewal, and
//! others find a lock that is taken until the holder's validity has ended (docs/protocol.md, "Revoking").

use std::sync::Arc;
use std::time::Duration;

use crate::api::look::{Holding, in_one_line, look_at_all};
use crate::engine::core::Core;
use crate::engine::holder::HolderInfo;
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::id::{Instant, InvalidName, LockName, Ttl};
use crate::node::{NodeError, OwnerId, RefusalReason, Reply, RevokeRequest};

/// A lock was not revoked. Its holder may go on.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RevokeError {
    /// The name cannot be used.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// A kind of node cannot revoke locks.
    #[error("{node} cannot revoke locks; stop the process of the holder instead")]
    Unsupported {
        /// The address of the node.
        node: Arc<str>,
    },
    /// The holder uses another library, and would not notice.
    #[error(
        "{name} is held by a client of another library, which cannot be told to stop; its lock ends when it stops renewing it"
    )]
    Foreign {
        /// The lock.
        name: LockName,
    },
    /// Too few nodes were reached to keep the holder from renewing its lock.
    #[error(
        "{name} was not revoked: {reached} nodes were reached, and {needed} are needed ({})",
        in_one_line(nodes)
    )]
    TooFewNodes {
        /// The lock.
        name: LockName,
        /// How many nodes have taken the lock from its holder.
        reached: usize,
        /// How many must.
        needed: usize,
        /// Why the others have not.
        nodes: Vec<NodeError>,
    },
}

/// How often nodes are tried before the answer is that too few were reached.
const TRIES: usize = 5;
/// The shortest and the longest time after which tombstones are renewed: a node that is restarted forgets its own.
const AGAIN: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// Returns who held the lock, once its validity has ended. `None`: nobody held it, or its holder released it in time.
pub(crate) async fn revoke(core: &Core, name: LockName) -> Result<Option<Holding>, RevokeError> {
    let (driver, settings) = (&core.driver, &core.settings);
    if let Some(node) = driver.nodes().iter().find(|node| !node.can_revoke()) {
        return Err(RevokeError::Unsupported { node: node.address().into() });
    }
    let needed = driver.quorum.blocking();
    let patience = settings.node_timeout(settings.ttl);
    let mut view = look_at_all(driver, name.clone(), patience).await;
    let Some(seen) = view.likely_owner() else {
        let nodes = view.nodes.iter().filter_map(|node| node.answer.as_ref().err().cloned()).collect();
        return match view.is_held_by_nobody() {
            true => Ok(None),
            false => Err(RevokeError::TooFewNodes { name, reached: 0, needed, nodes }),
        };
    };
    let Some(owner) = seen.token() else { return Err(RevokeError::Foreign { name }) };
    let (tombstone, holding) = (OwnerId::from(&owner.tombstone()), view.holder());
    let description = HolderInfo::new(core.by.clone(), None).now(&*driver.env).description();
    let mut run = Run { until: None, tries: 0 };
    loop {
        let now = driver.env.now();
        let left = run.until.map_or_else(
            || view.kept_for(seen).max(view.kept_for(tombstone)).unwrap_or_default(),
            |until| until.saturating_since(now),
        );
        // A foreign client may have taken away the end of the key.
        let left = left.clamp(Ttl::MIN, settings.max_ttl.get());
        let mut request = RevokeRequest::new(
            name.clone(),
            owner,
            Ttl::new(left).unwrap_or(settings.max_ttl),
            now.saturating_add(patience),
        );
        request.retention = settings.fencing.unwrap_or(DEFAULT_FENCING_RETENTION);
        request.description.clone_from(&description);
        let answers = driver.revoke(&request, patience).await;
        let reached = answers.iter().filter(|(_, answer)| matches!(answer, Ok(Reply::Granted(_)))).count();
        view = look_at_all(driver, name.clone(), patience).await;
        let now = driver.env.now();
        if reached >= needed {
            let left = view.kept_for(tombstone).unwrap_or_default();
            run.until.get_or_insert(now.saturating_add(left));
        } else if run.until.is_none() {
            let is_anothers = |answer: &Result<Reply, NodeError>| matches!(answer, Ok(Reply::Refused(refusal)) if refusal.reason == RefusalReason::Held);
            let others = answers.iter().filter(|(_, answer)| is_anothers(answer)).count();
            if others >= needed {
                return Ok(None);
            }
            run.tries += 1;
            if run.tries >= TRIES {
                let nodes = answers.into_iter().filter_map(|(_, answer)| answer.err()).collect();
                return Err(RevokeError::TooFewNodes { name, reached, needed, nodes });
            }
        }
        let left = run.until.map_or(Duration::ZERO, |until| until.saturating_since(now));
        driver
            .env
            .sleep_until(now.saturating_add(left.min((left / 3).clamp(AGAIN.0, AGAIN.1)).max(AGAIN.0)))
            .await;
        if run.until.is_some_and(|until| driver.env.now() >= until) {
            view = look_at_all(driver, name.clone(), patience).await;
            // Nodes that were restarted may have let it renew its lock after all.
            if !view.is_held_by(seen) || seen == tombstone {
                return Ok(holding);
            }
            run = Run { until: None, tries: 0 };
        }
    }
}

/// How far a revocation has come.
struct Run {
    /// When the validity of the holder ends. It cannot be renewed any more.
    until: Option<Instant>,
    tries: usize,
}
