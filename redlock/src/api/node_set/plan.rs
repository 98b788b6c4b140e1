//! Stores the plan and the lists of a change on the nodes, by the rules of `protocol::safety::membership::plan`.

use super::view::View;
use super::{Members, NodeSetChange, NodeSetError, PATIENCE, Progress};
use crate::engine::roster::{self, RosterError};
use crate::id::{self, MemoryStatus, Roster, Stage};
use crate::node::NodeError;
use crate::protocol::safety::membership::plan::{Conflict, OldNode, Proposal, is_decided};

impl NodeSetChange {
    /// Deletes the plan that an interrupted [`open`](NodeSetChange::open) has left for the new number, whichever
    /// change that was. Returns whether there was one. No other change may run meanwhile.
    ///
    /// Every node of the old set must reply, or be [gone for good](NodeSetChange::without). Once one of them is open,
    /// clients may have the new list. Finish that change then, and undo it with the next one.
    ///
    /// Idempotent. Not cancel safe: after a dropped future some nodes may still have the plan.
    ///
    /// # Errors
    /// [`NodeSetError::AlreadyOpen`], or [`NodeSetError::TooFew`] with the nodes that did not reply.
    pub async fn abandon(&self) -> Result<bool, NodeSetError> {
        let view = self.look().await?;
        let proposal = self.proposal(&view)?;
        let already_open = NodeSetError::AlreadyOpen { number: self.plan.number };
        if proposal.is_open(&self.old_nodes(&view)) {
            return Err(already_open);
        }
        let needed: Vec<usize> = self.old_indices().filter(|&node| !self.is_gone(&view, node)).collect();
        let found = needed.iter().filter(|&&node| view.standings[node] != MemoryStatus::Unknown).count();
        if found < needed.len() {
            return Err(view.too_few(needed.len(), found));
        }
        let has_plan = |&node: &usize| {
            let stored = view.rosters[node].roster().filter(|stored| stored.fleet == proposal.fleet);
            stored
                .and_then(|stored| stored.plan.as_ref())
                .is_some_and(|(number, _)| *number == proposal.number)
        };
        let planned: Vec<usize> = needed.iter().copied().filter(has_plan).collect();
        for (found, &node) in planned.iter().enumerate() {
            let deleted = self.update(&view, node, |stored| proposal.abandoned(stored)).await;
            if let Some(error) = deleted.map_err(|_| already_open.clone())? {
                return Err(NodeSetError::TooFew { needed: planned.len(), found, nodes: vec![error] });
            }
        }
        Ok(!planned.is_empty())
    }

    /// Fails if one server has two addresses, or if the node to be removed was never a member.
    pub(super) fn validate_addresses(&self, view: &View<'_>) -> Result<(), NodeSetError> {
        if !self.driver.protections.node_set_plan() {
            return Ok(());
        }
        let address = |node: usize| self.nodes()[node].address().to_owned();
        if let Some((first, second)) = view.duplicate() {
            return Err(NodeSetError::SameServer { first: address(first), second: address(second) });
        }
        match self.plan.members {
            Members::Leaves(node)
                if !self.has_old_list
                    && self.proposal(view)?.never_had(&self.old_nodes(view), &address(node)) =>
            {
                Err(NodeSetError::NotIn { node: address(node) })
            }
            _ => Ok(()),
        }
    }

    /// Fails unless both lists are those that the nodes know.
    pub(super) fn validate_lists(&self, view: &View<'_>, progress: Progress) -> Result<(), NodeSetError> {
        if !self.driver.protections.node_set_plan() {
            return Ok(());
        }
        let address = |node: usize| self.nodes()[node].address().to_owned();
        let (proposal, nodes) = (self.proposal(view)?, self.old_nodes(view));
        // A mistyped or repeated address looks like a change that is finished already.
        let wrong_node = match self.plan.members {
            Members::Joins(node) => NodeSetError::AlreadyIn { node: address(node) },
            Members::Leaves(node) => NodeSetError::NotIn { node: address(node) },
        };
        let was_removed_earlier =
            matches!(self.plan.members, Members::Leaves(node) if proposal.had(&nodes, &address(node)));
        let looks_finished = !self.has_old_list && progress == Progress::Done && !was_removed_earlier;
        match proposal.validate(&nodes) {
            Err(Conflict::OldList(_)) if looks_finished => Err(wrong_node),
            Err(conflict) => Err(self.error_of(conflict)),
            Ok(()) if !proposal.knows_old_set(&nodes) && self.removes_unknown_node(view) => Err(wrong_node),
            Ok(()) => Ok(()),
        }
    }

    /// Whether the list lacks the node to be removed, and no marker shows that a removal is under way or was made.
    fn removes_unknown_node(&self, view: &View<'_>) -> bool {
        let Members::Leaves(leaving) = self.plan.members else { return false };
        let is_settled = |marker: id::Marker| {
            marker.charter.epoch == self.plan.number && marker.charter.stage == Stage::Settled
        };
        !self.has_old_list
            && view.marker(leaving).is_none_or(|marker| view.fleet().ok() != Some(marker.charter.fleet))
            && view.new_nodes().filter_map(|node| view.marker(node)).all(is_settled)
    }

    /// Stores the plan on enough old nodes to exclude every other one, unless the new set is open already.
    pub(super) async fn store_plan(&self, view: &View<'_>) -> Result<(), NodeSetError> {
        let (proposal, nodes) = (self.proposal(view)?, self.old_nodes(view));
        if proposal.is_open(&nodes) || !self.driver.protections.node_set_plan() {
            return Ok(());
        }
        let is_gone = |&node: &usize| {
            self.is_gone(view, node)
                || (!self.plan.is_new(node) && view.standings[node] == MemoryStatus::Unknown)
        };
        let gone = self.old_indices().filter(is_gone).count();
        let admitted = self.old_indices().zip(&nodes).filter(|(_, old)| proposal.is_admitted(old));
        let mut admitted: Vec<(usize, &OldNode<'_>)> = admitted.collect();
        if !is_decided(self.plan.before, admitted.len(), gone) {
            return Err(view.too_few(self.plan.before.size(), admitted.len()));
        }
        // In the same order for all operators, so that one of two usually wins.
        admitted.sort_unstable_by_key(|(_, old)| old.address);
        let before = proposal.roster_before(&nodes);
        let (mut found, mut failed) = (0, view.failed.clone());
        for (node, _) in admitted {
            match self.update(view, node, |stored| proposal.planned(&before, stored)).await? {
                None => found += 1,
                Some(error) => failed.push(error),
            }
        }
        if is_decided(self.plan.before, found, gone) {
            return Ok(());
        }
        Err(NodeSetError::TooFew { needed: self.plan.before.size(), found, nodes: failed })
    }

    /// Adds the new list to the roster of a node. Returns whether its marker may follow.
    pub(super) async fn store_list(&self, view: &View<'_>, node: usize) -> Result<bool, NodeSetError> {
        let proposal = self.proposal(view)?;
        let is_old = self.plan.is_old(node);
        let is_foreign = view
            .marker(node)
            .is_some_and(|marker| marker.charter.fleet != proposal.fleet && marker.floor.is_some());
        if view.standings[node] == MemoryStatus::Unknown || (is_old && is_foreign) {
            return Ok(false);
        }
        let before = proposal.roster_before(&self.old_nodes(view));
        let open = |stored: Option<&Roster>| match proposal.opened(&before, stored) {
            Err(_) if !self.driver.protections.node_set_plan() => Ok(proposal.added_to(&before, stored)),
            roster => roster,
        };
        self.store_before_marker(view, node, open).await
    }

    /// Tells the node to be added that it is outside of the old set. Returns whether its marker may follow.
    pub(super) async fn store_old_list(&self, view: &View<'_>, node: usize) -> Result<bool, NodeSetError> {
        let before = self.proposal(view)?.roster_before(&self.old_nodes(view));
        self.store_before_marker(view, node, |stored| Ok(before.added_to(stored))).await
    }

    async fn store_before_marker(
        &self,
        view: &View<'_>,
        node: usize,
        change: impl Fn(Option<&Roster>) -> Result<Roster, Conflict>,
    ) -> Result<bool, NodeSetError> {
        let outside = match self.plan.members {
            Members::Joins(one) => (one == node).then(|| self.plan.number.saturating_sub(1)),
            Members::Leaves(one) => (one == node).then_some(self.plan.number),
        };
        let change = |stored: Option<&Roster>| {
            let mut roster = change(stored)?;
            roster.outside = outside.or(roster.outside);
            Ok(roster)
        };
        let failure = self.update(view, node, change).await?;
        failure.iter().for_each(crate::telemetry::events::marker_not_changed);
        Ok(failure.is_none())
    }

    /// Changes the roster of a node. Returns the node's failure, which the other nodes may make up for.
    async fn update(
        &self,
        view: &View<'_>,
        node: usize,
        change: impl Fn(Option<&Roster>) -> Result<Roster, Conflict>,
    ) -> Result<Option<NodeError>, NodeSetError> {
        match roster::update(&self.driver, node, view.rosters[node].clone(), PATIENCE, change).await {
            Ok(()) => Ok(None),
            Err(RosterError::Node(error)) => Ok(Some(error)),
            Err(RosterError::Refused(conflict)) => Err(self.error_of(conflict)),
        }
    }

    fn is_gone(&self, view: &View<'_>, node: usize) -> bool {
        self.gone.contains(&node) && view.standings[node] == MemoryStatus::Unknown
    }

    fn old_indices(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes().len()).filter(|&node| self.plan.is_old(node))
    }

    fn old_nodes<'a>(&'a self, view: &'a View<'_>) -> Vec<OldNode<'a>> {
        let old = |node: usize| OldNode {
            address: self.nodes()[node].address(),
            standing: view.standings[node],
            copy: &view.rosters[node],
        };
        self.old_indices().map(old).collect()
    }

    fn proposal(&self, view: &View<'_>) -> Result<Proposal, NodeSetError> {
        Ok(Proposal {
            fleet: view.fleet()?,
            number: self.plan.number,
            old: id::Members::of(self.old_indices().map(|node| self.nodes()[node].address())),
            new: id::Members::of(self.new_nodes().map(|node| node.address())),
        })
    }

    fn error_of(&self, conflict: Conflict) -> NodeSetError {
        let number = self.plan.number;
        let addresses =
            |members: Option<id::Members>| members.map(|known| known.addresses()).unwrap_or_default();
        match conflict {
            Conflict::Planned(list) => NodeSetError::OtherPlan { number, nodes: list.addresses() },
            Conflict::Opened(members) => NodeSetError::OtherChange { number, nodes: addresses(members) },
            Conflict::OldList(members) => {
                NodeSetError::OtherList { number: number.saturating_sub(1), nodes: addresses(members) }
            }
        }
    }
}
