//! Reads the keys that every table has: how locks are acquired, renewed and released.

use std::time::Duration;

use super::ConfigError;
use super::document::{Entry, Table};
use super::store::Backend;
use crate::DriftFactor;
use crate::engine::settings::Settings;
use crate::id::Ttl;
use crate::protocol::safety::lease::MAX_HANDOFFS;
use crate::protocol::safety::restart::MaxTtlSource;

/// The keys that every table has.
pub(super) const KEYS: [&str; 16] = [
    "prefix",
    "expiration",
    "maxExpiration",
    "nodeTimeout",
    "driftFactor",
    "acquireInterval",
    "acquireMaxRetries",
    "acquireTimeout",
    "renewLimit",
    "handoff",
    "fencing",
    "fencingRetention",
    "restartGuard",
    "takeoverDelay",
    "startWithoutQuorum",
    "waitQueue",
];

/// The settings for a table without keys.
pub(super) fn defaults(backend: Backend) -> Settings {
    const REDLOCK: Ttl = Ttl::from_const(Duration::from_secs(10));
    const DUE: Ttl = Ttl::from_const(Duration::from_secs(3));
    let ttl = match backend {
        Backend::Redlock => REDLOCK,
        _ => DUE,
    };
    Settings::new(ttl)
}

/// Reads the settings of a table, and reports the first invalid key.
pub(super) fn read(table: &Table<'_>, backend: Backend) -> Result<Settings, ConfigError> {
    let mut settings = read_ttls(table, backend)?;

    if let Some(entry) = table.get("nodeTimeout") {
        settings.node_timeout = Some(at_least_1ms(&entry, "")?);
    }
    if let Some(entry) = table.get("driftFactor") {
        settings.drift_factor =
            DriftFactor::new(entry.number()?).map_err(|problem| entry.invalid(problem.to_string()))?;
    }

    read_waiting_and_holding(table, &mut settings)?;
    read_safeguards(table, &mut settings)?;
    Ok(settings)
}

/// The default settings, with `expiration` and `maxExpiration` from the table.
fn read_ttls(table: &Table<'_>, backend: Backend) -> Result<Settings, ConfigError> {
    let mut settings = match table.get("expiration") {
        Some(entry) => Settings::new(ttl(&entry)?),
        None => defaults(backend),
    };

    if let Some(entry) = table.get("maxExpiration") {
        settings.max_ttl = ttl(&entry)?;
        settings.max_ttl_source = MaxTtlSource::Client;
        if settings.max_ttl < settings.ttl {
            let ttl = settings.ttl.get();
            let max = settings.max_ttl.get();
            let advice = format!("set expiration to at most {max:?}");
            return Err(
                entry.invalid_duration(format!("it is shorter than expiration, which is {ttl:?}; {advice}"))
            );
        }
    }

    Ok(settings)
}

/// Reads how long a caller waits for a lock, and how long it keeps others out.
fn read_waiting_and_holding(table: &Table<'_>, settings: &mut Settings) -> Result<(), ConfigError> {
    if let Some(entry) = table.get("acquireInterval") {
        settings.acquire_interval = at_least_1ms(&entry, "")?;
    }
    if let Some(entry) = table.get("acquireMaxRetries") {
        settings.max_retries = retry_limit(&entry)?;
    }
    if let Some(entry) = table.get("acquireTimeout") {
        settings.wait_limit = Some(at_least_1ms(&entry, "; omit the key for no limit")?);
    }

    if let Some(entry) = table.get("renewLimit") {
        settings.renew_limit = Some(at_least_1ms(&entry, "; omit the key for no limit")?);
    }
    if let Some(entry) = table.get("takeoverDelay") {
        settings.takeover_delay = at_least_1ms(&entry, "; omit the key for no delay")?;
    }

    if let Some(entry) = table.get("handoff") {
        let handoff = u32::try_from(entry.integer()?).ok().filter(|handoff| *handoff <= MAX_HANDOFFS);
        settings.handoff = handoff.ok_or_else(|| {
            entry.invalid(format!("expected 0 to {MAX_HANDOFFS}, where 0 turns handoffs off"))
        })?;
    }
    settings.wait_queue = table.boolean("waitQueue")?.unwrap_or(settings.wait_queue);

    Ok(())
}

/// Reads the keys for fencing, for restarts, and for the servers that may vote.
fn read_safeguards(table: &Table<'_>, settings: &mut Settings) -> Result<(), ConfigError> {
    if let Some(entry) = table.get("fencingRetention") {
        settings.fencing = Some(at_least_1ms(&entry, "")?);
    }
    if table.boolean("fencing")? == Some(false) {
        settings.fencing = None;
    }

    settings.restart_guard = table.boolean("restartGuard")?.unwrap_or(settings.restart_guard);
    if let Some(entry) = table.get("trustAof") {
        settings.trust_aof = entry.boolean()?;
        if settings.trust_aof && !settings.restart_guard {
            return Err(entry.invalid("it needs restartGuard = true".to_owned()));
        }
    }

    settings.allow_eviction = table.boolean("allowEviction")?.unwrap_or(settings.allow_eviction);
    settings.cluster = table.boolean("cluster")?.unwrap_or(settings.cluster);
    if let Some(entry) = table.get("nodeSet") {
        let number = u64::try_from(entry.integer()?);
        settings.node_set = number.map_err(|_| entry.invalid("expected 0 or more".to_owned()))?;
    }

    Ok(())
}

/// Zero and negative numbers mean no limit.
fn retry_limit(entry: &Entry<'_>) -> Result<Option<u32>, ConfigError> {
    let retries = entry.integer()?;
    if retries <= 0 {
        return Ok(None);
    }

    u32::try_from(retries)
        .map(Some)
        .map_err(|_| entry.invalid(format!("expected at most {}, or 0 for no limit", u32::MAX)))
}

fn ttl(entry: &Entry<'_>) -> Result<Ttl, ConfigError> {
    Ttl::new(entry.duration()?).map_err(|problem| entry.invalid_duration(problem))
}

fn at_least_1ms(entry: &Entry<'_>, hint: &str) -> Result<Duration, ConfigError> {
    let duration = entry.duration()?;
    if duration < Duration::from_millis(1) {
        return Err(entry.invalid_duration(format!("it must be at least 1ms{hint}")));
    }

    Ok(duration)
}
