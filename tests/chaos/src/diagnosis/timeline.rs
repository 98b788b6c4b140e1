//! The holds and faults of a history, in the form that explanations need.

use std::collections::{BTreeMap, BTreeSet};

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

impl<'a> Hold<'a> {
    const fn requested(client: usize, id: HoldId, name: &'a str, is_shared: bool, at: u64) -> Self {
        Self { client, id, name, is_shared, token: None, entered: at, ended: at, valid_until: at }
    }

    const fn apply(&mut self, at: u64, event: &ClientEvent) {
        match event {
            ClientEvent::Acquired { token, valid_until, .. } => {
                self.entered = at;
                self.token = *token;
                self.valid_until = *valid_until;
            }
            ClientEvent::Holds { valid_until, .. } => self.valid_until = *valid_until,
            // The hold has ended with the start of its release.
            ClientEvent::Released { .. } => return,
            _ => {}
        }

        self.ended = at;
    }

    /// Whether the client has certainly reported the validity. An earlier end can be the tool's own
    /// estimate.
    pub(super) const fn has_reported_validity(&self) -> bool {
        self.valid_until > self.ended
    }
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
        match self.repaired {
            Some(repaired) => repaired,
            None if self.kind.lasts() => u64::MAX,
            None => self.from,
        }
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
        let (start, end) = history.span();
        let ttl = from_millis(history.run.ttl_millis);

        Self { run: &history.run, holds: read_holds(history), faults: read_faults(history), ttl, start, end }
    }

    /// The seconds since the start of the run, in whole microseconds.
    pub(super) fn seconds(&self, at: u64) -> f64 {
        (at.saturating_sub(self.start) / 1_000) as f64 / 1e6
    }

    /// A time in words, such as `4.210 s`.
    pub(super) fn time(&self, at: u64) -> String {
        format!("{:.3} s", self.seconds(at))
    }

    pub(super) fn holds_of(&self, violation: &Violation) -> Vec<Hold<'a>> {
        let (from, to) = violation.span;

        let mut holds = Vec::new();
        for &(client, id) in &violation.holds {
            // A restarted client numbers its holds from 0 again, so the latest match counts.
            let mut matching = self.holds.iter().filter(|hold| hold.client == client && hold.id == id);
            holds.extend(matching.rfind(|hold| hold.entered <= to.max(from)));
        }

        holds
    }

    /// The last hold that a client entered before a time.
    pub(super) fn hold_before(&self, client: usize, time: u64) -> Option<&Hold<'a>> {
        let earlier = &self.holds[..self.holds.partition_point(|hold| hold.entered < time)];
        earlier.iter().rfind(|hold| hold.client == client)
    }

    /// The time at which the same client entered its previous hold, or 0.
    pub(super) fn previous_entry(&self, hold: &Hold<'_>) -> u64 {
        self.hold_before(hold.client, hold.entered).map_or(0, |previous| previous.entered)
    }

    /// Whether a client was within its latest hold at this time.
    pub(super) fn is_working(&self, client: usize, time: u64) -> bool {
        self.hold_before(client, time).is_some_and(|hold| hold.ended > time)
    }

    /// Whether the latest hold of a client reached into an interval.
    pub(super) fn worked_between(&self, client: usize, from: u64, to: u64) -> bool {
        self.hold_before(client, to).is_some_and(|hold| hold.ended >= from)
    }

    /// The end of the validity that a client reported. Without reports, `valid_until` only follows
    /// the work.
    pub(super) fn claim(&self, hold: &Hold<'_>) -> Option<u64> {
        if hold.valid_until == hold.ended {
            return None;
        }

        let is_reported =
            self.holds.iter().any(|other| other.name == hold.name && other.has_reported_validity());
        if !is_reported {
            return None;
        }

        Some(hold.valid_until)
    }

    /// The error of a time that the proxies measured for an event on a node.
    pub(super) const fn tolerance(&self) -> u64 {
        self.ttl / 20
    }

    /// The faults of a target that were in effect in an interval, in the order of their starts.
    pub(super) fn faults_of(
        &self,
        target: Target,
        from: u64,
        to: u64,
    ) -> impl DoubleEndedIterator<Item = &Fault<'a>> {
        self.faults.iter().filter(move |fault| fault.target == target && fault.overlaps(from, to))
    }

    /// The longest pause of a client in an interval, as its start and its end.
    pub(super) fn pause(&self, client: usize, from: u64, to: u64) -> Option<(u64, u64)> {
        self.faults_of(Target::Client(client), from, to)
            .filter(|fault| fault.kind.pauses_client())
            .map(|pause| (pause.from, pause.to().min(self.end)))
            .max_by_key(|&(start, end)| end.saturating_sub(start))
    }

    /// The last fault in an interval in which a node may have lost a key.
    pub(super) fn data_loss(&self, node: usize, from: u64, to: u64) -> Option<FaultKind> {
        for fault in self.faults.iter().rev().filter(|fault| fault.target == Target::Node(node)) {
            if !fault.kind.may_lose_data() && !fault.kind.moves_clock() {
                continue;
            }

            // A replica misses the writes before its promotion, and a promotion takes a while.
            let margin = if fault.kind.lasts() { 0 } else { self.ttl / 2 };
            if fault.overlaps(from.saturating_sub(margin), to) {
                return Some(fault.kind);
            }
        }

        None
    }

    /// Whether a fault may have kept a client's commands from the proxy of a node.
    pub(super) fn may_be_unreachable(&self, client: usize, node: usize, from: u64, to: u64) -> bool {
        let targets = [Target::Client(client), Target::Node(node), Target::Way { client, node }];
        let mut faults = targets.into_iter().flat_map(|target| self.faults_of(target, from, to));

        // Pauses and late messages only delay a command.
        faults.any(|fault| !fault.kind.pauses_client() && !fault.kind.waits_for_step())
    }

    /// The faults during a violation, and those of the TTL before it.
    pub(super) fn faults_at(&self, violation: &Violation, holds: &[Hold<'_>]) -> Vec<ActiveFault> {
        let (mut from, to) = violation.span;
        let to = to.max(from);

        // A failure of liveness has no holds. It began when the last client entered.
        if holds.is_empty()
            && let Some(last) = self.holds.iter().rfind(|hold| hold.entered <= from)
        {
            from = last.entered;
        }

        let limit = if holds.is_empty() { MAX_FAULTS / 3 } else { MAX_FAULTS };
        let faults = self.faults.iter().filter(|fault| fault.overlaps(from.saturating_sub(self.ttl), to));
        faults.take(limit).map(|fault| self.summary(fault)).collect()
    }

    fn summary(&self, fault: &Fault<'_>) -> ActiveFault {
        ActiveFault {
            kind: fault.kind.to_string(),
            target: fault.target.to_string(),
            detail: fault.detail.to_owned(),
            from_seconds: self.seconds(fault.from),
            to_seconds: fault.repaired.map(|at| self.seconds(at)),
        }
    }
}

/// The requests that led to work, in the order of their entries.
fn read_holds(history: &History) -> Vec<Hold<'_>> {
    let mut requests = Vec::new();
    let mut index_by_id = BTreeMap::new();
    let mut entered = BTreeSet::new();

    for event in &history.events {
        let Event::Client { at, client, what } = event else { continue };
        let Some(id) = what.hold() else { continue };

        if let ClientEvent::Wants { name, shared, .. } = what {
            index_by_id.insert((*client, id), requests.len());
            requests.push(Hold::requested(*client, id, name, *shared, *at));
            continue;
        }

        let Some(&index) = index_by_id.get(&(*client, id)) else { continue };
        requests[index].apply(*at, what);
        if matches!(what, ClientEvent::Acquired { .. } | ClientEvent::LateWork { .. }) {
            entered.insert(index);
        }
    }

    let mut holds: Vec<_> = entered.into_iter().map(|index| requests[index]).collect();
    holds.sort_by_key(|hold| hold.entered);
    holds
}

/// The injected faults, in the order of their starts.
fn read_faults(history: &History) -> Vec<Fault<'_>> {
    let mut by_id = BTreeMap::new();

    for event in &history.events {
        let Event::Run { at, what } = event else { continue };

        match what {
            RunEvent::Fault { id, kind, target, detail } => {
                let Ok(kind) = kind.parse() else { continue };
                by_id.insert(*id, Fault { kind, target: *target, detail, from: *at, repaired: None });
            }
            RunEvent::Healed { id } => {
                if let Some(fault) = by_id.get_mut(id) {
                    fault.repaired = Some(*at);
                }
            }
            // A fault that could not be injected explains nothing.
            RunEvent::Failed { id, .. } => {
                by_id.remove(id);
            }
            _ => {}
        }
    }

    let mut faults: Vec<_> = by_id.into_values().collect();
    faults.sort_by_key(|fault| fault.from);
    faults
}
