//! Stores the plan and the lists of a change in the rosters of the nodes.
//!
//! A plan reserves the new set's number for one list of addresses. Without it, two concurrent
//! changes could give the same number to different lists.

use super::Call;
use crate::engine::fleet::roster::{self, RosterError};
use crate::id::Roster;
use crate::node::NodeError;
use crate::protocol::Refusal;
use crate::protocol::safety::membership::change::{SeenNode, View};
use crate::protocol::safety::membership::plan::Proposal;
use crate::telemetry::events;

impl Call<'_> {
    /// Deletes any stored plan that reserves the new set's number. Returns whether there was one.
    pub(crate) async fn abandon(&mut self) -> Result<bool, Refusal> {
        let view = self.inspect().await?;
        let proposal = Proposal::new(&view)?;
        let planned = proposal.to_abandon()?;

        // Every deletion must succeed, because a plan left on any node would still block other
        // changes.
        for (deleted, node) in planned.iter().enumerate() {
            let failure = self.update(node, |stored| proposal.without_plan(stored)).await?;
            if let Some(error) = failure {
                self.failed = vec![error];
                return Err(Refusal::TooFew { needed: planned.len(), found: deleted });
            }
        }

        Ok(!planned.is_empty())
    }

    /// Stores the plan on enough old nodes to block all competing plans, unless the new set is open
    /// already.
    pub(super) async fn store_plan(&mut self, view: &View<'_>) -> Result<(), Refusal> {
        let proposal = Proposal::new(view)?;
        let Some(plan_nodes) = proposal.plan_nodes() else { return Ok(()) };

        // Nothing is written if too few nodes could store the plan.
        proposal.validate_plan_nodes(plan_nodes.len())?;

        let mut stored = 0;
        for node in plan_nodes {
            match self.update(node, |stored| proposal.with_plan(stored)).await? {
                None => stored += 1,
                Some(error) => self.failed.push(error),
            }
        }
        proposal.validate_plan_nodes(stored)
    }

    /// Changes the roster of a node. Returns whether that succeeded, in which case the marker may
    /// be written.
    pub(super) async fn store_list(
        &self,
        node: &SeenNode<'_>,
        change: impl Fn(Option<&Roster>) -> Result<Roster, Refusal>,
    ) -> Result<bool, Refusal> {
        let Some(error) = self.update(node, change).await? else { return Ok(true) };

        events::marker_not_changed(&error);
        Ok(false)
    }

    /// Changes the roster of a node. A node error is returned as `Ok(Some(_))`, because the change
    /// may still succeed on the other nodes.
    async fn update(
        &self,
        node: &SeenNode<'_>,
        change: impl Fn(Option<&Roster>) -> Result<Roster, Refusal>,
    ) -> Result<Option<NodeError>, Refusal> {
        let driver = &self.change.driver;
        match roster::update(driver, node.index, node.copy.clone(), driver.admin_timeout(), change).await {
            Ok(()) => Ok(None),
            Err(RosterError::Node(error)) => Ok(Some(error)),
            Err(RosterError::Refused(refusal)) => Err(refusal),
        }
    }
}
