//! Reads `maxExpiration` from the nodes, and warns if a long TTL raises it.

use std::sync::Arc;

use super::{BuildError, LocksBuilder};
use crate::api::error::TTL_ADVICE;
use crate::engine::settings::Settings;
use crate::node::{MemoryStatus, Node};
use crate::protocol::safety::restart::DEFAULT_MAX_TTL;
use crate::telemetry::events;

impl LocksBuilder {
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

/// Must precede the first marker, which stores `maxExpiration`. This is no finding, because `strict` must accept the TTL.
pub(super) fn warn_of_long_quarantine(settings: &Settings, nodes: &[Arc<dyn Node>]) {
    let marks = settings.restart_guard
        && !settings.only_looks
        && nodes.iter().any(|node| matches!(node.standing(), MemoryStatus::Unmarked(_)));
    if marks && settings.ttl > DEFAULT_MAX_TTL {
        let (ttl, max) = (settings.ttl.get(), settings.max_ttl.get());
        let finding = format!(
            "with a TTL of {ttl:?}, a new or restarted node grants no lock for {max:?} (maxExpiration)"
        );
        events::preflight_warning("", &finding, TTL_ADVICE);
    }
}
