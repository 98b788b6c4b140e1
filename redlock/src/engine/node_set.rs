//! Carries out a change of the node set, by the rules of `protocol::safety::membership::{change, plan}`.
//!
//! An operator runs it with a `Driver` for the nodes of both sets, and without a `Locks`. It writes markers and rosters
//! through `fleet`, and copies records through `period`. It touches no lease.

mod admission;
mod diagnosis;
mod lists;

use std::sync::Arc;
use std::time::Duration;

use crate::compact::SortFew as _;
use crate::engine::fleet::Driver;
use crate::engine::fleet::monitor::new_incarnation;
use crate::engine::period::{self, PeriodError};
use crate::id::{MarkRequest, MemoryStatus, Stage};
use crate::node::NodeError;
use crate::protocol::Progress;
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::membership::change::{Plan, Quarantines, Refusal, Role, SeenNode, View};
use crate::protocol::safety::membership::plan::Proposal;
use crate::telemetry::events;

/// The pause before nodes are probed again.
const PAUSE: Duration = Duration::from_millis(50);
/// How often an inspection is repeated while markers keep changing.
const MAX_REPEATS: usize = 20;

/// A change, with the nodes of both sets.
pub(crate) struct Change {
    pub(crate) driver: Arc<Driver>,
    pub(crate) plan: Plan,
    /// Whether the operator has given the list from before the change.
    pub(crate) has_old_list: bool,
    /// Nodes that will never come back with their data.
    pub(crate) gone: Vec<usize>,
}

impl Change {
    pub(crate) fn call(&self) -> Call<'_> {
        Call { change: self, failed: Vec::new() }
    }

    /// Copies the period records, and returns the number of running periods.
    pub(crate) async fn copy_periods(&self) -> Result<usize, PeriodError> {
        let Self { driver, plan, gone, .. } = self;
        let stays = |node: &usize| plan.role(*node) != Role::Leaves && !gone.contains(node);
        let required: Vec<_> = (0..driver.nodes().len()).filter(stays).collect();
        let copied = period::copy_all(
            driver,
            |node| plan.role(node) != Role::Joins,
            plan.before,
            &required,
            driver.admin_timeout(),
        )
        .await;
        let (node, role) = plan.changed;
        if copied.is_ok() || role != Role::Leaves || driver.nodes()[node].standing() != MemoryStatus::Unknown
        {
            return copied;
        }
        // The removed node is dead. A majority of the others meets every old quorum, even if it is none itself.
        let mut others = driver.nodes().to_vec();
        others.remove(node);
        let env = Arc::clone(&driver.env);
        let others = Driver::new(
            env,
            others,
            plan.new.quorum,
            driver.drift,
            driver.node_timeout,
            driver.protections,
            None,
        );
        let required: Vec<_> = required.iter().map(|&other| other - usize::from(other > node)).collect();
        period::copy_all(&others, |_| true, plan.before, &required, driver.admin_timeout()).await
    }
}

/// One call of an operator.
pub(crate) struct Call<'a> {
    change: &'a Change,
    /// The failures since the latest inspection began. They explain a refusal.
    pub(crate) failed: Vec<NodeError>,
}

impl<'a> Call<'a> {
    pub(crate) async fn progress(&mut self) -> Result<Progress, Refusal> {
        let view = self.inspect().await?;
        self.progress_of(&view)
    }

    /// Opens the nodes to clients of the new set.
    pub(crate) async fn open(&mut self) -> Result<(), Refusal> {
        let plan = &self.change.plan;
        let mut view = self.inspect().await?;
        if matches!(self.progress_of(&view)?, Progress::Closing | Progress::Done) {
            return Ok(());
        }
        view.validate_joining()?;
        if admission::needs_joining(&view) {
            self.open_joining(&view).await?;
            view = self.inspect().await?;
            self.progress_of(&view)?;
        }
        self.store_plan(&view).await?;
        self.write_stage(&view, plan.open(), 0).await?;
        let view = self.inspect().await?;
        match self.progress_of(&view)? {
            Progress::NotBegun | Progress::Opening => {
                Err(Refusal::TooFew { needed: plan.new.quorum.size(), found: view.opened() })
            }
            _ => Ok(()),
        }
    }

    /// Shuts out the clients of the old set, waits for their locks, and settles the new set.
    pub(crate) async fn finish(&mut self) -> Result<(), Refusal> {
        let env = &*self.change.driver.env;
        let mut quarantines = Quarantines::default();
        loop {
            let view = self.inspect().await?;
            quarantines.observe(&view, env.now());
            match self.progress_of(&view)? {
                Progress::NotBegun | Progress::Opening => return Err(Refusal::NotOpen),
                // Only nodes that were unreachable still need the new marker.
                Progress::Done => return self.write_stage(&view, Stage::Settled, view.counter_bound()).await,
                // Fail before anybody is shut out.
                Progress::Open | Progress::Closing => view.validate_presence()?,
            }
            self.write_stage(&view, Stage::Closed, 0).await?;
            let view = self.inspect().await?;
            quarantines.observe(&view, env.now());
            let closure = view.closure(env.now())?;
            env.sleep_until(closure.ends).await;
            let view = self.inspect().await?;
            if let Some(floor) = view.floor_after(&closure)? {
                self.write_stage(&view, Stage::Settled, floor).await?;
                return self.admit_quorum(quarantines).await;
            }
        }
    }

    /// Inspects the nodes until two inspections agree, because the known marker of a node may be outdated. Nodes
    /// that keep changing count as unknown.
    async fn inspect(&mut self) -> Result<View<'a>, Refusal> {
        let Change { driver, plan, .. } = self.change;
        for _ in 0..MAX_REPEATS {
            if let (nodes, true) = self.inspect_once().await {
                return View::new(plan, nodes);
            }
            driver.env.sleep_until(driver.env.now().saturating_add(PAUSE)).await;
        }
        View::new(plan, self.inspect_once().await.0)
    }

    /// Returns the nodes, and whether no marker has changed meanwhile.
    async fn inspect_once(&mut self) -> (Vec<SeenNode<'a>>, bool) {
        let Change { driver, plan, gone, .. } = self.change;
        let before: Vec<MemoryStatus> = driver.nodes().iter().map(|node| node.standing()).collect();
        let (mut nodes, mut is_fresh) = (Vec::new(), true);
        self.failed.clear();
        for (index, reply) in driver.probe_each(0..before.len(), driver.admin_timeout()).await {
            let mut node = SeenNode {
                index,
                address: driver.nodes()[index].address(),
                role: plan.role(index),
                is_given_up: gone.contains(&index),
                status: MemoryStatus::Unknown,
                counter_bound: None,
                copy: RosterCopy::Unread,
                instance: None,
            };
            match reply {
                Ok(identity) => {
                    let status = driver.nodes()[index].standing();
                    // The counter bound is valid only if the marker has not changed meanwhile.
                    if status == before[index] && (identity.ceiling.is_some() || status.marker().is_none()) {
                        (node.status, node.counter_bound) = (status, identity.ceiling);
                    } else {
                        is_fresh = false;
                    }
                    node.copy = RosterCopy::of(identity.roster.as_deref());
                    node.instance = identity.instance;
                }
                Err(error) => self.failed.push(error),
            }
            nodes.push(node);
        }
        nodes.sort_few_by_key(|node| node.index);
        (nodes, is_fresh)
    }

    /// Writes the new list and this stage to every node that can be reached, one after the other, so that clients
    /// always find a quorum of the other nodes.
    async fn write_stage(&self, view: &View<'_>, stage: Stage, floor: u64) -> Result<(), Refusal> {
        let proposal = Proposal::new(view)?;
        for node in &view.nodes {
            if proposal.takes_list(node)
                && self.store_list(node, |stored| proposal.opened(node.role, stored)).await?
            {
                self.write_marker(view, node, stage, floor).await;
            }
        }
        Ok(())
    }

    async fn write_marker(&self, view: &View<'_>, node: &SeenNode<'_>, stage: Stage, floor: u64) {
        if let Some(request) = view.next_mark(node, stage, floor, || new_incarnation(&self.change.driver)) {
            self.mark(node.index, request).await;
        }
    }

    async fn mark(&self, node: usize, request: MarkRequest) {
        self.change
            .driver
            .mark([(node, request)], self.change.driver.admin_timeout())
            .await
            .iter()
            .for_each(events::marker_not_changed);
    }
}
