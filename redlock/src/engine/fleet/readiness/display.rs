//! Formats the judgement for people. Nodes with the same problem are grouped.

use std::fmt;
use std::time::Duration;

use super::{Obstacle, ObstacleKind, Readiness, Usage};
use crate::node::{MemoryStatus, NodeErrorKind};

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, size, granting) = (self.quorum.nodes(), self.quorum.size(), self.granting());
        if self.is_ready() {
            let s = if size == 1 { "is" } else { "are" };
            return match nodes {
                1 => f.write_str("the only node can grant"),
                _ => write!(f, "{granting} of {nodes} nodes can grant, and {size} {s} needed"),
            };
        }
        if let Some(error) = &self.start_error {
            return write!(f, "clients refuse to start: {error}");
        }
        if !self.pending.is_empty() {
            write!(f, "{size} of {nodes} nodes are needed, {} cannot grant: ", self.obstacles.len())?;
        } else if nodes > 1 {
            let is_silent = |one: &Obstacle| {
                matches!(&one.kind, ObstacleKind::Failed(error) if matches!(
                    error.kind,
                    NodeErrorKind::Unreachable | NodeErrorKind::Timeout | NodeErrorKind::Disconnected
                ))
            };
            let verb = match (self.obstacles.iter().all(is_silent), granting) {
                (true, 1) => "answers",
                (true, _) => "answer",
                (false, _) => "can grant",
            };
            write!(f, "{size} of {nodes} nodes are needed, {granting} {verb}: ")?;
        }
        let mut groups: Vec<(ObstacleText<'_>, Vec<&str>)> = Vec::new();
        for (Obstacle { node, kind }, wait) in self.obstacles.iter().zip(self.waits()) {
            let words = ObstacleText { kind, are_many: false, is_due: wait == Some(Duration::ZERO) };
            let text = words.to_string();
            match groups.iter_mut().find(|(known, _)| known.to_string() == text) {
                Some((_, nodes)) => nodes.push(node),
                None => groups.push((words, vec![node])),
            }
        }
        for (index, (words, nodes)) in groups.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { "; " })?;
            write!(f, "{}{}", List(nodes), ObstacleText { are_many: nodes.len() > 1, ..*words })?;
        }
        // A single group of quarantines may have stated the time already.
        let is_stated = |wait: Duration| {
            matches!(groups[..], [(ObstacleText { kind: &ObstacleKind::Quarantined { left, .. }, .. }, _)]
                if WholeSeconds(wait).get() <= WholeSeconds(left).get())
        };
        match self.ready_in() {
            Some(wait) if wait.is_zero() || is_stated(wait) => {}
            Some(wait) => write!(f, "; locks can be acquired again in {}", WholeSeconds(wait))?,
            None => self.write_needed_action(f)?,
        }
        self.write_usage(f)
    }
}

impl Readiness {
    /// Names the action that is needed if enough nodes reply, but their quarantines do not end.
    fn write_needed_action(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(snapshot) = &self.snapshot else { return Ok(()) };
        let failures: Vec<_> = self.obstacles.iter().filter_map(|one| one.kind.failure()).collect();
        let has_begun = snapshot.nodes.iter().all(|node| !matches!(node.status, MemoryStatus::Unmarked(_)));
        // The error of a node with other settings has its own advice.
        if self.quorum.blocked_by(failures.len()) || failures.contains(&NodeErrorKind::Foreign) || !has_begun
        {
            return Ok(());
        }
        let replying = || snapshot.nodes.iter().filter(|node| node.status != MemoryStatus::Unknown);
        if self.quorum.blocked_by(snapshot.nodes.len() - replying().count()) {
            return f.write_str("; start the nodes that are down");
        }
        let untrusted = replying().filter(|node| !node.is_clock_trusted).map(|node| &*node.address);
        let untrusted: Vec<&str> = untrusted.collect();
        if !untrusted.is_empty() {
            return write!(
                f,
                "; the time of {} is not trusted yet: synchronise the clocks",
                List(&untrusted)
            );
        }
        f.write_str("; waiting does not end this, because too few admitted nodes reply: start the nodes that are down")?;
        if !snapshot.is_changing() {
            return Ok(());
        }
        f.write_str(", or finish the change of the node set (`redlock nodes status`)")?;
        // Only now has every lock ended that the nodes have forgotten.
        let is_over =
            |one: &Obstacle| matches!(one.kind, ObstacleKind::Quarantined { left: Duration::ZERO, .. });
        if self.granting() == 0 && self.obstacles.iter().all(is_over) {
            f.write_str("; if every node has lost its data, stop all clients and then run `redlock init`")?;
        }
        Ok(())
    }

    /// Says whether the wait can be skipped, if no node is admitted.
    fn write_usage(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_waiting = |one: &Obstacle| match one.kind {
            ObstacleKind::Quarantined { left, .. } => !left.is_zero(),
            ObstacleKind::Unmarked { .. } => true,
            ObstacleKind::Failed(_) => false,
        };
        if self.granting() > 0 || !self.obstacles.iter().all(is_waiting) {
            return Ok(());
        }
        match self.usage() {
            Usage::New => f.write_str(
                "; `redlock wait` returns when the quarantine is over. In development, `redlock init` \
                 skips it if no client holds a lock",
            ),
            Usage::Used => {
                f.write_str("; locks from earlier use may still be held, so the wait is necessary")
            }
            Usage::Unknown => Ok(()),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.node, ObstacleText { kind: &self.kind, are_many: false, is_due: false })
    }
}

/// The text that follows the address of a node.
#[derive(Clone, Copy)]
struct ObstacleText<'a> {
    kind: &'a ObstacleKind,
    /// Whether it follows several addresses, and is in the plural.
    are_many: bool,
    /// Whether a client could admit the node now.
    is_due: bool,
}

impl fmt::Display for ObstacleText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, are_many, is_due } = *self;
        let (is, s) = if are_many { ("are", "") } else { ("is", "s") };
        match kind {
            ObstacleKind::Failed(error)
                if error.detail.ends_with("connection refused") && !error.is_of_member =>
            {
                write!(f, " refuse{s} connections")
            }
            // Messages of servers may end with a full stop.
            ObstacleKind::Failed(error) => write!(f, ": {}", error.said().trim_end_matches('.')),
            ObstacleKind::Quarantined { .. } if is_due => {
                write!(
                    f,
                    " {is} out of quarantine as soon as a client admits {}",
                    if are_many { "them" } else { "it" }
                )
            }
            ObstacleKind::Quarantined { left: Duration::ZERO, alone } => {
                write!(f, " {is} out of quarantine as soon as more nodes answer")?;
                let alone = alone.filter(|alone| !alone.is_zero());
                alone.map_or(Ok(()), |alone| write!(f, ", or in {}", WholeSeconds(alone)))
            }
            ObstacleKind::Quarantined { left, .. } => {
                write!(f, " {is} in quarantine for another {}", WholeSeconds(*left))
            }
            ObstacleKind::Unmarked { forgot } => {
                let was = if are_many { "were" } else { "was" };
                let what = if *forgot { format!("{was} restarted") } else { format!("{is} new") };
                write!(f, " {what} or flushed, so the first client must wait for maxExpiration")
            }
        }
    }
}

/// Formats `a`, `a and b`, or `a, b and c`.
struct List<'a>(&'a [&'a str]);

impl fmt::Display for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, name) in self.0.iter().enumerate() {
            let separator = match index {
                0 => "",
                _ if index + 1 == self.0.len() => " and ",
                _ => ", ",
            };
            write!(f, "{separator}{name}")?;
        }
        Ok(())
    }
}

/// A remaining time in whole seconds, rounded up, so that it has passed by then.
struct WholeSeconds(Duration);

impl WholeSeconds {
    fn get(&self) -> u128 {
        self.0.as_millis().div_ceil(1_000)
    }
}

impl fmt::Display for WholeSeconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get() {
            seconds @ 0..120 => write!(f, "{seconds} s"),
            seconds => write!(f, "{} min {} s", seconds / 60, seconds % 60),
        }
    }
}
