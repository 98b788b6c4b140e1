//! Ends the quarantines that hold up a node set change. Running clients normally end quarantines,
//! but a change must also work when there are none.

use super::{Call, PAUSE, diagnosis};
use crate::id::{Mark, MarkRequest};
use crate::protocol::safety::membership::change::{Quarantines, Role, View};
use crate::protocol::safety::membership::plan::Proposal;
use crate::protocol::{Progress, Refusal};

/// Whether the new set needs the added node for a quorum, and that node is not admitted yet.
pub(super) fn needs_joining(view: &View<'_>) -> bool {
    let (node, Role::Joins) = view.plan.changed else { return false };

    let granting = view.old_nodes().filter(|node| node.status.may_grant()).count();
    if granting >= view.plan.new.quorum.size() {
        return false;
    }

    let is_admitted =
        view.nodes[node].status.admitted().is_some_and(|config| config.epoch == view.plan.number());
    !is_admitted
}

fn is_done(view: &View<'_>) -> Result<bool, Refusal> {
    let progress = view.progress().map_err(|refusal| diagnosis::likely_cause(view, refusal))?;
    Ok(progress == Progress::Done)
}

impl Call<'_> {
    /// Opens the added node before the others, and ends its quarantine.
    /// The new set would have no quorum without that node.
    pub(super) async fn open_joining(&mut self, view: &View<'_>) -> Result<(), Refusal> {
        self.store_plan(view).await?;

        let proposal = Proposal::new(view)?;
        let (added, _) = view.plan.changed;
        let node = &view.nodes[added];
        let has_list = self.store_list(node, |stored| Ok(proposal.before_opening(stored))).await?;
        if has_list {
            // The admission below sets the real floor of the node's fencing counters.
            let floor = 0;
            self.write_marker(view, node, view.plan.open(), floor).await;
        }

        self.admit(Quarantines::default(), |view, _| view.floor_of_joining(), |view| Ok(!needs_joining(view)))
            .await
    }

    /// Waits until a quorum of the settled new set is out of quarantine.
    pub(super) async fn admit_quorum(&mut self, quarantines: Quarantines) -> Result<(), Refusal> {
        self.admit(quarantines, |view, node| view.floor_in_new_set(node), is_done).await
    }

    /// Admits nodes as their quarantines run out, until `is_enough` returns true. Fails once
    /// further waiting cannot help.
    ///
    /// `floor` computes the minimum for a node's fencing counters. If it returns `None`, the node
    /// stays in quarantine.
    async fn admit(
        &mut self,
        mut quarantines: Quarantines,
        floor: fn(&View<'_>, usize) -> Option<u64>,
        is_enough: fn(&View<'_>) -> Result<bool, Refusal>,
    ) -> Result<(), Refusal> {
        let env = &*self.change.driver.env;
        let new = &self.change.plan.new;
        let mut deadline = None;
        let mut was_late = false;

        loop {
            let view = self.inspect().await?;
            if is_enough(&view)? {
                return Ok(());
            }

            // Fail if no node is in quarantine, because there is then nobody left to admit.
            let too_few = Refusal::TooFew { needed: new.quorum.size(), found: view.settled() };
            let now = env.now();
            let waiting = quarantines.observe(&view, now);
            let ends: Vec<_> = waiting.iter().map(|&(.., end)| end).collect();
            let Some(&first_end) = ends.iter().min() else { return Err(too_few) };
            let last_end = ends.into_iter().max().unwrap_or(first_end);

            let mut admissions = Vec::new();
            for &(node, marker, end) in &waiting {
                if end <= now
                    && let Some(floor) = floor(&view, node)
                {
                    admissions.push((node, MarkRequest::new(marker.node_set, Mark::Admit { floor })));
                }
            }

            // A quarantine is over, but too few nodes replied to compute a floor.
            if admissions.is_empty() && first_end <= now {
                return Err(too_few);
            }

            // Give up one quarantine length after the last expected end, which allows for a node
            // with a slow clock. If this process was paused past that deadline, still make one last
            // attempt at the admissions that are due.
            let give_up_at = *deadline.get_or_insert(last_end.saturating_add(new.quarantine));
            let is_late = now > give_up_at;
            if was_late || (is_late && admissions.is_empty()) {
                return Err(too_few);
            }
            was_late = is_late;

            for (node, request) in admissions {
                self.mark(node, request).await;
            }

            // Sleep until the next quarantine ends. If we have just tried to admit a node, check
            // again soon instead: the node may have refused because its clock is slightly behind.
            let next_inspection = if first_end > now { first_end } else { now.saturating_add(PAUSE) };
            env.sleep_until(next_inspection).await;
        }
    }
}
