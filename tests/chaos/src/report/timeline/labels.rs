//! The labels and tooltips of holds.

use crate::report::model::{Acquisition, Outcome, Timeline};
use crate::text::{between, loss_reason};

/// Abbreviates fencing tokens by dropping their common prefix.
pub(super) struct Tokens {
    pub(super) common: String,
}

impl Tokens {
    pub(super) fn of(timeline: &Timeline<'_>) -> Self {
        let mut all = timeline.acquisitions.iter().filter_map(|one| one.token).map(|token| token.to_string());
        let mut common = all.next().unwrap_or_default();
        for token in all {
            let same = common.bytes().zip(token.bytes()).take_while(|(one, other)| one == other).count();
            common.truncate(same);
        }
        // A short prefix is not worth dropping. A single token keeps its last digits.
        let keep = common.len().min(13);
        common.truncate(if keep < 3 { 0 } else { keep });
        Self { common }
    }

    pub(super) fn short(&self, token: u64) -> String {
        let text = token.to_string();
        match text.strip_prefix(&self.common) {
            Some(rest) if !self.common.is_empty() && !rest.is_empty() => format!("…{rest}"),
            _ => text,
        }
    }
}

/// The tooltip of an acquisition.
pub(super) fn describe(timeline: &Timeline<'_>, one: &Acquisition<'_>) -> String {
    let scale = timeline.scale;
    let mut text = format!("client {}, {}, hold {}", one.client, timeline.name(one), one.hold);
    let mut line = |line: String| {
        text.push('\n');
        text.push_str(&line);
    };
    if let Some((from, to)) = one.wait().filter(|_| timeline.is_built_in()) {
        let what = if one.acquired.is_some() { "waited" } else { "failed after waiting" };
        line(format!("{what} {} since {}", between(from, to), scale.time(from)));
    }
    if let Some(from) = one.acquired {
        if one.shared {
            line("shared: other readers may overlap".to_owned());
        }
        line(one.token.map_or("no fencing token".to_owned(), |token| format!("fencing token {token}")));
        let (to, until) = (scale.time(one.certain_to), scale.time(one.valid_until));
        line(format!("held from {} to {to} ({})", scale.time(from), between(from, one.certain_to)));
        let beyond = if one.valid_until > scale.to { ", beyond the run's end" } else { "" };
        // An earlier end can be the tool's own estimate.
        if one.valid_until > one.certain_to {
            line(format!("valid until {until}{beyond}"));
        }
    }
    if let Some((from, to)) = one.late_work {
        line(format!("late work for {} from {}", between(from, to), scale.time(from)));
        line("the validity had ended, or the client was paused within the last TTL".to_owned());
    }
    if let Some(from) = one.unexcused_from {
        line(format!("no longer excused from {}", scale.time(from)));
    }
    if let Some((from, to)) = one.delay {
        line(format!("extended by redlock-chaos: `ok` was delayed for {}", between(from, to)));
    }
    match one.outcome {
        Outcome::Open if one.died() => line("the process exited during the hold".to_owned()),
        Outcome::Open => {}
        Outcome::GaveUp(why) if one.late_work.is_some() => {
            line(format!("the whole hold is late work: {why}"))
        }
        Outcome::GaveUp(why) => line(format!("not held: {why}")),
        Outcome::Lost(at, why) => line(format!("lost at {}: {}", scale.time(at), loss_reason(why))),
        Outcome::Released(outcome) => line(format!("end: {outcome}")),
    }
    if one.refused > 0 {
        line(format!("{} refused for the fencing token", crate::text::count(one.refused, "write", "writes")));
    }
    text
}
