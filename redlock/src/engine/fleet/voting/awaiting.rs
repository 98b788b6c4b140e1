//! Lets a caller wait until new servers are vetted, instead of repeating rounds that cannot succeed.

use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::deadline::before;
use crate::engine::fleet::Driver;
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::engine::fleet::voting::rejection;
use crate::id::Instant;

/// The pause before waiting for new servers to be vetted. Without it, an acquisition would retry in
/// a busy loop if a node's grants always appeared to come from a different server than its probes.
const MIN_PAUSE: Duration = Duration::from_millis(2);

impl Driver {
    /// Waits for new servers to be checked, if their grants could have completed a quorum in this
    /// round. Returns whether another round is worthwhile.
    pub(crate) fn await_new_servers<'a>(
        &'a self,
        round: &'a [NodeReport],
        deadline: Instant,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let mut unvetted = Vec::new();
            let mut may_grant = 0;
            for (node, report) in round.iter().enumerate() {
                match &report.vote {
                    NodeVote::Granted | NodeVote::Pending => may_grant += 1,
                    NodeVote::Failed(error) if rejection::awaits_vetting(error) => unvetted.push(node),
                    NodeVote::Failed(_) | NodeVote::Refused(_) => {}
                }
            }

            // Do not wait unless the round is short of a quorum, and the unvetted servers could
            // make up the difference.
            let needed = self.quorum.size().saturating_sub(may_grant);
            if needed == 0 || needed > unvetted.len() {
                return false;
            }

            self.env.sleep_until(self.env.now().saturating_add(MIN_PAUSE)).await;
            self.await_vetting(&unvetted, needed, deadline).await
        })
    }

    /// Waits until `needed` of these nodes are vetted. Returns whether they are by the deadline.
    pub(crate) async fn await_vetting(&self, nodes: &[usize], needed: usize, deadline: Instant) -> bool {
        loop {
            // Subscribe before checking, so that an attempt that ends in between is not missed.
            let attempted = self.checks.attempted.notified();
            let vetted = nodes.iter().filter(|&&node| self.is_vetted(node)).count();
            if vetted >= needed {
                return true;
            }

            // An unfit server needs an operator, so callers do not wait for it.
            let candidates = nodes.iter().filter(|&&node| !self.checks.is_unfit(node)).count();
            if candidates < needed {
                return false;
            }

            if before(&*self.env, Some(deadline), attempted).await.is_none() {
                return false;
            }
        }
    }
}
