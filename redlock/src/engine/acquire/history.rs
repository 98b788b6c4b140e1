//! Passes on what one call learns about a lock to the next callers in this process: its rivals, and
//! how long this process has held it back to back. A wait queue makes both unnecessary.

use std::time::Duration;

use super::Request;
use crate::engine::core::ClientState;
use crate::engine::hold::lock_key::LockKind;
use crate::engine::hold::recent_names::NameHistory;
use crate::id::Instant;
use crate::node::OwnerId;
use crate::protocol::yielding::{Gap, NextHold};
use crate::protocol::{Attempts, Waiter};

/// After a waiter has seen a lock change hands quickly, later callers expect the same for this
/// long.
const HOT_TIME: Duration = Duration::from_secs(1);
/// How long a lock is assumed to have many pollers. This is longer than [`HOT_TIME`] because the
/// pollers slow down. They then rarely collide, so new evidence of the crowd is rare.
const CROWDED_TIME: Duration = Duration::from_secs(10);

pub(super) struct History<'a> {
    client: &'a ClientState,
    /// If this call continues a series of back-to-back holds, the time when that series began.
    streak_began: Option<Instant>,
}

impl<'a> History<'a> {
    pub(super) fn new(client: &'a ClientState) -> Self {
        Self { client, streak_began: None }
    }

    fn record(&self, request: &Request, change: impl FnOnce(&mut NameHistory, Instant)) {
        let now = self.client.driver.env.now();
        self.client.local_queues.recent_names.record(&request.key.name, now, |history| change(history, now));
    }

    /// Records whether the lock changes hands quickly or has many pollers, so that the next caller
    /// does not have to discover this again.
    pub(super) fn remember_rivals(&self, request: &Request, waiter: &Waiter<OwnerId>) {
        if !self.client.has_wait_queue && waiter.has_met_rivals() {
            self.record(request, |history, now| history.hot_until = now.saturating_add(HOT_TIME));
        }
        self.remember_crowd(request, waiter);
    }

    /// Records that many waiters poll this lock, so that the next caller polls slowly from its
    /// start.
    pub(super) fn remember_crowd(&self, request: &Request, waiter: &Waiter<OwnerId>) {
        if !self.client.has_wait_queue && waiter.has_met_crowd() {
            self.record(request, |history, now| history.crowded_until = now.saturating_add(CROWDED_TIME));
        }
    }

    /// Tells the waiter about contention that recent callers observed, unless that information has
    /// expired.
    pub(super) fn recall_rivals(&self, request: &Request, waiter: &mut Waiter<OwnerId>, now: Instant) {
        if self.client.has_wait_queue {
            return;
        }

        self.client.local_queues.recent_names.with(&request.key.name, |history| {
            if now < history.hot_until {
                waiter.expect_rivals();
            }
            if now < history.crowded_until {
                waiter.expect_crowd();
            }
        });
    }

    /// Whether repeated calls of this kind must sometimes leave the lock free for other processes.
    /// Shared locks and single attempts are exempt.
    fn counts_streaks(&self, request: &Request) -> bool {
        !self.client.has_wait_queue
            && request.key.kind != LockKind::Shared
            && request.attempts != Attempts::Single
    }

    /// Continues this process's series of back-to-back holds of the lock, or returns a gap if other
    /// processes are due a turn.
    pub(super) fn join_streak(&mut self, request: &Request) -> Option<Gap> {
        if !self.counts_streaks(request) {
            return None;
        }

        let ClientState { local_queues, settings, driver, .. } = self.client;
        let streak = local_queues.recent_names.with(&request.key.name, |history| history.streak)??;
        let holds_permit = || request.names().iter().any(|name| local_queues.holder(name).is_some());

        match streak.next_hold(settings.acquire_interval, request.budget(), driver.env.now()) {
            NextHold::BeginsStreak => None,
            // Leave the gap only if this process holds no other permit. Otherwise the gap would
            // also delay the callers that are waiting for those permits.
            NextHold::Leaves(gap) if !holds_permit() => Some(gap),
            NextHold::Leaves(_) | NextHold::ContinuesStreak => {
                self.streak_began = Some(streak.began);
                None
            }
        }
    }

    /// The start of the streak that a lease belongs to if it is granted now.
    pub(super) fn streak_began(&self, request: &Request) -> Option<Instant> {
        self.counts_streaks(request)
            .then(|| self.streak_began.unwrap_or_else(|| self.client.driver.env.now()))
    }
}
