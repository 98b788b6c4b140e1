//! Starts and stops the processes of a client.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join};
use redlock::env::Env;
use redlock::node::{MemoryStatus, Node};
use redlock::{BuildError, LockGroups, Locks, LocksBuilder, ShutdownReport};

use super::Feature;
use super::caller::Caller;
use crate::simulation::address::Address;
use crate::simulation::call::{Action, CallResult};
use crate::simulation::scene::{Phase, Role};
use crate::simulation::setting::{Lifetime, Profile};
use crate::simulation::spy::{Group, Spy};
use crate::simulation::watched::Watched;
use crate::simulation::world::World;

/// Far more attempts than any fault can make a client need.
const MAX_STARTS: usize = 2_000;
/// A lost request never fails in the simulation, so this limit stands in for the timeouts of a
/// backend.
pub(super) const START_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A running program of a client.
pub(crate) struct Process {
    pub(super) world: Arc<World>,
    pub(super) id: usize,
    pub(super) client: usize,
    pub(super) locks: Locks,
    /// Contains `locks` as the group that every name belongs to.
    pub(super) groups: LockGroups,
}

impl World {
    /// Starts a process, with as many attempts as it takes.
    pub(super) async fn start(self: &Arc<Self>, client: usize) -> Arc<Process> {
        for _ in 0..MAX_STARTS {
            if let Some(process) = self.try_start(client, Action::Build).await {
                return process;
            }
            self.rest(client, Duration::from_millis(100)).await;
        }
        panic!("client {client} cannot start, and nothing changes any more");
    }

    /// Starts a process with [`Action::Build`] or [`Action::Init`].
    pub(crate) async fn try_start(self: &Arc<Self>, client: usize, action: Action) -> Option<Arc<Process>> {
        match self.start_once(client, action).await? {
            Ok(process) => Some(process),
            Err(BuildError::NodeSetChanged { .. }) => {
                self.reconfigure(client);
                None
            }
            Err(_) => None,
        }
    }

    /// Returns `None` if the start times out.
    pub(crate) async fn start_once(
        self: &Arc<Self>,
        client: usize,
        action: Action,
    ) -> Option<Result<Arc<Process>, BuildError>> {
        let id = self.spawn(client, Role::Member).await;
        let caller = self.begin(id, action.clone());
        let built = self.within(client, START_TIMEOUT, Box::pin(self.build(id, client, &action))).await?;
        caller.end(&result_of(&built));
        Some(
            built.map(|(locks, groups)| {
                Arc::new(Process { world: Arc::clone(self), id, client, locks, groups })
            }),
        )
    }

    /// Adds a process, and returns its number.
    pub(super) async fn spawn(&self, client: usize, role: Role) -> usize {
        while self.sim.now() < self.ledger.now().scene.fleets.next_start {
            self.rest(client, Duration::from_millis(50)).await;
        }
        let has_faults = !self.is_calm() && !self.first_processes().is_empty();
        if has_faults && self.sometimes(Feature::LateNodes, 2) {
            let nodes = self.resolver.nodes_of(&self.list_of(client)).into_iter();
            nodes.filter(|_| self.below(3) == 0).for_each(|node| self.delay_probe(client, node));
        }
        self.flush_returned_nodes();
        self.ledger.now().scene.spawn(client, role)
    }

    async fn build(
        &self,
        id: usize,
        client: usize,
        action: &Action,
    ) -> Result<(Locks, LockGroups), BuildError> {
        let groups = |groups: &[(&str, &Locks)]| {
            let groups = groups.iter().map(|&(name, locks)| (name, locks.clone()));
            LockGroups::new(groups).expect("distinct groups")
        };
        let main = self.builder(id, client, Group::Main);
        // The other processes have finished the change of groups already.
        if *action == Action::Init || !self.sometimes(Feature::Groups, 2) {
            let main = if *action == Action::Init { main.init().await } else { main.build().await }?;
            return Ok((main.clone(), groups(&[("main", &main)])));
        }
        self.ledger.now().scene.processes[id].has_old_group = true;
        let (main, old) = try_join(main.build(), self.builder(id, client, Group::Old).build()).await?;
        let (before, after) = (groups(&[(self.setting.old_group, &old)]), groups(&[("main", &main)]));
        Ok((main, LockGroups::changing(&before, &after).expect("a valid change")))
    }

    /// Starts a process with another `max_ttl` than the fleet's, and ends it.
    pub(super) async fn start_misconfigured(&self, client: usize) {
        // Such a process does most harm on a node that no other client has marked yet.
        let is_unmarked = |node: &Arc<Watched>| matches!(node.memory_status(), MemoryStatus::Unmarked(_));
        let limit = self.sim.now() + Duration::from_secs(1);
        while !self.setting.nodes_keep && self.sim.now() < limit && !self.nodes.iter().any(is_unmarked) {
            self.rest(client, Duration::from_millis(5)).await;
        }
        let id = self.spawn(client, Role::Misconfigured).await;
        let max_ttl = self.setting.longest_ttl * self.dice().one_of(&[1, 4]) / 2;
        let build = self.builder(id, client, Group::Main).max_ttl(max_ttl).build();
        let caller = self.begin(id, Action::Build);
        if let Some(built) = self.within(client, START_TIMEOUT, Box::pin(build)).await {
            caller.end(&result_of(&built));
        }
    }

    pub(super) fn builder(&self, process: usize, client: usize, group: Group) -> LocksBuilder {
        let (env, profile) = (&self.clients[client].env, &self.setting.clients[client]);
        let mut builder = Locks::builder()
            .env(Arc::clone(env) as Arc<dyn Env>)
            .protections(self.protections)
            .ttl(profile.usual_ttl)
            .max_ttl(self.setting.longest_ttl)
            .drift_factor(profile.drift_factor)
            .handoff(profile.handoff)
            .fencing(profile.fencing)
            .wait_queue(profile.wait_queue)
            .acquire_interval(profile.acquire_interval);
        builder = profile.node_timeout.into_iter().fold(builder, LocksBuilder::node_timeout);
        builder = profile.max_rounds.into_iter().fold(builder, LocksBuilder::max_rounds);
        if profile.lifetime == Lifetime::Service {
            builder = builder.start_without_quorum();
        }
        let list = self.ledger.now().scene.list_of(process).clone();
        for number in list.addresses {
            let address = Address::new(number, &self.resolver, env, &self.clients[client].ways);
            let spy = Spy::new(address, Some(process), group, self);
            self.add_spy(&spy);
            builder = if self.setting.has(Feature::Deductions) {
                self.add_deducting_node(builder, spy, client, number)
            } else {
                builder.node(spy)
            };
        }
        builder.node_set(list.number as u64)
    }
}

fn result_of<T>(built: &Result<T, BuildError>) -> CallResult {
    match built {
        Ok(_) => CallResult::Ok,
        Err(
            error @ (BuildError::NoQuorum { .. }
            | BuildError::InitIncomplete { .. }
            | BuildError::LocksHeld { .. }),
        ) => CallResult::Unavailable(error.to_string()),
        Err(error) => CallResult::Rejected(error.to_string()),
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.world.ledger.now().scene.processes[self.id].is_dropped = true;
        let throttled = redlock::testing::throttled_rounds(&self.locks);
        (0..throttled).for_each(|_| self.world.ledger.count("a round waits for room"));
    }
}

impl Process {
    pub(super) fn profile(&self) -> &Profile {
        &self.world.setting.clients[self.client]
    }

    pub(crate) fn begin(&self, action: Action) -> Caller<'_> {
        self.world.begin(self.id, action)
    }

    pub(super) fn rest(&self, time: Duration) -> BoxFuture<'static, ()> {
        self.world.rest(self.client, time)
    }

    pub(super) async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        self.world.within(self.client, limit, future).await
    }

    pub(crate) fn must_restart(&self) -> bool {
        let scene = &self.world.ledger.now().scene;
        let state = &scene.processes[self.id];
        state.list != scene.sets.configured[self.client] || state.phase != Phase::Running
    }

    pub(crate) async fn shut_down(&self, timeout: Duration) -> ShutdownReport {
        let caller = self.begin(Action::Shutdown(timeout));
        let report = self.groups.shutdown(timeout).await;
        caller.end(&CallResult::Report(report));
        report
    }

    /// Shuts down, if possible while a request of another task is in flight.
    pub(super) async fn shut_down_while_busy(&self) {
        let last_request = || self.world.ledger.now().scene.processes[self.id].last_request;
        let before = last_request();
        for _ in 0..100 {
            self.rest(self.world.millis(4)).await;
            if last_request() != before {
                break;
            }
        }
        if !self.world.is_calm() && self.world.side_dice().coin() {
            self.world.disconnect(self.id);
        }
        self.shut_down(Duration::from_millis(self.world.dice().one_of(&[0, 20, 2_000, 2_000]))).await;
    }
}
