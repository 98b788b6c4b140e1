//! When a client must get a lock that nobody else wants: a majority of nodes is up, and so is the client.
//!
//! A node is up unless a fault has it, as the run has noted: it runs, the client reaches it, and it takes writes. What it has
//! forgotten, or lost sight of, it may take two of the longest TTL to make good, one more than a node that finds the others there.
//! Only then it counts. A client that was started or stopped has as long, to learn how the nodes' clocks run. Faults that leave a
//! node as it was ([`FaultKind::is_harmless`]) take nothing from it.
//!
//! Members of one store agree on a leader whenever one of them comes or goes: all count as away for as long then.

use std::time::Duration;

use super::indexed::IndexedHistory;
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, Run, Target, nanos};

/// From when to when, in nanoseconds.
pub(super) type Span = (u64, u64);

/// How long after a fault a node may give no locks: two of the longest TTL, and room for clocks that are slewed, for TTLs that are
/// rounded up, and for whatever is slow.
pub(super) fn recovery(run: &Run) -> u64 {
    let longest = Duration::from_millis(run.max_ttl_millis);
    let granularity = Duration::from_millis(run.granularity_millis);
    nanos(2 * longest + longest / 5 + Duration::from_millis(500) + 3 * granularity)
}

/// When this client must get what nobody else wants, in order.
pub(super) fn is_up(history: &History, indexed: &IndexedHistory<'_>, client: usize) -> Vec<Span> {
    let mut away = Away { nodes: history.run.nodes.len(), changes: Vec::new() };
    let recovery = recovery(&history.run);
    let until_well = |from: u64, to: u64| (from, to.saturating_add(recovery));
    for fault in &indexed.faults {
        let kind = fault.kind.parse::<FaultKind>().ok();
        if kind.is_some_and(FaultKind::is_harmless) {
            continue;
        }
        // A clock that jumped leaves locks on its node that last as much longer. What lasts and was not undone goes on.
        let goes_on =
            kind == Some(FaultKind::Clock) || fault.healed_at.is_none() && kind.is_some_and(FaultKind::lasts);
        let end = if goes_on { u64::MAX } else { fault.healed_at.unwrap_or(fault.at) };
        match fault.target {
            Target::Client(of) | Target::Way { client: of, .. } if of != client => {}
            Target::Client(_) => away.all(until_well(fault.at, end)),
            Target::Node(node) | Target::Way { node, .. } => {
                away.node(node, until_well(fault.at, end));
                if !history.run.restarts_forget {
                    away.all(until_well(fault.at, fault.at));
                    away.all(until_well(end, end));
                }
            }
        }
    }
    let starts = history.events.iter().filter(|event| is_start(event, client)).map(Event::at);
    starts.for_each(|at| away.all(until_well(at, at)));
    indexed.starved.get(&client).into_iter().flatten().for_each(|&span| away.all(span));
    away.majority()
}

fn is_start(event: &Event, of: usize) -> bool {
    matches!(event, Event::Client { client, what: ClientEvent::Started { .. }, .. } if *client == of)
}

/// When nodes are away for a client.
struct Away {
    nodes: usize,
    /// When, whether that is an end, and of which node; the number behind the last one stands for all.
    changes: Vec<(u64, bool, usize)>,
}

impl Away {
    fn node(&mut self, node: usize, (from, to): Span) {
        self.changes.extend([(from, false, node), (to, true, node)]);
    }

    fn all(&mut self, span: Span) {
        self.node(self.nodes, span);
    }

    fn majority(mut self) -> Vec<Span> {
        self.changes.sort_unstable();
        let (mut open, mut spans) = (vec![0_usize; self.nodes + 1], Vec::new());
        let mut since = Some(0);
        for (at, is_end, node) in self.changes {
            let Some(count) = open.get_mut(node) else { continue };
            *count = if is_end { count.saturating_sub(1) } else { *count + 1 };
            let away = open[..self.nodes].iter().filter(|&&count| count > 0).count();
            let is_up = open[self.nodes] == 0 && 2 * (self.nodes - away) > self.nodes;
            match since {
                Some(from) if !is_up => {
                    spans.push((from, at));
                    since = None;
                }
                None if is_up => since = Some(at),
                _ => {}
            }
        }
        spans.extend(since.map(|from| (from, u64::MAX)));
        spans
    }
}
