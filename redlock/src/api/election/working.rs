//! Work of a leader that outlasts its future, because it runs in another thread or task.

use std::time::Duration;

use super::term::Term;
use crate::Working;
use crate::telemetry::events;

impl Term {
    /// Returns a token that keeps the leadership while work runs in another thread or task: see [`Working`]. Returns
    /// `None` once the leadership has ended, or is not renewed after a stall or the grace. The work must not begin then.
    ///
    /// A token can outlast the future of the work, or the [`Leadership`](crate::Leadership). Until it is dropped:
    ///
    /// * The leadership is not resigned, and this `Election` and its clones do not campaign again.
    /// * [`stop_requested`](Term::stop_requested) completes at once. [Heartbeats](Term::heartbeat) are still due.
    ///   Without a heartbeat timeout, work that hangs leads on, even if its future has failed.
    /// * The leadership is renewed until the [`grace`](crate::Election::grace) after a request to step down has
    ///   passed. Then it is left to expire, and is lost as [`Stalled`](crate::LostReason::Stalled). So choose a grace
    ///   that outlasts the work.
    /// * After a loss, [`health`](crate::Election::health) is [`Overdue`](crate::Health::Overdue), and the
    ///   [overrun hook](crate::Election::on_overrun) is called.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    pub fn working(&self) -> Option<Working> {
        self.refuse_if_stalled().ok()?;
        self.held.working()
    }

    /// Leaves the term to its tokens. A task applies the grace, because no future of the program does any more.
    pub(super) fn leave_to_tokens(&self) {
        let was_left = self.ending.is_left_to_tokens.send_replace(true);
        if was_left {
            return;
        }

        let Some(grace) = self.grace else { return };
        let term = self.clone();
        self.env().spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = term.lost() => {}
                () = term.expire_after(grace) => {}
            }
        }));
    }

    /// Ends the renewal when the grace has passed. Nothing is released, because the work still runs.
    async fn expire_after(&self, grace: Duration) {
        if self.ending.grace_ends.get().is_none() {
            self.step_down_requested().await;
        }
        self.grace_passed(grace).await;

        self.held.stall();
        events::work_outlasts_grace(self.name(), self.epoch, grace);
    }

    /// Completes when the grace has passed. It counts from the first call.
    pub(super) async fn grace_passed(&self, grace: Duration) {
        let end = self.ending.grace_ends.get_or_init(|| self.held.now().saturating_add(grace));
        self.env().sleep_until(*end).await;
    }

    /// Whether a token has kept the term beyond its grace.
    pub(super) fn is_left_to_expire(&self) -> bool {
        let is_left_to_tokens = *self.ending.is_left_to_tokens.borrow();
        is_left_to_tokens && self.ending.grace_ends.get().is_some_and(|&end| end <= self.held.now())
    }

    /// Completes when only tokens keep the term.
    pub(super) async fn left_to_tokens(&self) {
        // The channel cannot close while this term exists.
        let _ = self.ending.is_left_to_tokens.subscribe().wait_for(|is_left| *is_left).await;
    }
}
