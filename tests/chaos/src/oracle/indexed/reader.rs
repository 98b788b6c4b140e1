//! Builds the index from the events of a history.

use std::collections::{BTreeMap, BTreeSet};

use super::{Added, Effect, Fault, Hold, IndexedHistory, LateWork, Loss, Process, Sets};
use crate::history::{ClientEvent, Event, FaultId, History, HoldId, RunEvent, Workload};

pub(super) fn read(history: &History) -> IndexedHistory<'_> {
    let confirms_faults =
        matches!(history.run.workload, Workload::Program(program) if program.confirms_faults);
    let mut reader = Reader { confirms_faults, ..Reader::default() };
    for event in &history.events {
        match event {
            // The id of a reported hold is unique in the run. The hold can outlive a restart if a daemon reports it.
            Event::Client { client, what: ClientEvent::Started { .. }, .. }
                if history.run.workload != Workload::BuiltIn && reader.current.contains_key(client) => {}
            Event::Client { at, client, what } => reader.client(*at, *client, what),
            Event::Run { at, what } => reader.run(*at, what),
        }
    }
    reader.indexed
}

/// A history, read up to some event.
#[derive(Default)]
struct Reader<'h> {
    indexed: IndexedHistory<'h>,
    current: BTreeMap<usize, usize>,
    /// The name and the start of each acquisition.
    wants: BTreeMap<(usize, HoldId), (&'h str, u64)>,
    /// The acquisitions that ask for a shared lock.
    readers: BTreeSet<(usize, HoldId)>,
    delays: BTreeMap<(usize, HoldId), (u64, u64)>,
    confirms_faults: bool,
    holds: BTreeMap<(usize, HoldId), usize>,
}

impl<'h> Reader<'h> {
    fn client(&mut self, at: u64, client: usize, what: &'h ClientEvent) {
        if let ClientEvent::Started { .. } = what {
            if let Some(before) = self.current.insert(client, self.indexed.processes.len()) {
                self.indexed.processes[before].is_replaced = true;
            }
            let (acquired, given_up) = (Vec::new(), BTreeMap::new());
            let process = Process { client, ended_at: None, is_replaced: false, acquired, given_up };
            self.indexed.processes.push(process);
            return;
        }
        // The rule in `form` reports the events of a client that has not started.
        let Some(&process) = self.current.get(&client) else { return };
        match what {
            ClientEvent::Started { .. } => {}
            ClientEvent::Wants { hold, name, shared } => {
                self.readers.extend(shared.then_some((process, *hold)));
                self.indexed.names.insert(name);
                self.wants.insert((process, *hold), (name, at));
            }
            ClientEvent::GaveUp { hold, why } => {
                self.indexed.given_up += 1;
                if let Some((name, _)) = self.wants.get(&(process, *hold)) {
                    self.indexed.processes[process].given_up.insert(name, why);
                }
            }
            ClientEvent::Acquired { hold, token, valid_until } => {
                let Some(new) = self.new_hold(process, *hold, at) else { return };
                self.indexed.processes[process].acquired.push((new.name, at));
                self.holds.insert((process, *hold), self.indexed.holds.len());
                self.indexed.holds.push(Hold { token: *token, valid_until: *valid_until, ..new });
            }
            ClientEvent::StillHolds { hold, from, is_expired } => {
                let Some(new) = self.new_hold(process, *hold, *from) else { return };
                self.indexed.continued.push(Hold {
                    certain_until: at,
                    is_continued: true,
                    is_expired: *is_expired,
                    ..new
                });
            }
            ClientEvent::Delayed { hold, from } => {
                self.delays.insert((process, *hold), (*from, at));
            }
            ClientEvent::ForeignRenewal { hold } => {
                self.indexed.foreign_renewals.insert((client, *hold), at);
            }
            ClientEvent::KeptReporting { hold } => {
                self.indexed.reporting_until.insert((client, *hold), at);
            }
            ClientEvent::Holds { hold, valid_until } => self.with(process, *hold, |hold| {
                hold.certain_until = hold.certain_until.max(at);
                hold.valid_until = hold.valid_until.max(*valid_until);
            }),
            ClientEvent::Lost { hold, why, valid_until } => self.with(process, *hold, |hold| {
                hold.lost = Some(Loss { at, why, valid_until: *valid_until });
            }),
            ClientEvent::Works { hold } => self.with(process, *hold, |hold| hold.worked_at = Some(at)),
            ClientEvent::Releases { hold } => self.with(process, *hold, |hold| hold.released_at = Some(at)),
            ClientEvent::Released { .. } => {}
            ClientEvent::LateWork { hold, from } => {
                let key = (process, *hold);
                let Some(&(name, _)) = self.wants.get(&key) else { return };
                self.with(process, *hold, |hold| hold.late_until = Some(at));
                self.indexed.late_work.push(LateWork {
                    client,
                    id: *hold,
                    name,
                    shared: self.readers.contains(&key),
                    from: *from,
                    to: at,
                    is_whole_hold: !self.holds.contains_key(&key),
                    delay: self.delays.get(&key).copied(),
                });
            }
            ClientEvent::Added { hold, element, fenced, unfenced } => self.with(process, *hold, |hold| {
                hold.added.push(Added { at, element, fenced: *fenced, unfenced: *unfenced });
            }),
            ClientEvent::Starved { from } => {
                self.indexed.starved.entry(client).or_default().push((*from, at));
            }
            ClientEvent::Ended => self.indexed.processes[process].ended_at = Some(at),
        }
    }

    fn new_hold(&self, process: usize, id: HoldId, at: u64) -> Option<Hold<'h>> {
        let &(name, wanted_at) = self.wants.get(&(process, id))?;
        Some(Hold {
            client: self.indexed.processes[process].client,
            process,
            id,
            name,
            shared: self.readers.contains(&(process, id)),
            wanted_at,
            acquired_at: at,
            token: None,
            certain_until: at,
            valid_until: at,
            late_until: None,
            is_continued: false,
            is_expired: false,
            worked_at: None,
            lost: None,
            released_at: None,
            added: Vec::new(),
        })
    }

    fn with(&mut self, process: usize, hold: HoldId, change: impl FnOnce(&mut Hold<'h>)) {
        if let Some(&index) = self.holds.get(&(process, hold)) {
            change(&mut self.indexed.holds[index]);
        }
    }

    fn with_fault(&mut self, id: FaultId, change: impl FnMut(&mut Fault<'h>)) {
        self.indexed.faults.iter_mut().filter(|fault| fault.id == id).for_each(change);
    }

    fn run(&mut self, at: u64, what: &'h RunEvent) {
        match what {
            RunEvent::Fault { id, kind, target, .. } => {
                let effect = if self.confirms_faults { Effect::Unseen } else { Effect::Seen };
                let fault =
                    Fault { id: *id, kind, target: *target, at, healed_at: None, failed: false, effect };
                self.indexed.faults.push(fault);
            }
            RunEvent::Healed { id } => self.with_fault(*id, |fault| fault.healed_at = Some(at)),
            RunEvent::TookEffect { id } => self.with_fault(*id, |fault| {
                if fault.effect == Effect::Unseen {
                    fault.effect = Effect::Seen;
                }
            }),
            RunEvent::Evaded { id, .. } => self.with_fault(*id, |fault| fault.effect = Effect::Evaded),
            RunEvent::Failed { id, .. } => {
                self.indexed.faults_failed += 1;
                self.with_fault(*id, |fault| fault.failed = true);
            }
            RunEvent::Checked { .. } => self.indexed.checks += 1,
            RunEvent::FaultsRepaired => self.indexed.faults_repaired = Some(at),
            RunEvent::LockIdle { lock, since } => self.indexed.idle_locks.push((lock, (*since, at))),
            RunEvent::Sets { fenced, unfenced } => {
                let set = |elements: &'h Vec<String>| elements.iter().map(String::as_str).collect();
                self.indexed.sets = Some(Sets { at, fenced: set(fenced), unfenced: set(unfenced) });
            }
            RunEvent::LeftKey { .. } => {}
        }
    }
}
