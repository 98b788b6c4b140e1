//! Limits the time for which a store counts as being created. Afterwards the same state is a wrong setting.

use std::time::Duration;

use super::failure::Failure;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// Tools create a store within seconds. An orchestrator may need several rounds.
const MAX_FORMING: Duration = Duration::from_secs(60);

/// The time since which a store has looked unfinished.
#[derive(Debug, Default)]
pub(crate) struct Forming {
    since: Option<Instant>,
}

impl Forming {
    /// The failure of a store that looks unfinished now. It is transient at first.
    pub(crate) fn failure(&mut self, detail: String, now: Instant) -> Failure {
        let since = *self.since.get_or_insert(now);
        if now.saturating_since(since) < MAX_FORMING {
            return Failure::new(NodeErrorKind::NotReady, detail);
        }

        Failure::new(NodeErrorKind::Unsupported, detail)
            .about(&format!("still unfinished after {MAX_FORMING:?}"))
    }

    pub(crate) fn end(&mut self) {
        self.since = None;
    }
}
