//! The lock or leadership under which a command runs.

use std::time::Duration;

use redlock::{ExtendError, FencingToken, Held, Instant, LeadershipState, LostReason, Term};

use super::lifecycle::Validity;

/// A lock or a leadership. It is renewed until its owner releases it.
#[derive(Clone, Copy)]
pub(crate) enum Lease<'a> {
    Lock(&'a Held),
    Term(&'a Term),
}

impl Lease<'_> {
    /// The fencing token of the lock, or the epoch of the leadership.
    pub(super) fn token(self) -> Option<FencingToken> {
        match self {
            Self::Lock(held) => held.fencing_token(),
            Self::Term(term) => Some(term.epoch()),
        }
    }

    /// The present validity. A renewal extends it.
    pub(super) fn validity(self) -> Validity {
        match self {
            Self::Lock(held) => Validity { is_held: held.is_valid(), until: held.valid_until() },
            Self::Term(term) => Validity { is_held: term.is_valid(), until: term.valid_until() },
        }
    }

    /// Why it was lost, if it was.
    pub(super) fn loss(self) -> Option<LostReason> {
        let state = match self {
            Self::Lock(held) => held.state().into(),
            Self::Term(term) => term.state(),
        };
        if let LeadershipState::Lost(reason) = state { Some(reason) } else { None }
    }

    /// The error of the latest renewal, if it failed.
    pub(super) fn renewal_error(self) -> Option<ExtendError> {
        match self {
            Self::Lock(held) => held.renewal_error(),
            Self::Term(term) => term.renewal_error(),
        }
    }

    /// The time by which its keys expire, if it has ended without a release.
    pub(super) fn kept_until(self) -> Option<Instant> {
        match self {
            Self::Lock(held) => held.kept_until(),
            Self::Term(term) => term.kept_until(),
        }
    }

    /// Completes when those keys are gone.
    pub(super) async fn keys_gone(self) {
        match self {
            Self::Lock(held) => held.keys_gone().await,
            Self::Term(term) => term.keys_gone().await,
        }
    }

    /// Completes when it is lost.
    pub(super) async fn lost(self) -> Option<LostReason> {
        match self {
            Self::Lock(held) => held.lost().await,
            Self::Term(term) => term.lost().await,
        }
    }

    /// Completes when less than `margin` is left of its validity.
    pub(super) async fn at_risk(self, margin: Duration) {
        match self {
            Self::Lock(held) => held.at_risk(margin).await,
            Self::Term(term) => term.at_risk(margin).await,
        }
    }
}
