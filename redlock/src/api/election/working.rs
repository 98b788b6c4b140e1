//! Work of a leader that outlasts its future, because it runs in another thread or task.

use std::time::Duration;

use super::term::Term;
use crate::Working;
use crate::telemetry::events;

impl Term {
    /// Returns a token that keeps the leadership while work runs in another thread or task: see [`Working`].
    /// Returns `None` once the leadership has ended, or is not renewed after a stall or the grace. The work
    /// must not start in that case.
    ///
    /// A token can outlast the future of the work, or the [`Leadership`](crate::Leadership). Until it is dropped:
    ///
    /// * The leadership is not resigned, and this `Election` and its clones do not campaign again.
    /// * [`stop_requested`](Term::stop_requested) completes immediately. A loop must end on that signal, because its
    ///   own token keeps [`is_valid`](Term::is_valid) true. [Heartbeats](Term::heartbeat) are still due.
    /// * The leadership is renewed, unless a limit that you have set ends that. If you have set a
    ///   [`grace`](crate::Election::grace) and it passes after a request to step down, the leadership is left to
    ///   expire, and is lost as [`Stalled`](crate::LostReason::Stalled). The default grace of `keep_running` only
    ///   cancels the future.
    /// * After a TTL, a warning is logged, and [`health`](crate::Election::health) is
    ///   [`Stalled`](crate::Health::Stalled). The candidate stays healthy while your grace or the timeout of a
    ///   [shutdown](crate::Locks::shutdown) is running.
    /// * After a loss, [`health`](crate::Election::health) is [`Overdue`](crate::Health::Overdue), and the
    ///   [overrun hook](crate::Election::on_overrun) is called.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    #[track_caller]
    pub fn working(&self) -> Option<Working> {
        self.refuse_if_stalled().ok()?;
        self.held.working()
    }

    /// Applies the user's grace to the tokens. That takes a task, because no future of the program does it any more.
    pub(super) fn limit_tokens(&self) {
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

    /// Completes when the grace has passed. The user's grace counts from the first call, and also limits the tokens.
    pub(super) async fn grace_passed(&self, grace: Duration) {
        let mut end = self.held.now().saturating_add(grace);
        if self.grace.is_some() {
            end = *self.ending.grace_ends.get_or_init(|| end);
        }

        self.env().sleep_until(end).await;
    }

    /// Whether a token has kept the term beyond the user's grace.
    pub(super) fn is_left_to_expire(&self) -> bool {
        self.ending.grace_ends.get().is_some_and(|&end| end <= self.held.now())
            && self.held.is_left_to_tokens()
    }
}
