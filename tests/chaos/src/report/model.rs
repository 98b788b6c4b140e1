//! The data of the timeline: acquisitions, processes and faults, each with its start and end.

mod acquisition;
mod fault;

pub(super) use acquisition::{Acquisition, Outcome};
pub(super) use fault::Fault;

use std::collections::{BTreeMap, BTreeSet};

use super::units::Scale;
use crate::history::{
    ClientEvent, Event, FaultId, History, HoldId, Run, RunEvent, Target, Workload, from_millis, is_own_lock,
};

pub(super) struct Timeline<'a> {
    pub(super) run: &'a Run,
    pub(super) scale: Scale,
    /// The time at which all faults were repaired.
    pub(super) faults_repaired: Option<u64>,
    pub(super) names: Vec<&'a str>,
    pub(super) clients: Vec<Client>,
    /// The names of the nodes, by their numbers.
    pub(super) nodes: Vec<String>,
    pub(super) acquisitions: Vec<Acquisition<'a>>,
    pub(super) faults: Vec<Fault<'a>>,
    /// The node and the name of each leftover key.
    pub(super) leftover_keys: Vec<(usize, &'a str)>,
}

/// The processes and stalls of a client.
#[derive(Debug, Default)]
pub(super) struct Client {
    pub(super) processes: Vec<Process>,
    /// The intervals in which its threads got no CPU time.
    pub(super) starved: Vec<(u64, u64)>,
}

/// A client's process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) from: u64,
    /// The end of the process, or that of the run.
    pub(super) to: u64,
    is_running: bool,
}

impl<'a> Timeline<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        // Positions are shares of the length, so even an empty history needs one.
        let (from, to) = history.span();
        let scale = Scale { from, to: to.max(from.saturating_add(from_millis(1))) };

        let mut builder = Builder::new(&history.run, scale);
        for event in &history.events {
            match event {
                Event::Client { at, client, what } => builder.add_client_event(*at, *client, what),
                Event::Run { at, what } => builder.add_run_event(*at, what),
            }
        }

        builder.finish()
    }

    pub(super) fn is_built_in(&self) -> bool {
        self.run.workload == Workload::BuiltIn
    }

    /// The indices of the contested locks.
    pub(super) fn contested(&self) -> impl Iterator<Item = usize> {
        (0..self.names.len()).filter(|&name| !is_own_lock(self.names[name]))
    }

    pub(super) fn target(&self, target: Target) -> String {
        match target {
            Target::Node(node) => self.node(node),
            Target::Client(client) => format!("client {client}"),
            Target::Way { client, node } => format!("client {client} ⇄ {}", self.node(node)),
        }
    }

    pub(super) fn node(&self, node: usize) -> String {
        match self.nodes.get(node) {
            Some(name) => format!("node {node}, {name}"),
            None => format!("node {node}"),
        }
    }

    /// The lock name of an acquisition.
    pub(super) fn name(&self, acquisition: &Acquisition<'a>) -> &'a str {
        acquisition.name.map_or("?", |name| self.names[name])
    }

    /// The indices of the acquisitions of a violation.
    pub(super) fn involved(&self, holds: &[(usize, HoldId)], (from, to): (u64, u64)) -> BTreeSet<usize> {
        let mut involved = BTreeSet::new();

        for acquisition in &self.acquisitions {
            // The id of a hold is unique only within its process, so the time must match too.
            let is_concurrent = acquisition.begin <= to && acquisition.end >= from;
            if is_concurrent && holds.contains(&(acquisition.client, acquisition.hold)) {
                involved.insert(acquisition.index);
            }
        }

        involved
    }
}

/// Builds a timeline, event by event.
struct Builder<'a> {
    timeline: Timeline<'a>,
    /// The provisional index of each name, in the order of first use.
    names: BTreeMap<&'a str, usize>,
    /// The acquisitions of each client's current process.
    current: BTreeMap<(usize, HoldId), usize>,
    faults: BTreeMap<FaultId, usize>,
}

impl<'a> Builder<'a> {
    fn new(run: &'a Run, scale: Scale) -> Self {
        let timeline = Timeline {
            run,
            scale,
            faults_repaired: None,
            names: Vec::new(),
            clients: (0..run.clients).map(|_| Client::default()).collect(),
            nodes: run.nodes.clone(),
            acquisitions: Vec::new(),
            faults: Vec::new(),
            leftover_keys: Vec::new(),
        };

        Self { timeline, names: BTreeMap::new(), current: BTreeMap::new(), faults: BTreeMap::new() }
    }

    fn add_client_event(&mut self, at: u64, client: usize, event: &'a ClientEvent) {
        self.ensure_client(client);

        match event {
            ClientEvent::Started { pid } => {
                self.end_process(client, at);

                let process = Process { pid: *pid, from: at, to: self.timeline.scale.to, is_running: true };
                self.timeline.clients[client].processes.push(process);
            }
            ClientEvent::Ended => self.end_process(client, at),
            ClientEvent::Starved { from } => self.timeline.clients[client].starved.push((*from, at)),
            ClientEvent::Wants { hold, name, shared } => {
                let next_index = self.names.len();
                let name = *self.names.entry(name).or_insert(next_index);

                let acquisition = self.acquisition(at, client, *hold);
                acquisition.name = Some(name);
                acquisition.wanted_at = Some(at);
                acquisition.shared = *shared;
            }
            _ => {
                if let Some(hold) = event.hold() {
                    self.acquisition(at, client, hold).apply(at, event);
                }
            }
        }
    }

    fn add_run_event(&mut self, at: u64, event: &'a RunEvent) {
        match event {
            RunEvent::Fault { id, kind, target, detail } => {
                self.ensure_target(*target);
                self.faults.insert(*id, self.timeline.faults.len());
                self.timeline.faults.push(Fault::new(*id, at, kind, *target, detail));
            }
            RunEvent::Healed { id } => self.update_fault(*id, |fault| fault.repaired = Some(at)),
            RunEvent::Failed { id, why } => self.update_fault(*id, |fault| fault.failed = Some(why)),
            RunEvent::FaultsRepaired => {
                self.timeline.faults_repaired.get_or_insert(at);
            }
            RunEvent::LeftKey { node, key } => {
                self.ensure_node(*node);
                self.timeline.leftover_keys.push((*node, key));
            }

            RunEvent::TookEffect { .. } | RunEvent::Evaded { .. } => {}
            RunEvent::Sets { .. }
            | RunEvent::Checked { .. }
            | RunEvent::ProxiesStarved { .. }
            | RunEvent::LockIdle { .. } => {}
        }
    }

    fn update_fault(&mut self, id: FaultId, change: impl FnOnce(&mut Fault<'a>)) {
        if let Some(&index) = self.faults.get(&id) {
            change(&mut self.timeline.faults[index]);
        }
    }

    /// Returns an acquisition of the current process, and creates it at its first event.
    fn acquisition(&mut self, at: u64, client: usize, hold: HoldId) -> &mut Acquisition<'a> {
        let acquisitions = &mut self.timeline.acquisitions;
        if let Some(&index) = self.current.get(&(client, hold)) {
            return &mut acquisitions[index];
        }

        let index = acquisitions.len();
        acquisitions.push(Acquisition::new(index, client, hold, at));
        self.current.insert((client, hold), index);
        &mut acquisitions[index]
    }

    /// Ends the current process of a client.
    fn end_process(&mut self, client: usize, at: u64) {
        if let Some(process) = self.timeline.clients[client].processes.last_mut()
            && process.is_running
        {
            process.to = at;
            process.is_running = false;
        }

        // The next process may use the same ids.
        while let Some((&key, &index)) = self.current.range((client, 0)..=(client, HoldId::MAX)).next() {
            self.timeline.acquisitions[index].process_ends(at);
            self.current.remove(&key);
        }
    }

    /// Adds rows for a target that the configuration of the run lacks.
    fn ensure_target(&mut self, target: Target) {
        if let Target::Client(client) | Target::Way { client, .. } = target {
            self.ensure_client(client);
        }
        if let Target::Node(node) | Target::Way { node, .. } = target {
            self.ensure_node(node);
        }
    }

    fn ensure_client(&mut self, client: usize) {
        while self.timeline.clients.len() <= client {
            self.timeline.clients.push(Client::default());
        }
    }

    fn ensure_node(&mut self, node: usize) {
        while self.timeline.nodes.len() <= node {
            let next = self.timeline.nodes.len();
            self.timeline.nodes.push(format!("node {next}"));
        }
    }

    fn finish(mut self) -> Timeline<'a> {
        // Contested locks come first, and `chaos-2` precedes `chaos-10`.
        let mut names: Vec<_> = self.names.into_iter().collect();
        names.sort_by_key(|&(name, _)| (is_own_lock(name), name.len(), name));

        let mut final_indices = vec![0; names.len()];
        for (name, provisional_index) in names {
            final_indices[provisional_index] = self.timeline.names.len();
            self.timeline.names.push(name);
        }

        for acquisition in &mut self.timeline.acquisitions {
            acquisition.name = acquisition.name.map(|name| final_indices[name]);
            acquisition.run_ends(self.timeline.scale.to);
        }

        self.timeline
    }
}
