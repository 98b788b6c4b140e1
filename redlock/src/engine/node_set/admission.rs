//! Ends the quarantines of nodes that a change needs, so that the change works without running clients.

use std::time::Duration;

use super::{Call, PAUSE, diagnosis};
use crate::id::{Mark, MarkRequest};
use crate::protocol::Progress;
use crate::protocol::safety::membership::change::{Quarantines, Refusal, Role, View};
use crate::protocol::safety::membership::plan::Proposal;

/// Whether clients of the new set get no lock without the added node, and it cannot grant yet.
pub(super) fn needs_joining(view: &View<'_>) -> bool {
    let (node, Role::Joins) = view.plan.changed else { return false };
    let others = view.old_nodes().filter(|node| node.status.may_grant()).count();
    let is_admitted =
        view.nodes[node].status.admitted().is_some_and(|config| config.epoch == view.plan.number());
    others < view.plan.new.quorum.size() && !is_admitted
}

impl Call<'_> {
    pub(crate) async fn time_to_open(&mut self) -> Result<Duration, Refusal> {
        let view = self.inspect().await?;
        let is_past = matches!(self.progress_of(&view)?, Progress::Closing | Progress::Done);
        Ok(if !is_past && needs_joining(&view) { view.plan.new.quarantine } else { Duration::ZERO })
    }

    /// Opens the added node before the others, and ends its quarantine.
    pub(super) async fn open_joining(&mut self, view: &View<'_>) -> Result<(), Refusal> {
        self.store_plan(view).await?;
        let (proposal, node) = (Proposal::new(view)?, &view.nodes[view.plan.changed.0]);
        if self.store_list(node, |stored| Ok(proposal.before_opening(stored))).await? {
            self.write_marker(view, node, view.plan.open(), 0).await;
        }
        self.admit(Quarantines::default(), |view, _| view.floor_of_joining(), |view| Ok(!needs_joining(view)))
            .await
    }

    /// Waits until a quorum of the settled new set is out of quarantine.
    pub(super) async fn admit_quorum(&mut self, quarantines: Quarantines) -> Result<(), Refusal> {
        let is_done = |view: &View<'_>| Ok(diagnosis::progress(view)? == Progress::Done);
        self.admit(quarantines, |view, node| view.floor_in_new_set(node), is_done).await
    }

    /// Ends the quarantines whose time has passed, until `is_enough`.
    async fn admit(
        &mut self,
        mut quarantines: Quarantines,
        floor: fn(&View<'_>, usize) -> Option<u64>,
        is_enough: fn(&View<'_>) -> Result<bool, Refusal>,
    ) -> Result<(), Refusal> {
        let (env, new) = (&*self.change.driver.env, &self.change.plan.new);
        let (mut limit, mut was_late) = (None, false);
        loop {
            let view = self.inspect().await?;
            if is_enough(&view)? {
                return Ok(());
            }
            let too_few = Err(Refusal::TooFew { needed: new.quorum.size(), found: view.settled() });
            let now = env.now();
            let waiting = quarantines.observe(&view, now);
            let ends = || waiting.iter().map(|&(.., end)| end);
            let Some((first, last)) = ends().min().zip(ends().max()) else { return too_few };
            let mut admissions = Vec::new();
            for &(node, marker, _) in waiting.iter().filter(|&&(.., end)| end <= now) {
                let request = |floor| (node, MarkRequest::new(marker.charter, Mark::Admit { floor }));
                admissions.extend(floor(&view, node).map(request));
            }
            // Wait at most twice the time, for a node with a slow clock. A caller that was paused still tries once.
            let is_late = now > *limit.get_or_insert(last.saturating_add(new.quarantine));
            if was_late || (admissions.is_empty() && (is_late || first <= now)) {
                return too_few;
            }
            was_late = is_late;
            for (node, request) in admissions {
                self.mark(node, request).await;
            }
            // Ask again soon after an admission, because the server's clock may be slightly behind.
            env.sleep_until(if first > now { first } else { now.saturating_add(PAUSE) }).await;
        }
    }
}
