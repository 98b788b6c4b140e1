//! Carries out a change of the node set, by the rules of
//! `protocol::safety::membership::{change, plan}`.
//!
//! An operator runs it with a `Driver` for the nodes of both sets, and without a `Locks`. It writes
//! markers and rosters through `fleet`, copies records through `period`, and finds long keys
//! through `query`. It does not touch any lease.
//!
//! Each node's marker goes through three stages. While it is *open*, the node serves clients of
//! both sets. Once it is *closed*, the node refuses clients of the old set. It becomes *settled*
//! after all locks of the old set have ended.

mod admission;
mod diagnosis;
mod lists;
mod status;

use std::sync::Arc;
use std::time::Duration;

use crate::engine::fleet::Driver;
use crate::engine::fleet::monitor::new_incarnation;
use crate::engine::period::{self, PeriodError};
use crate::engine::query::inspect::LongKeys;
use crate::env::wall_offset;
use crate::id::{MarkRequest, MemoryStatus, Stage};
use crate::node::NodeError;
use crate::protocol::safety::long_keys::time_without_quorum;
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::membership::change::{Plan, Quarantines, Role, SeenNode, View};
use crate::protocol::safety::membership::plan::Proposal;
use crate::protocol::safety::restart::RestartGuard;
use crate::protocol::{Progress, Refusal};
use crate::telemetry::events;

/// The pause before nodes are probed again.
const PAUSE: Duration = Duration::from_millis(50);
/// How often an inspection is repeated while markers keep changing.
const MAX_REPEATS: usize = 20;

/// A change of the node set. Its driver has the nodes of both the old and the new set.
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

    /// Copies the period records to the nodes of the new set, and returns the number of running
    /// periods.
    pub(crate) async fn copy_periods(&self) -> Result<usize, PeriodError> {
        let Self { driver, plan, gone, .. } = self;
        // The old set's nodes are read. Every node of the new set must store the records, unless it
        // is gone for good.
        let required: Vec<_> = (0..driver.nodes().len())
            .filter(|node| plan.role(*node) != Role::Leaves && !gone.contains(node))
            .collect();
        let timeout = driver.admin_timeout();

        let copied =
            period::copy_all(driver, |node| plan.role(node) != Role::Joins, plan.before, &required, timeout)
                .await;
        if copied.is_ok() {
            return copied;
        }

        let (node, role) = plan.changed;
        let removes_dead_node =
            role == Role::Leaves && driver.nodes()[node].memory_status() == MemoryStatus::Unknown;
        if !removes_dead_node {
            return copied;
        }

        // The node being removed is unreachable, so try again without it. That is safe because a
        // majority of the remaining nodes overlaps every quorum of the old set. For example, when
        // going from 4 nodes to 3, each record was written to at least 2 of the remaining 3, so
        // reading any 2 finds it.
        let others = self.driver_without(node);
        let required: Vec<_> =
            required.iter().map(|&other| if other > node { other - 1 } else { other }).collect();
        period::copy_all(&others, |_| true, plan.before, &required, timeout).await
    }

    /// A driver for all nodes except `removed`, with the new set's quorum. The nodes after
    /// `removed` move down by one index.
    fn driver_without(&self, removed: usize) -> Arc<Driver> {
        let driver = &self.driver;
        let mut nodes = driver.nodes().to_vec();
        nodes.remove(removed);

        let env = Arc::clone(&driver.env);
        let quorum = self.plan.new.quorum;
        Driver::new(env, nodes, quorum, driver.drift, driver.node_timeout, driver.protections, None)
    }
}

/// The state of one operation on a change, such as `open` or `finish`.
pub(crate) struct Call<'a> {
    change: &'a Change,
    /// The node errors since the latest inspection began, which are used to explain a refusal.
    pub(crate) failed: Vec<NodeError>,
}

impl<'a> Call<'a> {
    /// Opens the nodes to clients of the new set.
    /// Does nothing if the change is past that stage, so that an operator can repeat the command.
    pub(crate) async fn open(&mut self) -> Result<(), Refusal> {
        let plan = &self.change.plan;
        let mut view = self.inspect().await?;
        if matches!(self.progress_of(&view)?, Progress::Closing | Progress::Done) {
            return Ok(());
        }

        // If the new set needs the added node for a quorum, wait out that node's quarantine before
        // opening the others.
        view.validate_joining()?;
        if admission::needs_joining(&view) {
            self.open_joining(&view).await?;

            // The nodes may have changed during that wait, so the change is validated again.
            view = self.inspect().await?;
            self.progress_of(&view)?;
        }

        // Store the plan before writing the markers. It reserves the new set's number, so that a
        // concurrent change cannot use that number for a different list of nodes.
        self.store_plan(&view).await?;
        self.write_stage(&view, plan.open(), 0).await?;

        // Read the markers back to see whether enough nodes are open, because some writes may have
        // failed.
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
        // We time each node's quarantine from when we first see it. Start tracking quarantines now,
        // so that they run during the wait for the old set's locks rather than after it.
        let mut quarantines = Quarantines::default();
        let mut earlier = None;
        loop {
            let view = self.inspect().await?;
            quarantines.observe(&view, env.now());
            match self.progress_of(&view)? {
                Progress::NotBegun | Progress::Opening => return Err(Refusal::NotOpen),
                // The change is already done. Just update any nodes that were unreachable at the
                // time.
                Progress::Done => return self.write_stage(&view, Stage::Settled, view.counter_bound()).await,
                // Check that the required nodes are reachable now, before any client is shut out.
                Progress::Open | Progress::Closing => view.validate_presence()?,
            }

            // Close the nodes to clients of the old set, and then wait until those clients' locks
            // have expired.
            self.write_stage(&view, Stage::Closed, 0).await?;
            let view = self.inspect().await?;
            quarantines.observe(&view, env.now());

            // Search before the wait begins, so that it outlasts every key that is not found.
            let mut long_keys = self.find_long_keys().await?;
            let closure = view.closure(env.now())?;
            if let Some(earlier) = &earlier {
                closure.validate_after(earlier)?;
            }
            env.sleep_until(closure.ends).await;

            // The wait covers only validities. The next change could drop a longer key, unless a
            // quorum of the new set has it.
            let quorum = self.change.plan.new.quorum;
            let rule = |owner, contents: &[_]| time_without_quorum(owner, contents, quorum);
            long_keys.read_again().await;
            if let Some((name, remaining)) = long_keys.longest(rule) {
                return Err(Refusal::LongKey { name, remaining });
            }

            // Settle the new set, with a floor that keeps its fencing tokens above those of the old
            // set. There is no such floor if, during the wait, too many closed nodes lost their
            // data or a node served the old set. The loop then closes the nodes and waits again.
            let view = self.inspect().await?;
            if let Some(floor) = view.floor_after(&closure)? {
                self.write_stage(&view, Stage::Settled, floor).await?;
                return self.admit_quorum(quarantines).await;
            }
            earlier = Some(closure);
        }
    }

    /// Returns how far the change has come. Fails if the operator's addresses, or the old or new
    /// list of nodes, conflict with what the nodes have stored.
    fn progress_of(&self, view: &View<'_>) -> Result<Progress, Refusal> {
        view.validate_servers()?;
        let proposal = Proposal::new(view)?;
        let progress = view.progress().map_err(|refusal| diagnosis::likely_cause(view, refusal));
        let lists = proposal.validate();

        // Report a mistyped address first, because it can cause the other refusals. If the
        // operator's list already looks like the result of the change, the command is either a
        // repeat or has a typo.
        let can_be_mistyped = !self.change.has_old_list && self.change.driver.protections.node_set_plan();
        if can_be_mistyped && diagnosis::is_mistyped(view, &proposal.known, progress.clone().ok(), &lists) {
            return Err(Refusal::Mistyped);
        }

        let progress = progress?;
        lists?;
        Ok(progress)
    }

    /// Finds the keys on the nodes of the new set that outlast `maxExpiration`.
    async fn find_long_keys(&mut self) -> Result<LongKeys<'a>, Refusal> {
        let Change { driver, plan, .. } = self.change;
        let nodes = (0..driver.nodes().len()).filter(|&node| plan.role(node) != Role::Leaves).collect();

        match LongKeys::find(driver, nodes, plan.new.quorum, plan.new.wanted.max_ttl).await {
            Ok(keys) => Ok(keys),
            Err(error) => {
                self.failed = error.nodes;
                Err(Refusal::TooFew { needed: error.needed, found: error.listed })
            }
        }
    }

    /// Inspects the nodes until two inspections agree, because the known marker of a node may be
    /// outdated. Nodes that keep changing count as unknown.
    async fn inspect(&mut self) -> Result<View<'a>, Refusal> {
        let Change { driver, plan, .. } = self.change;
        for _ in 0..MAX_REPEATS {
            let (nodes, is_stable) = self.inspect_once().await;
            if is_stable {
                return View::new(plan, nodes);
            }
            driver.env.sleep_until(driver.env.now().saturating_add(PAUSE)).await;
        }

        let (nodes, _) = self.inspect_once().await;
        View::new(plan, nodes)
    }

    /// Probes all nodes. Returns them in order, and whether no marker has changed meanwhile.
    async fn inspect_once(&mut self) -> (Vec<SeenNode<'a>>, bool) {
        let Change { driver, plan, gone, .. } = self.change;
        let before = driver.statuses();
        let mut nodes = Vec::new();
        let mut is_stable = true;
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
                    // Use the status and the counter bound only if the marker did not change during
                    // the probe. If a node has a marker but reports no bound, our cached copy of
                    // that marker is out of date.
                    let status = driver.nodes()[index].memory_status();
                    let is_confirmed = identity.ceiling.is_some() || status.marker().is_none();
                    if status == before[index] && is_confirmed {
                        node.status = status;
                        node.counter_bound = if self.is_far_ahead(index, status) {
                            identity.ceiling.and(Some(0))
                        } else {
                            identity.ceiling
                        };
                    } else {
                        is_stable = false;
                    }

                    node.copy = RosterCopy::of(identity.roster.as_deref());
                    node.instance = identity.instance;
                }
                Err(error) => self.failed.push(error),
            }
            nodes.push(node);
        }

        nodes.sort_by_key(|node| node.index);
        (nodes, is_stable)
    }

    /// Whether this node's time must stay out of floors, by the latest clock readings.
    fn is_far_ahead(&self, node: usize, status: MemoryStatus) -> bool {
        let Change { driver, plan, .. } = self.change;
        let Some(clock) = driver.nodes()[node].clock() else { return false };

        // The clock must be ahead of a majority of both sets together.
        let rules = RestartGuard { quorum: driver.quorum, ..plan.new };
        let settable = driver.nodes().iter().filter(|other| other.abilities().settable_clock);
        let others = settable.filter_map(|other| Some(other.clock()?.most));
        rules.is_far_ahead(status, clock.least, others, wall_offset(&*driver.env))
    }

    /// Writes the new list of nodes and `stage` to every reachable node. The nodes are updated one
    /// at a time, so that clients can still reach a quorum on the others.
    ///
    /// `floor` raises the nodes' fencing counters. Only the settled stage needs that, so the others
    /// pass 0. A node's failure is only logged. So `Ok` does not show that any marker was written.
    async fn write_stage(&self, view: &View<'_>, stage: Stage, floor: u64) -> Result<(), Refusal> {
        let proposal = Proposal::new(view)?;
        for node in &view.nodes {
            if !proposal.takes_list(node) {
                continue;
            }

            // The list precedes the marker, so that clients of the new set can check their
            // addresses against it.
            let has_list = self.store_list(node, |stored| proposal.opened(node.role, stored)).await?;
            if has_list {
                self.write_marker(view, node, stage, floor).await;
            }
        }
        Ok(())
    }

    /// Moves a node's marker to this stage, if it needs a change.
    async fn write_marker(&self, view: &View<'_>, node: &SeenNode<'_>, stage: Stage, floor: u64) {
        if let Some(request) = view.next_mark(node, stage, floor, || new_incarnation(&self.change.driver)) {
            self.mark(node.index, request).await;
        }
    }

    /// Changes a marker. A failure is only logged: the next inspection shows which markers were
    /// written.
    async fn mark(&self, node: usize, request: MarkRequest) {
        let driver = &self.change.driver;
        for error in driver.mark([(node, request)], driver.admin_timeout()).await {
            events::marker_not_changed(&error);
        }
    }
}
