//! Builds the index from the events of a history.

use std::collections::{BTreeMap, BTreeSet};

use super::{Added, Effect, Fault, Hold, IndexedHistory, LateWork, Loss, Process, Sets};
use crate::history::{ClientEvent, Event, FaultId, History, HoldId, RunEvent, Workload};

pub(super) fn read(history: &History) -> IndexedHistory<'_> {
    let is_program = history.run.workload != Workload::BuiltIn;
    let mut reader = Reader { is_program, ..Reader::default() };

    for event in &history.events {
        match event {
            // The id of a reported hold is unique in the run. The hold can outlive a restart if a
            // daemon reports it.
            Event::Client { client, what: ClientEvent::Started { .. }, .. }
                if is_program && reader.current_processes.contains_key(client) => {}
            Event::Client { at, client, what } => reader.read_client_event(*at, *client, what),
            Event::Run { at, what } => reader.read_run_event(*at, what),
        }
    }

    reader.indexed
}

/// The index of a process, and the id of one of its acquisitions.
type AcquisitionKey = (usize, HoldId);

/// A history, read up to some event.
#[derive(Default)]
struct Reader<'h> {
    indexed: IndexedHistory<'h>,
    /// Whether the clients are a program, whose faults count only after [`RunEvent::TookEffect`].
    is_program: bool,
    /// The index of each client's latest process.
    current_processes: BTreeMap<usize, usize>,
    /// The name and the start of each acquisition.
    wants: BTreeMap<AcquisitionKey, (&'h str, u64)>,
    /// The acquisitions that ask for a shared lock.
    readers: BTreeSet<AcquisitionKey>,
    /// The intervals in which the tool withheld an `ok`.
    delays: BTreeMap<AcquisitionKey, (u64, u64)>,
    /// The index of the hold of each successful acquisition.
    holds: BTreeMap<AcquisitionKey, usize>,
}

impl<'h> Reader<'h> {
    fn read_client_event(&mut self, at: u64, client: usize, event: &'h ClientEvent) {
        if let ClientEvent::Started { .. } = event {
            self.start_process(client);
            return;
        }

        // The rule in `form` reports the events of a client that has not started.
        let Some(&process) = self.current_processes.get(&client) else { return };

        match event {
            ClientEvent::Started { .. } | ClientEvent::Released { .. } => {}
            ClientEvent::Starved { from } => {
                self.indexed.starved.entry(client).or_default().push((*from, at))
            }
            ClientEvent::Ended => self.indexed.processes[process].ended_at = Some(at),

            ClientEvent::Wants { hold, name, shared } => self.add_request(process, *hold, at, name, *shared),
            ClientEvent::GaveUp { hold, why } => self.add_failure(process, *hold, why),
            ClientEvent::Acquired { hold, token, valid_until } => {
                self.add_hold(process, *hold, at, *token, *valid_until)
            }

            ClientEvent::Holds { hold, valid_until } => self.update_hold(process, *hold, |hold| {
                hold.certain_until = hold.certain_until.max(at);
                hold.valid_until = hold.valid_until.max(*valid_until);
            }),
            ClientEvent::Lost { hold, why, valid_until } => self.update_hold(process, *hold, |hold| {
                hold.lost = Some(Loss { at, why, valid_until: *valid_until });
            }),
            ClientEvent::Added { hold, element, fenced, unfenced } => {
                let added = Added { at, element, fenced: *fenced, unfenced: *unfenced };
                self.update_hold(process, *hold, |hold| hold.added.push(added));
            }
            ClientEvent::Works { hold } => self.update_hold(process, *hold, |hold| hold.worked_at = Some(at)),
            ClientEvent::Releases { hold } => {
                self.update_hold(process, *hold, |hold| hold.released_at = Some(at))
            }

            // Only programs have the remaining events.
            ClientEvent::LateWork { hold, from } => self.add_late_work(process, *hold, *from, at),
            ClientEvent::StillHolds { hold, from, is_expired } => {
                self.add_continued_hold(process, *hold, *from, at, *is_expired)
            }
            ClientEvent::Delayed { hold, from } => {
                self.delays.insert((process, *hold), (*from, at));
            }
            ClientEvent::ForeignRenewal { hold } => {
                self.indexed.foreign_renewals.insert((client, *hold), at);
            }
            ClientEvent::TtlGrew { hold, ttl } => {
                self.indexed.grown_ttls.insert((client, *hold), (at, *ttl));
            }
            ClientEvent::KeptReporting { hold } => {
                self.indexed.reporting_until.insert((client, *hold), at);
            }
        }
    }

    fn start_process(&mut self, client: usize) {
        if let Some(&previous) = self.current_processes.get(&client) {
            self.indexed.processes[previous].is_replaced = true;
        }

        self.current_processes.insert(client, self.indexed.processes.len());
        self.indexed.processes.push(Process {
            client,
            ended_at: None,
            is_replaced: false,
            acquired: Vec::new(),
            given_up: BTreeMap::new(),
        });
    }

    fn add_request(&mut self, process: usize, id: HoldId, at: u64, name: &'h str, shared: bool) {
        self.indexed.names.insert(name);
        self.wants.insert((process, id), (name, at));

        if shared {
            self.readers.insert((process, id));
        }
    }

    fn add_failure(&mut self, process: usize, id: HoldId, error: &'h str) {
        self.indexed.given_up += 1;

        if let Some((name, _)) = self.wants.get(&(process, id)) {
            self.indexed.processes[process].given_up.insert(name, error);
        }
    }

    fn add_hold(&mut self, process: usize, id: HoldId, at: u64, token: Option<u64>, valid_until: u64) {
        let Some(hold) = self.new_hold(process, id, at) else { return };

        self.indexed.processes[process].acquired.push((hold.name, at));
        self.holds.insert((process, id), self.indexed.holds.len());
        self.indexed.holds.push(Hold { token, valid_until, ..hold });
    }

    fn add_continued_hold(&mut self, process: usize, id: HoldId, from: u64, to: u64, is_expired: bool) {
        let Some(hold) = self.new_hold(process, id, from) else { return };

        self.indexed.continued.push(Hold { certain_until: to, is_continued: true, is_expired, ..hold });
    }

    fn add_late_work(&mut self, process: usize, id: HoldId, from: u64, to: u64) {
        let key = (process, id);
        let Some(&(name, _)) = self.wants.get(&key) else { return };

        self.update_hold(process, id, |hold| hold.late_until = Some(to));
        self.indexed.late_work.push(LateWork {
            client: self.indexed.processes[process].client,
            id,
            name,
            shared: self.readers.contains(&key),
            from,
            to,
            is_whole_hold: !self.holds.contains_key(&key),
            delay: self.delays.get(&key).copied(),
        });
    }

    /// A hold that begins and ends at `at`. `None` if the history lacks its request.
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

    fn update_hold(&mut self, process: usize, hold: HoldId, change: impl FnOnce(&mut Hold<'h>)) {
        if let Some(&index) = self.holds.get(&(process, hold)) {
            change(&mut self.indexed.holds[index]);
        }
    }

    fn update_fault(&mut self, id: FaultId, change: impl Fn(&mut Fault<'h>)) {
        for fault in &mut self.indexed.faults {
            if fault.id == id {
                change(fault);
            }
        }
    }

    fn read_run_event(&mut self, at: u64, event: &'h RunEvent) {
        match event {
            RunEvent::Fault { id, kind, target, .. } => {
                let effect = if self.is_program { Effect::Unseen } else { Effect::Seen };
                let fault =
                    Fault { id: *id, kind, target: *target, at, healed_at: None, failed: false, effect };
                self.indexed.faults.push(fault);
            }
            RunEvent::Healed { id } => self.update_fault(*id, |fault| fault.healed_at = Some(at)),
            RunEvent::TookEffect { id } => self.update_fault(*id, |fault| {
                // An evaded fault stays evaded.
                if fault.effect == Effect::Unseen {
                    fault.effect = Effect::Seen;
                }
            }),
            RunEvent::Evaded { id, .. } => self.update_fault(*id, |fault| fault.effect = Effect::Evaded),
            RunEvent::Failed { id, .. } => {
                self.indexed.faults_failed += 1;
                self.update_fault(*id, |fault| fault.failed = true);
            }

            RunEvent::ProxiesStarved { from } => self.indexed.starved_proxies.push((*from, at)),
            RunEvent::Checked { .. } => self.indexed.checks += 1,
            RunEvent::FaultsRepaired => self.indexed.faults_repaired = Some(at),
            RunEvent::LockIdle { lock, since } => self.indexed.idle_locks.push((lock, (*since, at))),
            RunEvent::Sets { fenced, unfenced } => {
                let fenced = fenced.iter().map(String::as_str).collect();
                let unfenced = unfenced.iter().map(String::as_str).collect();
                self.indexed.sets = Some(Sets { at, fenced, unfenced });
            }
            RunEvent::LeftKey { .. } => {}
        }
    }
}
