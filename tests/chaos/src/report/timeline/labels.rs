//! The labels and tooltips of holds.

use crate::report::model::{Acquisition, Outcome, Timeline};
use crate::report::units::Scale;
use crate::text::{between, count, loss_reason};

/// A shorter prefix is not worth dropping.
const MIN_PREFIX_DIGITS: usize = 3;

/// The only token of a run keeps the digits after these.
const MAX_PREFIX_DIGITS: usize = 13;

/// Abbreviates fencing tokens by dropping their common prefix.
pub(super) struct Tokens {
    pub(super) prefix: String,
}

impl Tokens {
    pub(super) fn of(timeline: &Timeline<'_>) -> Self {
        let mut tokens =
            timeline.acquisitions.iter().filter_map(|hold| hold.token).map(|token| token.to_string());

        let mut prefix = tokens.next().unwrap_or_default();
        for token in tokens {
            while !token.starts_with(&prefix) {
                prefix.pop();
            }
        }

        prefix.truncate(MAX_PREFIX_DIGITS);
        if prefix.len() < MIN_PREFIX_DIGITS {
            prefix.clear();
        }

        Self { prefix }
    }

    pub(super) fn abbreviate(&self, token: u64) -> String {
        let text = token.to_string();
        match text.strip_prefix(&self.prefix) {
            Some(rest) if !self.prefix.is_empty() && !rest.is_empty() => format!("…{rest}"),
            _ => text,
        }
    }
}

/// The tooltip of an acquisition.
pub(super) fn describe(timeline: &Timeline<'_>, acquisition: &Acquisition<'_>) -> String {
    let scale = timeline.scale;
    let name = timeline.name(acquisition);
    let mut lines = vec![format!("client {}, {name}, hold {}", acquisition.client, acquisition.hold)];

    // A program does not report its waits.
    if timeline.is_built_in() {
        lines.extend(describe_wait(scale, acquisition));
    }

    lines.extend(describe_hold(scale, acquisition));
    lines.extend(describe_late_work(scale, acquisition));
    lines.extend(describe_outcome(scale, acquisition));

    if acquisition.refused > 0 {
        let writes = count(acquisition.refused, "write", "writes");
        lines.push(format!("{writes} refused for the fencing token"));
    }

    lines.join("\n")
}

fn describe_wait(scale: Scale, acquisition: &Acquisition<'_>) -> Option<String> {
    let (from, to) = acquisition.wait()?;
    let verb = if acquisition.acquired_at.is_some() { "waited" } else { "failed after waiting" };

    Some(format!("{verb} {} since {}", between(from, to), scale.time(from)))
}

fn describe_hold(scale: Scale, hold: &Acquisition<'_>) -> Vec<String> {
    let Some((from, to)) = hold.certain() else { return Vec::new() };

    let mut lines = Vec::new();
    if hold.shared {
        lines.push("shared: other readers may overlap".to_owned());
    }

    match hold.token {
        Some(token) => lines.push(format!("fencing token {token}")),
        None => lines.push("no fencing token".to_owned()),
    }
    lines.push(format!("held from {} to {} ({})", scale.time(from), scale.time(to), between(from, to)));

    // An earlier end can be the tool's own estimate.
    if hold.valid_until > to {
        let beyond = if hold.valid_until > scale.to { ", beyond the run's end" } else { "" };
        lines.push(format!("valid until {}{beyond}", scale.time(hold.valid_until)));
    }

    lines
}

fn describe_late_work(scale: Scale, hold: &Acquisition<'_>) -> Vec<String> {
    let mut lines = Vec::new();

    if let Some((from, to)) = hold.late_work {
        lines.push(format!("late work for {} from {}", between(from, to), scale.time(from)));
        lines.push("the validity had ended, or the client was paused within the last TTL".to_owned());
    }
    if let Some(from) = hold.unexcused_from {
        lines.push(format!("no longer excused from {}", scale.time(from)));
    }
    if let Some((from, to)) = hold.delay {
        lines.push(format!("extended by redlock-chaos: `ok` was delayed for {}", between(from, to)));
    }

    lines
}

fn describe_outcome(scale: Scale, acquisition: &Acquisition<'_>) -> Option<String> {
    let text = match acquisition.outcome {
        Outcome::Open if acquisition.has_died => "the process exited during the hold".to_owned(),
        Outcome::Open => return None,
        Outcome::GaveUp(reason) if acquisition.late_work.is_some() => {
            format!("the whole hold is late work: {reason}")
        }
        Outcome::GaveUp(reason) => format!("not held: {reason}"),
        Outcome::Lost(at, reason) => format!("lost at {}: {}", scale.time(at), loss_reason(reason)),
        Outcome::Released(outcome) => format!("end: {outcome}"),
    };

    Some(text)
}
