//! The holds and faults of a history, in the form that explanations need.

use std::collections::BTreeMap;

use super::ActiveFault;
use crate::fault::FaultKind;
use crate::history::{ClientEvent, Event, History, HoldId, Run, RunEvent, Target, from_millis};
use crate::oracle::Violation;

/// The most faults in one explanation.
const MAX_FAULTS: usize = 12;

#[derive(Debug, Clone, Copy)]
pub(super) struct Hold<'a> {
    pub(super) client: usize,
    pub(super) id: HoldId,
    pub(super) name: &'a str,
    pub(super) is_shared: bool,
    pub(super) token: Option<u64>,
    pub(super) entered: u64,
    /// The time of its last event.
    pub(super) ended: u64,
    /// The end of the time in which the client took the lock for valid.
    pub(super) valid_until: u64,
}

#[derive(Clone)]
pub(super) struct Fault<'a> {
    pub(super) kind: FaultKind,
    pub(super) target: Target,
    detail: &'a str,
    pub(super) from: u64,
    pub(super) repaired: Option<u64>,
}

impl Fault<'_> {
    pub(super) fn to(&self) -> u64 {
        self.repaired.unwrap_or(if self.kind.lasts() { u64::MAX } else { self.from })
    }

    pub(super) fn overlaps(&self, from: u64, to: u64) -> bool {
        self.from <= to && self.to() >= from
    }
}

#[derive(Clone)]
pub(super) struct Timeline<'a> {
    pub(super) run: &'a Run,
    /// The holds in the order of their entries.
    pub(super) holds: Vec<Hold<'a>>,
    pub(super) faults: Vec<Fault<'a>>,
    /// The TTL of the run.
    pub(super) ttl: u64,
    start: u64,
    pub(super) end: u64,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let (mut holds, mut faults) = (Vec::<Hold<'a>>::new(), BTreeMap::new());
        let (mut open, mut acquired) = (BTreeMap::new(), Vec::new());
        for event in &history.events {
            match event {
                Event::Client { at, client, what: ClientEvent::Wants { hold, name, shared } } => {
                    open.insert((*client, *hold), holds.len());
                    acquired.push(false);
                    let (client, id, is_shared, at) = (*client, *hold, *shared, *at);
                    holds.push(Hold {
                        client,
                        id,
                        name,
                        is_shared,
                        token: None,
                        entered: at,
                        ended: at,
                        valid_until: at,
                    });
                }
                Event::Client { at, client, what } => {
                    let Some(&index) = what.hold().and_then(|hold| open.get(&(*client, hold))) else {
                        continue;
                    };
                    let hold = &mut holds[index];
                    match what {
                        ClientEvent::Acquired { token, valid_until, .. } => {
                            (hold.entered, hold.token, hold.valid_until) = (*at, *token, *valid_until);
                            acquired[index] = true;
                        }
                        ClientEvent::Holds { valid_until, .. } => hold.valid_until = *valid_until,
                        ClientEvent::LateWork { .. } => acquired[index] = true,
                        // The release is over by then.
                        ClientEvent::Released { .. } => continue,
                        _ => {}
                    }
                    hold.ended = *at;
                }
                Event::Run { at, what: RunEvent::Fault { id, kind, target, detail } } => {
                    let fault =
                        |kind| (*id, Fault { kind, target: *target, detail, from: *at, repaired: None });
                    faults.extend(kind.parse().map(fault));
                }
                Event::Run { at, what: RunEvent::Healed { id } } => {
                    faults.entry(*id).and_modify(|fault| fault.repaired = Some(*at));
                }
                // A fault that could not be injected explains nothing.
                Event::Run { what: RunEvent::Failed { id, .. }, .. } => drop(faults.remove(id)),
                Event::Run { .. } => {}
            }
        }
        let mut holds: Vec<_> =
            holds.into_iter().zip(acquired).filter_map(|(hold, is)| is.then_some(hold)).collect();
        holds.sort_by_key(|hold| hold.entered);
        let mut faults: Vec<_> = faults.into_values().collect();
        faults.sort_by_key(|fault| fault.from);
        let (start, end) = history.span();
        Self { run: &history.run, holds, faults, ttl: from_millis(history.run.ttl_millis), start, end }
    }

    pub(super) fn seconds(&self, at: u64) -> f64 {
        (at.saturating_sub(self.start) / 1_000) as f64 / 1e6
    }

    /// A time in words, such as `4.210 s`.
    pub(super) fn time(&self, at: u64) -> String {
        format!("{:.3} s", self.seconds(at))
    }

    /// A restarted client numbers its holds from 0 again, so the latest match counts.
    pub(super) fn holds_of(&self, violation: &Violation) -> Vec<Hold<'a>> {
        let find = |&(client, id): &(usize, HoldId)| {
            let is_match = |hold: &&Hold<'_>| hold.client == client && hold.id == id;
            self.holds
                .iter()
                .filter(|hold| hold.entered <= violation.span.1.max(violation.span.0))
                .rfind(is_match)
        };
        violation.holds.iter().filter_map(find).copied().collect()
    }

    /// The last hold that a client entered before a time.
    pub(super) fn hold_before(&self, client: usize, time: u64) -> Option<&Hold<'a>> {
        let earlier = &self.holds[..self.holds.partition_point(|hold| hold.entered < time)];
        earlier.iter().rfind(|hold| hold.client == client)
    }

    /// The end of the validity that a client reported. Without reports, `valid_until` only follows the work.
    pub(super) fn claim(&self, hold: &Hold<'_>) -> Option<u64> {
        let is_reported = |other: &Hold<'_>| other.name == hold.name && other.valid_until > other.ended;
        (hold.valid_until != hold.ended && self.holds.iter().any(is_reported)).then_some(hold.valid_until)
    }

    /// The error of a time that the proxies measured for an event on a node.
    pub(super) const fn tolerance(&self) -> u64 {
        self.ttl / 20
    }

    /// The longest pause of a client in an interval, as its start and its end.
    pub(super) fn pause(&self, client: usize, from: u64, to: u64) -> Option<(u64, u64)> {
        let is_pause = |fault: &&Fault<'_>| {
            fault.kind.pauses_client() && fault.target == Target::Client(client) && fault.overlaps(from, to)
        };
        let pauses = self.faults.iter().filter(is_pause).map(|fault| (fault.from, fault.to().min(self.end)));
        pauses.max_by_key(|(from, to)| to.saturating_sub(*from))
    }

    /// The last fault in an interval in which a node may have lost a key.
    pub(super) fn data_loss(&self, node: usize, from: u64, to: u64) -> Option<FaultKind> {
        let is_cause = |fault: &&Fault<'_>| {
            // A replica misses the writes before its promotion, and a promotion takes a while.
            let from = from.saturating_sub(if fault.kind.lasts() { 0 } else { self.ttl / 2 });
            fault.overlaps(from, to) && (fault.kind.may_lose_data() || fault.kind.moves_clock())
        };
        self.faults.iter().filter(|one| one.target == Target::Node(node)).rfind(is_cause).map(|one| one.kind)
    }

    /// Whether a fault may have kept a client's commands from the proxy of a node.
    pub(super) fn may_be_unreachable(&self, client: usize, node: usize, from: u64, to: u64) -> bool {
        let targets = [Target::Client(client), Target::Node(node), Target::Way { client, node }];
        let blocks = |fault: &Fault<'_>| !fault.kind.pauses_client() && !fault.kind.waits_for_step();
        self.faults
            .iter()
            .any(|fault| blocks(fault) && targets.contains(&fault.target) && fault.overlaps(from, to))
    }

    /// The faults during a violation, and those of the TTL before it. A failure of liveness gets the last faults.
    pub(super) fn faults_at(&self, violation: &Violation, holds: &[Hold<'_>]) -> Vec<ActiveFault> {
        let (from, to) = (violation.span.0, violation.span.1.max(violation.span.0));
        let from = match self.holds.iter().rfind(|hold| hold.entered <= from) {
            Some(last) if holds.is_empty() => last.entered,
            _ => from,
        };
        let mut faults: Vec<_> =
            self.faults.iter().filter(|fault| fault.overlaps(from.saturating_sub(self.ttl), to)).collect();
        faults.truncate(if holds.is_empty() { MAX_FAULTS / 3 } else { MAX_FAULTS });
        let summary = |fault: &Fault<'_>| ActiveFault {
            kind: fault.kind.to_string(),
            target: fault.target.to_string(),
            detail: fault.detail.to_owned(),
            from_seconds: self.seconds(fault.from),
            to_seconds: fault.repaired.map(|at| self.seconds(at)),
        };
        faults.into_iter().map(summary).collect()
    }
}
