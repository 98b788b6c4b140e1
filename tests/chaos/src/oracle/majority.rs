//! Finds the intervals in which a client and a majority of the nodes are healthy.
//!
//! A node is unavailable during a fault, unless the fault [is harmless](FaultKind::is_harmless),
//! and for a recovery time after it. A client needs the same time after a start or a pause, to
//! measure the nodes' clocks. The members of an ensemble elect a leader whenever one joins or
//! leaves, so all of them are unavailable then.

use std::time::Duration;

use super::indexed::{Fault, IndexedHistory};
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, Run, Target, nanos};

/// A start and an end, in nanoseconds.
pub(super) type Span = (u64, u64);

/// The time after a fault in which a node may refuse locks: two of the longest TTL, and a margin
/// for slewed clocks, rounded TTLs and a slow machine.
pub(super) fn recovery(run: &Run) -> u64 {
    let max_ttl = Duration::from_millis(run.max_ttl_millis);
    let granularity = Duration::from_millis(run.granularity_millis);
    let margin = max_ttl / 5 + 3 * granularity + Duration::from_millis(500);

    nanos(2 * max_ttl + margin)
}

/// The sorted intervals in which this client must acquire an uncontested lock.
pub(super) fn healthy_spans(history: &History, indexed: &IndexedHistory<'_>, client: usize) -> Vec<Span> {
    let mut outages = Outages { run: &history.run, client, changes: Vec::new() };

    for fault in &indexed.faults {
        outages.add_fault(indexed, fault);
    }

    for start in history.events.iter().filter(|event| is_start(event, client)) {
        outages.add_with_recovery(Scope::AllNodes, start.at(), start.at());
    }

    for &(from, to) in indexed.starved_spans(client) {
        outages.add(Scope::AllNodes, from, to);
    }

    outages.into_healthy_spans()
}

fn is_start(event: &Event, of: usize) -> bool {
    matches!(event, Event::Client { client, what: ClientEvent::Started { .. }, .. } if *client == of)
}

fn end_of_outage(fault: &Fault<'_>) -> u64 {
    match fault.kind.parse::<FaultKind>() {
        // A clock jump extends the locks of its node.
        Ok(FaultKind::Clock) => u64::MAX,
        Ok(kind) if kind.lasts() && fault.healed_at.is_none() => u64::MAX,
        _ => fault.recorded_end(),
    }
}

/// The ends of the clients' pauses that began within this span.
fn resumptions(indexed: &IndexedHistory<'_>, (from, to): Span) -> impl Iterator<Item = u64> {
    let pauses =
        indexed.faults.iter().filter(|fault| matches!(fault.kind.parse(), Ok(FaultKind::ClientPause)));
    pauses.filter(move |pause| (from..=to).contains(&pause.at)).filter_map(|pause| pause.healed_at)
}

/// The outages of the nodes, as one client sees them.
struct Outages<'h> {
    run: &'h Run,
    client: usize,
    changes: Vec<Change>,
}

/// The start or the end of an outage. Starts sort before ends of the same time, so adjacent outages
/// merge.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    at: u64,
    is_end: bool,
    scope: Scope,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Node(usize),
    AllNodes,
}

impl Outages<'_> {
    fn add_fault(&mut self, indexed: &IndexedHistory<'_>, fault: &Fault<'_>) {
        if fault.kind.parse().is_ok_and(FaultKind::is_harmless) {
            return;
        }

        match fault.target {
            Target::Client(client) | Target::Way { client, .. } if client != self.client => {}
            Target::Client(_) => self.add_with_recovery(Scope::AllNodes, fault.at, end_of_outage(fault)),
            Target::Node(node) | Target::Way { node, .. } => self.add_node_fault(indexed, node, fault),
        }
    }

    fn add_node_fault(&mut self, indexed: &IndexedHistory<'_>, node: usize, fault: &Fault<'_>) {
        let end = end_of_outage(fault);
        self.add_with_recovery(Scope::Node(node), fault.at, end);

        // A client that has seen the clock move may start the quarantine only after its pause.
        if matches!(fault.kind.parse(), Ok(FaultKind::Slew)) {
            for resumed_at in resumptions(indexed, (fault.at, end)) {
                self.add_with_recovery(Scope::Node(node), resumed_at, resumed_at);
            }
        }

        // An ensemble elects a leader when the member leaves, and again when it returns.
        if !self.run.restarts_forget {
            self.add_with_recovery(Scope::AllNodes, fault.at, fault.at);
            self.add_with_recovery(Scope::AllNodes, end, end);
        }
    }

    fn add_with_recovery(&mut self, scope: Scope, from: u64, to: u64) {
        self.add(scope, from, to.saturating_add(recovery(self.run)));
    }

    fn add(&mut self, scope: Scope, from: u64, to: u64) {
        self.changes.push(Change { at: from, is_end: false, scope });
        self.changes.push(Change { at: to, is_end: true, scope });
    }

    fn into_healthy_spans(mut self) -> Vec<Span> {
        self.changes.sort_unstable();

        let mut open = OpenOutages { by_node: vec![0; self.run.nodes.len()], of_all_nodes: 0 };
        let mut spans = Vec::new();
        let mut healthy_since = Some(0);

        for change in &self.changes {
            open.apply(change);

            match healthy_since {
                Some(from) if !open.leave_majority() => {
                    spans.push((from, change.at));
                    healthy_since = None;
                }
                None if open.leave_majority() => healthy_since = Some(change.at),
                _ => {}
            }
        }

        if let Some(from) = healthy_since {
            spans.push((from, u64::MAX));
        }

        spans
    }
}

/// The numbers of outages that have begun and not yet ended.
struct OpenOutages {
    by_node: Vec<usize>,
    of_all_nodes: usize,
}

impl OpenOutages {
    fn apply(&mut self, change: &Change) {
        let count = match change.scope {
            Scope::AllNodes => &mut self.of_all_nodes,
            Scope::Node(node) if node < self.by_node.len() => &mut self.by_node[node],
            Scope::Node(_) => return,
        };

        *count = if change.is_end { count.saturating_sub(1) } else { *count + 1 };
    }

    fn leave_majority(&self) -> bool {
        let available = self.by_node.iter().filter(|&&outages| outages == 0).count();
        self.of_all_nodes == 0 && 2 * available > self.by_node.len()
    }
}
