//! Finds the clocks that a new client would distrust. Pure code without I/O.
//!
//! When a vote is validated, the node's clock is compared with an estimate of the median of all
//! clocks. This check uses the lowest and highest values that the median could have instead, so
//! that a delayed reply cannot make a correct clock look wrong.

#[cfg(test)]
mod tests;

use std::ptr;
use std::time::Duration;

use super::{Criteria, ExaminedNode};
use crate::node::{ClockReading, Code, Finding, Forecast, Hazard, Level};

const CLOCK_ADVICE: &str = "synchronise the clocks: let NTP slew them on all nodes. A step can \
    give a lock two holders, so if you need one, first make sure that the other nodes can grant locks, then \
    stop this server, and with trustAof delete its data";

const TIE_ADVICE: &str = "the clocks that could be read are evenly split, so either side may be wrong. Keep the \
    servers running, and synchronise the clocks: let NTP slew them on all nodes";

/// Checks whether a node's clock is near or beyond the offset at which new clients ignore its
/// votes, either now or if another node went down. Returns `None` if the node's votes do not depend
/// on its clock, or if fewer than a quorum of clocks are known.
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

    // A clock that is wrong already would make the correct ones lose their votes in an outage too.
    // It is blamed alone.
    let present = forecast_with_all(own, &clocks, criteria);
    if clocks.iter().any(|&clock| level(clock, &clocks, criteria).is_above()) {
        return Some(present);
    }

    let mut worst = present;
    for down in examined.iter().filter(|other| !ptr::eq(*other, node)) {
        if let Some(forecast) = forecast_without(down, own, examined, criteria)
            && forecast.level > worst.level
        {
            worst = forecast;
        }
    }
    Some(worst)
}

fn forecast_with_all(own: ClockReading, clocks: &[ClockReading], criteria: Criteria) -> Forecast {
    let lead = estimated_lead(own, clocks);
    let allowance = permitted_offset(criteria);

    let forecast = Forecast::new(Hazard::Clock, level(own, clocks, criteria), wrong_clock(lead, allowance));
    if is_tie(clocks, allowance) { forecast.with_advice(TIE_ADVICE) } else { forecast }
}

/// The warning for a clock that is `lead` microseconds ahead of the median.
pub(super) fn wrong_clock(lead: i64, allowance: Duration) -> Finding {
    let text =
        format!("its clock is {} the nodes' median; {allowance:.1?} are allowed for drift", offset(lead));
    Code::ClockOffset.warning(text).with_advice(CLOCK_ADVICE)
}

/// Describes a lead in microseconds, as in "1.5s behind".
fn offset(lead: i64) -> String {
    let side = if lead > 0 { "ahead of" } else { "behind" };
    format!("{:.1?} {side}", Duration::from_micros(lead.unsigned_abs()))
}

/// Rates a clock as a new client would while the node `down` does not reply, which moves the
/// median. `None` if that outage leaves too few clocks, or if another clock is to blame.
fn forecast_without(
    down: &ExaminedNode,
    own: ClockReading,
    examined: &[ExaminedNode],
    criteria: Criteria,
) -> Option<Forecast> {
    let others = examined.iter().filter(|node| !ptr::eq(*node, down));
    let remaining: Vec<_> = others.filter_map(settable_clock).collect();
    if remaining.len() < criteria.quorum.size() {
        return None;
    }

    // Two clocks that disagree both lose their votes. One of them is innocent if the other is more
    // than twice as far from the median of all.
    let all: Vec<_> = examined.iter().filter_map(settable_clock).collect();
    let lead = estimated_lead(own, &remaining);
    if estimated_lead(own, &all).unsigned_abs() < lead.unsigned_abs() / 3 {
        return None;
    }

    let what = format!(
        "its clock is {} another node's, so new clients would ignore its vote while {} is down; \
         {:.1?} are allowed for drift",
        offset(lead),
        down.address,
        permitted_offset(criteria),
    );
    let finding = Code::ClockOffset.warning(what).with_advice(CLOCK_ADVICE);
    Some(Forecast::new(Hazard::Clock, level(own, &remaining, criteria), finding))
}

/// The limit that `Clocks::trust` applies to votes: half the drift allowance.
fn permitted_offset(criteria: Criteria) -> Duration {
    criteria.drift.allowance(criteria.ttl) / 2
}

/// Rates a clock's distance from the median of `clocks`, which include it.
fn level(own: ClockReading, clocks: &[ClockReading], criteria: Criteria) -> Level {
    let certain = certain_distance(own, clocks).saturating_sub(drift_between(clocks, criteria));
    let off = Duration::from_micros(estimated_lead(own, clocks).unsigned_abs());

    let allowance = permitted_offset(criteria);
    let margin = allowance / 4;
    if certain > allowance && off > allowance + margin {
        Level::WellAbove
    } else if certain > allowance {
        Level::JustAbove
    } else if off > allowance {
        Level::Uncertain
    } else if off > allowance - margin {
        Level::JustBelow
    } else {
        Level::WellBelow
    }
}

/// Whether one half of the clocks disagrees with the other, so that no majority shows the correct
/// time.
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

/// The lower and upper median of `value` over the clocks. They are equal for an odd number of
/// clocks. A clock must be close to both, just as when a vote is validated.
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
