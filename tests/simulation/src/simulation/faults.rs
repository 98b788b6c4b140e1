//! The faults other than those of single messages. A plan chooses their kinds and frequency.

use std::sync::Arc;
use std::time::Duration;

use redlock::Instant;
use redlock::node::{Incarnation, Mark, MarkRequest, MemoryStatus, Node};

use super::event::Event;
use super::invariants::NOTICE_TIME;
use super::network::Cut;
use super::operators::Procedure;
use super::sets::{Change, List};
use super::world::World;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// A process gets no CPU for a while.
    Pause,
    /// The same, while a renewal is under way.
    PauseRenewing,
    /// A server stops, as by SIGSTOP: its requests queue up.
    Hang,
    /// A client's connection to a node breaks. Later requests may overtake earlier ones.
    Break,
    /// Some clients are partitioned from some nodes, in one direction or both.
    Partition,
    /// A node is down for a while, and restarts with all its data.
    Outage,
    /// All hangs, partitions and outages end.
    Mend,
    /// A node loses its data by a restart or a flush.
    Forget,
    /// The same, while a quorum of other nodes is healthy.
    ForgetOne,
    /// The only node loses its data under a holder, and grants again at once, as without the
    /// restart guard.
    ForgetUnguarded,
    /// A client's machine is suspended, and its clock stops too.
    StandStill,
    /// The clock of a node is set ahead.
    SetAhead,
    /// The clock of a node is set back.
    SetBack,
    /// The clock of a node is slewed.
    Slew,
    /// One of [`Setting::wrong_clocks`](super::setting::Setting::wrong_clocks) is set.
    WrongClock,
    /// One of them is slewed.
    SlewWrongClock,
    /// A quorum of clocks is set at once.
    SetMost,
    /// All clocks are set ahead or back at once. Some steps ahead expire all locks.
    StepTogether,
    /// A client is killed permanently, once in a run. A holder is preferred.
    Crash,
}

/// The clock changes so far.
#[derive(Default)]
pub(crate) struct Dials {
    /// The lead of each node's clock, in microseconds.
    ahead: Vec<i64>,
    set: Vec<Option<Instant>>,
}

impl World {
    pub(crate) async fn trouble(&self) {
        let count = self.nodes.len();
        let mut dials = Dials { ahead: vec![0; count], set: vec![None; count] };
        for _ in 0..self.setting.steps {
            self.sim.sleep(self.millis(250)).await;
            if let Some(trouble) = self.dice().weighted(&self.setting.troubles) {
                self.make(trouble, &mut dials).await;
            }
        }
    }

    async fn make(&self, trouble: Trouble, dials: &mut Dials) {
        let (client, node) = (self.any_client(), self.any_node());
        match trouble {
            Trouble::Pause => {
                self.pause(client, self.in_less_than(1_500));
            }
            Trouble::PauseRenewing => self.pause_renewing().await,
            Trouble::Hang => self.cut_all(node, Cut::Hung),
            Trouble::Break if self.dice().coin() => self.reset(client, node),
            Trouble::Break => (0..self.nodes.len()).for_each(|node| self.reset(client, node)),
            Trouble::Partition => self.part(),
            Trouble::Outage => self.take_down(node),
            Trouble::Mend => self.mend(),
            Trouble::Forget => self.forget(node),
            Trouble::ForgetOne if self.may_lose(node) => self.forget(node),
            Trouble::ForgetOne => {}
            Trouble::ForgetUnguarded => self.forget_unguarded(node).await,
            Trouble::WrongClock => {
                let millis = 50 + self.below(self.dice().one_of(&[400, 4_000])) as i64;
                self.turn_wrong_clock(dials, self.dice().one_of(&self.setting.wrong_clocks), millis);
            }
            Trouble::SlewWrongClock => {
                let (node, step) = (self.dice().one_of(&self.setting.wrong_clocks), 1 + self.below(3) as i64);
                for _ in 0..25 {
                    self.turn_wrong_clock(dials, node, step);
                    self.sim.sleep(Duration::from_millis(20)).await;
                }
            }
            Trouble::StandStill => self.stand_still(client).await,
            Trouble::SetAhead => {
                let millis = 50 + self.below(60_000) as i64;
                self.set_ahead(dials, node, millis);
            }
            Trouble::SetBack => {
                self.turn(dials, node, -1_000 * (50 + self.below(4_000) as i64));
            }
            Trouble::Slew => {
                // Slew at chrony's highest rate for half a second.
                let step = 1 + self.below(3) as i64;
                for _ in 0..25 {
                    if !self.set_ahead(dials, node, step) {
                        return;
                    }
                    self.sim.sleep(Duration::from_millis(20)).await;
                }
            }
            Trouble::SetMost => {
                let millis = 100 + self.below(3_000) as i64;
                self.ledger.now().scene.excuse();
                let first = self.any_node();
                let count = self.nodes.len();
                (0..self.quorum()).for_each(|next| self.turn(dials, (first + next) % count, 1_000 * millis));
                // Pause, so that a later step of a minority does not look like part of this one.
                self.sim.sleep(Duration::from_millis(1_500)).await;
            }
            Trouble::StepTogether => self.step_together(dials).await,
            Trouble::Crash => self.crash(client),
        }
    }

    /// Stops a server until [`World::mend`]. It keeps its data.
    pub(crate) fn take_down(&self, node: usize) {
        self.nodes[node].restart();
        for client in 0..self.clients.len() {
            self.reset(client, node);
            self.cut(client, node, Cut::Refused);
        }
    }

    fn crash(&self, fallback: usize) {
        let mut state = self.ledger.now();
        if state.scene.crashed.contains(&true) {
            return;
        }
        let client = state.scene.open_holds().next().map_or(fallback, |(_, hold)| hold.client);
        state.tell(&Event::Crashed { client });
        drop(state);
        self.clients[client].env.crash();
    }

    /// Waits until a client renews, and stops it before it has the replies.
    async fn pause_renewing(&self) {
        for _ in 0..300 {
            self.sim.sleep(Duration::from_millis(1)).await;
            let now = self.sim.now();
            let renewed = self.ledger.now().scene.renewed.clone();
            let just = |at: &Option<Instant>| {
                at.is_some_and(|at| now.saturating_since(at) <= Duration::from_millis(1))
            };
            if let Some(client) = renewed.iter().position(just) {
                return self.pause(client, self.in_less_than(1_500));
            }
        }
    }

    /// Partitions a group of clients from a group of nodes.
    fn part(&self) {
        let (clients, nodes) = (self.below(1 << self.clients.len()), self.below(1 << self.nodes.len()));
        let cuts = [Cut::RepliesLost, Cut::RequestsLost, Cut::Refused];
        let same = self.dice().coin().then(|| self.dice().one_of(&cuts));
        for (client, node) in
            self.links().filter(|(client, node)| (clients >> client) & (nodes >> node) & 1 == 1)
        {
            self.cut(client, node, same.unwrap_or_else(|| self.dice().one_of(&cuts)));
        }
    }

    /// Whether the promises still hold if this node loses its data now.
    pub(crate) fn may_lose(&self, node: usize) -> bool {
        let scene = &self.ledger.now().scene;
        let next = scene.sets.proposed_from(scene.sets.latest()).map(Change::to);
        let survives = |list: List| {
            let (members, count) = (self.resolver.nodes_of(&list), list.addresses.len());
            let others = || members.iter().copied().filter(|&other| other != node);
            let is_gone =
                |other| self.setting.has_procedure(Procedure::Gone) && self.setting.dead_node == Some(other);
            let remembers = |&other: &usize| {
                self.nodes[other].is_admitted()
                    && !scene.has_returned(other)
                    && !scene.is_astray(other)
                    && !is_gone(other)
            };
            if !members.contains(&node) {
                true
            } else if members.iter().any(|&member| scene.refuses(member, &list)) {
                // Nodes that were never closed, and those that have forgotten it, could serve this
                // old list.
                others().filter(|&other| scene.refuses(other, &list) && !is_gone(other)).count()
                    + list.quorum()
                    > count
            } else if self.setting.spare > 0 {
                // A change passes through lists of even length, where half of the nodes are no
                // majority.
                2 * others().filter(remembers).count() >= count
            } else {
                others().filter(remembers).count() >= list.quorum()
            }
        };
        scene.alias.is_none()
            && !scene.is_foreign(node)
            && scene.sets.issued.iter().cloned().chain(next).all(survives)
    }

    pub(crate) fn flush(&self, node: usize) {
        self.ledger.tell(&Event::Forgot { node });
        self.nodes[node].node.flush();
    }

    pub(crate) fn forget(&self, node: usize) {
        if self.below(2) == 0 { self.flush(node) } else { self.restart_empty(node) }
    }

    pub(crate) fn restart_empty(&self, node: usize) {
        self.ledger.tell(&Event::Forgot { node });
        self.nodes[node].restart();
        self.nodes[node].node.crash_losing_memory();
        (0..self.clients.len()).for_each(|client| self.reset(client, node));
    }

    /// Simulated nodes always keep a marker, so the node gets one that is admitted already.
    async fn forget_unguarded(&self, node: usize) {
        let Some(marker) = self.ledger.now().scene.marker(node) else { return };
        let Some((holder, validity)) = self.any_holder() else { return };
        let server = || Arc::clone(&self.nodes[node]);
        let identity = server().probe().await.expect("a table in memory");

        self.flush(node);
        self.ledger.now().scene.excuse();

        let incarnation = Incarnation::new(self.sim.random());
        let mark = Mark::Init { incarnation, floor: identity.ceiling.unwrap_or(0) };
        server()
            .swap_roster(Vec::new(), identity.roster.unwrap_or_default())
            .await
            .expect("a table in memory");
        self.ledger.now().scene.fleets.is_unguarded_loss = true;
        server().mark(MarkRequest::new(marker.node_set, mark)).await.expect("a table in memory");
        self.ledger.now().scene.fleets.is_unguarded_loss = false;

        // A rival gets time to come and go before the next renewal.
        self.pause(holder, self.sim.now() + validity * 3 / 4);
        self.sim.sleep(validity).await;
    }

    /// A client that holds a lock, and the remaining validity.
    fn any_holder(&self) -> Option<(usize, Duration)> {
        let scene = &self.ledger.now().scene;
        let (_, hold) = scene.open_holds().find(|(_, hold)| hold.held.is_valid())?;
        Some((hold.client, hold.held.remaining()))
    }

    async fn stand_still(&self, client: usize) {
        // The suspend is often too short for the locks to expire.
        let longest = if self.below(2) == 0 { 300 } else { 1_500 };
        let until = self.in_less_than(longest).saturating_add(Duration::from_millis(100));
        self.stop(client, until);
        // Wait until any validity has ended by the client's own clock.
        self.sim.sleep(until.saturating_since(self.sim.now())).await;
        self.sim.sleep(self.setting.longest_ttl + Duration::from_millis(100)).await;
        self.ledger.tell(&Event::Stood { client, until });
    }

    async fn step_together(&self, dials: &mut Dials) {
        // A client that starts after a step forward cannot know that it has shortened a quarantine.
        let is_admitted = |status| matches!(status, MemoryStatus::Marked(marker) if marker.floor.is_some());
        let may_step_ahead = self.nodes.iter().all(|node| is_admitted(node.node.memory_status()));
        let scale = if may_step_ahead { self.dice().one_of(&[4, 1, -1]) } else { -1 };
        let micros = 1_000 * (50 + self.below(350) as i64) * scale;
        if micros > 0 {
            self.ledger.now().scene.stepped_ahead = Some(self.sim.now());
        }
        (0..self.nodes.len()).for_each(|node| self.turn(dials, node, micros));

        // A step that is undone between two readings cannot be seen.
        self.sim.sleep(2 * NOTICE_TIME).await;
    }

    /// Sets a clock ahead, but only away from the others. A new client would trust a clock that
    /// agrees with them.
    fn set_ahead(&self, dials: &mut Dials, node: usize, millis: i64) -> bool {
        let mut sorted = dials.ahead.clone();
        sorted.sort_unstable();
        let allowed = dials.ahead[node] >= sorted[sorted.len() / 2] && self.is_minority(dials, node);
        if allowed {
            self.turn(dials, node, 1_000 * millis);
        }
        allowed
    }

    /// Whether fewer than a quorum of clocks were set lately, this one included.
    fn is_minority(&self, dials: &Dials, node: usize) -> bool {
        let long_ago = self.sim.now().saturating_sub(Duration::from_millis(2_500));
        let lately = (0..self.nodes.len())
            .filter(|&other| other != node && dials.set[other].is_some_and(|at| at > long_ago))
            .count();
        lately + 1 < self.quorum()
    }

    /// Each clock moves in one direction only. A step that is undone between two readings cannot be
    /// seen.
    fn turn_wrong_clock(&self, dials: &mut Dials, node: usize, millis: i64) {
        self.turn(dials, node, if node.is_multiple_of(2) { 1_000 * millis } else { -1_000 * millis });
    }

    fn turn(&self, dials: &mut Dials, node: usize, micros: i64) {
        self.ledger.tell(&Event::ClockSet { node, micros });
        self.nodes[node].node.step_clock(micros);
        dials.ahead[node] += micros;
        dials.set[node] = Some(self.sim.now());
    }
}
