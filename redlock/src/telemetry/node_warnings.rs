//! Reports the outages that a client can foresee, once when each warning begins and once when it
//! ends.
//!
//! A false alert is worse than a late one. So consecutive checks must agree before a warning begins
//! or ends, and they must agree for much longer if the value is close to its threshold.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::facade::Gauge;
use super::{events, names};
use crate::id::Instant;
use crate::node::{Forecast, Hazard, Level};

/// How long a value that is close to its threshold must stay on one side of it.
const MARGINAL_DELAY: Duration = Duration::from_secs(300);

const HAZARDS: [Hazard; 5] =
    [Hazard::Certificate, Hazard::ClientCertificate, Hazard::Clock, Hazard::Memory, Hazard::Connections];

fn label(hazard: Hazard) -> &'static str {
    match hazard {
        Hazard::Certificate => "certificate",
        Hazard::ClientCertificate => "client_certificate",
        Hazard::Clock => "clock",
        Hazard::Memory => "memory",
        Hazard::Connections => "connections",
    }
}

/// How long a value must stay well above or well below its threshold.
fn delay(hazard: Hazard) -> Duration {
    match hazard {
        // The check has already confirmed the date.
        Hazard::Certificate | Hazard::ClientCertificate => Duration::ZERO,
        // If all clocks step together, one check can read some of them before the step and some
        // after it.
        Hazard::Clock => Duration::from_secs(15),
        // Short peaks are normal, for example during a deployment.
        Hazard::Memory | Hazard::Connections => Duration::from_secs(30),
    }
}

/// The warnings about one node. They count in the gauge until this is dropped.
#[derive(Debug)]
pub(crate) struct NodeWarnings {
    node: String,
    warnings: [Warning; HAZARDS.len()],
}

impl NodeWarnings {
    pub(crate) fn new(node: &str) -> Self {
        Self { node: node.to_owned(), warnings: HAZARDS.map(|hazard| Warning::new(node, hazard)) }
    }

    /// Records one check. The worst forecast for each hazard counts. Without any, its warning stays
    /// as it is.
    pub(crate) fn update(&mut self, forecasts: &[Forecast], now: Instant) {
        for warning in &mut self.warnings {
            let relevant = forecasts.iter().filter(|forecast| forecast.hazard == warning.hazard);
            let worst = relevant.max_by_key(|forecast| forecast.level);
            warning.update(&self.node, worst, now);
        }
    }
}

#[derive(Debug)]
struct Warning {
    hazard: Hazard,
    gauge: Gauge,
    is_active: bool,
    streak: Streak,
}

impl Warning {
    fn new(node: &str, hazard: Hazard) -> Self {
        let gauge = names::NODE_WARNINGS.gauge([("node", node), ("reason", label(hazard))]);
        Self { hazard, gauge, is_active: false, streak: Streak::default() }
    }

    fn update(&mut self, node: &str, forecast: Option<&Forecast>, now: Instant) {
        // Slow links blur many readings of a clock. Starting over after each one would hide a real
        // offset.
        if forecast.is_some_and(|forecast| forecast.level == Level::Uncertain) {
            return;
        }

        let contradiction = forecast.filter(|forecast| forecast.level.is_above() != self.is_active);
        let Some(forecast) = contradiction else {
            self.streak = Streak::default();
            return;
        };

        self.streak.extend(forecast.level, now);
        if !self.streak.is_conclusive(self.hazard, now) {
            return;
        }

        self.streak = Streak::default();
        self.is_active = forecast.finding.is_some();

        let reason = label(self.hazard);
        if let Some(finding) = &forecast.finding {
            self.gauge.increment(1);
            events::node_needs_attention(
                node,
                reason,
                finding.code(),
                finding.text(),
                finding.advice().unwrap_or_default(),
            );
        } else {
            self.gauge.decrement(1);
            events::node_warning_ended(node, reason);
        }
    }
}

impl Drop for Warning {
    fn drop(&mut self) {
        if self.is_active {
            self.gauge.decrement(1);
        }
    }
}

/// The consecutive checks that contradict the reported state.
#[derive(Debug, Default)]
struct Streak {
    since: Option<Instant>,
    /// The time since which the value has also been far from its threshold.
    clear_since: Option<Instant>,
}

impl Streak {
    fn extend(&mut self, level: Level, now: Instant) {
        self.since = self.since.or(Some(now));
        self.clear_since = match level {
            Level::WellBelow | Level::WellAbove => self.clear_since.or(Some(now)),
            Level::JustBelow | Level::Uncertain | Level::JustAbove => None,
        };
    }

    fn is_conclusive(&self, hazard: Hazard, now: Instant) -> bool {
        self.clear_since.is_some_and(|since| now.saturating_since(since) >= delay(hazard))
            || self.since.is_some_and(|since| now.saturating_since(since) >= MARGINAL_DELAY)
    }
}
