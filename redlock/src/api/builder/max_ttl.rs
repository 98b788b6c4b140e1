//! Reads `maxExpiration` from the nodes, and warns if a long TTL raises it.

use std::sync::Arc;

use super::{BuildError, LocksBuilder};
use crate::api::error::TTL_ADVICE;
use crate::engine::settings::Settings;
use crate::node::{Code, MemoryStatus, Node};
use crate::protocol::safety::restart::{DEFAULT_MAX_TTL, MaxTtlSource};
use crate::telemetry::events;

impl LocksBuilder {
    /// Completes the settings from the abilities and markers of the nodes, which must have been
    /// probed.
    pub(super) fn agreed_settings(
        &self,
        settings: Settings,
        nodes: &[Arc<dyn Node>],
    ) -> Result<Settings, BuildError> {
        // Base the default node timeout on the store that needs the most round trips per request.
        let round_trips = nodes.iter().map(|node| node.abilities().round_trips).max().unwrap_or(1).max(1);
        let settings = Settings { round_trips, ..settings };

        let statuses: Vec<_> = nodes.iter().map(|node| node.memory_status()).collect();
        if settings.max_ttl_source == MaxTtlSource::Unstated {
            return Ok(adopt_max_ttl(settings, &statuses));
        }

        let Some(max_ttl) = settings.max_ttl_source.read(&statuses) else { return Ok(settings) };

        // The default TTL is lowered to fit, but a TTL that the caller set explicitly is rejected.
        if let Some(ttl) = self.ttl
            && ttl > max_ttl.get()
        {
            return Err(BuildError::TtlAboveMax { ttl, max: max_ttl.get() });
        }

        Ok(settings.with_max_ttl(max_ttl))
    }
}

/// Completes settings that state no `maxExpiration`. The default TTL stays, because only the
/// validity must fit.
fn adopt_max_ttl(settings: Settings, statuses: &[MemoryStatus]) -> Settings {
    // Without markers, no other program can shorten this client's quarantines.
    let keeps_markers = statuses.iter().any(|&status| status != MemoryStatus::Unguarded);
    if !settings.restart_guard || !keeps_markers {
        return Settings { max_ttl_source: MaxTtlSource::Client, ..settings };
    }

    let max_ttl = settings.max_ttl_source.read(statuses).unwrap_or(settings.max_ttl);
    Settings { max_ttl, ..settings }
}

/// Whether the markers now have another `maxExpiration`, which this client would adopt.
pub(super) fn stores_other_max_ttl(settings: &Settings, statuses: &[MemoryStatus]) -> bool {
    let source = settings.max_ttl_source;

    source == MaxTtlSource::Unstated && source.read(statuses).is_some_and(|stored| stored != settings.max_ttl)
}

/// Logs a warning if this client is about to store a `maxExpiration` that a long TTL has raised.
///
/// Call this before the first marker is written, because the marker stores `maxExpiration`. The
/// warning is not a preflight finding, because `strict` must accept such a TTL.
pub(super) fn warn_of_long_quarantine(settings: &Settings, nodes: &[Arc<dyn Node>]) {
    let will_write_marker = settings.restart_guard
        && !settings.is_read_only
        && nodes.iter().any(|node| matches!(node.memory_status(), MemoryStatus::Unmarked(_)));
    if !will_write_marker || settings.ttl.min(settings.max_ttl) <= DEFAULT_MAX_TTL {
        return;
    }

    let ttl = settings.ttl.get();
    let max = settings.max_ttl.get();
    let finding = format!(
        "with a TTL of {ttl:?}, a new or restarted node cannot grant locks for {max:?} (maxExpiration)"
    );
    events::preflight_warning("", Code::LongQuarantine.name(), &finding, TTL_ADVICE);
}
