//! The recovery phase of every run: the service returns by itself.
//!
//! Faults stop on a quorum of nodes. In a third of the runs, some of the others stay cut off for
//! all clients. In another third, each client reaches a quorum of its own. No operator acts, and no
//! client is restarted. Within [`World::recovery_bound`], each client's old process and a new one
//! must get a lock, win an election, and count every healthy node. Then the old process must serve
//! as many calls as the new one.
//!
//! Only an operator's error that the run has injected excuses a node or a client: see
//! [`Scene::healthy_members`]. A client with an [undecidable view](Scene::has_undecidable_view)
//! must wait. Its links return after the bound, and the time starts again.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use redlock::Instant;
use redlock::node::QueuePlace;

use super::call::Action;
use super::health::RECOVERY;
use super::network::Cut;
use super::scene::Scene;
use super::sets::{List, name_of};
use super::workload::{FailedCall, Process};
use super::world::World;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time in which all processes get their turn at a free lock.
const TURNS: Duration = Duration::from_secs(3);
/// Two of the longest node timeouts, and the pauses between them.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(1_500);

/// The promise of recovery to one client.
struct Promise<'a> {
    world: &'a Arc<World>,
    client: usize,
    list: List,
    /// The same for all clients.
    deadline: &'a Cell<Instant>,
}

impl World {
    /// The bound of `docs/guarantees.md`, without the time that a real store needs to reconnect.
    pub(super) fn recovery_bound(&self) -> Duration {
        4 * self.setting.longest_ttl + Duration::from_secs(5)
    }

    /// Runs the phase. Afterwards no node has a fault.
    pub(crate) async fn recover(self: &Arc<Self>) {
        self.keep_minority_faulty();
        let deadline = &Cell::new(self.sim.now() + self.recovery_bound());
        let check = async |client| {
            let promise = Promise { world: self, client, list: self.list_of(client), deadline };
            if promise.is_binding()
                && let Err(what) = Box::pin(promise.check()).await
                && promise.is_binding()
            {
                self.ledger.violate("recovery", format!("client {client}: {what}"));
            }
        };
        join_all((0..self.clients.len()).map(check)).await;
        self.ledger.now().scene.faulty.fill(Vec::new());
        self.heal();
    }

    fn keep_minority_faulty(&self) {
        let (list, dice) = (self.latest_list(), self.dice());
        let (members, spare) = (self.resolver.nodes_of(&list), list.addresses.len() - list.quorum());
        let mut faulty: Vec<_> = self.setting.dead_node.into_iter().collect();
        faulty.extend((0..spare).map(|_| dice.one_of(&members)));
        faulty.truncate(if dice.coin() { spare } else { 0 });
        let cuts = [Cut::Refused, Cut::RequestsLost, Cut::RepliesLost, Cut::Hung];
        let side = self.side_dice();
        if spare == 0 || side.below(3) > 0 {
            faulty.iter().for_each(|&node| self.cut_all(node, dice.one_of(&cuts)));
            return self.ledger.now().scene.faulty.fill(faulty);
        }
        self.ledger.count("clients recover with different views");
        for client in 0..self.clients.len() {
            let faulty: Vec<_> = (0..spare).map(|_| side.one_of(&members)).collect();
            faulty.iter().for_each(|&node| self.cut(client, node, side.one_of(&cuts)));
            self.ledger.now().scene.faulty[client] = faulty;
        }
    }

    /// Repairs the links of the clients that cannot decide between two fleets. Returns whether
    /// there was one.
    fn end_undecidable_views(&self) -> bool {
        let is_undecidable = |&client: &usize| self.ledger.now().scene.has_undecidable_view(client);
        let clients: Vec<_> = (0..self.clients.len()).filter(is_undecidable).collect();
        for &client in &clients {
            self.ledger.count("two fleets wait for a hidden node");
            self.ledger.now().scene.faulty[client].clear();
            self.heal_client(client);
        }
        !clients.is_empty()
    }
}

impl Promise<'_> {
    fn healthy_nodes(&self) -> Vec<usize> {
        self.world.ledger.now().scene.healthy_members(self.client, &self.list)
    }

    fn is_binding(&self) -> bool {
        let has_crashed = self.world.ledger.now().scene.crashed[self.client];
        !has_crashed && self.healthy_nodes().len() >= self.list.quorum()
    }

    async fn check(&self) -> Result<(), String> {
        let world = self.world;
        let old = world.service_of(self.client);
        let may_start = !world.ledger.now().scene.prevents_start(&self.list);
        let mut new = None;
        // A new process must not always do the work of the old ones.
        if may_start && (old.is_none() || world.below(4) == 0) {
            new = Some(self.start().await?);
        }
        let markers = self.retry(self.deadline.get(), async || self.check_markers()).await;
        while world.has_workload() {
            world.sim.sleep(POLL_INTERVAL).await;
        }
        world.end_slow_faults().await;
        // The last operation of the workload may have been a shutdown.
        let old = old.filter(|old| !old.must_restart());
        if old.is_none() && !may_start {
            return Ok(());
        }
        markers?;
        if may_start && new.is_none() {
            new = Some(self.start().await?);
        }
        let processes = old.iter().map(|old| ("old", old)).chain(new.iter().map(|new| ("new", new)));
        let serve = async |(age, process)| {
            self.serve(process).await.map_err(|what| format!("its {age} process {what}"))
        };
        let failed = try_join_all(processes.map(serve)).await?;
        if let Some(new) = &new {
            let report = new.shut_down(SHUTDOWN_LIMIT).await;
            if report.unsettled > 0 {
                return Err(format!("its shutdown runs out of time: {report:?}"));
            }
        }
        let has_fault = !world.ledger.now().scene.faulty[self.client].is_empty();
        world.ledger.count(if has_fault { "recovered beside a fault" } else { "recovered" });
        match &failed[..] {
            [old, new] if old.len() > new.len() && !self.is_at_drift_limit() => Err(format!(
                "{} calls of its old process fail, and {} of a new one: {}",
                old.len(),
                new.len(),
                old[0].error
            )),
            _ => Ok(()),
        }
    }

    /// Whether a node's clock gains almost the whole drift allowance on the client's. Any process
    /// then ignores that node for a while after an imprecise reading.
    fn is_at_drift_limit(&self) -> bool {
        let setting = &self.world.setting;
        let client = &setting.clients[self.client];
        let share = |&rate: &i32| f64::from(rate - client.rate_ppm) / 1e6 / client.drift_factor;

        setting.node_rates.iter().any(|rate| share(rate) > 0.9)
    }

    /// Repeats an attempt until it succeeds. Returns its last error at the deadline.
    async fn retry<T>(
        &self,
        deadline: Instant,
        attempt: impl AsyncFn() -> Result<T, String>,
    ) -> Result<T, String> {
        loop {
            let result = attempt().await;
            let now = self.world.sim.now();
            if result.is_err() && now > self.deadline.get() && self.world.end_undecidable_views() {
                self.deadline.set(now + self.world.recovery_bound());
            }
            if result.is_ok() || now > deadline.max(self.deadline.get()) || !self.is_binding() {
                return result;
            }
            self.world.sim.sleep(POLL_INTERVAL).await;
        }
    }

    async fn start(&self) -> Result<Arc<Process>, String> {
        self.retry(self.deadline.get(), async || {
            match self.world.start_once(self.client, Action::Build).await {
                Some(built) => built.map_err(|error| format!("no process starts: {error}")),
                None => Err("the start of a process hangs".to_owned()),
            }
        })
        .await
    }

    fn check_markers(&self) -> Result<(), String> {
        let healthy = self.healthy_nodes();
        let scene = &self.world.ledger.now().scene;
        match healthy.into_iter().find(|&node| !scene.serves(node, &self.list)) {
            Some(node) => Err(format!("node {node} of {} stays out: {:?}", self.list, scene.marker(node))),
            None => Ok(()),
        }
    }

    /// Requires a lock, a term, and the vote of every healthy node. Returns the calls that fail
    /// after that.
    async fn serve(&self, process: &Arc<Process>) -> Result<Vec<FailedCall>, String> {
        let (world, now) = (self.world, self.world.sim.now());
        // The workload may have left a key, and an entry in a wait queue. A new process watches a
        // distant clock as long.
        let longest_key =
            world.setting.longest_ttl + world.setting.longest_step() + world.setting.longest_delay();
        let free_at = now + longest_key + QueuePlace::MAX_LIFETIME;
        let deadline = self.deadline.get().max(free_at + TURNS);
        let left = || deadline.saturating_since(world.sim.now());
        process.lock_once(left()).await.map_err(|error| format!("gets no lock: {error}"))?;
        process.lead_once(left()).await.map_err(|error| format!("wins no election: {error}"))?;
        self.retry(deadline, async || self.check_votes(process).await).await?;
        Ok(process.offer_usual_traffic().await)
    }

    async fn check_votes(&self, process: &Process) -> Result<(), String> {
        let (obstacles, healthy) = (process.obstacles().await, self.healthy_nodes());
        let server = |address: usize| self.world.resolver.resolve(address).node;
        // An operator may have given a server two addresses. Both are reported then.
        let aliased = self.world.ledger.now().scene.alias.map(|(address, _)| server(address));
        let must_vote =
            |&&address: &&usize| healthy.contains(&server(address)) && Some(server(address)) != aliased;
        let voters: Vec<_> =
            self.list.addresses.iter().filter(must_vote).map(|&address| name_of(address)).collect();
        match obstacles.iter().find(|obstacle| voters.iter().any(|voter| **voter == *obstacle.node)) {
            Some(obstacle) => Err(format!("lacks a vote: {obstacle}")),
            None => Ok(()),
        }
    }
}

impl Scene {
    /// Whether an operator has given a server of the list two addresses, has set it to evict keys,
    /// or has closed it to that list. No process starts then.
    fn prevents_start(&self, list: &List) -> bool {
        self.alias.is_some()
            || self
                .resolver
                .nodes_of(list)
                .into_iter()
                .any(|node| self.evicts(node) || self.refuses(node, list))
    }

    /// The servers of a list that must vote without an operator. These errors of operators excuse
    /// the others:
    ///
    /// | error | excuses |
    /// |---|---|
    /// | A list was edited by hand | all nodes of that list |
    /// | An address leads to another member | that address |
    /// | A server is set to evict keys, or `redlock wait` or a failed `redlock init` has made it a fleet of its own | that server |
    /// | `redlock nodes` was not run to its end on every node, or a client was not given the new list | the nodes that belong to another set, or that a replaced list would have to admit |
    fn healthy_members(&self, client: usize, list: &List) -> Vec<usize> {
        let mut members = self.resolver.nodes_of(list);
        // The clients of a replaced list must not admit any node.
        let is_replaced = members.iter().any(|&node| self.refuses(node, list));
        let is_in_other_set = |node| {
            let is_other =
                self.marker(node).is_some_and(|marker| !marker.node_set.serves(list.number as u64));
            !self.sets.proposed.is_empty() && (is_other || (is_replaced && !self.serves(node, list)))
        };
        let is_excused = |node| {
            !self.sets.is_issued(list)
                || self.has_evicted(node, self.now.saturating_sub(RECOVERY))
                || self.is_astray(node)
                || self.is_left_by_init(node)
                || is_in_other_set(node)
        };
        members.retain(|&node| !self.faulty[client].contains(&node) && !is_excused(node));
        members
    }
}
