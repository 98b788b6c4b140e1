//! The data of the timeline: acquisitions, processes and faults, each with its start and end.

mod acquisition;
mod fault;

pub(super) use acquisition::{Acquisition, Outcome};
pub(super) use fault::Fault;

use std::collections::{BTreeMap, BTreeSet};

use super::units::Scale;
use crate::history::{
    ClientEvent, Event, FaultId, History, HoldId, Run, RunEvent, Target, Workload, is_own_lock,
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
    pub(super) left: Vec<(usize, &'a str)>,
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
    open: bool,
}

impl<'a> Timeline<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let (from, to) = history.span();
        let to = to.max(from.saturating_add(1_000_000));
        let mut builder = Builder::new(&history.run, Scale { from, to });
        for event in &history.events {
            match event {
                Event::Client { at, client, what } => builder.client(*at, *client, what),
                Event::Run { at, what } => builder.run(*at, what),
            }
        }
        builder.end()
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
        self.nodes.get(node).map_or_else(|| format!("node {node}"), |name| format!("node {node}, {name}"))
    }

    /// The lock name of an acquisition.
    pub(super) fn name(&self, acquisition: &Acquisition<'a>) -> &'a str {
        acquisition.name.map_or("?", |name| self.names[name])
    }

    /// The acquisitions of a violation. The id of a hold is unique only within its process.
    pub(super) fn involved(&self, holds: &[(usize, HoldId)], span: (u64, u64)) -> BTreeSet<usize> {
        let meets = |one: &Acquisition<'_>| one.begin <= span.1 && one.end >= span.0;
        let all = self.acquisitions.iter().enumerate();
        all.filter(|(_, one)| holds.contains(&(one.client, one.hold)) && meets(one))
            .map(|(at, _)| at)
            .collect()
    }
}

/// Builds a timeline, event by event.
struct Builder<'a> {
    timeline: Timeline<'a>,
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
            left: Vec::new(),
        };
        Self { timeline, names: BTreeMap::new(), current: BTreeMap::new(), faults: BTreeMap::new() }
    }

    fn client(&mut self, at: u64, client: usize, what: &'a ClientEvent) {
        self.ensure_client(client);
        match what {
            ClientEvent::Started { pid } => {
                self.end_process(client, at);
                let to = self.timeline.scale.to;
                self.timeline.clients[client].processes.push(Process { pid: *pid, from: at, to, open: true });
            }
            ClientEvent::Ended => self.end_process(client, at),
            ClientEvent::Starved { from } => self.timeline.clients[client].starved.push((*from, at)),
            ClientEvent::Wants { hold, name, shared } => {
                let next = self.names.len();
                let name = *self.names.entry(name).or_insert(next);
                let one = self.acquisition(at, client, *hold);
                one.name = Some(name);
                one.wants = Some(at);
                one.shared = *shared;
            }
            _ => {
                if let Some(hold) = what.hold() {
                    self.acquisition(at, client, hold).apply(at, what);
                }
            }
        }
    }

    fn run(&mut self, at: u64, what: &'a RunEvent) {
        match what {
            RunEvent::Fault { id, kind, target, detail } => {
                self.faults.insert(*id, self.timeline.faults.len());
                self.timeline.faults.push(Fault::new(*id, at, kind, *target, detail));
                match *target {
                    Target::Client(client) | Target::Way { client, .. } => self.ensure_client(client),
                    Target::Node(_) => {}
                }
                if let Target::Node(node) | Target::Way { node, .. } = *target {
                    self.ensure_node(node);
                }
            }
            RunEvent::Healed { id } => self.fault(*id, |fault| fault.repaired = Some(at)),
            RunEvent::Failed { id, why } => self.fault(*id, |fault| fault.failed = Some(why)),
            RunEvent::FaultsRepaired => {
                self.timeline.faults_repaired = self.timeline.faults_repaired.or(Some(at))
            }
            RunEvent::TookEffect { .. } | RunEvent::Evaded { .. } => {}
            RunEvent::Sets { .. } | RunEvent::Checked { .. } | RunEvent::LockIdle { .. } => {}
            RunEvent::LeftKey { node, key } => {
                self.ensure_node(*node);
                self.timeline.left.push((*node, key));
            }
        }
    }

    fn fault(&mut self, id: FaultId, change: impl FnOnce(&mut Fault<'a>)) {
        if let Some(&at) = self.faults.get(&id) {
            change(&mut self.timeline.faults[at]);
        }
    }

    /// Returns an acquisition of the current process, and creates it if the history lacks its start.
    fn acquisition(&mut self, at: u64, client: usize, hold: HoldId) -> &mut Acquisition<'a> {
        let all = &mut self.timeline.acquisitions;
        let index = *self.current.entry((client, hold)).or_insert_with(|| {
            all.push(Acquisition::new(client, hold, at));
            all.len() - 1
        });
        &mut all[index]
    }

    /// Ends the current process of a client.
    fn end_process(&mut self, client: usize, at: u64) {
        if let Some(process) = self.timeline.clients[client].processes.last_mut().filter(|last| last.open) {
            process.to = at;
            process.open = false;
        }
        let holds: Vec<_> =
            self.current.range((client, 0)..=(client, HoldId::MAX)).map(|(&hold, &at)| (hold, at)).collect();
        for (hold, index) in holds {
            self.timeline.acquisitions[index].process_ends(at);
            self.current.remove(&hold);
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

    fn end(mut self) -> Timeline<'a> {
        let to = self.timeline.scale.to;
        for one in &mut self.timeline.acquisitions {
            one.run_ends(to);
        }
        // Contested locks come first, and `chaos-2` precedes `chaos-10`.
        let mut order: Vec<_> = self.names.into_iter().collect();
        order.sort_by_key(|(name, _)| (is_own_lock(name), name.len(), *name));
        let places: BTreeMap<usize, usize> =
            order.iter().enumerate().map(|(place, (_, index))| (*index, place)).collect();
        for one in &mut self.timeline.acquisitions {
            one.name = one.name.map(|name| places[&name]);
        }
        self.timeline.names = order.into_iter().map(|(name, _)| name).collect();
        self.timeline
    }
}
