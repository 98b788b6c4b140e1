//! Reports a server's reply before the node passes it on.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use super::NodeError;

type Callback = Box<dyn FnOnce(Option<&NodeError>) + Send>;

/// Notifies the flow control that a request no longer occupies its server.
///
/// A node that holds a grant back for its replicas sends the notice first. Otherwise a distant
/// replica would look like a busy server, and other requests would wait. Clones share one callback,
/// which runs once.
#[derive(Clone)]
pub(crate) struct ReplyNotice(Arc<Mutex<Option<Callback>>>);

impl ReplyNotice {
    pub(crate) fn new(callback: impl FnOnce(Option<&NodeError>) + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Some(Box::new(callback)))))
    }

    pub(crate) fn send(&self, error: Option<&NodeError>) {
        let callback = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(callback) = callback {
            callback(error);
        }
    }
}

impl fmt::Debug for ReplyNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyNotice").finish_non_exhaustive()
    }
}
