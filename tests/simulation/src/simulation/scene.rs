//! The truth at one moment of a run, which no client knows.

mod calls;
mod fleets;
mod holds;
mod keys;
mod load;
mod members;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::{Incarnation, Mark, Node};
use redlock::testing::virtual_env::{ClientEnv, VirtualEnv};
use redlock::{Instant, LockName, LockState, LostReason, OwnerToken};

pub(crate) use calls::{Phase, ProcessState, Role, Silence};
pub(crate) use holds::{Hold, Lease, Step};
pub(crate) use keys::Promise;
pub(crate) use load::Load;

use super::call::Call;
use super::event::Event;
use super::health::Health;
use super::operators::{self, Procedure};
use super::sets::{Resolver, Sets};
use super::setting::Setting;

/// The state of the world that invariants judge by.
#[derive(Debug)]
pub(crate) struct Scene {
    pub(crate) now: Instant,
    pub(crate) setting: Setting,
    pub(crate) sets: Sets,
    pub(crate) fleets: fleets::Fleets,
    pub(crate) resolver: Arc<Resolver>,
    /// The address that leads to another member, and its own server.
    pub(crate) alias: Option<(usize, usize)>,
    /// The number of requests so far that write a marker or a roster.
    pub(crate) writes: u64,
    /// The latest time at which all clocks were set back together.
    pub(crate) set_back: Option<Instant>,
    /// The latest time at which all clocks were set ahead together.
    pub(crate) stepped_ahead: Option<Instant>,
    /// The latest time at which an address moved.
    pub(crate) moved: Option<Instant>,
    pub(crate) health: Health,
    /// By client: the nodes that stay cut off during the recovery phase.
    pub(crate) faulty: Vec<Vec<usize>>,
    pub(crate) load: Load,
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
    /// The latest data loss.
    pub(crate) forgot: Vec<Option<Instant>>,
    /// The same, or the latest time at which the node took the place of another. No excuse resets
    /// it.
    pub(crate) emptied: Vec<Option<Instant>>,
    /// The incarnation that the node had when its address returned to it.
    outdated: Vec<Option<Incarnation>>,
    /// Whether the server evicts keys, and since when that is so.
    eviction: Vec<(bool, Instant)>,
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
            fleets: fleets::Fleets::default(),
            eviction: vec![(false, Instant::default()); nodes.len()],
            writes: 0,
            set_back: None,
            stepped_ahead: None,
            moved: None,
            health: Health::new(clients, nodes.len(), now),
            faulty: vec![Vec::new(); clients],
            load: Load::default(),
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

    pub(crate) fn evicts(&self, node: usize) -> bool {
        self.eviction[node].0
    }

    /// Whether a server was set to evict keys at some time after `since`.
    pub(crate) fn has_evicted(&self, node: usize, since: Instant) -> bool {
        self.evicts(node) || self.eviction[node].1 > since
    }

    pub(crate) fn has_right_clock(&self, node: usize) -> bool {
        self.clock_errors[node].is_zero()
    }

    /// Whether all nodes have always shown the same time, and this client's clock has never
    /// stopped.
    pub(crate) fn are_clocks_right(&self, client: usize) -> bool {
        self.clock_error().is_zero()
            && self.setting.node_rates.is_empty()
            && self.setting.other_fleet_lag.is_zero()
            && self.stopped[client].is_none()
    }

    /// The most by which two readings of the nodes' clocks can be wrong together.
    pub(crate) fn clock_error(&self) -> Duration {
        self.clock_errors.iter().sum()
    }

    pub(crate) fn paused(&mut self, client: usize, until: Instant) {
        self.paused[client] = self.paused[client].max(until);
    }

    pub(crate) fn stopped(&mut self, client: usize, until: Instant) {
        self.stopped[client] = self.stopped[client].max(Some(until));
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
            Event::Switched => (self.fleets.switched, self.fleets.changed) = (Some(self.now), Some(self.now)),
            Event::RosterWritten { node, roster } if !roster.is_empty() => {
                self.fleets.with_roster.insert(*node);
            }
            Event::Initialising { visible } => self.fleets.visible = visible.to_vec(),
            Event::EvictionSet { node, evicts } => self.eviction[*node] = (*evicts, self.now),
            Event::Replayed { node, is_trusted: false } => {
                self.health.lost[*node] = self.now;
                self.health.set_admitted(*node, false, self.now);
            }
            Event::Deleted { node, name } | Event::Evicted { node, name } => {
                self.promises[*node].remove(name);
            }
            Event::Marked { node, was_admitted, is_admitted, mark, config } => {
                if matches!(mark, Mark::Init { .. }) && self.setting.has_procedure(Procedure::InitCommand) {
                    self.on_init(*node);
                }
                // Clients must learn of a final floor too. A repeated `init` must not disturb them.
                if was_admitted != is_admitted || matches!(mark, Mark::Admit { .. } | Mark::Raise { .. }) {
                    self.health.set_admitted(*node, *is_admitted, self.now);
                }
                let config = self.marker(*node).map_or(*config, |marker| marker.node_set);
                self.health.set_stage(*node, config, self.now);
                let old = is_admitted.then(|| self.fleets.admitted_in.insert(*node, config.fleet)).flatten();
                if matches!(mark, Mark::Init { .. }) && old.is_some_and(|old| old != config.fleet) {
                    self.fleets.changed = Some(self.now);
                }
                if self.is_astray(*node) {
                    self.fleets.strays.insert(*node);
                }
                self.update_outvoted();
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
            Event::Operated {
                change,
                step: step @ (operators::Step::Open | operators::Step::Finish),
                result: Some(Ok(())),
            } => {
                self.sets.issue(change);
                if *step == operators::Step::Finish {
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
            Event::Forgot { node } => {
                if self.is_astray(*node) {
                    self.fleets.changed = Some(self.now);
                }
                self.fleets.with_roster.remove(node);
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
                self.on_end_of_work(*hold);
                let hold = &mut self.holds[*hold];
                hold.let_go = Some(self.now);
                hold.has_ended_in_outage |= hold.held.renewal_error().is_some();

                let is_revoked = hold.held.state() == LockState::Lost(LostReason::Revoked);
                hold.has_failed |= hold.term.is_some() && (hold.is_stalled() || is_revoked);
            }
            Event::LongStepAsked { hold } => self.holds[*hold].steps.ask_for_long(),
            Event::StepBegan { hold, longest, is_long } => self.on_step_begun(*hold, *longest, *is_long),
            Event::StepDone { hold } => self.on_step(*hold, holds::Steps::finish),
            Event::StepAbandoned { hold, longest } => {
                self.on_step(*hold, |steps, now| steps.abandon(*longest, now));
            }
            Event::StepRefused { hold } => self.holds[*hold].steps.was_refused = true,
            Event::WorkFailed { hold } => self.holds[*hold].has_failed = true,
            Event::TookToken { hold } => {
                self.holds[*hold].has_token = true;

                // Only a leader takes a token while its guard lives on.
                if self.holds[*hold].term.is_none() {
                    self.on_end_of_work(*hold);
                }
            }
            Event::Watches { hold, clean_up } => {
                let shortest = &mut self.holds[*hold].clean_up;
                *shortest = Some(shortest.map_or(*clean_up, |other| other.min(*clean_up)));
            }
            Event::Polled { hold } => self.holds[*hold].is_supervised = true,
            Event::WorkEnds { hold } if !self.crashed[self.holds[*hold].client] => {
                self.holds[*hold].is_supervised = false;
                self.on_end_of_work(*hold);
            }
            Event::CutShort { hold } => self.holds[*hold].is_cut_short = true,
            Event::LeftToExpire { hold } => self.holds[*hold].is_left_to_expire = true,
            Event::Heartbeat { hold, timeout } if !self.holds[*hold].is_stalled() => {
                let hold = &mut self.holds[*hold];
                hold.heartbeat_due = Some(hold.env.now() + *timeout);
            }
            Event::Tick => {
                self.update_outvoted();
                let holds = &self.holds;
                self.open.retain(|&hold| holds[hold].let_go.is_none() || holds[hold].held.is_valid());
            }
            _ => {}
        }
    }
}

/// The time that a node's clock shows.
pub(crate) fn time_of(node: &MemoryNode) -> Instant {
    let reading = node.clock().expect("a node in memory has a clock");
    Instant::from_nanos(reading.at(reading.taken) * 1_000)
}
