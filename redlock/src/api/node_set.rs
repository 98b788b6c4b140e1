//! Changes the node set by one node while locks are held (docs/protocol.md, "Changing the node set").

mod admission;
mod error;
mod plan;
mod view;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::api::builder::LocksBuilder;
use crate::engine::driver::Driver;
use crate::engine::period::{self, PeriodError};
use crate::env::random_number;
use crate::id::{Incarnation, MemoryStatus, NodeSetConfig, Stage};
use crate::node::{Mark, MarkRequest, Node};
use crate::protocol::Quorum;
use crate::protocol::safety::membership::RosterCopy;

use admission::Quarantines;
pub use error::NodeSetError;
use view::View;

/// How long a node may take to answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// The node to add or remove, given by its address ([`Node::address`]) or by a URL. A node that is not in the
/// list needs a URL. Missing credentials are taken from the first node.
#[derive(Clone)]
#[non_exhaustive]
pub enum NodeChange {
    /// Adds a node.
    Add(String),
    /// Removes a node. It may be dead: a node that cannot be reached is assumed to be gone for good. If it
    /// comes back with its data, clients with the old list could form a quorum with it again.
    Remove(String),
}

/// How far a change of the node set has come, according to the markers of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// Nothing has been changed yet. Continue with [`open`](NodeSetChange::open).
    NotBegun,
    /// Too few nodes serve clients of the new set. Call [`open`](NodeSetChange::open) again.
    Opening,
    /// Clients of both sets work. Restart them with the new list one by one, then call [`finish`](NodeSetChange::finish).
    Open,
    /// Clients of the old set are being shut out. Call [`finish`](NodeSetChange::finish) again to continue.
    Closing,
    /// The new set is in force, and may be changed again.
    Done,
}

/// Which node belongs to only one of the two sets.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Members {
    /// This node belongs only to the new set.
    Joins(usize),
    /// This node belongs only to the old set.
    Leaves(usize),
}

/// The old and the new set of one change.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    /// The number of the new set.
    pub(crate) number: u64,
    pub(crate) members: Members,
    pub(crate) before: Quorum,
    pub(crate) after: Quorum,
    /// The longest TTL, in whole milliseconds.
    pub(crate) max_ttl: Duration,
}

impl Plan {
    fn is_old(&self, node: usize) -> bool {
        !matches!(self.members, Members::Joins(one) if one == node)
    }

    fn is_new(&self, node: usize) -> bool {
        !matches!(self.members, Members::Leaves(one) if one == node)
    }

    fn charter(&self, fleet: u64, stage: Stage) -> NodeSetConfig {
        let (nodes, quorum) = size(self.after);
        NodeSetConfig::new(fleet, self.number, nodes, quorum, self.max_ttl).at(stage)
    }

    fn open(&self) -> Stage {
        let (nodes, quorum) = size(self.before);
        Stage::Open { nodes, quorum }
    }
}

fn size(quorum: Quorum) -> (u32, u32) {
    let number = |count| u32::try_from(count).unwrap_or(u32::MAX);
    (number(quorum.nodes()), number(quorum.size()))
}

/// A change of the node set by one node while locks are held. From [`LocksBuilder::change_nodes`].
///
/// 1. [`open`](NodeSetChange::open): from now on the nodes serve clients of the new set **beside** those of
///    the old one. This is safe because majorities of two sets that differ by one node always intersect.
/// 2. Restart the clients one by one, with the new list and number. A client keeps its locks until it is
///    restarted.
/// 3. [`finish`](NodeSetChange::finish): clients of the old set are refused for good, and cannot renew
///    either. Once everything that they were granted has ended, the new set is in force, and may be changed
///    again.
/// 4. [`copy_periods`](NodeSetChange::copy_periods), if you use [`once_per`](crate::Lock::once_per).
///
/// All state is on the nodes. So after an interruption anybody can check the
/// [`progress`](NodeSetChange::progress) and continue, from any machine. Every call can be repeated. The nodes
/// store the new list, and refuse any other change until this one is finished or
/// [abandoned](NodeSetChange::abandon).
pub struct NodeSetChange {
    driver: Arc<Driver>,
    plan: Plan,
    wait: Duration,
    has_old_list: bool,
    after: LocksBuilder,
    /// Nodes that will never come back with their data.
    gone: Vec<usize>,
}

impl NodeSetChange {
    pub(crate) fn new(
        driver: Arc<Driver>,
        plan: Plan,
        wait: Duration,
        has_old_list: bool,
        after: LocksBuilder,
    ) -> Self {
        let gone = Vec::new();
        Self { driver, plan, wait, has_old_list, after, gone }
    }

    /// States that a node, given by its [address](Node::address), is gone for good and will never come back
    /// with its data. Without this, [`finish`](NodeSetChange::finish) needs every node of the old set except
    /// the one that is removed.
    ///
    /// # Errors
    /// [`NodeSetError::NotIn`] if no node has this address.
    pub fn without(mut self, address: &str) -> Result<Self, NodeSetError> {
        let place = self.nodes().iter().position(|node| node.address() == address);
        self.gone.push(place.ok_or_else(|| NodeSetError::NotIn { node: address.to_owned() })?);
        Ok(self)
    }

    /// The number of the new set.
    pub fn number(&self) -> u64 {
        self.plan.number
    }

    /// Whether the builder had the list from before the change.
    pub fn was_given_the_old_list(&self) -> bool {
        self.has_old_list
    }

    /// The nodes of both sets.
    pub fn nodes(&self) -> &[Arc<dyn Node>] {
        self.driver.nodes()
    }

    /// The nodes of the new set.
    pub fn new_nodes(&self) -> impl Iterator<Item = &Arc<dyn Node>> {
        self.nodes().iter().enumerate().filter(|(node, _)| self.plan.is_new(*node)).map(|(_, node)| node)
    }

    /// The configuration for clients after the change. Use it to begin the next change.
    pub fn after(&self) -> LocksBuilder {
        self.after.clone()
    }

    /// How long [`finish`](NodeSetChange::finish) waits at least: the longest TTL plus its allowance for
    /// drift.
    pub fn wait(&self) -> Duration {
        self.wait
    }

    /// How far the change has come. Changes nothing. Cancel safe.
    ///
    /// # Errors
    /// [`NodeSetError`] if the nodes are in a state that does not belong to this change.
    pub async fn progress(&self) -> Result<Progress, NodeSetError> {
        self.progress_of(&self.look().await?)
    }

    fn progress_of(&self, view: &View<'_>) -> Result<Progress, NodeSetError> {
        self.validate_addresses(view)?;
        let progress = view.progress()?;
        self.validate_lists(view, progress)?;
        Ok(progress)
    }

    /// Looks at the nodes until two looks agree, because the known marker of a node may be outdated. Nodes
    /// that keep changing count as unknown.
    async fn look(&self) -> Result<View<'_>, NodeSetError> {
        let mut tries = 0;
        loop {
            let (view, is_fresh) = self.look_once().await;
            if is_fresh || tries == 20 {
                view.check(self.nodes())?;
                return Ok(view);
            }
            tries += 1;
            let env = &self.driver.env;
            env.sleep_until(env.now().saturating_add(Duration::from_millis(50))).await;
        }
    }

    async fn look_once(&self) -> (View<'_>, bool) {
        let before: Vec<MemoryStatus> = self.nodes().iter().map(|node| node.standing()).collect();
        let answers = self.driver.survey(0..self.nodes().len(), PATIENCE).await;
        let mut view = View::new(&self.plan, self.nodes());
        let mut is_fresh = true;
        for (node, answer) in answers {
            if let Ok(identity) = &answer {
                view.rosters[node] = RosterCopy::of(identity.roster.as_deref());
                view.instances[node].clone_from(&identity.instance);
            }
            match answer {
                // The ceiling is valid only if the marker has not changed meanwhile.
                Ok(identity)
                    if before[node] == view.standings[node]
                        && (identity.ceiling.is_some()
                            || !matches!(view.standings[node], MemoryStatus::Marked(_))) =>
                {
                    view.ceilings[node] = identity.ceiling;
                }
                Ok(_) => {
                    view.standings[node] = MemoryStatus::Unknown;
                    is_fresh = false;
                }
                Err(error) => {
                    view.standings[node] = MemoryStatus::Unknown;
                    view.failed.push(error);
                }
            }
        }
        (view, is_fresh)
    }

    /// Opens the nodes to clients of the new set, beside those of the old one. A node that is added begins
    /// its quarantine. Nodes that cannot be reached are skipped if the others are a quorum of the new set;
    /// [`finish`](NodeSetChange::finish) handles them later.
    ///
    /// If the new set has no quorum without the added node, that node is opened first. The others follow when
    /// its quarantine is over; [`time_to_open`](NodeSetChange::time_to_open) says how long this takes.
    ///
    /// Idempotent. Not cancel safe: after a dropped future some nodes may be open and others not. Locks stay
    /// safe in this state.
    ///
    /// # Errors
    /// [`NodeSetError`]. Nodes that were opened stay open.
    pub async fn open(&self) -> Result<(), NodeSetError> {
        let mut view = self.look().await?;
        if matches!(self.progress_of(&view)?, Progress::Closing | Progress::Done) {
            return Ok(());
        }
        let fleet = view.fleet()?;
        if let Members::Joins(node) = self.plan.members {
            view.can_join(node, self.nodes())?;
            if view.needs(node) {
                self.store_plan(&view).await?;
                // The plan can still be abandoned, because no client has its list.
                if self.store_old_list(&view, node).await? {
                    self.write_charter(&view, node, self.plan.charter(fleet, self.plan.open()), 0).await;
                }
                self.admit_joining(node).await?;
                view = self.look().await?;
                self.progress_of(&view)?;
            }
        }
        self.store_plan(&view).await?;
        self.write_stage(&view, fleet, self.plan.open(), 0).await?;
        let view = self.look().await?;
        match self.progress_of(&view)? {
            Progress::NotBegun | Progress::Opening => {
                Err(view.too_few(self.plan.after.size(), view.opened()))
            }
            _ => Ok(()),
        }
    }

    /// Shuts out the clients of the old set, waits until everything that they were granted has ended, and
    /// puts the new set in force. This takes slightly longer than [`wait`](NodeSetChange::wait), and more if
    /// nodes lose their data meanwhile.
    ///
    /// Clients that were not restarted acquire nothing any more, and lose their locks at the end of their
    /// validity.
    ///
    /// Every node of the old set must be reached once, so that it refuses those clients. Exceptions are the
    /// node that is removed, and nodes that are [gone for good](NodeSetChange::without).
    ///
    /// Idempotent. Not cancel safe: a dropped future may leave the change half-done. A repeated call waits
    /// for the full time again.
    ///
    /// # Errors
    /// [`NodeSetError`]. Completed steps stay completed.
    pub async fn finish(&self) -> Result<(), NodeSetError> {
        let mut quarantines = Quarantines::default();
        loop {
            let view = self.look().await?;
            quarantines.watch(&view, self.driver.env.now());
            match self.progress_of(&view)? {
                Progress::NotBegun | Progress::Opening => return Err(NodeSetError::NotOpen),
                Progress::Open | Progress::Closing | Progress::Done => {}
            }
            let is_done = view.progress()? == Progress::Done;
            if !is_done {
                // Check before anybody is shut out.
                self.check_all_are_there(&view)?;
            }
            let fleet = view.fleet()?;
            let (stage, floor) = match is_done {
                // The change is complete. Only nodes that were unreachable still need the new marker.
                true => (Stage::Settled, view.ceiling()),
                false => (Stage::Closed, 0),
            };
            self.write_stage(&view, fleet, stage, floor).await?;
            if is_done {
                return Ok(());
            }
            let view = self.look().await?;
            quarantines.watch(&view, self.driver.env.now());
            let closed = view.closed();
            let needed = self.plan.before.blocking();
            if closed.len() < needed {
                return Err(view.too_few(needed, closed.len()));
            }
            self.check_all_are_there(&view)?;
            let was_open = view.serves_the_old_set();
            if self.driver.protections.node_set_wait() {
                let env = &self.driver.env;
                env.sleep_until(env.now().saturating_add(self.wait)).await;
            }
            let view = self.look().await?;
            let still = view.closed();
            let kept = |(node, memory): &(&usize, &Incarnation)| still.get(*node) == Some(*memory);
            let is_reopened =
                self.driver.protections.node_set_closed() && (was_open || view.serves_the_old_set());
            if closed.iter().filter(kept).count() < needed || is_reopened {
                // Too many nodes have lost their data meanwhile, or a node serves the old set again.
                continue;
            }
            // Every quorum of either set has a node among these, so their ceilings cover all tokens. If all
            // nodes answer and too many have forgotten, nobody knows more than they do.
            let remembering = view.remembering();
            if remembering < self.plan.after.size() && view.has_unknown_new_nodes() {
                return Err(view.too_few(self.plan.after.size(), remembering));
            }
            let floor = if self.driver.protections.node_set_floor() { view.ceiling() } else { 0 };
            self.write_stage(&view, fleet, Stage::Settled, floor).await?;
            return self.admit_enough(quarantines).await;
        }
    }

    /// Copies the records of [`once_per`](crate::Lock::once_per) to every node that replies, and returns the
    /// number of running periods. Without this, several changes can remove all nodes that have a record, and
    /// its job runs again. Call it after [`finish`](NodeSetChange::finish), while a removed node is still up.
    /// It covers all prefixes that share the nodes.
    ///
    /// Idempotent and cancel safe.
    ///
    /// # Errors
    /// [`PeriodError`] if too few nodes reply, or if they cannot list the records. Redis needs the permission
    /// `+scan`, and memcached cannot list. Then let each job make one attempt, which copies its own record.
    pub async fn copy_periods(&self) -> Result<usize, PeriodError> {
        period::copy_all(&self.driver, |node| self.plan.is_old(node), self.plan.before, PATIENCE).await
    }

    /// Fails if an unreachable node would serve clients of the old set again when it comes back.
    fn check_all_are_there(&self, view: &View<'_>) -> Result<(), NodeSetError> {
        let away = view.unreachable_old_nodes(&self.gone);
        if away.is_empty() || !self.driver.protections.node_set_closed() {
            return Ok(());
        }
        let nodes = away.into_iter().map(|node| self.nodes()[node].address().to_owned()).collect();
        Err(NodeSetError::StillServing { nodes, number: self.plan.number.saturating_sub(1) })
    }

    /// Writes the new list and this stage to every node that can be reached, one after the other, so that clients
    /// always find a quorum of the other nodes.
    async fn write_stage(
        &self,
        view: &View<'_>,
        fleet: u64,
        stage: Stage,
        floor: u64,
    ) -> Result<(), NodeSetError> {
        let charter = self.plan.charter(fleet, stage);
        for node in 0..self.nodes().len() {
            if self.store_list(view, node).await? {
                self.write_charter(view, node, charter, floor).await;
            }
        }
        Ok(())
    }

    /// Writes this configuration to one node, if it needs it.
    async fn write_charter(&self, view: &View<'_>, node: usize, charter: NodeSetConfig, floor: u64) {
        let mark = match view.step(node, charter) {
            None => return,
            Some(view::Step::Advance) => Mark::Raise { floor },
            Some(view::Step::Anew) => {
                let incarnation = Incarnation::new(random_number(&*self.driver.env));
                Mark::Quarantine { incarnation, lasts: self.wait }
            }
        };
        self.mark(node, MarkRequest::new(charter, mark)).await;
    }

    async fn mark(&self, node: usize, request: MarkRequest) {
        let failed = self.driver.mark([(node, request)], PATIENCE).await;
        failed.iter().for_each(crate::telemetry::events::marker_not_changed);
    }
}

/// Nodes, each with the incarnation of its memory.
type Memories = BTreeMap<usize, Incarnation>;

impl fmt::Debug for NodeSetChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSetChange")
            .field("nodes", &self.nodes())
            .field("plan", &self.plan)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for NodeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A URL may contain a password.
        f.write_str(match self {
            Self::Add(_) => "Add",
            Self::Remove(_) => "Remove",
        })
    }
}
