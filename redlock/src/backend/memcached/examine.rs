//! Reads how a server is set up, for preflight.

use std::time::Duration;

use super::codec::{Pipeline, Response};
use super::config::MemcachedConfig;
use super::failure::protocol_error;
use super::link::call;
use super::shard::{Session, Shard};
use super::stats::Stats;
use super::{eviction, keys};
use crate::backend::fault::Fault;
use crate::node::{Code, Effect, Examination, Finding, Forecast, Hazard, Level, is_this_machine};

/// The value sizes with which to test for free memory. memcached allocates memory per size class,
/// and these fall into the classes of typical locks and counters.
const ITEM_SIZES: [usize; 3] = [16, 40, 70];

/// Roughly how many descriptors a server needs besides its `reserved_fds`, for example to listen
/// and to log.
const OTHER_DESCRIPTORS: u64 = 5;

impl Shard {
    pub(super) async fn examine(&self, session: &Session) -> Result<Examination, Fault> {
        let mut round_trips = Vec::new();
        for _ in 0..3 {
            let exchange = call(self, &session.connection, Pipeline::default().get(keys::TOP)).await?;
            round_trips.push(exchange.received.saturating_since(exchange.sent));
        }

        let exchange = call(self, &session.connection, Pipeline::default().stats().settings()).await?;
        let [Response::Stats(stats), Response::Stats(settings)] = exchange.replies.as_slice() else {
            return Err(protocol_error("its reply to stats is malformed"));
        };

        let host = &self.server.host;
        let mut examination =
            Examination::new(findings(stats, settings, host, &self.config, &session.version));
        examination.host = Some(host.clone());
        examination.clock = self.clock().reading();
        examination.round_trips = round_trips;
        examination.expiring = self.dialer.expiring_certificates();
        examination.forecasts = forecasts(stats, settings, &self.config);
        if self.config.is_sharded() {
            for forecast in &mut examination.forecasts {
                forecast.name_server(&self.server.to_string());
            }
        }

        // Test for free memory only if eviction is off. A server that evicts is never full, and the
        // test could make it evict a lock.
        if settings.field("evictions") == Some("off") && self.is_full(session).await? {
            let reason = self.full(Effect::None).detail;
            examination.findings.push(Finding::refuses_writes(&reason));
        }
        Ok(examination)
    }

    /// Whether the server is out of memory. The test sends a `cas` for a missing key, which stores
    /// nothing, but makes the server allocate an item first.
    async fn is_full(&self, session: &Session) -> Result<bool, Fault> {
        let mut pipeline = Pipeline::default();
        for size in ITEM_SIZES {
            pipeline = pipeline.swap(keys::UNUSED, &"0".repeat(size), 1, 1);
        }

        let exchange = call(self, &session.connection, pipeline).await?;
        Ok(exchange.replies.iter().any(|reply| matches!(reply, Response::Refused(_))))
    }
}

/// Reports the settings that matter for locks.
fn findings(
    stats: &Stats,
    settings: &Stats,
    host: &str,
    config: &MemcachedConfig,
    version: &str,
) -> Vec<Finding> {
    let mut findings = vec![
        Finding::version(version),
        Code::RestartLosesLocks.warning("a restart loses all locks").with_advice(restart_advice(config)),
    ];

    findings.extend(eviction::findings(stats, settings, config));
    check_data_loss(stats, settings, config.is_guarded(), &mut findings);
    check_connections(stats, settings, &mut findings);
    check_security(settings, host, config.server.access.tls.is_some(), &mut findings);
    findings
}

fn restart_advice(config: &MemcachedConfig) -> &'static str {
    if config.is_guarded() {
        return "safe with the restart guard, but costs a quarantine";
    }
    if config.is_sharded() {
        return "the restart guard does not cover sharded nodes, so a restart can give a lock a second holder: use \
                independent servers, each as a node of its own; or start a server again only after maxExpiration";
    }

    "the restart guard is off, so a restart can give a lock a second holder: set `restartGuard = true` in every \
     client; or start the server again only after maxExpiration"
}

/// Reports further risks of losing locks: a proxy, a lack of memory, and flushes.
fn check_data_loss(stats: &Stats, settings: &Stats, is_guarded: bool, findings: &mut Vec<Finding>) {
    if settings.field("proxy_enabled") == Some("yes") {
        findings.push(Code::Proxy.warning("is memcached's built-in proxy, which hides the clocks and restarts of the servers behind it").with_advice("connect to those servers directly"));
    }

    findings.extend(memory_usage(stats, settings).and_then(|forecast| forecast.finding));

    if settings.field("flush_enabled") == Some("yes") {
        let advice = if is_guarded {
            "start it with -F; the restart guard protects locks, but each flush_all stops new ones for maxExpiration"
        } else {
            "start it with -F; without the restart guard, a flush_all can give a lock a second holder"
        };
        findings
            .push(Code::FlushAllowed.note("accepts flush_all, which deletes all locks").with_advice(advice));
    }
}

fn check_connections(stats: &Stats, settings: &Stats, findings: &mut Vec<Finding>) {
    findings.extend(connection_usage(stats, settings).and_then(|forecast| forecast.finding));

    if let Some(after) = settings.number("idle_timeout")
        && after > 0
    {
        findings.push(Finding::closes_idle(Duration::from_secs(after)));
    }
}

/// Warns of plain text and of a missing login, unless the server is on this machine.
fn check_security(settings: &Stats, host: &str, has_tls: bool, findings: &mut Vec<Finding>) {
    if has_tls {
        findings.push(Finding::encrypted());
    } else if !is_this_machine(host) {
        findings.push(
            Code::PlainText
                .warning("everything goes over the network in plain text")
                .with_advice("use TLS (memcacheds://), or a network that nobody else can read"),
        );
    }

    if settings.field("auth_enabled_ascii") == Some("no") && !is_this_machine(host) {
        findings.push(
            Code::NoLogin
                .warning("requires no login")
                .with_advice("start it with -Y and an authentication file, and log in"),
        );
    }
}

/// Rates how close the server is to refusing locks or clients.
fn forecasts(stats: &Stats, settings: &Stats, config: &MemcachedConfig) -> Vec<Forecast> {
    // A cache that may evict is normally full, and keeps granting locks.
    let is_cache = config.allow_eviction && settings.field("evictions") != Some("off");
    let memory =
        if is_cache { Some(Forecast::harmless(Hazard::Memory)) } else { memory_usage(stats, settings) };

    memory.into_iter().chain(connection_usage(stats, settings)).collect()
}

fn memory_usage(stats: &Stats, settings: &Stats) -> Option<Forecast> {
    let used = stats.number("bytes")?;
    let limit = settings.number("maxbytes")?;

    // `bytes` omits the padding of items to their size class. By default each class is a quarter
    // larger than the previous one, so the server can be full at 80 %.
    let usable = limit / 5 * 4;
    let finding = Code::MemoryNearlyFull.warning(format!("its memory is nearly full ({used} of {limit} bytes, not counting the padding of items)")).with_advice("give it more memory (-m), move other data elsewhere, or lower fencingRetention if you use many lock names");
    Some(Forecast::new(Hazard::Memory, Level::of_usage(used, usable), finding))
}

fn connection_usage(stats: &Stats, settings: &Stats) -> Option<Forecast> {
    // `maxconns` limits all descriptors, including the server's own.
    let own = stats.number("reserved_fds").unwrap_or(0).saturating_add(OTHER_DESCRIPTORS);
    let limit = settings.number("maxconns")?.saturating_sub(own);
    Some(Forecast::of_connections(stats.number("curr_connections")?, limit))
}
