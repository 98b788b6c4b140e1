//! Decides whether the keys of a lease are released when its hold ends, or stay on the nodes.
//!
//! An invalid guard does not show that its work has stopped: a step may be running, a destructor
//! may be pending, and a request may be in flight. Releasing the keys lets the next holder in
//! immediately, so it is the holder's statement that its work is over.
//!
//! The rule relies on its callers to drop the work before they report how it has ended.

use crate::protocol::LostReason;

/// Why a hold ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// No caller has received the lease, so no work has begun.
    Undelivered,
    /// The lease is lost, and its holder may still be working.
    Lost,
    /// The work has returned or panicked, its caller has dropped it, or it was asked to stop.
    Stopped,
    /// The work was cancelled because of a loss, a lack of validity or a stall, or its holder says
    /// that it was interrupted. Its requests may still be in flight.
    CutShort,
    /// The holder says that its work may still take effect.
    Unfinished,
}

/// The settings and circumstances of a hold that can keep its keys on the nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Safeguards {
    pub(crate) has_takeover_delay: bool,
    pub(crate) is_within_min_hold: bool,
    /// Whether an abandoned step may still take effect.
    pub(crate) is_within_step: bool,
    /// Whether the latest renewal has failed to reach a quorum.
    pub(crate) is_in_outage: bool,
}

/// Whether the keys are released now, or may be handed to the next holder. Otherwise they stay
/// until they expire, unless this is asked again: when the holder of a lost lease drops it, or when
/// the time of an abandoned step is over.
pub(crate) fn may_release(ending: Ending, safeguards: Safeguards) -> bool {
    match ending {
        Ending::Undelivered => true,
        Ending::Lost | Ending::Unfinished => false,
        Ending::CutShort if safeguards.has_takeover_delay => false,
        // An outage also ends work in ways that look voluntary: the work obeys a request to stop,
        // one of its own locks is lost, or its task is aborted.
        Ending::Stopped if safeguards.has_takeover_delay && safeguards.is_in_outage => false,
        Ending::Stopped | Ending::CutShort => !safeguards.is_within_min_hold && !safeguards.is_within_step,
    }
}

impl LostReason {
    /// Whether the nodes are known to keep others out until the validity ends. After any other
    /// loss, the keys may already be gone.
    pub(crate) fn keeps_others_out(self) -> bool {
        self == Self::Revoked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Safeguards = Safeguards {
        has_takeover_delay: false,
        is_within_min_hold: false,
        is_within_step: false,
        is_in_outage: false,
    };

    #[test]
    fn only_finished_work_releases_its_keys() {
        // The columns: no safeguard, a takeover delay, a minimum hold time, and both.
        let table = [
            (Ending::Undelivered, [true, true, true, true]),
            (Ending::Lost, [false, false, false, false]),
            (Ending::Stopped, [true, true, false, false]),
            (Ending::CutShort, [true, false, false, false]),
            (Ending::Unfinished, [false, false, false, false]),
        ];

        for (ending, expected) in table {
            let columns = [(false, false), (true, false), (false, true), (true, true)];
            let releases = columns.map(|(has_takeover_delay, is_within_min_hold)| {
                may_release(ending, Safeguards { has_takeover_delay, is_within_min_hold, ..NONE })
            });
            assert_eq!(releases, expected, "{ending:?}");
        }
    }

    #[test]
    fn work_that_ends_in_an_outage_counts_as_cut_short() {
        for has_takeover_delay in [false, true] {
            for is_within_min_hold in [false, true] {
                let healthy = Safeguards { has_takeover_delay, is_within_min_hold, ..NONE };
                let outage = Safeguards { is_in_outage: true, ..healthy };

                assert_eq!(may_release(Ending::Stopped, outage), may_release(Ending::CutShort, healthy));
                assert!(may_release(Ending::Undelivered, outage));
            }
        }
    }

    #[test]
    fn abandoned_step_keeps_the_keys() {
        for ending in [Ending::Stopped, Ending::CutShort] {
            assert!(!may_release(ending, Safeguards { is_within_step: true, ..NONE }), "{ending:?}");
        }
    }

    #[test]
    fn only_a_revocation_keeps_others_out() {
        assert!(LostReason::Revoked.keeps_others_out());
        for reason in [LostReason::Missing, LostReason::Superseded, LostReason::ClockMoved] {
            assert!(!reason.keeps_others_out(), "{reason:?}");
        }
    }
}
