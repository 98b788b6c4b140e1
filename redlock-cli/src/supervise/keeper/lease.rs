//! The lock or leadership under which a command runs.

use std::time::Duration;

use redlock::{ExtendError, FencingToken, Held, Instant, LeadershipState, LockState, LostReason, Term};

/// A lock or a leadership. It is renewed until its owner releases it.
pub(crate) trait Lease {
    /// The fencing token of the lock, or the epoch of the leadership.
    fn token(&self) -> Option<FencingToken>;

    /// The end of its validity, unless it is renewed before.
    fn valid_until(&self) -> Instant;

    /// Whether it is held now.
    fn is_valid(&self) -> bool;

    /// Why it was lost, if it was.
    fn loss(&self) -> Option<LostReason>;

    /// The error of the latest renewal, if it failed.
    fn renewal_error(&self) -> Option<ExtendError>;

    /// Completes when it is lost.
    async fn lost(&self) -> Option<LostReason>;

    /// Completes when less than `margin` is left of its validity.
    async fn at_risk(&self, margin: Duration);
}

impl Lease for Held {
    fn token(&self) -> Option<FencingToken> {
        self.fencing_token()
    }

    fn valid_until(&self) -> Instant {
        self.valid_until()
    }

    fn is_valid(&self) -> bool {
        self.is_valid()
    }

    fn loss(&self) -> Option<LostReason> {
        match self.state() {
            LockState::Lost(reason) => Some(reason),
            _ => None,
        }
    }

    fn renewal_error(&self) -> Option<ExtendError> {
        self.renewal_error()
    }

    async fn lost(&self) -> Option<LostReason> {
        self.lost().await
    }

    async fn at_risk(&self, margin: Duration) {
        self.at_risk(margin).await;
    }
}

impl Lease for Term {
    fn token(&self) -> Option<FencingToken> {
        Some(self.epoch())
    }

    fn valid_until(&self) -> Instant {
        self.valid_until()
    }

    fn is_valid(&self) -> bool {
        matches!(self.state(), LeadershipState::Leading | LeadershipState::Suspect { .. })
    }

    fn loss(&self) -> Option<LostReason> {
        match self.state() {
            LeadershipState::Lost(reason) => Some(reason),
            _ => None,
        }
    }

    fn renewal_error(&self) -> Option<ExtendError> {
        self.renewal_error()
    }

    async fn lost(&self) -> Option<LostReason> {
        self.lost().await
    }

    async fn at_risk(&self, margin: Duration) {
        self.at_risk(margin).await;
    }
}
