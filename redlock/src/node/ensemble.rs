//! The internal interface of the nodes for etcd and ZooKeeper.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Node;

/// A node whose requests wait for its first connection, and whose sessions may outlive the process.
pub(crate) trait EnsembleNode: Node {
    /// Describes a DNS lookup that is holding up a connection.
    fn describe_pending_lookup(&self) -> Option<String>;

    /// The longest TTL that the present session allows. The servers may have granted a shorter
    /// session than [`Abilities::longest_ttl`](super::Abilities::longest_ttl) assumes.
    fn longest_ttl_of_session(&self) -> Option<Duration> {
        None
    }

    /// Closes the sessions on which no lock depends, and briefly waits for that. A later request
    /// opens a new one.
    ///
    /// A shutdown calls this, because the process may exit before any drop has an effect.
    fn close_idle_sessions(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The state of an ensemble's stored id, on which its restart guard rests in place of a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdStatus {
    /// The restart guard is off.
    Ignored,
    /// There is no id. The next client that takes locks creates it, which starts the quarantine.
    Missing,
    /// The quarantine of a new id lasts this much longer.
    Young(Duration),
    /// This client has seen the store lose its data, and waits for the old locks to end.
    Lost,
    /// The store may grant locks.
    Old,
}

impl IdStatus {
    pub(crate) fn is_quarantined(self) -> bool {
        matches!(self, Self::Missing | Self::Young(_) | Self::Lost)
    }
}
