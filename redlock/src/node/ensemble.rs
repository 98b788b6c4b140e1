//! The internal interface of the nodes for etcd and ZooKeeper.

use futures::future::BoxFuture;

use super::Node;

/// A node whose requests wait for its first connection, and whose sessions may outlive the process.
pub(crate) trait EnsembleNode: Node {
    /// Describes a DNS lookup that is holding up a connection.
    fn describe_pending_lookup(&self) -> Option<String>;

    /// Closes the sessions on which no lock depends, and briefly waits for that. A later request
    /// opens a new one.
    ///
    /// A shutdown calls this, because the process may exit before any drop has an effect.
    fn close_idle_sessions(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}
