//! Logs why an acquisition has been waiting for a whole TTL.

use super::Request;
use crate::engine::fleet::report::readiness_of;
use crate::engine::hold::lease::RoundError;
use crate::id::Instant;
use crate::protocol::RoundFailure;
use crate::telemetry::events;

/// A period in which too few nodes were able to grant.
#[derive(Clone, Copy, Default)]
enum Outage {
    /// The latest round, if any, has reached enough nodes.
    #[default]
    None,
    /// Rounds have reached too few nodes since this time.
    Since(Instant),
    /// The outage has lasted for a TTL, and is not logged again.
    Reported,
}

#[derive(Default)]
pub(super) struct WaitLog {
    outage: Outage,
    /// Whether we have already logged that a holder in this process is blocking the caller.
    is_own_hold_reported: bool,
}

impl WaitLog {
    /// Logs the cause of an outage once, after too few nodes have been able to grant for a whole
    /// TTL.
    pub(super) fn on_failure(&mut self, request: &Request, failure: &RoundError, now: Instant) {
        if failure.cause != RoundFailure::Unreachable {
            self.outage = Outage::None;
            return;
        }

        match self.outage {
            Outage::None => self.outage = Outage::Since(now),
            Outage::Since(since) if now.saturating_since(since) >= request.options.terms.ttl.get() => {
                if let Some(readiness) = readiness_of(&failure.nodes) {
                    events::waits_for_nodes(
                        &request.key.name,
                        now.saturating_since(request.started),
                        readiness,
                    );
                }
                self.outage = Outage::Reported;
            }
            Outage::Since(_) | Outage::Reported => {}
        }
    }

    /// Logs once if a single hold in this process has blocked the acquisition for a TTL, because
    /// the task may be waiting for itself. Returns when to check again.
    pub(super) fn on_own_hold(
        &mut self,
        request: &Request,
        held_since: Instant,
        now: Instant,
    ) -> Option<Instant> {
        // Report only once, and only a hold that has blocked this call from the start.
        if self.is_own_hold_reported || held_since > request.started {
            return None;
        }

        let due = request.started.saturating_add(request.options.terms.ttl.get());
        if now < due {
            return Some(due);
        }

        self.is_own_hold_reported = true;
        let waited = now.saturating_since(request.started);
        events::waits_for_own_process(&request.key.name, waited, now.saturating_since(held_since));
        None
    }
}
