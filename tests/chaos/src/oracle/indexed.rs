//! Indexes a history by its holds and processes.

mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fault::FaultKind;
use crate::history::{FaultId, History, HoldId, IdleLock, Target, Write};
use crate::program::excuses::{Pause, injected_pauses};

/// The library reports an expiry, and releases its keys, this long before the validity ends.
pub(super) const LEAD: Duration = Duration::from_millis(1);

/// The tolerance for scheduling delays that are too short to be recorded, in nanoseconds.
pub(super) const ALLOWANCE: u64 = 100_000_000;

/// The input of the rules.
#[derive(Default)]
pub(super) struct IndexedHistory<'h> {
    /// The successful acquires, sorted by time.
    pub(super) holds: Vec<Hold<'h>>,
    /// The parts of holds that went on too long after a pause or an expiry. Only mutual exclusion
    /// applies to them.
    pub(super) continued: Vec<Hold<'h>>,
    pub(super) given_up: usize,
    pub(super) processes: Vec<Process<'h>>,
    /// The intervals in which each client waited for a CPU.
    pub(super) starved: BTreeMap<usize, Vec<(u64, u64)>>,
    /// The time up to which those waits do not excuse a hold, by its client and id.
    reporting_until: BTreeMap<(usize, HoldId), u64>,
    pub(super) starved_proxies: Vec<(u64, u64)>,
    pub(super) faults: Vec<Fault<'h>>,
    pauses: Vec<Pause>,
    pub(super) faults_failed: usize,
    pub(super) faults_repaired: Option<u64>,
    /// Each idle lock, with the start and the end of the wait for it.
    pub(super) idle_locks: Vec<(&'h IdleLock, (u64, u64))>,
    pub(super) sets: Option<Sets<'h>>,
    pub(super) names: BTreeSet<&'h str>,
    pub(super) late_work: Vec<LateWork<'h>>,
    /// The client and the id of each hold that extended the key of another client, with the time.
    pub(super) foreign_renewals: BTreeMap<(usize, HoldId), u64>,
    /// The holds whose renewals kept raising the TTL of their key, with the time and that TTL.
    pub(super) grown_ttls: BTreeMap<(usize, HoldId), (u64, u64)>,
    pub(super) checks: usize,
}

/// Work of a program that its lock did not cover.
#[derive(Clone, Copy)]
pub(super) struct LateWork<'h> {
    pub(super) client: usize,
    pub(super) id: HoldId,
    pub(super) name: &'h str,
    pub(super) shared: bool,
    pub(super) from: u64,
    pub(super) to: u64,
    /// Whether no part of the hold was covered.
    pub(super) is_whole_hold: bool,
    /// The interval in which the tool delayed an `ok` of the hold.
    pub(super) delay: Option<(u64, u64)>,
}

/// A lock that was held.
#[derive(Clone)]
pub(super) struct Hold<'h> {
    pub(super) client: usize,
    pub(super) process: usize,
    pub(super) id: HoldId,
    pub(super) name: &'h str,
    pub(super) shared: bool,
    pub(super) wanted_at: u64,
    pub(super) acquired_at: u64,
    pub(super) token: Option<u64>,
    /// The last time at which the lock was held for certain.
    pub(super) certain_until: u64,
    /// The end of the last recorded validity.
    pub(super) valid_until: u64,
    /// The end of its late work.
    pub(super) late_until: Option<u64>,
    /// Whether this is a part of a hold after a pause, which begins at `acquired_at`.
    pub(super) is_continued: bool,
    /// Whether that part lies after the reported validity.
    pub(super) is_expired: bool,
    /// The last time at which a leader worked beyond its term.
    pub(super) worked_at: Option<u64>,
    pub(super) lost: Option<Loss<'h>>,
    pub(super) released_at: Option<u64>,
    pub(super) added: Vec<Added<'h>>,
}

impl Hold<'_> {
    /// The client and the id, by which violations and the index refer to a hold.
    pub(super) const fn key(&self) -> (usize, HoldId) {
        (self.client, self.id)
    }
}

/// The notification of a holder that its lock is lost.
#[derive(Clone, Copy)]
pub(super) struct Loss<'h> {
    pub(super) at: u64,
    pub(super) why: &'h str,
    pub(super) valid_until: u64,
}

impl Loss<'_> {
    /// Whether the lock was lost only because its validity ended.
    pub(super) fn is_expiry(&self) -> bool {
        matches!(self.why, "Expired" | "RenewLimit")
    }
}

/// An update of the shared sets.
#[derive(Clone, Copy)]
pub(super) struct Added<'h> {
    pub(super) at: u64,
    pub(super) element: &'h str,
    pub(super) fenced: Write,
    pub(super) unfenced: Write,
}

pub(super) struct Process<'h> {
    pub(super) client: usize,
    pub(super) ended_at: Option<u64>,
    /// Whether the process was killed and replaced.
    pub(super) is_replaced: bool,
    pub(super) acquired: Vec<(&'h str, u64)>,
    /// The last error for each name.
    pub(super) given_up: BTreeMap<&'h str, &'h str>,
}

pub(super) struct Fault<'h> {
    pub(super) id: FaultId,
    pub(super) kind: &'h str,
    pub(super) target: Target,
    pub(super) at: u64,
    pub(super) healed_at: Option<u64>,
    pub(super) failed: bool,
    pub(super) effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Unseen,
    Seen,
    /// The client kept working during this pause or kill, or during another one.
    Evaded,
}

impl Fault<'_> {
    /// Whether the fault was injected, and reached the clients.
    pub(super) fn counts(&self) -> bool {
        !self.failed && self.effect == Effect::Seen
    }

    /// The time of the repair. A fault without one ends at its start.
    pub(super) fn recorded_end(&self) -> u64 {
        self.healed_at.unwrap_or(self.at)
    }

    pub(super) fn signals_client(&self) -> bool {
        self.kind.parse().is_ok_and(FaultKind::signals_client)
    }

    /// Whether the injection failed, and not only the repair.
    pub(super) fn never_began(&self) -> bool {
        self.failed && self.effect == Effect::Unseen
    }
}

/// The final content of the resource.
pub(super) struct Sets<'h> {
    at: u64,
    fenced: BTreeSet<&'h str>,
    unfenced: BTreeSet<&'h str>,
}

impl Sets<'_> {
    /// Whether the fenced set had accepted the update before the end, and does not have it.
    pub(super) fn miss_fenced(&self, added: &Added<'_>) -> bool {
        added.fenced == Write::Done && added.at <= self.at && !self.fenced.contains(added.element)
    }

    pub(super) fn miss_unfenced(&self, added: &Added<'_>) -> bool {
        added.unfenced == Write::Done && added.at <= self.at && !self.unfenced.contains(added.element)
    }
}

impl<'h> IndexedHistory<'h> {
    pub(super) fn of(history: &'h History) -> Self {
        let mut indexed = reader::read(history);
        indexed.holds.sort_by_key(|hold| (hold.acquired_at, hold.token));
        indexed.pauses = injected_pauses(&history.events);
        indexed.mark_evaded_faults();
        indexed
    }

    /// A client that has evaded one signal works outside its processes, so no other signal reached
    /// it either.
    fn mark_evaded_faults(&mut self) {
        let evaded = self.faults.iter().filter(|fault| fault.effect == Effect::Evaded);
        let evading_clients: Vec<_> = evaded.map(|fault| fault.target).collect();

        for fault in &mut self.faults {
            if evading_clients.contains(&fault.target) && fault.signals_client() {
                fault.effect = Effect::Evaded;
            }
        }
    }

    /// The faults that [count](Fault::counts) as evidence.
    pub(super) fn effective_faults(&self) -> impl Iterator<Item = &Fault<'h>> {
        self.faults.iter().filter(|fault| fault.counts())
    }

    pub(super) fn faults_of_client(&self, client: usize) -> impl Iterator<Item = &Fault<'h>> {
        self.faults.iter().filter(move |fault| fault.target == Target::Client(client))
    }

    /// The injected pauses of a client.
    pub(super) fn pauses(&self, client: usize) -> impl Iterator<Item = (u64, u64)> {
        self.pauses.iter().filter(move |pause| pause.client == client).map(|pause| (pause.from, pause.to))
    }

    /// The intervals in which a client waited for a CPU. They are sorted by their ends, and can
    /// overlap.
    pub(super) fn starved_spans(&self, client: usize) -> &[(u64, u64)] {
        self.starved.get(&client).map(Vec::as_slice).unwrap_or_default()
    }

    /// The time that a client waited for a CPU within an interval.
    pub(super) fn starved_time(&self, client: usize, from: u64, to: u64) -> u64 {
        let spans = self.starved_spans(client);
        let first_relevant = spans.partition_point(|&(_, end)| end <= from);

        // Going backwards, each span adds only its part before `counted_from`. So an overlap counts
        // once.
        let mut total = 0;
        let mut counted_from = to;
        for &(start, end) in spans[first_relevant..].iter().rev() {
            total += end.min(counted_from).saturating_sub(start.max(from));
            counted_from = counted_from.min(start);
        }

        total
    }

    /// Whether the reports of a hold show that no wait for a CPU explains its work at this time.
    pub(super) fn kept_reporting(&self, client: usize, id: HoldId, at: u64) -> bool {
        self.reporting_until.get(&(client, id)).is_some_and(|&until| at <= until)
    }

    /// The earliest time at which a client could run, for an action that was due at `due` and
    /// happened at `done`.
    pub(super) fn could_run_at(&self, client: usize, due: u64, done: u64) -> u64 {
        let starved = self.starved_spans(client).iter().copied();

        let mut earliest = due;
        for (from, to) in starved.chain(self.pauses(client)) {
            // An interval that began after the action cannot have delayed it.
            if from <= done {
                earliest = earliest.max(to);
            }
        }

        earliest
    }

    /// The last process of each client.
    pub(super) fn last_processes(&self) -> impl Iterator<Item = &Process<'h>> {
        let mut last_by_client = BTreeMap::new();
        for process in &self.processes {
            last_by_client.insert(process.client, process);
        }

        last_by_client.into_values()
    }

    /// The holds that were late work from their start.
    pub(super) fn uncovered_holds(&self) -> impl Iterator<Item = &LateWork<'h>> {
        self.late_work.iter().filter(|work| work.is_whole_hold)
    }

    /// The client and the start of every hold, including those that no validity covered.
    pub(super) fn entries(&self) -> impl Iterator<Item = (usize, u64)> {
        let covered = self.holds.iter().map(|hold| (hold.client, hold.acquired_at));
        let uncovered = self.uncovered_holds().map(|work| (work.client, work.from));
        covered.chain(uncovered)
    }

    pub(super) fn entries_since(&self, time: u64) -> usize {
        self.entries().filter(|&(_, at)| at >= time).count()
    }

    /// The holds of each name, in order.
    pub(super) fn by_name(&self) -> BTreeMap<&'h str, Vec<&Hold<'h>>> {
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for hold in &self.holds {
            names.entry(hold.name).or_default().push(hold);
        }

        names
    }
}

/// Names the client of a hold, with its token.
pub(super) fn holder(hold: &Hold<'_>) -> String {
    let role = if hold.shared { " as a reader" } else { "" };
    match hold.token {
        Some(token) => format!("client {}{role} (token {token})", hold.client),
        None => format!("client {}{role}", hold.client),
    }
}
