//! How close a node is to an outage that can be foreseen.
#![cfg_attr(
    not(all(feature = "redis", feature = "_tls")),
    allow(dead_code, reason = "not every store has limits and certificates")
)]

use super::examination::Diagnosis;
use super::{Code, Finding};

/// Something that will stop locks if nobody acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hazard {
    /// The certificate of a server expires.
    Certificate,
    /// This client's own certificate expires.
    ClientCertificate,
    /// The node's clock is so far from the others that new clients ignore its vote.
    Clock,
    /// The server runs out of memory.
    Memory,
    /// The server runs out of connections.
    Connections,
}

/// The position of a value relative to the threshold at which preflight warns. The worst is the
/// greatest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    WellBelow,
    JustBelow,
    /// The estimate is above the threshold, but the error of the measurement could explain that.
    Uncertain,
    JustAbove,
    WellAbove,
}

impl Level {
    /// Rates the use of a resource. The threshold is 90 %, and a limit of 0 means that there is
    /// none.
    pub(crate) fn of_usage(used: u64, limit: u64) -> Self {
        match (u128::from(used) * 100).checked_div(u128::from(limit)) {
            None | Some(..85) => Self::WellBelow,
            Some(85..90) => Self::JustBelow,
            Some(90..93) => Self::JustAbove,
            Some(93..) => Self::WellAbove,
        }
    }

    pub(crate) fn is_above(self) -> bool {
        self >= Self::JustAbove
    }
}

/// The result of one check for one hazard. A check without a measurement makes no forecast.
#[derive(Debug, Clone)]
pub(crate) struct Forecast {
    pub(crate) hazard: Hazard,
    pub(crate) level: Level,
    /// The warning, if the level is above the threshold.
    pub(crate) finding: Option<Finding>,
}

impl Forecast {
    /// Discards `finding` if the level is below the threshold.
    pub(crate) fn new(hazard: Hazard, level: Level, finding: Finding) -> Self {
        Self { hazard, level, finding: level.is_above().then_some(finding) }
    }

    pub(crate) fn harmless(hazard: Hazard) -> Self {
        Self { hazard, level: Level::WellBelow, finding: None }
    }

    pub(crate) fn of_connections(connected: u64, limit: u64) -> Self {
        let finding = Code::ConnectionsNearlyFull
            .warning(format!(
                "has {connected} of {limit} connections (maxclients); at the limit, it refuses new clients"
            ))
            .with_advice(
                "raise maxclients (memcached: -c), or find the clients that open so many connections",
            );
        Self::new(Hazard::Connections, Level::of_usage(connected, limit), finding)
    }

    /// Names the server in the warning, for a node that consists of several.
    pub(crate) fn name_server(&mut self, address: &str) {
        let Some(finding) = &mut self.finding else { return };

        *finding = finding.reworded(finding.severity(), &format!("{address}: {}", finding.text()));
    }

    /// Replaces the general advice on the warning.
    pub(crate) fn with_advice(self, advice: &str) -> Self {
        Self { finding: self.finding.map(|finding| finding.with_advice(advice)), ..self }
    }
}

/// The certificates of a node that expire soon.
#[derive(Debug, Clone, Default)]
pub(crate) struct Expiring {
    /// The warnings from the latest handshakes. Only operators get them, so they stop no strict
    /// client.
    pub(crate) findings: Vec<Finding>,
    /// The check for a running client, whose connections can be older than the certificates.
    pub(crate) recheck: Option<Diagnosis<Forecast>>,
}
