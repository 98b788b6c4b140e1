//! Work tokens for leaders, whose work can continue in another thread or task after its future
//! has ended.

use super::grace::Grace;
use super::term::Term;
use crate::Working;
use crate::telemetry::events;

impl Term {
    /// Returns a token that keeps the leadership while a long job or a clean-up runs in another
    /// thread or task: see [`Working`]. For work that takes at most half of the TTL, use
    /// [`step`](Term::step), which also protects it in an outage.
    ///
    /// Returns `None` once the leadership has ended or stalled, or once the grace has
    /// passed, even if it is the default grace. The work must not start in that case.
    ///
    /// A token can outlast the future of the work, or the [`Leadership`](crate::Leadership). Until
    /// it is dropped:
    ///
    /// * The leadership is not resigned, and this `Election` and its clones do not campaign again.
    /// * [`stop_requested`](Term::stop_requested) completes immediately. A loop must end on that
    ///   signal, because its own token keeps [`is_valid`](Term::is_valid) true, and lets
    ///   [`verify`](Term::verify) succeed. [Heartbeats](Term::heartbeat) are still due.
    /// * The leadership is renewed until a limit that you have set is reached. If you have set a
    ///   [`grace`](crate::Election::grace) and it passes after a request to step down, the
    ///   leadership is left to expire, and is lost as [`Stalled`](crate::LostReason::Stalled). The
    ///   default grace of `keep_running` does not affect existing tokens.
    /// * After a TTL, a warning is logged, and [`health`](crate::Election::health) becomes
    ///   [`Stalled`](crate::Health::Stalled). However, the candidate stays healthy while a
    ///   [shutdown](crate::Locks::shutdown) is waiting, or while a grace that you have set is
    ///   running after a request to step down.
    /// * After a loss, [`health`](crate::Election::health) is [`Overdue`](crate::Health::Overdue),
    ///   and the [overrun hook](crate::Election::on_overrun) is called.
    #[must_use = "the work counts as ended as soon as its token is dropped"]
    #[track_caller]
    pub fn working(&self) -> Option<Working> {
        self.refuse_if_stalled().ok()?;

        // Refuse new tokens after the grace. Otherwise a worker pool with overlapping jobs would
        // keep the leadership forever.
        if !self.is_forked() && self.outlasted_grace().is_some() {
            return None;
        }
        self.held.working()
    }

    /// Applies the grace to the remaining work tokens. This spawns a task, because the program no
    /// longer has a future that could enforce the grace.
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

    /// Waits for a request to step down, and then for the grace. If the user set that grace, stops
    /// renewing the lock. The lock is not released, because the work is still running.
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

    /// Completes when the grace has passed. The grace starts with the first call to this method.
    pub(super) async fn grace_passed(&self, grace: Grace) {
        let from_now = self.held.now().saturating_add(grace.length());
        let &(_, end) = self.ending.grace_ends.get_or_init(|| (grace, from_now));
        self.env().sleep_until(end).await;
    }

    /// Returns the grace if it has passed and the term was left to its work tokens.
    fn outlasted_grace(&self) -> Option<Grace> {
        let &(grace, end) = self.ending.grace_ends.get()?;
        if self.held.now() < end || !self.held.is_left_to_tokens() {
            return None;
        }
        Some(grace)
    }

    /// Whether work tokens have kept the term beyond a limit that the user set: either a grace, or
    /// the timeout of a shutdown.
    pub(super) fn is_left_to_expire(&self) -> bool {
        match self.outlasted_grace() {
            Some(Grace::Chosen(_)) => true,
            Some(Grace::Default) => self.held.holds[0].lease.is_renewal_frozen(),
            None => false,
        }
    }
}
