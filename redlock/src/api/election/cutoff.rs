//! Logs that a leader's clean-up was cancelled, and which limit caused that.

use std::time::Duration;

use super::term::{LeadershipState, Term};
use crate::telemetry::events;

/// The limit at which the work of a leader is dropped.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cutoff {
    /// The grace period, which has this length, has passed since the request to step down.
    Grace(Duration),
    /// The validity has expired, or is about to.
    Validity,
}

impl Cutoff {
    /// Logs a warning, unless the work has no clean-up. Call this before the release, because
    /// afterwards the state no longer shows whether the leadership was lost.
    pub(super) fn report(self, term: &Term) {
        if !term.ending.has_clean_up() {
            return;
        }

        let (reason, advice) = self.explain(term);
        events::clean_up_cancelled(term.name(), term.epoch(), &reason, advice);
    }

    fn explain(self, term: &Term) -> (String, &'static str) {
        if let LeadershipState::Lost(reason) = term.state() {
            let advice = "there is no time to clean up after a loss, so leave that to the next leader";
            return (format!("the leadership is lost: {reason}"), advice);
        }
        if term.has_stalled() {
            let advice = "find the step that hangs, or raise heartbeat_timeout";
            return ("the work has stalled, and has not returned in time".to_owned(), advice);
        }
        if let Self::Grace(grace) = self {
            let advice =
                "set grace to 1.5 times the clean-up time, and give shutdown a longer timeout than that";
            return (format!("the grace period of {grace:?} has passed"), advice);
        }

        // A shutdown stops the renewals when its timeout has passed.
        if *term.shutdown.borrow() && term.renewal_error().is_none() {
            let advice = "give shutdown a timeout that is longer than the clean-up takes";
            return ("the leadership expired during a shutdown".to_owned(), advice);
        }

        let advice = "set stop_margin to 1.5 times the clean-up time, and ttl to 4 times the clean-up time";
        (format!("three quarters of the stop_margin of {:?} have passed", term.stop_margin), advice)
    }
}
