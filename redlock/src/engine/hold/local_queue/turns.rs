//! Decides when the next waiter of this process gets its turn after a release, and when other
//! processes go first. Also records how each lock was used, for its later callers.

use std::time::Duration;

use super::LocalQueues;
use crate::engine::hold::lease::HoldHandle;
use crate::engine::hold::lease_guard::{LeaseGuard, Waiters};
use crate::engine::hold::lock_key::{LockKey, LockKind};
use crate::id::Instant;
use crate::protocol::safety::lease::Disposal;
use crate::protocol::spare::PermitUse;
use crate::protocol::yielding::{self, BusyLock, Gap, NextTurn, Streak};

impl Waiters for LocalQueues {
    fn is_waited_for(&self, key: &LockKey) -> bool {
        self.has_unserved_waiter(key)
    }

    fn offer(&self, guard: Box<LeaseGuard>) -> Option<Box<LeaseGuard>> {
        self.try_offer(guard).err()
    }

    fn on_hold_ended(&self, guard: &LeaseGuard, hold: &HoldHandle, disposal: Disposal) -> NextTurn {
        match disposal {
            Disposal::KeepForWork => return guard.fairness.next_turn,
            Disposal::ReleaseAt(_) => return NextTurn::AfterDelay,
            Disposal::Offer | Disposal::Yield | Disposal::Release => {}
        }

        if matches!(guard.key().kind, LockKind::Semaphore { .. }) {
            record_permit_use(self, guard, hold);
        }
        if disposal == Disposal::Yield { turn_after_yield(self, guard) } else { guard.fairness.next_turn }
    }

    fn on_release_sent(&self, guard: &LeaseGuard) -> NextTurn {
        if guard.fairness.next_turn != NextTurn::BehindRelease {
            return guard.fairness.next_turn;
        }

        // The next local waiter need not wait for the confirmation.
        self.released(guard.key(), guard.lease(), None);
        NextTurn::Begun
    }

    fn on_released(&self, guard: &LeaseGuard) {
        record_streak(self, guard);

        let env = guard.lease().env();
        let gap = match guard.fairness.next_turn {
            NextTurn::Begun => return,
            NextTurn::AfterRelease | NextTurn::BehindRelease => None,
            NextTurn::AfterGap(end) => Some(gap_until(guard, end)),
            NextTurn::AfterPause => {
                let pause = yielding::pause(round_trip(guard), env.jitter());
                Some(gap_until(guard, env.now().saturating_add(pause)))
            }
            NextTurn::AfterDelay => gap_after_delay(self, guard),
        };
        self.released(guard.key(), guard.lease(), gap);
    }
}

/// Records how long the permit was used. Later callers use this to choose between waiting for a
/// handoff and requesting another permit.
fn record_permit_use(queues: &LocalQueues, guard: &LeaseGuard, hold: &HoldHandle) {
    let (used, now) = guard.lease().inspect(|machine, now| {
        let used = PermitUse {
            tenure: now.saturating_since(machine.granted_at()),
            hold: now.saturating_since(hold.acquired_at),
            round_trip: machine.took(),
        };
        (used, now)
    });
    queues.recent_names.record(&guard.key().name, now, |history| history.permit_use = Some(used));
}

/// Decides whether the next local waiter pauses to give other processes a turn. Without a wait
/// queue, it always does. A wait queue already serves processes in order, so an occasional pause is
/// enough.
fn turn_after_yield(queues: &LocalQueues, guard: &LeaseGuard) -> NextTurn {
    if !queues.has_wait_queue {
        return NextTurn::AfterPause;
    }
    if guard.key().kind == LockKind::Exclusive {
        return pass_on_busy_lock(queues, guard);
    }

    let is_due = yielding::is_due(queues.last_pause(guard.key()), round_trip(guard), guard.lease().now());
    if is_due { NextTurn::AfterPause } else { NextTurn::BehindRelease }
}

/// Decides whether a gap is due, and tells the next local waiter how long this process has been
/// keeping the lock.
fn pass_on_busy_lock(queues: &LocalQueues, guard: &LeaseGuard) -> NextTurn {
    let (granted_at, now) = guard.lease().inspect(|machine, now| (machine.granted_at(), now));

    // This is the first time that the lock goes from one local task's lease to the next. That
    // cannot starve anyone yet, so skip the gap and only record when this process got the lock.
    let Some(since) = guard.fairness.busy_since else {
        queues.set_busy_since(guard.key(), granted_at);
        return NextTurn::BehindRelease;
    };

    let busy = BusyLock { since, granted_at, round_trip: round_trip(guard) };
    let gap_end = busy.gap_end(queues.poll_interval, now);
    queues.set_busy_since(guard.key(), gap_end.unwrap_or(since));
    gap_end.map_or(NextTurn::BehindRelease, NextTurn::AfterGap)
}

/// Records this release, so that the next caller knows how long this process has been holding the
/// lock back to back. Without a wait queue, that caller may have to leave a gap for other
/// processes.
fn record_streak(queues: &LocalQueues, guard: &LeaseGuard) {
    let Some(began) = guard.fairness.streak_began else { return };
    if guard.fairness.next_turn == NextTurn::AfterDelay {
        return;
    }

    // If other processes are about to get a turn anyway, start a new streak from this release.
    let release = gap_until(guard, guard.lease().now());
    let began = if guard.fairness.next_turn == NextTurn::AfterPause { release.start } else { began };
    let streak = Some(Streak { began, release });
    queues.recent_names.record(&guard.key().name, release.start, |history| history.streak = streak);
}

/// Creates a gap from now until `end`, recording the average time that this lease took per holder.
fn gap_until(guard: &LeaseGuard, end: Instant) -> Gap {
    let slots = if let LockKind::Semaphore { permits } = guard.key().kind { permits } else { 1 };
    guard.lease().inspect(|machine, now| {
        let round_trip = machine.took();
        let occupied = now.saturating_since(machine.granted_at()).saturating_add(round_trip);
        let callers = slots.saturating_mul(machine.hold() as u32 + 1);
        Gap { start: now, end, round_trip, per_caller: occupied / callers, ..Gap::default() }
    })
}

/// The time in which other processes go first after a delayed release. A worker that retries has
/// had its pause during the delay, so it would otherwise win again after each failure.
fn gap_after_delay(queues: &LocalQueues, guard: &LeaseGuard) -> Option<Gap> {
    // A wait queue gives the others their turn. A Cluster has one, but not for semaphores.
    if queues.has_wait_queue && !matches!(guard.key().kind, LockKind::Semaphore { .. }) {
        return None;
    }

    let round_trip = round_trip(guard);
    let start = guard.lease().now();
    let end = start.saturating_add(yielding::time_to_poll(queues.poll_interval, round_trip));
    Some(Gap { start, end, round_trip, ..Gap::default() })
}

/// The duration of the round that has acquired the lease.
fn round_trip(guard: &LeaseGuard) -> Duration {
    guard.lease().inspect(|machine, _| machine.took())
}
