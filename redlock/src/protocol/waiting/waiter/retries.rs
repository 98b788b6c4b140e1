//! The rules for a caller with a limited number of attempts.
//!
//! Such a caller keeps to its retry schedule. If its turn comes between two attempts, it sends an
//! extra round that does not count as an attempt. To avoid reporting a free lock as busy, the last
//! attempt retries after split votes, and bypasses the wait queue if the waiters ahead leave the
//! lock unused.
//!
//! The callers with `retries(n)` of one process share a ticket, and have no order among themselves.
//!
//! A dead waiter's queue entry can outlast all retries, which is why the last attempt may bypass
//! the queue. The lock counts as unused once it has looked free for two of the caller's round
//! trips, and for at least 20 ms. This test can also mistake a live waiter for a dead one, in two
//! cases:
//!
//! * The waiter is much further from the nodes, such as 80 ms against the caller's 2 ms.
//! * Fencing is off, and a whole hold fits between the two inspections. Only the fencing counter
//!   would reveal it.

use std::time::Duration;

use super::seen_owners::SeenOwners;
use super::{Action, FailedRound, Prospect, WaitPolicy, Waiter};
use crate::id::Instant;
use crate::protocol::waiting::backoff::pause_after_split;
use crate::protocol::{AcquireVote, Attempts, RoundFailure, classify_failure};

/// How many times the last attempt may retry after a split vote.
const MAX_SPLIT_RETRIES: u32 = 16;
/// A caller with a retry limit sends an extra round when its turn in the wait queue comes. This
/// limits how often it does so in one attempt.
const MAX_TURNS_PER_ATTEMPT: u32 = 3;
/// How many callers in one process may poll the same lock at the full rate. More would use up the
/// CPU that the holder needs.
const MAX_POLLERS: usize = 128;
/// The minimum time that the first waiter gets to take a free lock, before another caller's last
/// attempt may overtake it.
const MIN_TIME_FOR_TURN: Duration = Duration::from_millis(20);

/// The retry state of a caller with limited attempts: its current pause and its extra rounds. `O`
/// identifies an owner.
#[derive(Debug)]
pub(super) struct Retries<O> {
    retry_at: Option<Instant>,
    turns_in_attempt: u32,
    /// How many times the last attempt has retried after a split vote.
    split_retries: u32,
    seen_owners: SeenOwners<O>,
    /// Whether the last attempt has waited for nodes that were connecting.
    has_reconnected: bool,
}

impl<O: Copy + Eq> Retries<O> {
    pub(super) fn new(policy: &WaitPolicy) -> Self {
        Self {
            retry_at: None,
            turns_in_attempt: 0,
            split_retries: 0,
            seen_owners: SeenOwners::new(policy.quorum, policy.node_timeout),
            has_reconnected: false,
        }
    }

    pub(super) fn begin_attempt(&mut self) {
        self.retry_at = None;
        self.turns_in_attempt = 0;
    }

    /// When the next attempt is due. It is set once a queued caller with a retry limit has begun
    /// its pause.
    pub(super) fn next_attempt_at(&self) -> Option<Instant> {
        self.retry_at
    }
}

impl<O: Copy + Eq> Waiter<O> {
    /// The number of attempts that may follow the current one. `None` without a limit.
    pub(crate) fn attempts_left(&self) -> Option<u32> {
        self.policy.attempts.left_after(self.attempts)
    }

    pub(super) fn is_last_attempt(&self) -> bool {
        self.attempts_left() == Some(0)
    }

    /// Makes a queued caller with a retry limit wait for its next attempt. If an extra round
    /// interrupted the pause, the attempt is still due at the original time.
    pub(super) fn await_retry(&mut self, failure: RoundFailure, now: Instant, random: u64) -> Action {
        let retry_at = match self.retries.retry_at {
            Some(retry_at) => retry_at,
            None => {
                let pause = self.backoff.pause_before_retry(failure, random);
                now.saturating_add(pause)
            }
        };
        self.retries.retry_at = Some(retry_at);

        if !self.has_turns_left() {
            return Action::Sleep { until: retry_at };
        }

        Action::AwaitTurn { refresh_at: retry_at }
    }

    /// Begins the pause of a caller with a retry limit that is not in the queue.
    pub(super) fn sleep_until_retry(&mut self, until: Instant) -> Action {
        if !self.has_left_queue() {
            return Action::Sleep { until };
        }

        self.retries.retry_at = Some(until);
        Action::SleepOrRejoin { until }
    }

    /// Whether watching for a turn is likely to be faster than polling. With many `callers` sharing
    /// the ticket, one of them will soon send a round anyway.
    pub(crate) fn is_worth_watching(&self, pause: Duration, callers: usize) -> bool {
        callers <= MAX_POLLERS && pause > self.last_round.saturating_mul(callers as u32)
    }

    /// Whether a caller with a retry limit may take another turn in this attempt.
    pub(crate) fn has_turns_left(&self) -> bool {
        self.retries.turns_in_attempt < MAX_TURNS_PER_ATTEMPT
    }

    /// Uses the caller's turn for an extra round, which does not count as a new attempt.
    pub(super) fn take_turn_in_pause(&mut self) -> Action {
        self.retries.turns_in_attempt += 1;
        self.slots.begin_attempt();

        if self.prospect == Prospect::MovedUp && self.policy.slots > 1 {
            Action::InspectSlots
        } else {
            Action::Round
        }
    }

    /// Lengthens `pause` to about `wanted`. A caller with a retry limit skips the attempts that it
    /// would have made in the added time, so that its total wait stays the same.
    pub(super) fn lengthen(&mut self, pause: Duration, wanted: Duration) -> Duration {
        if self.policy.attempts == Attempts::Unlimited {
            return pause.max(wanted);
        }

        let per_attempt = self.last_round.saturating_add(self.policy.poll_interval);
        let attempts = wanted.saturating_sub(pause).as_nanos() / per_attempt.as_nanos().max(1);
        let skipped = self.skip_attempts(u32::try_from(attempts).unwrap_or(u32::MAX));
        pause.saturating_add(per_attempt.saturating_mul(skipped))
    }

    /// Skips attempts if many `others` in this process poll the same name. Returns the time that
    /// the skipped attempts would have taken, which the engine adds to [`Action::Sleep`].
    pub(crate) fn slow_down_among(&mut self, others: usize) -> Duration {
        if !matches!(self.prospect, Prospect::Blocked(RoundFailure::Held { .. } | RoundFailure::Queued)) {
            return Duration::ZERO;
        }

        let skipped = self.skip_attempts(u32::try_from(others / MAX_POLLERS).unwrap_or(u32::MAX));
        self.policy.poll_interval.saturating_mul(skipped)
    }

    /// Skips up to `wanted` attempts by counting them as made, and returns how many it skipped. The
    /// call's last attempt is never skipped.
    fn skip_attempts(&mut self, wanted: u32) -> u32 {
        let left = self.attempts_left().unwrap_or(0);
        let skipped = wanted.min(left.saturating_sub(1));
        self.attempts += skipped;
        skipped
    }

    /// Decides the next action when a round of the last attempt failed without finding a holder, so
    /// the lock may still be free.
    pub(super) fn prolong_last_attempt(
        &mut self,
        failure: RoundFailure,
        round: &FailedRound<'_, O>,
        was_suspended: bool,
        random: u64,
    ) -> Action {
        match failure {
            RoundFailure::Split => self.resolve_split(round, random),
            RoundFailure::Queued if self.carries_ticket() && !was_suspended => {
                Action::CheckQueue { grace: self.last_round.max(MIN_TIME_FOR_TURN) }
            }
            RoundFailure::Unreachable if !self.retries.has_reconnected => {
                self.retries.has_reconnected = true;
                Action::Reconnect
            }
            _ => Action::GiveUp,
        }
    }

    /// The caller's turn has come during [`Action::CheckQueue`].
    pub(crate) fn on_last_turn(&mut self, slot: usize) -> Action {
        self.retries.turns_in_attempt += 1;
        self.slots.choose(slot);
        Action::Round
    }

    /// Retries the last attempt after a split vote, until a holder is identified or the retries are
    /// used up.
    fn resolve_split(&mut self, round: &FailedRound<'_, O>, random: u64) -> Action {
        let has_holder = self.retries.seen_owners.show_holder(self.slot(), round);
        if has_holder {
            return self.on_holder(round.ended, random);
        }
        if self.retries.split_retries == MAX_SPLIT_RETRIES {
            return Action::GiveUp;
        }

        self.retries.split_retries += 1;
        let pause =
            pause_after_split(self.retries.split_retries, self.last_round, self.policy.node_timeout, random);
        Action::Backoff { until: round.ended.saturating_add(pause) }
    }

    /// Re-evaluates a split vote, because replies that arrived after the round was decided may
    /// reveal a holder.
    pub(crate) fn on_late_replies(&mut self, votes: &[AcquireVote<O>], now: Instant, random: u64) -> Action {
        let failure = classify_failure(votes, self.policy.quorum);
        if matches!(failure, RoundFailure::Held { .. }) {
            return self.on_holder(now, random);
        }

        if self.policy.slots > 1 { Action::InspectSlots } else { Action::Round }
    }
}
