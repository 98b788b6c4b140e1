//! Work of a leader that outlasts its future, because it runs in another thread or task.

use super::grace::Grace;
use super::term::Term;
use crate::Working;
use crate::telemetry::events;

impl Term {
    /// Returns a token that keeps the leadership while work runs in another thread or task: see [`Working`].
    /// Returns `None` once the leadership has ended or stalled, or the grace has passed, even the default one.
    /// The work must not start in that case.
    ///
    /// A token can outlast the future of the work, or the [`Leadership`](crate::Leadership). Until it is dropped:
    ///
    /// * The leadership is not resigned, and this `Election` and its clones do not campaign again.
    /// * [`stop_requested`](Term::stop_requested) completes immediately. A loop must end on that signal, because its
    ///   own token keeps [`is_valid`](Term::is_valid) true, and lets [`verify`](Term::verify) succeed.
    ///   [Heartbeats](Term::heartbeat) are still due.
    /// * The leadership is renewed, unless a limit that you have set ends that. If you have set a
    ///   [`grace`](crate::Election::grace) and it passes after a request to step down, the leadership is left to
    ///   expire, and is lost as [`Stalled`](crate::LostReason::Stalled). The default grace of `keep_running` does not
    ///   affect existing tokens.
    /// * After a TTL, a warning is logged, and [`health`](crate::Election::health) is
    ///   [`Stalled`](crate::Health::Stalled). The candidate stays healthy while your grace or the timeout of a
    ///   [shutdown](crate::Locks::shutdown) is running.
    /// * After a loss, [`health`](crate::Election::health) is [`Overdue`](crate::Health::Overdue), and the
    ///   [overrun hook](crate::Election::on_overrun) is called.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    #[track_caller]
    pub fn working(&self) -> Option<Working> {
        self.refuse_if_stalled().ok()?;

        // Otherwise the overlapping jobs of a worker pool would keep the leadership forever.
        if !self.is_forked() && self.outlasted_grace().is_some() {
            return None;
        }
        self.held.working()
    }

    /// Applies the grace to the tokens. That takes a task, because no future of the program does it any more.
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

    /// Starts the grace on request, and ends the renewal after a chosen one. Nothing is released, because the work
    /// still runs.
    async fn expire_after(&self, grace: Grace) {
        if self.ending.grace_ends.get().is_none() {
            self.step_down_requested().await;
        }
        self.grace_passed(grace).await;

        if let Grace::Chosen(length) = grace {
            self.held.stall();
            events::work_outlasts_grace(self.name(), self.epoch, length);
        }
    }

    /// Completes when the grace has passed. It counts from the first call.
    pub(super) async fn grace_passed(&self, grace: Grace) {
        let from_now = self.held.now().saturating_add(grace.length());
        let &(_, end) = self.ending.grace_ends.get_or_init(|| (grace, from_now));
        self.env().sleep_until(end).await;
    }

    /// The grace beyond which tokens have kept the term, if they have.
    fn outlasted_grace(&self) -> Option<Grace> {
        let &(grace, end) = self.ending.grace_ends.get()?;
        if self.held.now() < end || !self.held.is_left_to_tokens() {
            return None;
        }
        Some(grace)
    }

    /// Whether tokens have kept the term beyond a limit of the user: a chosen grace, or the timeout of a shutdown.
    pub(super) fn is_left_to_expire(&self) -> bool {
        match self.outlasted_grace() {
            Some(Grace::Chosen(_)) => true,
            Some(Grace::Default) => self.held.holds[0].lease.is_renewal_frozen(),
            None => false,
        }
    }
}
