//! Indexes a history by its holds and processes.

mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fault::FaultKind;
use crate::history::{FaultId, History, HoldId, IdleLock, Target, Write};

/// The library reports an expiry, and releases its keys, this long before the validity ends.
pub(super) const LEAD: Duration = Duration::from_millis(1);

/// The input of the rules.
#[derive(Default)]
pub(super) struct IndexedHistory<'h> {
    /// The successful acquires, sorted by time.
    pub(super) holds: Vec<Hold<'h>>,
    /// The parts of holds that went on too long after a pause or an expiry. Only mutual exclusion applies to them.
    pub(super) continued: Vec<Hold<'h>>,
    pub(super) given_up: usize,
    pub(super) processes: Vec<Process<'h>>,
    /// The intervals in which each client waited for a CPU.
    pub(super) starved: BTreeMap<usize, Vec<(u64, u64)>>,
    /// The time up to which those waits do not excuse a hold, by its client and id.
    reporting_until: BTreeMap<(usize, HoldId), u64>,
    pub(super) faults: Vec<Fault<'h>>,
    pub(super) faults_failed: usize,
    pub(super) faults_repaired: Option<u64>,
    /// Each idle lock, with the start and the end of the wait for it.
    pub(super) idle_locks: Vec<(&'h IdleLock, (u64, u64))>,
    pub(super) sets: Option<Sets<'h>>,
    pub(super) names: BTreeSet<&'h str>,
    pub(super) late_work: Vec<LateWork<'h>>,
    /// The client and the id of each hold that extended the key of another client, with the time.
    pub(super) foreign_renewals: BTreeMap<(usize, HoldId), u64>,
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

#[derive(Clone, Copy)]
pub(super) struct Loss<'h> {
    pub(super) at: u64,
    pub(super) why: &'h str,
    pub(super) valid_until: u64,
}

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

impl Loss<'_> {
    /// Whether the lock was lost only because its validity ended.
    pub(super) fn is_expiry(&self) -> bool {
        matches!(self.why, "Expired" | "RenewLimit")
    }
}

impl<'h> IndexedHistory<'h> {
    pub(super) fn of(history: &'h History) -> Self {
        let mut indexed = reader::read(history);
        indexed.holds.sort_by_key(|hold| (hold.acquired_at, hold.token));
        let evaded = indexed.faults.iter().filter(|fault| fault.effect == Effect::Evaded);
        let evading: Vec<_> = evaded.map(|fault| fault.target).collect();
        for fault in &mut indexed.faults {
            if evading.contains(&fault.target) && fault.kind.parse().is_ok_and(FaultKind::signals_client) {
                fault.effect = Effect::Evaded;
            }
        }
        indexed
    }

    /// The injected pauses of a client.
    pub(super) fn pauses(&self, client: usize) -> impl Iterator<Item = (u64, u64)> {
        let is_pause = move |fault: &&Fault<'_>| {
            fault.target == Target::Client(client)
                && fault.effect != Effect::Evaded
                && fault.kind.parse().is_ok_and(FaultKind::pauses_client)
        };
        self.faults.iter().filter(is_pause).map(|fault| (fault.at, fault.healed_at.unwrap_or(u64::MAX)))
    }

    /// The time that a client waited for a CPU within an interval.
    pub(super) fn starved_time(&self, client: usize, from: u64, to: u64) -> u64 {
        let all = self.starved.get(&client).map_or(&[][..], Vec::as_slice);
        // The intervals are sorted by their ends, and can overlap.
        let ending_later = &all[all.partition_point(|&(_, end)| end <= from)..];
        let (mut total, mut counted_from) = (0, to);
        for &(start, end) in ending_later.iter().rev() {
            total += end.min(counted_from).saturating_sub(start.max(from));
            counted_from = counted_from.min(start);
        }
        total
    }

    /// Whether the reports of a hold show that no wait for a CPU explains its work at this time.
    pub(super) fn kept_reporting(&self, client: usize, id: HoldId, at: u64) -> bool {
        self.reporting_until.get(&(client, id)).is_some_and(|&until| at <= until)
    }

    /// The earliest time at which a client could run, for an action that was due at `due` and happened at `done`.
    pub(super) fn could_run_at(&self, client: usize, due: u64, done: u64) -> u64 {
        let starved = self.starved.get(&client).into_iter().flatten().copied();
        // The interval lasted until the due time, or began between that and the completion.
        let hindered = starved.chain(self.pauses(client)).filter(|(from, to)| *from <= done && *to >= due);
        hindered.map(|(_, to)| to).fold(due, u64::max)
    }

    /// The last process of each client.
    pub(super) fn last_processes(&self) -> impl Iterator<Item = &Process<'h>> {
        let last: BTreeMap<usize, &Process<'h>> =
            self.processes.iter().map(|process| (process.client, process)).collect();
        last.into_values()
    }

    /// The client and the start of every hold, including those that no validity covered.
    pub(super) fn entries(&self) -> impl Iterator<Item = (usize, u64)> {
        let late =
            self.late_work.iter().filter(|work| work.is_whole_hold).map(|work| (work.client, work.from));
        self.holds.iter().map(|hold| (hold.client, hold.acquired_at)).chain(late)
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

/// The tolerance for scheduling delays that are too short to be recorded.
pub(super) const ALLOWANCE: u64 = 100_000_000;

/// Names the client of a hold, with its token.
pub(super) fn holder(hold: &Hold<'_>) -> String {
    let role = if hold.shared { " as a reader" } else { "" };
    match hold.token {
        Some(token) => format!("client {}{role} (token {token})", hold.client),
        None => format!("client {}{role}", hold.client),
    }
}
