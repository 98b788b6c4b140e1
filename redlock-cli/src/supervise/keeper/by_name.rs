//! Recognises a signal to all processes of redlock, as from `pkill -f redlock`. No I/O and no
//! clock.
//!
//! It reaches the witness, and so looks like a signal to the caller's group. A command in that
//! group would never get it. But it also reaches the keeper, which is outside. The keeper's copy
//! and the front's report arrive in any order.

use std::time::Duration;

use redlock::Instant;
use rustix::process::Signal;

use crate::supervise::ipc::messages::{Received, Target};
use crate::supervise::system::signals::SignalSet;

/// The longest time between the front's report and the keeper's copy of one signal.
const MAX_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct ByName {
    /// The keeper's copies that no report has matched yet.
    copies: SignalSet,
    /// The latest report of a signal that the command is believed to have.
    report: Option<(Received, Instant)>,
}

impl ByName {
    /// Returns the front's report, corrected if the keeper has got the signal too.
    pub(super) fn on_report(&mut self, received: Received, now: Instant) -> Received {
        if received.target != Target::CommandGroup {
            return received;
        }
        if self.copies.take(received.signal) {
            return Received { target: Target::Front, ..received };
        }

        self.report = Some((received, now));
        received
    }

    /// Records a signal to the keeper. Returns the correction of an earlier report.
    pub(super) fn on_copy(&mut self, signal: Signal, now: Instant) -> Option<Received> {
        // Front and keeper must count the same number of these.
        if signal == Signal::CONT {
            return None;
        }

        if let Some((received, at)) = self.report
            && received.signal == signal
            && now.saturating_since(at) < MAX_DELAY
        {
            self.report = None;
            return Some(Received { target: Target::ByName, ..received });
        }

        self.copies = self.copies.with(signal);
        None
    }
}
