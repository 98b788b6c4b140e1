//! A list of names that arrives in pages.

use std::fmt;
use std::sync::Arc;

use super::{NodeError, NodeFuture};
use crate::id::LockName;

/// A part of a node's names: see [`Node::list`](super::Node::list).
#[non_exhaustive]
pub struct NamePage {
    /// The names. A page may be empty, and may repeat names of other pages.
    pub names: Vec<LockName>,
    /// The request for the next page, which its first poll sends. `None` on the last page.
    pub next: Option<NodeFuture<Self>>,
    /// The node's own key prefix, if it tells.
    pub(crate) prefix: Option<Arc<str>>,
}

impl NamePage {
    /// Creates a page from its fields.
    pub fn new(names: Vec<LockName>, next: Option<NodeFuture<Self>>) -> Self {
        Self { names, next, prefix: None }
    }

    /// Creates the last page that a store has. If the list may still be incomplete, the request for
    /// a further page fails with the reason.
    #[cfg(any(feature = "etcd", feature = "zookeeper"))]
    pub(crate) fn last(names: Vec<LockName>, is_complete: Result<(), NodeError>) -> Self {
        let Err(error) = is_complete else { return Self::new(names, None) };
        Self::new(names, Some(Box::pin(std::future::ready(Err(error)))))
    }

    /// The names of this page and of all that follow.
    ///
    /// # Errors
    /// The error of the first page that fails.
    pub async fn into_all(mut self) -> Result<Vec<LockName>, NodeError> {
        while let Some(request) = self.next.take() {
            let page = request.await?;
            self.names.extend(page.names);
            self.next = page.next;
        }
        Ok(self.names)
    }
}

impl fmt::Debug for NamePage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamePage").field("names", &self.names).field("is_last", &self.next.is_none()).finish()
    }
}
