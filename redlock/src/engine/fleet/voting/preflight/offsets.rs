//! Finds the clocks that a new client would distrust. Pure code without I/O.
//!
//! When a vote is validated, the node's clock is compared with an estimate of the median of all clocks. This check uses
//! the lowest and highest values that the median could have instead, so that a delayed reply cannot make a correct
//! clock look wrong.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::{Criteria, ExaminedNode};
use crate::node::{ClockReading, FindingKind, Forecast, Hazard, Level};

const TIE_ADVICE: &str = "the clocks that could be read are evenly split, so either side may be wrong. Keep the \
    servers running, and synchronise the clocks: let NTP slew them on all nodes";

/// Rates how close a node's clock is to the offset at which new clients ignore its votes. `None` if the node's votes do
/// not depend on its clock, or if fewer than a quorum of clocks are known.
pub(super) fn forecast(
    node: &ExaminedNode,
    examined: &[ExaminedNode],
    criteria: Criteria,
) -> Option<Forecast> {
    let own = settable_clock(node)?;
    let clocks: Vec<_> = examined.iter().filter_map(settable_clock).collect();
    if !criteria.restart_guard || clocks.len() < criteria.quorum.size() {
        return None;
    }

    let certain = certain_distance(own, &clocks).saturating_sub(drift_between(&clocks, criteria));
    let estimate = estimated_lead(own, &clocks);
    let off = Duration::from_micros(estimate.unsigned_abs());

    // Use the same limit that `Clocks::trust` applies to votes: half the drift allowance.
    let allowance = criteria.drift.allowance(criteria.ttl) / 2;
    let margin = allowance / 4;
    let level = if certain > allowance && off > allowance + margin {
        Level::WellAbove
    } else if certain > allowance {
        Level::JustAbove
    } else if off > allowance {
        Level::Uncertain
    } else if off > allowance - margin {
        Level::JustBelow
    } else {
        Level::WellBelow
    };

    let finding = FindingKind::ClockOff { off, ahead: estimate > 0, allowance };
    let fitted_advice = is_tie(&clocks, allowance).then_some(TIE_ADVICE);
    Some(Forecast { fitted_advice, ..Forecast::new(Hazard::Clock, level, finding) })
}

/// Whether one half of the clocks disagrees with the other, so that no majority shows the correct time.
fn is_tie(clocks: &[ClockReading], allowance: Duration) -> bool {
    let [low, high] = medians(clocks, ClockReading::middle);
    Duration::from_micros(high.abs_diff(low)) > allowance
}

fn settable_clock(node: &ExaminedNode) -> Option<ClockReading> {
    let (_, examination) = node.reply.as_ref().ok()?;
    if node.has_settable_clock { examination.clock } else { None }
}

/// The clock's minimum distance from the median, given the uncertainty of the readings.
fn certain_distance(own: ClockReading, clocks: &[ClockReading]) -> Duration {
    let [at_most, _] = medians(clocks, |clock| clock.most);
    let [_, at_least] = medians(clocks, |clock| clock.least);

    let ahead = own.least.saturating_sub(at_most);
    let behind = at_least.saturating_sub(own.most);
    Duration::from_micros(ahead.max(behind).max(0).unsigned_abs())
}

/// The likely distance from the median in microseconds, negative if the clock is behind.
fn estimated_lead(own: ClockReading, clocks: &[ClockReading]) -> i64 {
    let [low, high] = medians(clocks, ClockReading::middle);
    let from_low = own.middle().saturating_sub(low);
    let from_high = own.middle().saturating_sub(high);
    std::cmp::max_by_key(from_low, from_high, |lead| lead.unsigned_abs())
}

/// The lower and upper median of `value` over the clocks. They are equal for an odd number of clocks. A clock must be
/// close to both, just as when a vote is validated.
fn medians(clocks: &[ClockReading], value: fn(&ClockReading) -> i64) -> [i64; 2] {
    let mut values: Vec<_> = clocks.iter().map(value).collect();
    values.sort_unstable();
    [values[(values.len() - 1) / 2], values[values.len() / 2]]
}

/// How far our own clock may have drifted between the first reading and the last.
fn drift_between(clocks: &[ClockReading], criteria: Criteria) -> Duration {
    let times = clocks.iter().map(|clock| clock.taken);
    let first = times.clone().min().unwrap_or_default();
    let last = times.max().unwrap_or_default();
    last.saturating_since(first).mul_f64(criteria.drift.get())
}
