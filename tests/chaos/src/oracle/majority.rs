//! Finds the intervals in which a client and a majority of the nodes are healthy.
//!
//! A node is unavailable during a fault, unless the fault [is harmless](FaultKind::is_harmless), and for a recovery
//! time after it. A client needs the same time after a start or a pause, to measure the nodes' clocks. The members of an
//! ensemble elect a leader whenever one joins or leaves, so all of them are unavailable then.

use std::time::Duration;

use super::indexed::IndexedHistory;
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, Run, Target, nanos};

/// A start and an end, in nanoseconds.
pub(super) type Span = (u64, u64);

/// The time after a fault in which a node may refuse locks: two of the longest TTL, and a margin for slewed clocks,
/// rounded TTLs and a slow machine.
pub(super) fn recovery(run: &Run) -> u64 {
    let longest = Duration::from_millis(run.max_ttl_millis);
    let granularity = Duration::from_millis(run.granularity_millis);
    nanos(2 * longest + longest / 5 + Duration::from_millis(500) + 3 * granularity)
}

/// The sorted intervals in which this client must acquire an uncontested lock.
pub(super) fn is_up(history: &History, indexed: &IndexedHistory<'_>, client: usize) -> Vec<Span> {
    let mut outages = Outages { nodes: history.run.nodes.len(), changes: Vec::new() };
    let recovery = recovery(&history.run);
    let until_recovered = |from: u64, to: u64| (from, to.saturating_add(recovery));
    for fault in &indexed.faults {
        let kind = fault.kind.parse::<FaultKind>().ok();
        if kind.is_some_and(FaultKind::is_harmless) {
            continue;
        }
        // A clock jump extends the locks of its node. A fault without a repair has no end.
        let has_no_end =
            kind == Some(FaultKind::Clock) || fault.healed_at.is_none() && kind.is_some_and(FaultKind::lasts);
        let end = if has_no_end { u64::MAX } else { fault.healed_at.unwrap_or(fault.at) };
        match fault.target {
            Target::Client(of) | Target::Way { client: of, .. } if of != client => {}
            Target::Client(_) => outages.all(until_recovered(fault.at, end)),
            Target::Node(node) | Target::Way { node, .. } => {
                outages.node(node, until_recovered(fault.at, end));
                if kind == Some(FaultKind::Slew) {
                    // A client that has seen the clock move may start the quarantine only after its pause.
                    resumptions(indexed, (fault.at, end))
                        .for_each(|at| outages.node(node, until_recovered(at, at)));
                }
                if !history.run.restarts_forget {
                    outages.all(until_recovered(fault.at, fault.at));
                    outages.all(until_recovered(end, end));
                }
            }
        }
    }
    let starts = history.events.iter().filter(|event| is_start(event, client)).map(Event::at);
    starts.for_each(|at| outages.all(until_recovered(at, at)));
    indexed.starved.get(&client).into_iter().flatten().for_each(|&span| outages.all(span));
    outages.majority()
}

/// The ends of the clients' pauses that began within this span.
fn resumptions(indexed: &IndexedHistory<'_>, (from, to): Span) -> impl Iterator<Item = u64> {
    let pauses =
        indexed.faults.iter().filter(|fault| matches!(fault.kind.parse(), Ok(FaultKind::ClientPause)));
    pauses.filter(move |pause| (from..=to).contains(&pause.at)).filter_map(|pause| pause.healed_at)
}

fn is_start(event: &Event, of: usize) -> bool {
    matches!(event, Event::Client { client, what: ClientEvent::Started { .. }, .. } if *client == of)
}

/// The outages of the nodes, as one client sees them.
struct Outages {
    nodes: usize,
    /// The time, whether the outage ends, and the node. The index `nodes` stands for all nodes.
    changes: Vec<(u64, bool, usize)>,
}

impl Outages {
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
            let unavailable = open[..self.nodes].iter().filter(|&&count| count > 0).count();
            let is_up = open[self.nodes] == 0 && 2 * (self.nodes - unavailable) > self.nodes;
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
