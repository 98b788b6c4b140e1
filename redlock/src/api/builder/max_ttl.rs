//! Reads `maxExpiration` from the nodes, for clients that are not told it.

use std::sync::Arc;

use super::{BuildError, LocksBuilder};
use crate::engine::settings::Settings;
use crate::node::Node;
use crate::protocol::safety::restart::MaxTtlSource;

impl LocksBuilder {
    /// Takes [`max_ttl`](LocksBuilder::max_ttl) from the nodes when it connects, or 30 s if none of those that
    /// reply stores a value. The default TTL is lowered to it if necessary. This suits tools that are given only
    /// a list of URLs; services should state the value. A later call of `max_ttl` undoes this one.
    ///
    /// The nodes forget the value if all of them restart, and the next such client then assumes 30 s. So a lock
    /// with a longer TTL is valid, and is renewed, as if its TTL were 30 s. The nodes keep it for its whole TTL.
    ///
    /// [`init`](LocksBuilder::init) keeps a stored value above 30 s, and replaces a smaller one by 30 s.
    pub fn max_ttl_from_nodes(mut self) -> Self {
        self.max_ttl = None;
        self.settings.max_ttl_source = MaxTtlSource::Nodes;
        self
    }

    /// Completes the settings from the kinds and the markers of nodes that were probed.
    pub(super) fn agreed_settings(
        &self,
        settings: Settings,
        nodes: &[Arc<dyn Node>],
    ) -> Result<Settings, BuildError> {
        let steps = nodes.iter().map(|node| node.abilities().steps).max().unwrap_or(1).max(1);
        let settings = Settings { steps, ..settings };
        let statuses: Vec<_> = nodes.iter().map(|node| node.standing()).collect();
        let Some(max_ttl) = settings.max_ttl_source.read(&statuses) else { return Ok(settings) };
        match self.ttl {
            Some(ttl) if ttl > max_ttl.get() => Err(BuildError::TtlAboveMax { ttl, max: max_ttl.get() }),
            _ => Ok(settings.with_max_ttl(max_ttl)),
        }
    }
}
