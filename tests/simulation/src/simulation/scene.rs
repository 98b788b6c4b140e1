//! The truth at one moment of a run, which no client knows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::{Incarnation, LockMode, Mark, Node};
use redlock::testing::faulty::Op;
use redlock::testing::virtual_env::{ClientEnv, VirtualEnv};
use redlock::{Held, Instant, LockName, OwnerToken, Term};

use super::call::{Action, Call, Request, Target};
use super::event::{Asked, Event, Ran};
use super::health::Health;
use super::operators::{Chore, Step};
use super::sets::{List, Resolver, Sets};
use super::setting::Setting;
use super::spy::Group;

/// The state of the world that invariants judge by.
#[derive(Debug)]
pub(crate) struct Scene {
    pub(crate) now: Instant,
    pub(crate) setting: Setting,
    pub(crate) sets: Sets,
    pub(crate) resolver: Arc<Resolver>,
    /// The address that leads to another member, and its own server.
    pub(crate) alias: Option<(usize, usize)>,
    /// The number of requests so far that write a marker or a roster.
    pub(crate) writes: u64,
    /// The latest time at which an address moved.
    pub(crate) moved: Option<Instant>,
    pub(crate) health: Health,
    pub(crate) processes: Vec<ProcessState>,
    pub(crate) calls: Vec<Call>,
    open_calls: Vec<usize>,
    pub(crate) holds: Vec<Hold>,
    /// The holds that were not let go, or only a moment ago.
    pub(crate) open: Vec<usize>,
    pub(crate) leases: HashMap<OwnerToken, Lease>,

    // By node.
    pub(super) nodes: Vec<Arc<MemoryNode>>,
    pub(crate) promises: Vec<BTreeMap<LockName, Vec<Promise>>>,
    pub(crate) counters: Vec<BTreeMap<LockName, u64>>,
    /// The latest loss of memory.
    pub(crate) forgot: Vec<Option<Instant>>,
    /// The same, or the latest time at which the node took the place of another. No excuse resets it.
    pub(crate) emptied: Vec<Option<Instant>>,
    /// The memory that the node had when its address returned to it.
    pub(super) outdated: Vec<Option<Incarnation>>,
    /// The sum of all steps of the clock.
    clock_errors: Vec<Duration>,

    // By client.
    envs: Vec<Arc<ClientEnv>>,
    pub(crate) crashed: Vec<bool>,
    /// The end of the latest standstill of the clock.
    stopped: Vec<Option<Instant>>,
    /// The end of the latest pause.
    pub(crate) paused: Vec<Instant>,
    /// The time of the latest extend request.
    pub(crate) renewed: Vec<Option<Instant>>,

    /// Locks from before this time may be wrong about the time, or may have been deleted.
    excused: Instant,
}

#[derive(Debug)]
pub(crate) struct ProcessState {
    pub(crate) client: usize,
    pub(crate) list: List,
    pub(crate) role: Role,
    pub(crate) phase: Phase,
    /// Its `Locks` is gone, with or without a shutdown.
    pub(crate) is_dropped: bool,
    /// Its groups are changing, so it takes grouped locks in the old group too.
    pub(crate) has_old_group: bool,
    pub(crate) started: Instant,
    pub(crate) last_request: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Member,
    /// The process only runs queries.
    Reader,
    /// The process disagrees with the fleet about `max_ttl`.
    Misconfigured,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// `shutdown` was called.
    Closing,
    /// `shutdown` has returned.
    Closed,
}

/// One owner token, from its first request on.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) number: usize,
    pub(crate) process: usize,
    pub(crate) group: Group,
    pub(crate) name: LockName,
    pub(crate) sent: Instant,
    /// The members that have granted it.
    pub(crate) granted_by: BTreeSet<usize>,
    /// The fencing counters that came with those grants.
    pub(crate) counters: Vec<u64>,
    /// The latest hold; `None` if no caller ever got the lease.
    pub(crate) hold: Option<usize>,
    /// The calls that may have sent a revocation.
    pub(crate) revoked_by: BTreeSet<usize>,
}

/// A lock, permit or leadership that a caller got.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The key that follows from the request.
    pub(crate) name: LockName,
    /// Whether the caller asked for a shared lock.
    pub(crate) is_shared: bool,
    pub(crate) call: usize,
    pub(crate) process: usize,
    pub(crate) client: usize,
    /// The owner token in the main group.
    pub(crate) owner: OwnerToken,
    /// The owner tokens in all groups.
    pub(crate) owners: Vec<OwnerToken>,
    /// The number of earlier holds of the same lease.
    pub(crate) handed: usize,
    /// The number of members that the call could reach throughout.
    pub(crate) good_links: usize,
    pub(crate) acquired: Instant,
    /// The validity that was left when the caller got the lock.
    pub(crate) validity: Duration,
    /// A holder that crashes never lets go.
    pub(crate) let_go: Option<Instant>,
    pub(crate) held: Held,
    pub(crate) term: Option<Term>,
    /// When the leader's next heartbeat is due, by its own clock. A late heartbeat does not move it.
    pub(crate) heartbeat_due: Option<Instant>,
    /// The holder's clock.
    pub(crate) env: Arc<ClientEnv>,
}

impl Hold {
    /// Whether the two must not overlap.
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.name == other.name && !(self.is_shared && other.is_shared)
    }

    /// Whether it has missed a heartbeat.
    pub(crate) fn is_stalled(&self) -> bool {
        self.heartbeat_due.is_some_and(|due| self.env.now() >= due)
    }

    /// Whether its validity has ended by its own clock.
    pub(crate) fn is_past(&self) -> bool {
        self.env.now() >= self.held.valid_until()
    }
}

/// The owner of a name on a node, and the node's time until which it has the name at least.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Promise {
    pub(crate) owner: OwnerToken,
    pub(crate) mode: LockMode,
    pub(crate) until: Instant,
}

impl Scene {
    pub(crate) fn new(
        setting: Setting,
        nodes: Vec<Arc<MemoryNode>>,
        envs: Vec<Arc<ClientEnv>>,
        resolver: Arc<Resolver>,
    ) -> Self {
        let (now, clients) = (VirtualEnv::START, envs.len());
        Self {
            now,
            sets: Sets::new(setting.nodes, clients),
            setting,
            resolver,
            alias: None,
            writes: 0,
            moved: None,
            health: Health::new(clients, nodes.len(), now),
            processes: Vec::new(),
            calls: Vec::new(),
            open_calls: Vec::new(),
            holds: Vec::new(),
            open: Vec::new(),
            leases: HashMap::new(),
            promises: vec![BTreeMap::new(); nodes.len()],
            counters: vec![BTreeMap::new(); nodes.len()],
            forgot: vec![None; nodes.len()],
            emptied: vec![None; nodes.len()],
            outdated: vec![None; nodes.len()],
            clock_errors: vec![Duration::ZERO; nodes.len()],
            nodes,
            envs,
            crashed: vec![false; clients],
            stopped: vec![None; clients],
            paused: vec![now; clients],
            renewed: vec![None; clients],
            excused: now,
        }
    }

    pub(crate) fn nodes(&self) -> Range<usize> {
        0..self.nodes.len()
    }

    pub(crate) fn fleet_of(&self, node: usize) -> Option<u64> {
        Some(self.marker(node)?.charter.fleet)
    }

    pub(crate) fn has_right_clock(&self, node: usize) -> bool {
        self.clock_errors[node].is_zero()
    }

    /// The most by which two readings of the nodes' clocks can be wrong together.
    pub(crate) fn clock_error(&self) -> Duration {
        self.clock_errors.iter().sum()
    }

    /// The promises for a name that bind a node now: to one writer, or to readers.
    pub(crate) fn promised(&self, node: usize, name: &LockName) -> impl Iterator<Item = Promise> {
        self.promises[node]
            .get(name)
            .into_iter()
            .flatten()
            .filter(move |promise| time_of(&self.nodes[node]) < promise.until)
            .copied()
    }

    /// All keys on all nodes: node, name and owner.
    pub(crate) fn stored(&self) -> impl Iterator<Item = (usize, &LockName, OwnerToken)> {
        self.nodes().filter(|&node| !self.promises[node].is_empty()).flat_map(move |node| {
            let now = time_of(&self.nodes[node]);
            let all =
                self.promises[node].iter().flat_map(|(name, all)| all.iter().map(move |one| (name, one)));
            let live = all.filter(move |(_, promise)| now < promise.until);
            live.map(move |(name, promise)| (node, name, promise.owner))
        })
    }

    /// All keys that are no tombstones: node, owner and lease.
    pub(crate) fn stored_leases(&self) -> impl Iterator<Item = (usize, OwnerToken, &Lease)> {
        self.stored().filter_map(|(node, _, owner)| Some((node, owner, self.leases.get(&owner)?)))
    }

    /// Whether a node keeps others out for this owner, also by its tombstone.
    pub(crate) fn keeps(&self, node: usize, name: &LockName, owner: OwnerToken) -> bool {
        self.promised(node, name).any(|promise| promise.owner == owner || promise.owner == owner.tombstone())
    }

    /// The number of nodes that do.
    pub(crate) fn nodes_of(&self, name: &LockName, owner: OwnerToken) -> usize {
        self.nodes().filter(|&node| self.keeps(node, name, owner)).count()
    }

    /// Whether no node has the key.
    pub(crate) fn is_free(&self, name: &LockName) -> bool {
        self.nodes().all(|node| self.promised(node, name).next().is_none())
    }

    /// Whether no node has the key for a writer.
    pub(crate) fn is_readable(&self, name: &LockName) -> bool {
        self.nodes()
            .flat_map(|node| self.promised(node, name))
            .all(|promise| promise.mode == LockMode::Shared)
    }

    pub(crate) fn open_holds(&self) -> impl Iterator<Item = (usize, &Hold)> {
        self.open.iter().map(|&hold| (hold, &self.holds[hold]))
    }

    pub(crate) fn open_calls(&self) -> impl Iterator<Item = (usize, &Call)> {
        self.open_calls.iter().map(|&call| (call, &self.calls[call]))
    }

    /// The calls in the queue of a process, the earliest first.
    pub(crate) fn waiters(&self, process: usize, target: &Target) -> impl Iterator<Item = (usize, &Call)> {
        self.open_calls().filter(move |(_, call)| {
            call.process == process && call.request().and_then(Request::queue) == Some(target)
        })
    }

    pub(crate) fn request_of(&self, hold: &Hold) -> &Request {
        self.calls[hold.call].request().expect("only an acquiring call gets a lock")
    }

    /// Whether a lock may be wrong about the time, or was deleted, through no fault of the library.
    pub(crate) fn is_excused(&self, hold: &Hold) -> bool {
        let asked = self.calls[hold.call].began;
        self.stopped[hold.client].is_some_and(|until| asked < until) || asked < self.excused
    }

    /// Excuses every lock that was requested until now.
    pub(crate) fn excuse(&mut self) {
        self.excused = self.now;
        self.forgot.fill(None);
    }

    pub(crate) fn paused(&mut self, client: usize, until: Instant) {
        self.paused[client] = self.paused[client].max(until);
    }

    pub(crate) fn stopped(&mut self, client: usize, until: Instant) {
        self.stopped[client] = self.stopped[client].max(Some(until));
    }

    pub(crate) fn cancel_next_waiter(&mut self, process: usize, target: &Target) {
        let next = self.waiters(process, target).next().map(|(call, _)| call);
        if let Some(call) = next {
            self.calls[call].cancels_on_wake = true;
        }
    }

    /// Adds a process, and returns its number.
    pub(crate) fn spawn(&mut self, client: usize, role: Role) -> usize {
        let (phase, started, list) = (Phase::Running, self.now, self.sets.configured[client].clone());
        self.processes.push(ProcessState {
            client,
            list,
            role,
            phase,
            started,
            is_dropped: false,
            has_old_group: false,
            last_request: None,
        });
        self.processes.len() - 1
    }

    /// Adds a call, and returns its number.
    pub(crate) fn begin(&mut self, process: usize, action: Action) -> usize {
        let state = &mut self.processes[process];
        if action == Action::Shutdown {
            state.phase = state.phase.max(Phase::Closing);
        }
        self.open_calls.push(self.calls.len());
        self.calls.push(Call {
            process,
            client: state.client,
            action,
            began: self.now,
            ended: None,
            stalled_until: None,
            cancels_on_wake: false,
            holds: 0,
        });
        self.calls.len() - 1
    }

    /// Adds a hold, and returns its number.
    pub(crate) fn acquired(&mut self, call: usize, name: LockName, held: Held, term: Option<Term>) -> usize {
        let (number, owners) = (self.holds.len(), redlock::testing::owners_of(&held));
        let main = owners.iter().find(|owner| self.leases[owner].group == Group::Main);
        let owner = *main.unwrap_or(&owners[0]);
        let handed = self.leases[&owner].hold.map_or(0, |before| self.holds[before].handed + 1);
        for owner in &owners {
            self.leases.entry(*owner).and_modify(|lease| lease.hold = Some(number));
        }
        self.calls[call].holds += 1;
        let Call { process, client, began, .. } = self.calls[call];
        let is_good = |&node: &usize| self.health.link_was(client, node, super::health::Link::Good, began);
        let good_links = self.members_of(process).into_iter().filter(is_good).count();
        self.open.push(number);
        self.holds.push(Hold {
            is_shared: !self.calls[call].writes(&name),
            name,
            call,
            process,
            client,
            owner,
            owners,
            handed,
            good_links,
            acquired: self.now,
            validity: held.remaining(),
            let_go: None,
            heartbeat_due: None,
            held,
            term,
            env: Arc::clone(&self.envs[client]),
        });
        number
    }

    pub(crate) fn take_in(&mut self, event: &Event<'_>) {
        self.writes += u64::from(matches!(event, Event::Marked { .. } | Event::RosterWritten { .. }));
        match event {
            Event::Asked(asked) => self.on_request(asked),
            Event::Ran(ran) if ran.granted() => self.on_grant(ran),
            Event::Released { node, name, owner, was_held: true } => {
                if let Some(promises) = self.promises[*node].get_mut(name) {
                    promises.retain(|promise| promise.owner != *owner);
                }
            }
            Event::Deleted { node, name } => {
                self.promises[*node].remove(name);
            }
            Event::Marked { node, was_admitted, is_admitted, mark, config } => {
                // Clients must learn of a final floor too. A repeated `init` must not disturb them.
                if was_admitted != is_admitted || matches!(mark, Mark::Admit { .. } | Mark::Raise { .. }) {
                    self.health.set_admitted(*node, *is_admitted, self.now);
                }
                let config = self.marker(*node).map_or(*config, |marker| marker.charter);
                self.health.set_stage(*node, config, self.now);
                if *was_admitted && !is_admitted {
                    self.health.lost[*node] = self.now;
                }
            }
            Event::ClockSet { node, micros } => {
                self.clock_errors[*node] += Duration::from_micros(micros.unsigned_abs());
            }
            Event::Commanded { change, .. } if !self.sets.proposed.contains(change) => {
                self.sets.proposed.push((*change).clone());
            }
            Event::Operated { change, step: step @ (Step::Open | Step::Finish), result: Some(Ok(())) } => {
                self.sets.issue(change);
                if *step == Step::Finish {
                    self.sets.finished = self.sets.finished.max(change.to().number);
                }
            }
            Event::Copied { change, .. } if !self.has_later_marker(&change.to()) => {
                self.sets.copied.push(change.to().number);
            }
            Event::Edited { client, list } => self.sets.configured[*client] = (*list).clone(),
            Event::Moved { address, from, to, is_outdated } => {
                self.on_move(*address, *from, *to, *is_outdated)
            }
            Event::Marking { process, fleet, .. } => {
                self.health.has_second_fleet |= self.founds_second_fleet(*process, *fleet);
            }
            Event::Forgot { node } => {
                self.promises[*node].clear();
                self.counters[*node].clear();
                self.forgot[*node] = Some(self.now);
                self.emptied[*node] = Some(self.now);
                self.health.lost[*node] = self.now;
                self.health.set_admitted(*node, false, self.now);
            }
            Event::Stalled { call, time } => self.calls[*call].stalled_until = Some(self.now + *time),
            Event::Ended { call, .. } => self.on_end(*call),
            Event::Crashed { client } => self.crashed[*client] = true,
            Event::LetGo { hold } if !self.crashed[self.holds[*hold].client] => {
                self.holds[*hold].let_go = Some(self.now);
            }
            Event::Heartbeat { hold, timeout } if !self.holds[*hold].is_stalled() => {
                let hold = &mut self.holds[*hold];
                hold.heartbeat_due = Some(hold.env.now() + *timeout);
            }
            Event::Tick => {
                let holds = &self.holds;
                self.open.retain(|&hold| holds[hold].let_go.is_none() || holds[hold].held.is_valid());
            }
            _ => {}
        }
    }

    fn on_move(&mut self, address: usize, from: usize, to: usize, is_outdated: bool) {
        let is_member = self.resolver.nodes_of(self.sets.latest()).contains(&to);
        self.alias = is_member.then_some((address, from));
        self.resolver.bind(address, to);
        self.outdated[to] = self.nodes[to].incarnation().filter(|_| is_outdated);
        self.emptied[to] = Some(self.now);
        self.moved = Some(self.now);
        self.health.reconfigured = self.now;
    }

    fn on_end(&mut self, number: usize) {
        self.open_calls.retain(|&call| call != number);
        let call = &mut self.calls[number];
        call.ended = Some(self.now);
        match call.action {
            Action::Shutdown => self.processes[call.process].phase = Phase::Closed,
            // The process knows the markers that were written during the call.
            Action::Init => self.processes[call.process].started = self.now,
            _ => {}
        }
    }

    fn on_request(&mut self, asked: &Asked) {
        self.processes[asked.process].last_request = Some(self.now);
        match asked.op {
            Op::Acquire => {
                let number = self.leases.len();
                self.leases.entry(asked.owner).or_insert_with(|| Lease {
                    number,
                    process: asked.process,
                    group: asked.group,
                    name: asked.name.clone(),
                    sent: asked.sent,
                    granted_by: BTreeSet::new(),
                    counters: Vec::new(),
                    hold: None,
                    revoked_by: BTreeSet::new(),
                });
            }
            Op::Extend => self.renewed[asked.client] = Some(self.now),
            Op::Mark => {
                let revoke = Action::Revoke(asked.name.clone());
                let calls = self
                    .open_calls()
                    .filter(|(_, call)| call.process == asked.process && call.action == revoke);
                let calls: Vec<_> = calls.map(|(number, _)| number).collect();
                // A second revocation names the tombstone of the first.
                let tombstone = asked.owner.tombstone();
                let revoked = self.leases.iter_mut().filter(|(owner, _)| owner.tombstone() == tombstone);
                revoked.for_each(|(_, lease)| lease.revoked_by.extend(&calls));
            }
            _ => {}
        }
    }

    fn on_grant(&mut self, ran: &Ran) {
        self.counters[ran.node].insert(ran.name.clone(), ran.after.counter.unwrap_or(0));
        if ran.op == Op::Raise {
            return;
        }
        let is_stranger = self.setting.has_chore(Chore::EditList) && ran.node == self.setting.stand_in();
        let is_member = !is_stranger && !self.has_returned(ran.node);
        if ran.op == Op::Acquire
            && let Some(lease) = self.leases.get_mut(&ran.owner)
        {
            lease.granted_by.extend(is_member.then_some(ran.node));
            lease.counters.extend(ran.after.counter);
        }
        // A node reports its time in microseconds.
        let until = Instant::from_nanos((ran.node_time + ran.ttl.get()).as_nanos() / 1_000 * 1_000);
        let promises = self.promises[ran.node].entry(ran.name.clone()).or_default();
        promises.retain(|earlier| ran.node_time < earlier.until);
        let is_own = |earlier: &Promise| {
            earlier.owner == ran.owner || (ran.op == Op::Mark && earlier.owner.tombstone() == ran.owner)
        };
        let own = promises.iter().position(is_own).map(|at| promises.remove(at));
        let until = own.map_or(until, |own| own.until.max(until));
        promises.push(Promise { owner: ran.owner, mode: ran.mode, until });
    }
}

/// The time that a node's clock shows.
pub(crate) fn time_of(node: &MemoryNode) -> Instant {
    let reading = node.clock().expect("a node in memory has a clock");
    Instant::from_nanos(reading.at(reading.taken) * 1_000)
}
