//! Decides whether a replica's acknowledgements count, given that it may have been a master while
//! it was away.
//!
//! A promoted replica can return to its old master: it restarts with its `replicaof` line, or a
//! sentinel that has missed the failover demotes it. The locks that it granted stay valid for up to
//! `max_ttl`. So it counts only once it has been attached for that long, or since an instant at
//! which the master had no successor.

use std::time::Duration;

use super::super::ListedReplica;
use crate::id::Instant;

/// A client that has not looked at the master for this long may have missed an absence. Its regular
/// polls are more frequent.
pub(super) const MAX_UNWATCHED: Duration = Duration::from_secs(15);
/// A replica with this lag may have left. It reports once a second, but the master keeps listing a
/// dead link for `repl-timeout`.
const MAX_LAG: Duration = Duration::from_secs(3);

/// A replica has followed its master for at least `age` at the instant `at`. The start of that time
/// may lie before the first instant of the client's clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tenure {
    pub(crate) at: Instant,
    pub(crate) age: Duration,
}

impl Tenure {
    fn since(at: Instant) -> Self {
        Self { at, age: Duration::ZERO }
    }

    fn rules_out_locks(self, at: Instant, proven_at: Option<Instant>, max_ttl: Duration) -> bool {
        let began_before_proof = proven_at.is_some_and(|proof| self.at <= proof.saturating_add(self.age));
        began_before_proof || self.at.saturating_add(max_ttl) <= at.saturating_add(self.age)
    }
}

#[derive(Debug, Default, Clone, Copy)]
enum State {
    /// No listing of the master has been compared with this replica yet.
    #[default]
    New,
    /// The master does not list it.
    Missing,
    /// The master lists it, but has not heard from it lately.
    Silent,
    /// It has been attached since this instant. The servers may know of an earlier one.
    Uncertain(Instant),
    Attached(Tenure),
}

/// What the client knows about one replica's link to the master.
#[derive(Debug, Default)]
pub(super) struct Attachment {
    state: State,
    /// When it was last seen to return. No report of a server overrides this.
    returned_at: Option<Instant>,
}

/// The circumstances of one listing.
#[derive(Debug, Clone, Copy)]
pub(super) struct Look {
    pub(super) received_at: Instant,
    /// Whether the previous listing is recent.
    pub(super) is_continuous: bool,
    /// The latest instant at which the master had no successor, if that is recent.
    pub(super) recent_proof: Option<Instant>,
}

impl Attachment {
    /// Records the master's entries for this replica. There are two while it lists both a dead link
    /// and a new one.
    pub(super) fn observe<A>(&mut self, entries: &[&ListedReplica<A>], look: Look) {
        if entries.is_empty() {
            self.state = State::Missing;
            return;
        }
        if matches!(self.state, State::Missing) {
            self.returned_at = Some(look.received_at);
        }
        if entries.iter().any(|entry| entry.lag >= MAX_LAG) {
            self.state = State::Silent;
            return;
        }

        self.state = match (self.state, look.recent_proof) {
            (State::Missing, _) => State::Attached(Tenure::since(look.received_at)),
            (State::Uncertain(_) | State::Attached(_), _) if look.is_continuous => self.state,
            (State::Silent, _) | (_, None) => State::Uncertain(look.received_at),
            (_, Some(proof)) => State::Attached(Tenure::since(proof)),
        };
    }

    /// Records what the servers have reported in queries that were sent at `asked_at`.
    pub(super) fn vouch(&mut self, tenure: Tenure, asked_at: Instant) {
        // An earlier report does not cover the time in question.
        if matches!(self.state, State::Uncertain(since) if since <= asked_at) {
            self.state = State::Attached(tenure);
        }
    }

    pub(super) fn is_uncertain(&self) -> bool {
        matches!(self.state, State::Uncertain(_))
    }

    /// Whether every lock that this replica may have granted had ended by `at`.
    pub(super) fn counts(&self, at: Instant, proven_at: Option<Instant>, max_ttl: Duration) -> bool {
        let tenure = match self.state {
            State::New | State::Missing | State::Silent => return false,
            State::Uncertain(since) => Tenure::since(since),
            State::Attached(tenure) => tenure,
        };

        let rules_out_locks = |tenure: Tenure| tenure.rules_out_locks(at, proven_at, max_ttl);
        rules_out_locks(tenure) && self.returned_at.map(Tenure::since).is_none_or(rules_out_locks)
    }
}
