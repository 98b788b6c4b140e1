//! One run of `redlock nodes`, on a machine of its own.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::future::{Either, select};
use redlock::env::Env;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::virtual_env::ClientClock;
use redlock::{Locks, LocksBuilder, NodeChange, NodeSetChange, NodeSetError};

use super::Procedure;
use crate::simulation::address::Address;
use crate::simulation::event::Event;
use crate::simulation::faults::Trouble;
use crate::simulation::sets::{Change, List, name_of};
use crate::simulation::setting::Network;
use crate::simulation::spy::{Group, Spy};
use crate::simulation::world::World;

/// Longer than any request of an operator is in flight.
const IN_FLIGHT: Duration = Duration::from_millis(10);
/// A lost request never fails in the simulation, so this limit stands in for the timeouts of a
/// backend.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Open,
    Finish,
    Abandon,
}

/// The point at which a command is interrupted.
#[derive(Debug, Clone, Copy)]
pub(super) enum Limit {
    Time(Duration),
    /// After so many writes of markers and rosters.
    Writes(u64),
}

/// The state that operators share.
#[derive(Debug, Default)]
pub(crate) struct Console(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// The running command forbids all others.
    is_exclusive: bool,
    /// A node that no operator reaches.
    hidden: Option<usize>,
}

/// The permission to run a command.
pub(crate) struct Turn<'a>(&'a Console);

impl Console {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn hide(&self, node: Option<usize>) {
        self.state().hidden = node;
    }

    fn enter(&self, is_exclusive: bool) -> Option<Turn<'_>> {
        let mut state = self.state();
        if state.is_exclusive || (is_exclusive && state.running > 0) {
            return None;
        }
        state.running += 1;
        state.is_exclusive = is_exclusive;
        Some(Turn(self))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.running -= 1;
        state.is_exclusive = false;
    }
}

impl World {
    /// The turn for `init`, if its caller can state that it changes no marker. Otherwise it would
    /// end a quarantine or undo a change while locks are held.
    pub(crate) async fn turn_for_init(&self, client: usize) -> Option<Turn<'_>> {
        let turn = self.console.enter(true)?;
        self.sim.sleep(IN_FLIGHT).await;
        let state = self.ledger.now();
        state.scene.is_settled(&state.scene.sets.configured[client]).then_some(turn)
    }

    /// Runs one step. Returns `None` if it is interrupted.
    pub(super) async fn command(
        &self,
        change: &Change,
        step: Step,
        limit: Limit,
    ) -> Option<Result<(), NodeSetError>> {
        let _turn = loop {
            match self.console.enter(step == Step::Abandon) {
                Some(turn) => break turn,
                None => self.sim.sleep(Duration::from_millis(50)).await,
            }
        };
        self.sim.sleep(IN_FLIGHT).await;
        self.ledger.tell(&Event::Commanded { change, step });
        let run = Box::pin(async {
            let command = loop {
                let prepare = self.prepare(change, self.ways(self.is_calm()));
                if let Either::Left((command, _)) =
                    select(pin!(prepare), self.sim.sleep(CONNECT_TIMEOUT)).await
                {
                    break command?;
                }
            };
            match step {
                Step::Open => command.open().await,
                Step::Finish => command.finish().await,
                Step::Abandon => {
                    if command.abandon().await? {
                        self.ledger.tell(&Event::Abandoned);
                    }
                    Ok(())
                }
            }
        });
        let result = match select(pin!(self.reach(limit)), run).await {
            Either::Left(_) => None,
            Either::Right((result, _)) => Some(result),
        };
        self.ledger.tell(&Event::Operated { change, step, result: result.as_ref() });
        self.sim.sleep(IN_FLIGHT).await;
        result
    }

    async fn reach(&self, limit: Limit) {
        let writes = || self.ledger.now().scene.writes;
        match limit {
            Limit::Time(time) => self.sim.sleep(time).await,
            Limit::Writes(count) => {
                // The reply to each write wakes the task, so this needs no waker of its own.
                let last = writes() + count;
                poll_fn(|_| if writes() >= last { Poll::Ready(()) } else { Poll::Pending }).await;
            }
        }
    }

    /// Copies the period records over connections without faults.
    pub(super) async fn copy_periods(&self, change: &Change) {
        let since = self.sim.now();
        let records = self.ledger.now().scene.period_records(&change.from);
        let Ok(command) = Box::pin(self.prepare(change, self.ways(true))).await else { return };
        if Box::pin(command.copy_periods()).await.is_ok() && self.gone_node().is_none() {
            self.ledger.tell(&Event::Copied { change, since, records: &records });
        }
    }

    /// The node that commands declare gone.
    fn gone_node(&self) -> Option<usize> {
        self.setting.dead_node.filter(|_| self.setting.has_procedure(Procedure::Gone) && !self.is_calm())
    }

    fn unreachable_node(&self) -> Option<usize> {
        self.console.state().hidden.or(self.setting.dead_node.filter(|_| !self.is_calm()))
    }

    /// The connections of a new command, by node.
    pub(super) fn ways(&self, are_good: bool) -> Vec<Arc<FaultyNode>> {
        let ms = Duration::from_millis;
        let may_be_cut = !are_good && self.setting.suffers(Trouble::Partition);
        let ways = self.nodes.iter().map(|node| {
            let way = FaultyNode::new(Arc::clone(node) as Arc<dyn Node>, self.sim.env());
            let slow = || Fault::delay(ms(0)..ms(3), ms(0)..ms(3));
            if Some(node.index) == self.unreachable_node() || (may_be_cut && self.below(6) == 0) {
                way.set(Fault::refuse());
            } else if self.setting.network == Network::Bad && !are_good {
                way.set_random([(94, slow()), (1, Fault::drop_reply()), (5, Fault::refuse())]);
            } else {
                way.set(slow());
            }
            way
        });
        ways.collect()
    }

    /// Starts the period of a job under the other prefix. No client asks for it, so only a change
    /// copies its record.
    pub(super) async fn start_rare_job(&self) {
        let builder = self.operator_builder(&self.latest_list(), Group::Old, &self.ways(true));
        let Ok(locks) = Box::pin(builder.build()).await else { return };
        let job = locks.lock("daily").once_per(Duration::from_secs(86_400));
        if let Ok(Some(guard)) = Box::pin(job.try_acquire()).await {
            guard.finish().await;
        }
        locks.shutdown(Duration::from_secs(1)).await;
    }

    pub(super) fn operator_builder(
        &self,
        list: &List,
        group: Group,
        ways: &[Arc<FaultyNode>],
    ) -> LocksBuilder {
        let offset = Duration::from_secs(self.below(100_000));
        let env = self.sim.client(ClientClock { rate_ppm: 0, offset });
        let mut builder = Locks::builder()
            .env(Arc::clone(&env) as Arc<dyn Env>)
            .protections(self.protections)
            .ttl(self.setting.longest_ttl)
            .max_ttl(self.setting.longest_ttl)
            .node_set(list.number as u64);
        for &address in &list.addresses {
            let address = Address::new(address, &self.resolver, &env, ways);
            builder = builder.node(Spy::new(address, None, group, self));
        }
        builder
    }

    async fn prepare(
        &self,
        change: &Change,
        ways: Vec<Arc<FaultyNode>>,
    ) -> Result<NodeSetChange, NodeSetError> {
        // A builder can connect only to the nodes in its list, so it gets the longer one.
        let (list, request) = match change.adds() {
            true => (change.to(), NodeChange::Add(name_of(change.address))),
            false => (change.from.clone(), NodeChange::Remove(name_of(change.address))),
        };
        let command = self.operator_builder(&list, Group::Main, &ways).change_nodes(request).await?;
        match self.gone_node().filter(|gone| list.addresses.contains(gone)) {
            Some(gone) => command.without(&name_of(gone)),
            None => Ok(command),
        }
    }
}
