//! Limits how long we wait for a store that is still being set up. After that, an unfinished store
//! counts as a configuration error.

use std::time::Duration;

use crate::backend::fault::Fault;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// Setup tools create a store within seconds, but an orchestrator may need several passes.
const MAX_FORMING: Duration = Duration::from_secs(60);

/// Tracks how long a store has looked unfinished.
#[derive(Debug, Default)]
pub(crate) struct Forming {
    since: Option<Instant>,
}

impl Forming {
    /// Returns the error for a store whose setup still looks unfinished. The error is transient for
    /// `MAX_FORMING`, and permanent afterwards.
    pub(crate) fn failure(&mut self, detail: String, now: Instant) -> Fault {
        let since = *self.since.get_or_insert(now);
        if now.saturating_since(since) < MAX_FORMING {
            return Fault::not_applied(NodeErrorKind::NotReady, detail);
        }

        Fault::not_applied(NodeErrorKind::Unsupported, detail)
            .about(&format!("still unfinished after {MAX_FORMING:?}"))
    }

    pub(crate) fn end(&mut self) {
        self.since = None;
    }
}
