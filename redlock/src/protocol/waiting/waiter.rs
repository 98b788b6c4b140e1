//! Decides the steps of one acquisition: when to send a round, for which slot, and when to give up.
//!
//! An *attempt* is one or more rounds. It repeats a round to move to a free slot of a semaphore. The last attempt
//! also repeats split rounds, because a free lock must not be reported as busy. A plain lock has one slot.
//!
//! A caller with retries keeps the times of its attempts. If its turn comes in between, it makes another round of the
//! current attempt. Its last attempt passes only a wait queue that leaves the lock unused.
//!
//! The engine carries out each [`Step`], and passes the result to the method that the step names. It also ends
//! every step at the caller's deadline.

mod polling;
mod rivalry;
mod seen_owners;
mod slots;
#[cfg(test)]
mod tests;
mod turn;

use std::time::Duration;

use super::backoff::{full_jitter, pause_after_overflow, pause_after_split, pause_for_load};
use crate::id::Instant;
use crate::protocol::{AcquireVote, Backoff, Quorum, RoundFailure, classify_failure};
use polling::Polling;
use rivalry::Rivalry;
use seen_owners::SeenOwners;
pub(crate) use slots::SlotState;
use slots::Slots;
pub(crate) use turn::{NodeTurn, Turn};

/// The maximum number of split rounds that the last attempt repeats.
const MAX_SPLIT_RETRIES: u32 = 16;
/// The maximum number of turns that a caller with retries takes in one attempt.
const MAX_TURNS_PER_ATTEMPT: u32 = 3;
/// The callers of one process that may poll one name at the full rate. More would use up the CPU that the holder needs.
const MAX_POLLERS: usize = 128;
/// The least time in which the first waiter must take a free lock, before a last attempt may pass it.
const MIN_TIME_FOR_TURN: Duration = Duration::from_millis(20);
/// A waiter sleeps this much longer while too few nodes are connected, and at most a TTL longer. Their return wakes it,
/// and rounds would only keep the others busy.
const PAUSE_WITHOUT_QUORUM: Duration = Duration::from_secs(2);

/// The next action of an acquisition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Wait for holders in this process, then call [`Waiter::begin_attempt`].
    Attempt,
    /// Request [`Waiter::slot`] from the nodes. On failure call [`Waiter::on_failure`].
    Round,
    /// Inspect all slots, then call [`Waiter::on_inspection`].
    InspectSlots,
    /// Sleep, then call [`Waiter::on_late_replies`].
    Backoff { until: Instant },
    /// Wait for nodes that are connecting, then make another round. Give up if none connects.
    Reconnect,
    /// End the watches of the slots, sleep, and begin an attempt.
    Sleep { until: Instant },
    /// Watch what each node's refusal has named. Call [`Waiter::on_turn`] when the [`Turn`] is decided.
    /// Begin an attempt at `refresh_at`.
    AwaitTurn { refresh_at: Instant },
    /// Request the [spare](super::spare) slots that were found during [`Step::AwaitTurn`], without the ticket. On failure
    /// continue with that step.
    TakeSpare { refresh_at: Instant },
    /// Watch a full wait queue, and call [`Waiter::after_notification`] when it has capacity. Begin an attempt at
    /// `poll_at`.
    AwaitCapacity { poll_at: Instant },
    /// Watch all slots, and call [`Waiter::on_notified`] when one may be free. Call [`Waiter::on_poll`] at `poll_at` if
    /// too few nodes can notify.
    Watch { poll_at: Instant },
    /// Inspect all slots. Call [`Waiter::on_same_holder`] if all are held, and the chosen one by the owner that the latest
    /// round has met. Otherwise begin an attempt.
    CheckHolder,
    /// Inspect all slots. Call [`Waiter::pass_queue`] for one that is spare, or that stays unused for `grace`. Call
    /// [`Waiter::on_last_turn`] if the turn comes first. Otherwise give up.
    CheckQueue { grace: Duration },
    /// End the acquisition with an error.
    GiveUp,
}

/// The settings of one acquisition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitPolicy {
    pub(crate) quorum: Quorum,
    /// The number of permits; 1 for a plain lock.
    pub(crate) slots: usize,
    /// `None` for no limit.
    pub(crate) max_retries: Option<u32>,
    pub(crate) poll_interval: Duration,
    pub(crate) node_timeout: Duration,
    /// How long an entry in the wait queue lasts; `None` if the nodes have no queue.
    pub(crate) entry_lifetime: Option<Duration>,
}

impl WaitPolicy {
    /// The interval of the rounds that keep an entry alive. A caller with a limit of retries has none, because its
    /// attempts do that.
    fn refresh_interval(&self) -> Option<Duration> {
        if self.max_retries.is_some() {
            return None;
        }

        self.entry_lifetime.map(|lifetime| lifetime / 3)
    }
}

/// An acquisition's part in the wait queue of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Queueing {
    /// Rounds carry the ticket.
    On,
    /// The next round carries no ticket. So the entries of a waiter that reaches only a minority expire.
    /// [`Waiter::pass_queue`] sets this too.
    Suspended,
    /// There is no queue, or no quorum can notify. A waiter that polls would hold up all behind it.
    Off,
}

/// The facts of a failed round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailedRound<'a, O> {
    pub(crate) votes: &'a [AcquireVote<O>],
    pub(crate) started: Instant,
    pub(crate) ended: Instant,
    /// Whether the cause needs an operator, such as a wrong password.
    pub(crate) is_permanent: bool,
}

/// The state of one acquisition between its rounds. `O` identifies an owner.
#[derive(Debug)]
pub(crate) struct Waiter<O> {
    policy: WaitPolicy,
    backoff: Backoff,
    queueing: Queueing,
    slots: Slots,
    seen_owners: SeenOwners<O>,
    rivalry: Rivalry<O>,
    attempts: u32,
    /// The time of the next attempt of a queued caller with retries, once its pause has begun.
    retry_at: Option<Instant>,
    turns_in_attempt: u32,
    split_retries: u32,
    /// The rounds that found the wait queue full.
    overflows: u32,
    /// Consecutive rounds that failed for a permanent cause.
    permanent_failures: u32,
    has_reconnected: bool,
    polling: Polling<O>,
    /// The cause of the latest failed round in the current attempt.
    failure: Option<RoundFailure>,
    last_round: Duration,
}

impl<O: Copy + Eq> Waiter<O> {
    pub(crate) fn new(policy: WaitPolicy) -> Self {
        Self {
            policy,
            backoff: Backoff::new(policy.poll_interval),
            queueing: if policy.entry_lifetime.is_some() { Queueing::On } else { Queueing::Off },
            slots: Slots::new(policy.slots),
            seen_owners: SeenOwners::new(policy.quorum, policy.node_timeout),
            rivalry: Rivalry::Alone,
            attempts: 0,
            retry_at: None,
            turns_in_attempt: 0,
            split_retries: 0,
            overflows: 0,
            permanent_failures: 0,
            has_reconnected: false,
            polling: Polling::new(policy.node_timeout),
            failure: None,
            last_round: Duration::ZERO,
        }
    }

    /// The slot that the next round asks for.
    pub(crate) fn slot(&self) -> usize {
        self.slots.chosen()
    }

    pub(crate) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// The duration of the latest failed round.
    pub(crate) fn last_round(&self) -> Duration {
        self.last_round
    }

    /// Whether the next round takes part in the wait queue. A single attempt does not.
    pub(crate) fn carries_ticket(&self) -> bool {
        self.queueing == Queueing::On && self.policy.max_retries != Some(0)
    }

    /// Makes the waiter poll after its first failure, as if it had lost after a notification.
    pub(crate) fn expect_rivals(&mut self) {
        self.rivalry = Rivalry::Notified;
    }

    /// Makes the waiter poll slowly from its first failure on.
    pub(crate) fn expect_crowd(&mut self) {
        self.polling.expects_crowd = true;
    }

    /// Whether the polls of other waiters have got in each other's way during this wait.
    pub(crate) fn has_met_crowd(&self) -> bool {
        self.polling.has_met_crowd()
    }

    /// Whether the lock has changed hands quickly during this wait.
    pub(crate) fn has_met_rivals(&self) -> bool {
        self.attempts > 2 && matches!(self.rivalry, Rivalry::Changing(_))
    }

    /// Begins an attempt. The first one guesses a slot that this process does not hold.
    pub(crate) fn begin_attempt(&mut self, is_held_here: impl Fn(usize) -> bool, random: u64) -> Step {
        // A waiter behind others only refreshes its entry, for which any slot will do.
        let is_slot_stale = self.failure.is_some_and(|failure| failure != RoundFailure::Queued);

        self.attempts = self.attempts.saturating_add(1);
        self.retry_at = None;
        self.turns_in_attempt = 0;
        self.failure = None;
        self.slots.begin_attempt();

        if self.policy.slots == 1 {
            return Step::Round;
        }

        if self.attempts == 1 {
            self.slots.choose_any(|slot| !is_held_here(slot), random);
        }
        if is_slot_stale { Step::InspectSlots } else { Step::Round }
    }

    /// Decides the step after a failed round.
    pub(crate) fn on_failure(&mut self, round: &FailedRound<'_, O>, random: u64) -> Step {
        let now = round.ended;
        let failure = classify_failure(round.votes, self.policy.quorum);
        let was_suspended = self.queueing == Queueing::Suspended;
        self.record_failure(failure, round);

        // A node that is being set up may refuse for a moment, so one failure is not enough.
        if self.permanent_failures >= 2 {
            return Step::GiveUp;
        }

        // This round has stored no entry, so later callers would pass until the next refresh.
        if was_suspended && self.waits_in_queue() {
            return Step::Attempt;
        }

        if matches!(failure, RoundFailure::Held { .. }) {
            return self.on_holder(now, random);
        }
        if !self.is_last_attempt() {
            return self.end_attempt(now, random);
        }

        // The last attempt has met no holder, so the lock may be free.
        match failure {
            RoundFailure::Split => self.resolve_split(round, random),
            RoundFailure::Queued if self.carries_ticket() && !was_suspended => {
                Step::CheckQueue { grace: self.last_round.max(MIN_TIME_FOR_TURN) }
            }
            RoundFailure::Unreachable if !self.has_reconnected => {
                self.has_reconnected = true;
                Step::Reconnect
            }
            _ => Step::GiveUp,
        }
    }

    /// Records a failed round, and decides whether the next one carries the ticket.
    fn record_failure(&mut self, failure: RoundFailure, round: &FailedRound<'_, O>) {
        self.failure = Some(failure);
        self.last_round = round.ended.saturating_since(round.started);
        self.permanent_failures = if round.is_permanent { self.permanent_failures + 1 } else { 0 };

        self.polling.record(round.votes, round.ended);
        self.rivalry = self.rivalry.after_failure(round.votes);

        if self.queueing != Queueing::Off {
            self.queueing =
                if failure == RoundFailure::Unreachable { Queueing::Suspended } else { Queueing::On };
        }
    }

    /// Makes the next round ask for this slot.
    pub(crate) fn choose(&mut self, slot: usize) {
        self.slots.choose(slot);
    }

    /// Makes the next round ask for this slot without the ticket.
    pub(crate) fn pass_queue(&mut self, slot: usize) {
        self.queueing = Queueing::Suspended;
        self.slots.choose(slot);
    }

    /// The caller's turn has come during [`Step::CheckQueue`].
    pub(crate) fn on_last_turn(&mut self, slot: usize) -> Step {
        self.turns_in_attempt += 1;
        self.slots.choose(slot);
        Step::Round
    }

    /// Whether a caller with retries may take another turn in this attempt.
    pub(crate) fn has_turns_left(&self) -> bool {
        self.turns_in_attempt < MAX_TURNS_PER_ATTEMPT
    }

    /// Whether the current attempt has met a holder on this slot.
    pub(crate) fn has_met_holder_on(&self, slot: usize) -> bool {
        self.slots.is_taken(slot)
    }

    /// Repeats a split round of the last attempt after a pause, until a holder shows or the repetitions are used up.
    fn resolve_split(&mut self, round: &FailedRound<'_, O>, random: u64) -> Step {
        let has_holder = self.seen_owners.show_holder(self.slot(), round);
        if has_holder {
            return self.on_holder(round.ended, random);
        }
        if self.split_retries == MAX_SPLIT_RETRIES {
            return Step::GiveUp;
        }

        self.split_retries += 1;
        let pause = pause_after_split(self.split_retries, self.last_round, self.policy.node_timeout, random);
        Step::Backoff { until: round.ended.saturating_add(pause) }
    }

    /// Takes the votes of the split round again. Replies that came after its decision may show a holder.
    pub(crate) fn on_late_replies(&mut self, votes: &[AcquireVote<O>], now: Instant, random: u64) -> Step {
        let failure = classify_failure(votes, self.policy.quorum);
        if matches!(failure, RoundFailure::Held { .. }) {
            return self.on_holder(now, random);
        }

        if self.policy.slots > 1 { Step::InspectSlots } else { Step::Round }
    }

    /// Moves on from a slot that has a holder: to the other slots, or to the end of the attempt.
    fn on_holder(&mut self, now: Instant, random: u64) -> Step {
        self.slots.mark_taken();
        if self.slots.has_untried() { Step::InspectSlots } else { self.end_attempt(now, random) }
    }

    /// Chooses the slot for the next round from an inspection of all slots, or ends the attempt.
    pub(crate) fn on_inspection(&mut self, states: &[SlotState], now: Instant, random: u64) -> Step {
        let has_free_slot = self.slots.choose_in(states, SlotState::Free, random);
        if has_free_slot {
            return Step::Round;
        }

        // The last attempt must not report "busy" while a slot may be free.
        if self.is_last_attempt() {
            let has_unknown_slot = self.slots.choose_in(states, SlotState::Unknown, random);
            if has_unknown_slot {
                return Step::Round;
            }
        }

        if self.failure.is_some() {
            return self.end_attempt(now, random);
        }

        // Every attempt has a round, whose replies distinguish an outage from a holder.
        self.slots.mark_all_taken();
        Step::Round
    }

    /// Moves to the lowest free slot, which callers that pass the queue leave alone. Callers with retries share a ticket,
    /// so they stay on random slots.
    pub(crate) fn choose_reserved_slot(&mut self, states: &[SlotState]) {
        if self.waits_in_queue() {
            self.slots.choose_in(states, SlotState::Free, 0);
        }
    }

    /// Decides how to wait for the next attempt, or gives up after the last one.
    fn end_attempt(&mut self, now: Instant, random: u64) -> Step {
        if self.is_last_attempt() {
            return Step::GiveUp;
        }
        let Some(failure) = self.failure else { return Step::GiveUp };

        if !self.carries_ticket() {
            return self.wait_without_ticket(failure, now, random);
        }

        match self.policy.refresh_interval() {
            Some(interval) => Step::AwaitTurn { refresh_at: now.saturating_add(interval) },
            None => self.await_retry(failure, now, random),
        }
    }

    /// Watches the lock if a notification can help, and sleeps otherwise.
    fn wait_without_ticket(&mut self, failure: RoundFailure, now: Instant, random: u64) -> Step {
        let pause = self.next_poll_pause(failure, now, random);
        let poll_at = now.saturating_add(pause);

        // A limited number of attempts must last as long as the interval says. Unreachable nodes do not notify.
        if self.policy.max_retries.is_some() || failure == RoundFailure::Unreachable {
            return Step::Sleep { until: poll_at };
        }

        // While the lock changes hands quickly, notifications cost more than polls.
        if matches!(self.rivalry, Rivalry::Changing(_)) {
            let min_pause = if failure == RoundFailure::Split { pause } else { Duration::ZERO };
            let pause = self.backoff.pause_among_rivals(self.last_round, random).max(min_pause);
            return Step::Sleep { until: now.saturating_add(pause) };
        }

        Step::Watch { poll_at }
    }

    /// Draws the pause before the next poll. In a crowd it grows with the duration of a round.
    fn next_poll_pause(&mut self, failure: RoundFailure, now: Instant, random: u64) -> Duration {
        let pause = self.backoff.pause(failure, random);

        // Overloaded nodes may drop all waiters from the queue at once. Their polls must not add to the load.
        // Without a queue, the polls of a crowd would split most votes.
        let is_crowded = self.policy.refresh_interval().is_some() || self.polling.is_crowded(now);
        if !is_crowded || failure == RoundFailure::Unreachable {
            return pause;
        }

        // A split vote lasts a whole timeout beside one hung node. That shows no load.
        let has_timed_out = failure == RoundFailure::Split && self.last_round >= self.policy.node_timeout;
        let wanted = if has_timed_out {
            full_jitter(self.last_round, random)
        } else {
            pause_for_load(self.last_round, random)
        };
        self.lengthen(pause, wanted)
    }

    /// Makes a pause about as long as `wanted`. A caller with retries pays with attempts, so that its call lasts no longer.
    fn lengthen(&mut self, pause: Duration, wanted: Duration) -> Duration {
        if self.policy.max_retries.is_none() {
            return pause.max(wanted);
        }

        let per_attempt = self.last_round.saturating_add(self.policy.poll_interval / 2);
        let attempts = wanted.as_nanos() / per_attempt.as_nanos().max(1);
        let skipped = self.skip_attempts(u32::try_from(attempts).unwrap_or(u32::MAX));
        pause.saturating_add(per_attempt.saturating_mul(skipped))
    }

    /// Counts up to `wanted` attempts as made, but never the last one. Returns their number.
    fn skip_attempts(&mut self, wanted: u32) -> u32 {
        let skipped = wanted.min(self.policy.max_retries.unwrap_or(0).saturating_sub(self.attempts));
        self.attempts += skipped;
        skipped
    }

    /// Begins or continues the pause of a queued caller with retries.
    fn await_retry(&mut self, failure: RoundFailure, now: Instant, random: u64) -> Step {
        let retry_at = match self.retry_at {
            Some(retry_at) => retry_at,
            None => {
                let pause = self.backoff.pause(failure, random);
                now.saturating_add(pause)
            }
        };
        self.retry_at = Some(retry_at);

        if !self.has_turns_left() {
            return Step::Sleep { until: retry_at };
        }

        Step::AwaitTurn { refresh_at: retry_at }
    }

    /// Whether a notification can come before the next round of so many callers with retries, which share a ticket.
    pub(crate) fn is_worth_watching(&self, pause: Duration, callers: usize) -> bool {
        callers <= MAX_POLLERS && pause > self.last_round.saturating_mul(callers as u32)
    }

    /// Skips attempts if many `others` in this process poll the same name. Returns the time that they would have taken,
    /// by which [`Step::Sleep`] is longer.
    pub(crate) fn slow_down_among(&mut self, others: usize) -> Duration {
        if !matches!(self.failure, Some(RoundFailure::Held { .. } | RoundFailure::Queued)) {
            return Duration::ZERO;
        }

        let skipped = self.skip_attempts(u32::try_from(others / MAX_POLLERS).unwrap_or(u32::MAX));
        (self.policy.poll_interval / 2).saturating_mul(skipped)
    }

    /// The end of [`Step::Sleep`] while too few nodes are connected. It leaves time for one full round before the
    /// deadline, so that the error has the nodes' latest state.
    pub(crate) fn sleep_without_quorum(
        &self,
        until: Instant,
        ttl: Duration,
        deadline: Option<Instant>,
        now: Instant,
    ) -> Instant {
        // A caller with retries keeps the times of its attempts.
        if self.policy.max_retries.is_some() {
            return until;
        }

        let prolonged = until.saturating_add(PAUSE_WITHOUT_QUORUM.min(ttl));
        let Some(deadline) = deadline else { return prolonged };

        let round_time = self.policy.node_timeout.saturating_add(self.policy.node_timeout / 4);
        let last_round_at = deadline.saturating_sub(round_time);
        if last_round_at <= now {
            return prolonged;
        }

        last_round_at.min(prolonged).max(until)
    }

    /// Ends [`Step::AwaitTurn`]. The engine leaves the queue if the next round carries no ticket.
    pub(crate) fn on_turn(&mut self, turn: Turn, slot: usize, now: Instant, random: u64) -> Step {
        if let Some(retry_at) = self.retry_at {
            return self.on_turn_in_pause(turn, slot, retry_at);
        }

        match turn {
            Turn::Ready => self.on_ready(slot, now, random),
            Turn::Overflow => {
                self.overflows = self.overflows.saturating_add(1);
                Step::AwaitCapacity {
                    poll_at: now.saturating_add(pause_after_overflow(self.overflows, random)),
                }
            }
            Turn::Unwatchable => {
                self.queueing = Queueing::Off;
                self.end_attempt(now, random)
            }
        }
    }

    /// Saves the inspection after the coming turn, because the caller has just seen a free slot.
    pub(crate) fn skip_inspection(&mut self) {
        self.failure = None;
    }

    /// Lets a caller with retries take its turn as another round of the current attempt. Without a turn it sleeps on.
    fn on_turn_in_pause(&mut self, turn: Turn, slot: usize, retry_at: Instant) -> Step {
        if turn == Turn::Unwatchable {
            self.queueing = Queueing::Off;
        }
        if turn != Turn::Ready {
            return Step::Sleep { until: retry_at };
        }

        self.turns_in_attempt += 1;
        self.slots.begin_attempt();
        self.slots.choose(slot);

        // An earlier waiter that leaves frees no particular slot, so an inspection must follow.
        let was_queued = self.failure == Some(RoundFailure::Queued);
        self.failure = None;
        if was_queued && self.policy.slots > 1 { Step::InspectSlots } else { Step::Round }
    }

    /// Takes the turn of a caller that waits in the queue.
    fn on_ready(&mut self, slot: usize, now: Instant, random: u64) -> Step {
        self.slots.choose(slot);

        // An earlier waiter that leaves frees no particular slot. `Held` makes the next attempt inspect all of them.
        let was_queued = self.failure == Some(RoundFailure::Queued);
        self.failure = if was_queued { Some(RoundFailure::Held { remaining: None }) } else { None };

        self.after_notification(now, random)
    }

    /// Begins an attempt at once, unless notifications come more often than polls would.
    pub(crate) fn after_notification(&mut self, now: Instant, random: u64) -> Step {
        match self.backoff.throttle(now, random) {
            Some(pause) => Step::Sleep { until: now.saturating_add(pause) },
            None => Step::Attempt,
        }
    }

    /// Decides how to poll, from the votes of the latest round and its late replies.
    /// A round must not occupy a node that a lasting holder lacks.
    pub(crate) fn on_poll(&self, votes: &[AcquireVote<O>], now: Instant) -> Step {
        if !self.polling.has_lasting_holder(now) {
            return Step::Attempt;
        }

        let has_holder = matches!(classify_failure(votes, self.policy.quorum), RoundFailure::Held { .. });
        let may_occupy = votes.iter().any(|vote| matches!(vote, AcquireVote::Granted | AcquireVote::Pending));
        if has_holder && may_occupy { Step::CheckHolder } else { Step::Attempt }
    }

    /// Ends [`Step::CheckHolder`], which counts as an attempt.
    pub(crate) fn on_same_holder(&mut self, now: Instant, random: u64) -> Step {
        self.attempts = self.attempts.saturating_add(1);
        self.failure = Some(RoundFailure::Held { remaining: None });
        self.end_attempt(now, random)
    }

    /// Decides the step after a quorum of nodes has reported that this slot may be free.
    pub(crate) fn on_notified(&mut self, slot: usize, now: Instant, random: u64) -> Step {
        self.slots.choose(slot);
        self.failure = None;

        // Notifications work again, so a waiter that had to leave the queue returns to it.
        if self.policy.refresh_interval().is_some() {
            self.queueing = Queueing::On;
            return self.after_notification(now, random);
        }

        if matches!(self.rivalry, Rivalry::Alone | Rivalry::Notified) {
            self.rivalry = Rivalry::Notified;
            return Step::Attempt;
        }

        // The rivals were notified too, and would split the votes.
        let pause = self.backoff.pause_among_rivals(self.last_round, random);
        Step::Sleep { until: now.saturating_add(pause) }
    }

    /// Whether the caller has a ticket of its own, and asks only to take its turn or to keep it.
    fn waits_in_queue(&self) -> bool {
        self.carries_ticket() && self.policy.max_retries.is_none()
    }

    fn is_last_attempt(&self) -> bool {
        self.policy.max_retries.is_some_and(|retries| self.attempts > retries)
    }
}
