//! The health of a candidate, for liveness probes.

use std::time::Duration;

use super::Election;
use super::activity::Interruption;
use super::eligibility::Candidacy;
use crate::{Held, Instant, LockState};

/// The health of a candidate, from [`Election::health`](crate::Election::health).
///
/// The value is intended for a liveness probe, which restarts the process: [`is_ok`](Health::is_ok)
/// is false only if a restart can help. A standby is healthy. So is a leader that cannot reach its
/// nodes while its validity lasts, because it stops by itself. Do not use it as a readiness probe.
///
/// Configure the probe to restart the process only after several failures, about a second apart. A
/// single failure may come from work that is just stopping as its validity ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The candidate does not lead.
    Standby,
    /// The candidate leads.
    Leading {
        /// How much of the validity is left.
        remaining: Duration,
    },
    /// Unhealthy: the leadership was lost, but the work for it has not ended.
    Overdue {
        /// How long ago the validity ended. Zero if the leadership was lost before that.
        since: Duration,
    },
    /// Unhealthy: the candidate leads and little of its validity is left, but no renewal was
    /// attempted. Renewal is stuck, or has stopped because a [work token](crate::Held::working) has
    /// outlasted the grace. With a [node timeout](crate::LocksBuilder::node_timeout) of about half
    /// the TTL or more, an outage can look like this too, until the first renewal has timed out.
    RenewalWedged {
        /// How much of the validity is left.
        remaining: Duration,
    },
    /// Unhealthy: the candidate cannot win until somebody changes a password or a setting.
    /// [`Election::why_cannot_win`](crate::Election::why_cannot_win) has the reason.
    CannotWin,
    /// Unhealthy: the work has not sent a heartbeat within
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout), and either its term is
    /// still valid or it is still stuck. This is also returned if the work has stalled in two terms
    /// in a row, and has not recovered.
    ///
    /// Finally, it is returned if [work tokens](crate::Held::working) alone have kept the
    /// leadership for a TTL. That does not apply while a shutdown is waiting, or while a
    /// [`grace`](crate::Election::grace) that you have set is running after a request to step down.
    Stalled {
        /// How long ago the heartbeat was due, or the work tokens should have been dropped.
        since: Duration,
    },
    /// Unhealthy: the work of the leader has panicked, and the candidate has not campaigned since.
    /// [`Election::why_cannot_win`](crate::Election::why_cannot_win) has the message.
    ///
    /// This is also returned if a background task of the client has panicked, or was dropped by its
    /// executor. That is permanent.
    Panicked,
    /// Unhealthy: the future of [`Election::run`](crate::Election::run) was dropped, for example
    /// with its task or runtime, and the candidate has not campaigned since. A candidate that has
    /// retired, is not eligible or was shut down is a standby instead.
    Cancelled,
}

impl Health {
    /// Whether the process is healthy, and must not be restarted.
    pub fn is_ok(&self) -> bool {
        matches!(self, Self::Standby | Self::Leading { .. })
    }

    pub(super) fn of(held: &Held, now: Instant) -> Self {
        match held.state() {
            LockState::Released => Self::Standby,
            LockState::Lost(_) => Self::Overdue { since: now.saturating_since(held.valid_until()) },
            LockState::Suspect { until } => Self::Leading { remaining: until.saturating_since(now) },
            LockState::Held => {
                // Do not call `held.remaining()`, which would read the state again and return zero
                // if the leader has just resigned.
                let remaining = held.valid_until().saturating_since(now);

                // Renewal starts when two thirds of the TTL are left, and a failure would have made
                // the state `Suspect`. So if less than a quarter is left, renewal is stuck.
                let is_wedged = remaining < held.ttl().get() / 4;
                if is_wedged { Self::RenewalWedged { remaining } } else { Self::Leading { remaining } }
            }
        }
    }
}

impl Election {
    /// Whether this process is healthy, for a liveness probe. This only reads the clock, and does
    /// not contact any node.
    ///
    /// Nodes that are down do not make it unhealthy, because restarting this program does not bring
    /// them back. See [`Health`].
    ///
    /// The candidate is unhealthy after [`keep_running`](Election::keep_running) or
    /// [`run`](Election::run) has panicked, failed or been dropped, until the election runs again.
    /// It is permanently unhealthy after a background task of the library has panicked. It stays
    /// healthy if it leaves on purpose, through `retire()`, `set_eligible(false)` or
    /// `ControlFlow::Break`, unless a [work token](crate::Held::working) outlives its work by a
    /// TTL. [`why_cannot_win`](Election::why_cannot_win) says why a candidate cannot lead.
    pub fn health(&self) -> Health {
        if self.is_forked() {
            return Health::CannotWin;
        }

        let now = self.locks.env().now();
        let mut health = self.shared.health(now);
        if health == Health::Standby
            && let Some((fault, _)) = self.obstacle()
        {
            health = fault;
        }

        let repeated_stall = self.repeated_stall();
        if !health.is_ok() {
            return health;
        }

        // These faults count even while the candidate leads.
        if self.locks.lost_task().is_some() {
            return Health::Panicked;
        }
        if let Some(at) = repeated_stall.or_else(|| self.tokens_stuck_since(now)) {
            return Health::Stalled { since: now.saturating_since(at) };
        }

        health
    }

    /// Whether the program has taken this candidate out of the election, so that it need not
    /// campaign.
    fn has_withdrawn(&self) -> bool {
        !self.is_eligible() || self.is_shut_down()
    }

    /// The time of the latest stall, if the work has stalled in two terms in a row and has not
    /// recovered. `None` if the candidate has left the election.
    fn repeated_stall(&self) -> Option<Instant> {
        let at = self.shared.repeated_stall()?;
        if self.has_withdrawn() {
            return None;
        }

        Some(at)
    }

    /// The time since which work tokens have counted as stuck. `None` while a shutdown is still
    /// waiting for them.
    fn tokens_stuck_since(&self, now: Instant) -> Option<Instant> {
        if self.locks.client.is_draining() {
            return None;
        }

        self.shared.tokens_stuck_since(now)
    }

    /// Why this candidate cannot win until someone intervenes. This does not contact any node.
    ///
    /// * Too many nodes refuse its login or have different settings, or its own settings are
    ///   invalid. [`run`](Election::run) continues to campaign while nodes refuse it. This becomes
    ///   `None` when they accept it again.
    /// * Its work has panicked, or the future of `run` was dropped. This becomes `None` with the
    ///   next campaign.
    /// * `run` has ended with `Break`, and the candidate has neither retired nor campaigned since.
    ///   It stays [healthy](Election::health), because a program may want to lead only once.
    /// * Its work is [stuck](Election::heartbeat_timeout), or stalls in every term that it wins.
    /// * A [work token](crate::Held::working) has outlived its leadership, or
    ///   [is stuck](Health::Stalled).
    /// * A background task of the client has panicked.
    pub fn why_cannot_win(&self) -> Option<String> {
        if let Err(error) = self.refuse_if_forked() {
            return Some(error.to_string());
        }
        if let Some(heartbeat) = self.shared.stuck() {
            let timeout = heartbeat.timeout;
            return Some(format!("the work of the leader has sent no heartbeat within {timeout:?}"));
        }
        if self.shared.has_overdue_token() {
            return Some(
                "the leadership was lost, but its work is still running: its work token was not dropped"
                    .to_owned(),
            );
        }
        if self.tokens_stuck_since(self.locks.env().now()).is_some() {
            return Some(
                "a work token has kept the leadership for over a TTL after a request to stop".to_owned(),
            );
        }
        if let Some((_, why)) = self.obstacle() {
            return Some(why);
        }
        if self.repeated_stall().is_some() {
            return Some("the work of the leader has stalled in two terms in a row".to_owned());
        }

        self.finished()
    }

    /// Explains that the work ended `run` with `Break`. Returns `None` if it did not, or if the
    /// candidate has retired.
    fn finished(&self) -> Option<String> {
        let end = self.shared.activity.interruption()?;
        if end != Interruption::Finished || self.eligibility.get() == Candidacy::Retired {
            return None;
        }

        Some(end.to_string())
    }

    /// The fault that keeps this candidate from leading, if any, with its description.
    fn obstacle(&self) -> Option<(Health, String)> {
        match self.shared.activity.interruption() {
            Some(panic @ Interruption::Panicked(_)) => return Some((Health::Panicked, panic.to_string())),
            Some(cancelled @ Interruption::Cancelled) if !self.has_withdrawn() => {
                return Some((Health::Cancelled, cancelled.to_string()));
            }
            _ => {}
        }

        if let Some(why) = self.locks.lost_task() {
            return Some((Health::Panicked, why.to_owned()));
        }

        let refusal = self.shared.refusal().clone();
        if let Some(why) = refusal {
            return Some((Health::CannotWin, why));
        }

        let conflict = self.locks.settings_conflict()?;
        Some((Health::CannotWin, conflict.to_string()))
    }
}
