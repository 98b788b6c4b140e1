//! Formats the judgement for people. Nodes with the same problem are grouped.

use std::fmt;
use std::time::Duration;

use super::{Obstacle, ObstacleKind, Readiness};
use crate::node::NodeErrorKind;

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
        let mut groups: Vec<(&ObstacleKind, Vec<&str>)> = Vec::new();
        for Obstacle { node, kind } in &self.obstacles {
            let text = Words(kind, false).to_string();
            match groups.iter_mut().find(|(known, _)| Words(known, false).to_string() == text) {
                Some((_, nodes)) => nodes.push(node),
                None => groups.push((kind, vec![node])),
            }
        }
        for (index, (kind, nodes)) in groups.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { "; " })?;
            write!(f, "{}{}", List(nodes), Words(kind, nodes.len() > 1))?;
        }
        match self.ready_in() {
            // With a single group, a quarantine has already said how long it takes.
            Some(left) if groups.len() > 1 => {
                write!(f, "; locks can be acquired again in {}", WholeSeconds(left))?
            }
            _ => {}
        }
        let is_fresh = |one: &Obstacle| {
            matches!(one.kind, ObstacleKind::Quarantined { .. } | ObstacleKind::Unmarked { forgot: false })
        };
        if granting == 0 && self.obstacles.iter().all(is_fresh) {
            let servers = if nodes == 1 { "this server is" } else { "these servers are" };
            write!(f, "; if {servers} new and no client holds a lock, `redlock init` ends the wait")?;
        }
        Ok(())
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.node, Words(&self.kind, false))
    }
}

/// The text that follows the address of a node. With `true` it follows several addresses, and is in the
/// plural.
struct Words<'a>(&'a ObstacleKind, bool);

impl fmt::Display for Words<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(kind, are_many) = *self;
        let (is, s) = if are_many { ("are", "") } else { ("is", "s") };
        match kind {
            ObstacleKind::Failed(error)
                if error.detail.ends_with("connection refused") && !error.is_of_member =>
            {
                write!(f, " refuse{s} connections")
            }
            // Messages of servers may end with a full stop.
            ObstacleKind::Failed(error) => write!(f, ": {}", error.said().trim_end_matches('.')),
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

impl fmt::Display for WholeSeconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_millis().div_ceil(1_000) {
            seconds @ 0..120 => write!(f, "{seconds} s"),
            seconds => write!(f, "{} min {} s", seconds / 60, seconds % 60),
        }
    }
}
