//! Explains why a quorum of nodes would not grant. Nodes with the same problem are grouped.

use std::fmt;
use std::time::Duration;

use crate::engine::fleet::readiness::{NodeSnapshot, Obstacle, ObstacleKind, Readiness, Usage};
use crate::node::{Cause, MemoryStatus, NodeErrorKind};

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_ready() {
            return self.write_ready(f);
        }
        if let Some(error) = &self.start_error {
            return write!(f, "clients refuse to start: {error}");
        }

        self.write_shortfall(f)?;
        let groups = self.groups();
        for (index, Group { text, nodes }) in groups.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            let text = ObstacleText { are_many: nodes.len() > 1, ..*text };
            write!(f, "{separator}{}{text}", List(nodes))?;
        }

        match self.ready_in() {
            Some(wait) if wait.is_zero() || is_stated(wait, &groups) => {}
            Some(wait) => write!(f, "; locks can be acquired again in {}", WholeSeconds(wait))?,
            None => self.write_needed_action(f)?,
        }
        self.write_usage(f)
    }
}

/// The nodes whose obstacles have the same text.
struct Group<'a> {
    text: ObstacleText<'a>,
    nodes: Vec<&'a str>,
}

/// Whether the message already mentions this wait, because its only obstacle is a quarantine at
/// least that long.
fn is_stated(wait: Duration, groups: &[Group<'_>]) -> bool {
    let [group] = groups else { return false };
    let ObstacleKind::Quarantined { left, .. } = *group.text.kind else { return false };

    WholeSeconds(wait).get() <= WholeSeconds(left).get()
}

impl Obstacle {
    /// Whether the node does not reply at all.
    fn is_silent(&self) -> bool {
        use NodeErrorKind::{Disconnected, Timeout, Unreachable};
        matches!(self.kind.failure(), Some(Unreachable | Timeout | Disconnected))
    }

    fn is_quarantine_over(&self) -> bool {
        matches!(self.kind, ObstacleKind::Quarantined { left: Duration::ZERO, .. })
    }
}

impl ObstacleKind {
    /// Whether this is a quarantine that is running, or has yet to begin.
    fn is_waiting(&self) -> bool {
        match self {
            Self::Quarantined { left, .. } => !left.is_zero(),
            Self::Unmarked { .. } => true,
            Self::Failed(_) => false,
        }
    }
}

impl Readiness {
    /// Writes the message for the case that a quorum can grant.
    fn write_ready(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.quorum.nodes();
        if nodes == 1 {
            return f.write_str("the only node can grant");
        }

        let size = self.quorum.size();
        let verb = if size == 1 { "is" } else { "are" };
        write!(f, "{} of {nodes} nodes can grant, and {size} {verb} needed", self.granting())
    }

    /// Writes the node counts that precede the list of obstacles. They are omitted for a single
    /// node.
    fn write_shortfall(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.quorum.nodes();
        let size = self.quorum.size();
        if !self.pending.is_empty() {
            // Some replies are missing, so report how many nodes cannot grant rather than how many
            // can.
            return write!(f, "{size} of {nodes} nodes are needed, {} cannot grant: ", self.obstacles.len());
        }
        if nodes <= 1 {
            return Ok(());
        }

        let granting = self.granting();
        let answer = if granting == 1 { "answers" } else { "answer" };
        let verb = if self.obstacles.iter().all(Obstacle::is_silent) { answer } else { "can grant" };
        write!(f, "{size} of {nodes} nodes are needed, {granting} {verb}: ")
    }

    /// Groups the obstacles by their text, in the order of their first nodes.
    fn groups(&self) -> Vec<Group<'_>> {
        let mut groups: Vec<Group<'_>> = Vec::new();
        for (Obstacle { node, kind }, wait) in self.obstacles.iter().zip(self.waits()) {
            let is_due = wait == Some(Duration::ZERO);
            let text = ObstacleText { kind, are_many: false, is_due, may_reload: self.may_reload(kind) };
            let formatted = text.to_string();

            match groups.iter_mut().find(|group| group.text.to_string() == formatted) {
                Some(group) => group.nodes.push(node),
                None => groups.push(Group { text, nodes: vec![node] }),
            }
        }
        groups
    }

    /// Whether the next client may skip this node's quarantine, after it has checked the AOF.
    fn may_reload(&self, kind: &ObstacleKind) -> bool {
        let trusts_aof = self.snapshot.as_ref().is_some_and(|snapshot| snapshot.trusts_aof);
        trusts_aof && *kind == ObstacleKind::Unmarked { forgot: true }
    }

    /// Names the action that is needed if enough nodes reply, but their quarantines do not end.
    fn write_needed_action(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(snapshot) = &self.snapshot else { return Ok(()) };

        // Add no advice if failed nodes alone prevent a quorum. The same goes if a node's
        // configuration differs from ours, because its error already says what to do.
        let failures: Vec<_> = self.obstacles.iter().filter_map(|obstacle| obstacle.kind.failure()).collect();
        if self.quorum.blocked_by(failures.len()) || failures.contains(&NodeErrorKind::Foreign) {
            return Ok(());
        }

        // Add no advice if a node lacks a marker, because the next client will start its quarantine
        // automatically.
        let has_new_node = self.obstacles.iter().any(|one| matches!(one.kind, ObstacleKind::Unmarked { .. }));
        if has_new_node || snapshot.nodes.iter().any(|node| matches!(node.status, MemoryStatus::Unmarked(_)))
        {
            return Ok(());
        }

        let mut down = 0;
        let mut untrusted = Vec::new();
        for node in &snapshot.nodes {
            if node.status == MemoryStatus::Unknown {
                down += 1;
            } else if !node.is_clock_trusted {
                untrusted.push(&*node.address);
            }
        }

        if self.quorum.blocked_by(down) {
            return f.write_str("; start the nodes that are down");
        }
        if !untrusted.is_empty() {
            return write!(
                f,
                "; the time of {} is not trusted yet: synchronise the clocks",
                List(&untrusted)
            );
        }

        f.write_str(
            "; waiting will not help, because too few admitted nodes reply: start the nodes that are down",
        )?;
        if !snapshot.is_changing() {
            return Ok(());
        }
        f.write_str(", or finish the change of the node set (`redlock nodes status`)")?;

        // Suggest `init` only after the quarantines, when no forgotten lock is valid any more.
        if self.granting() == 0 && self.obstacles.iter().all(Obstacle::is_quarantine_over) {
            f.write_str("; if every node has lost its data, stop all clients and then run `redlock init` (in Rust: `.init()`, once)")?;
        }
        Ok(())
    }

    /// Whether the node's quarantine is running, or has yet to begin.
    fn awaits_quarantine(&self, obstacle: &Obstacle) -> bool {
        if obstacle.kind.failure() != Some(NodeErrorKind::NotReady) || self.usage() != Usage::New {
            return obstacle.kind.is_waiting();
        }

        // A new node reports "not ready" while its first marker is being written or read, so use
        // its cached state instead of that error.
        let Some(snapshot) = &self.snapshot else { return false };
        let node = snapshot.nodes.iter().find(|node| node.address == obstacle.node);
        node.and_then(NodeSnapshot::obstacle).is_some_and(|kind| kind.is_waiting())
    }

    /// If all nodes are waiting out a quarantine, tells the user whether that wait can be skipped.
    fn write_usage(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.granting() > 0 || !self.obstacles.iter().all(|obstacle| self.awaits_quarantine(obstacle)) {
            return Ok(());
        }

        // It is not yet known whether there will be a wait.
        if self.obstacles.iter().any(|obstacle| self.may_reload(&obstacle.kind)) {
            return Ok(());
        }

        match self.usage() {
            Usage::New => f.write_str(
                "; `redlock wait` returns when the quarantine is over. In development, `redlock init` \
                 skips it if no client holds a lock (in a Rust test: `.init()` instead of `.build()`)",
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
        let text = ObstacleText { kind: &self.kind, are_many: false, is_due: false, may_reload: false };
        write!(f, "{}{text}", self.node)
    }
}

/// The text that follows the address of a node.
#[derive(Clone, Copy)]
struct ObstacleText<'a> {
    kind: &'a ObstacleKind,
    /// Whether the text follows several addresses, and so needs plural verbs.
    are_many: bool,
    /// Whether a client could admit the node now.
    is_due: bool,
    /// Whether a check of the AOF could spare the node its quarantine.
    may_reload: bool,
}

impl fmt::Display for ObstacleText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, are_many, is_due, may_reload } = *self;
        let is = if are_many { "are" } else { "is" };
        let s = if are_many { "" } else { "s" };

        match kind {
            // Use the short text only if the node as a whole refuses connections. If just one of
            // its servers does, such as a Cluster master, the next arm prints the full error, which
            // names that server.
            ObstacleKind::Failed(error) if error.cause == Cause::Refused && !error.is_of_member => {
                write!(f, " refuse{s} connections")
            }
            // Strip the full stop that a server's message may end with.
            ObstacleKind::Failed(error) => write!(f, ": {}", error.message().trim_end_matches('.')),
            ObstacleKind::Quarantined { .. } if is_due => {
                let it = if are_many { "them" } else { "it" };
                write!(f, " will leave quarantine as soon as a client admits {it}")
            }
            ObstacleKind::Quarantined { left: Duration::ZERO, alone } => {
                write!(f, " will leave quarantine as soon as more nodes answer")?;
                match *alone {
                    None | Some(Duration::ZERO) => Ok(()),
                    Some(alone) => write!(f, ", or in {}", WholeSeconds(alone)),
                }
            }
            ObstacleKind::Quarantined { left, .. } => {
                write!(f, " {is} in quarantine for another {}", WholeSeconds(*left))
            }
            ObstacleKind::Unmarked { forgot } => {
                let was = if are_many { "were" } else { "was" };
                let what = if *forgot { format!("{was} restarted") } else { format!("{is} new") };
                let unless = if may_reload { ", unless it can trust the AOF" } else { "" };
                write!(
                    f,
                    " {what} or flushed, so the next client will start a quarantine that lasts for \
                     maxExpiration{unless}"
                )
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

/// A remaining time in whole seconds, rounded up so that the wait is never understated.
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
