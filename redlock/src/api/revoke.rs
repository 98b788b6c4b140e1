//! Errors of a revocation.

use std::sync::Arc;
use std::time::Duration;

use crate::api::holder_text::Seconds;
use crate::engine::fleet::report::in_one_line;
use crate::engine::query::inspect::Holding;
use crate::engine::revoke::Failure;
use crate::id::{InvalidName, LockName, debug_as_message};
use crate::node::NodeError;

/// A revocation failed, or could not confirm that the lock has ended. The holder may still be
/// acting.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RevokeError {
    /// The name cannot be used.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// One of the nodes does not support revocation.
    #[error("{node} cannot revoke locks; stop the process of the holder instead")]
    Unsupported {
        /// The address of the node.
        node: Arc<str>,
    },
    /// The holder uses another library, and would not notice the revocation. Its key was left
    /// unchanged. If that key has no TTL, the lock stays taken until somebody deletes it.
    #[error(
        "{name} is held by a client of another library, which cannot be told to stop; stop that client \
         yourself. If its key has no TTL, then delete the key on every node (on Redis: DEL PREFIX:NAME, or DEL \
         NAME with an empty prefix)"
    )]
    Foreign {
        /// The lock.
        name: LockName,
    },
    /// Too few nodes can tell who holds the lock, or can keep the holder from renewing it. Nothing
    /// was changed.
    #[error("{name} was not revoked: {needed} of the nodes must take part, but too few can{}", causes(nodes))]
    TooFewNodes {
        /// The lock.
        name: LockName,
        /// How many nodes have revoked the lock. This is always 0, because nothing was changed.
        reached: usize,
        /// How many nodes must take part.
        needed: usize,
        /// The errors of the nodes that could not take part.
        nodes: Vec<NodeError>,
    },
    /// The holder may have been told to stop, but too few nodes confirm that its lock has ended.
    #[error(
        "the holder of {name} may have been told to stop, but too few nodes confirm that the lock has \
         ended{}; revoke it again",
        causes(nodes)
    )]
    Unconfirmed {
        /// The lock.
        name: LockName,
        /// The errors of the nodes that did not confirm it.
        nodes: Vec<NodeError>,
    },
    /// The lock was revoked, but the call does not wait for it to end. That would take more than a
    /// minute, and more than three times this client's [TTL](crate::LocksBuilder::ttl).
    /// [`force_revoke`](crate::Locks::force_revoke) frees the lock sooner, and never returns this.
    #[error("{name} was revoked, but stays taken for another {}: it has a long step, takeover delay, TTL \
         or minimum hold time; if its work has stopped, free it sooner with force_revoke (revoke --force)", Seconds(*remaining))]
    TooLong {
        /// The lock.
        name: LockName,
        /// How long the nodes keep others out.
        remaining: Duration,
    },
    /// The lock was revoked, but cannot be freed early, because nothing shows how long its holder may
    /// rely on it. That needs a holder or an earlier revoker of version 0.3, or a holder without
    /// fencing on Redis or memcached. It then happens on etcd, in a directory, without the restart
    /// guard, or if all nodes were in quarantine when the lock was revoked.
    #[error(
        "{name} was revoked, but stays taken for another {}, because the nodes do not show how long its holder \
         may rely on the lock; wait, or stop that holder and delete the lock from every node (docs/internals/formats.md names its key)",
        Seconds(*remaining)
    )]
    #[non_exhaustive]
    UnknownValidity {
        /// The lock.
        name: LockName,
        /// How long the nodes keep others out.
        remaining: Duration,
    },
    /// The nodes do not show the given fencing token for the holder. Nothing was changed.
    #[error(
        "{name} was not revoked, because the nodes show another fencing token for it, or none: it is {holder}{}",
        usable_token(holder)
    )]
    #[non_exhaustive]
    OtherHolder {
        /// The lock.
        name: LockName,
        /// Its current holder.
        holder: Box<Holding>,
    },
}

debug_as_message!(RevokeError);

impl RevokeError {
    pub(crate) fn new(name: LockName, failure: Failure) -> Self {
        match failure {
            Failure::Unsupported(node) => Self::Unsupported { node },
            Failure::Foreign => Self::Foreign { name },
            Failure::TooFewNodes { needed, nodes } => Self::TooFewNodes { name, reached: 0, needed, nodes },
            Failure::Unconfirmed(nodes) => Self::Unconfirmed { name, nodes },
            Failure::TooLong(remaining) => Self::TooLong { name, remaining },
            Failure::UnknownValidity(remaining) => Self::UnknownValidity { name, remaining },
            Failure::OtherHolder(holder) => Self::OtherHolder { name, holder },
        }
    }
}

/// Names the token that revokes this holder, unless its description has the whole command.
fn usable_token(holder: &Holding) -> String {
    let token = holder.identifying_token().filter(|_| holder.stuck.is_none());
    token.map(|token| format!("; to revoke that holder, pass the token {token}")).unwrap_or_default()
}

fn causes(nodes: &[NodeError]) -> String {
    if nodes.is_empty() { String::new() } else { format!(" ({})", in_one_line(nodes)) }
}
