//! A single scheduler renews every lock of a `Locks`, instead of one task for each guard.
//!
//! The scheduler runs on the library's own I/O thread, so locks are renewed even if the caller's runtime is starved.
//!
//! Renewals that are due at about the same time are sent together, so that a node can process them together.
//! If more are due than a quorum of nodes has room for, the lock that ends first is renewed first. While no renewal is
//! urgent, only a few run at once, so that other requests do not wait behind a whole window of them.

mod plan;

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::Notify;

use crate::engine::fleet::Driver;
use crate::engine::hold::error::ExtendError;
use crate::engine::hold::lease::Lease;
use crate::env::lock;
use crate::id::Instant;
use crate::protocol::safety::lease::{Event, Length};
use crate::protocol::{LostReason, RequestKind};
pub(crate) use plan::RenewalTicket;
use plan::{Grid, Plan, Times};

/// The shortest pause before a failed renewal is repeated.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How many renewals may run at once while every waiting one has at least half of its TTL left.
const MAX_EARLY_RENEWALS: usize = 256;
/// How many renewals are started or finished before other tasks on the I/O thread get their turn.
const BATCH_SIZE: usize = 128;

/// All locks that are renewed, by the time of their next renewal.
#[derive(Debug)]
pub(crate) struct Renewal {
    schedule: Mutex<Schedule>,
    /// An earlier renewal was added, or the scheduler must end.
    wake: Notify,
    /// Notifies when the schedule becomes empty.
    emptied: Notify,
}

#[derive(Debug)]
struct Schedule {
    plan: Plan<Arc<Lease>>,
    grid: Grid,
    /// When the scheduler will wake up next.
    armed: Option<Instant>,
    /// Whether leases are no longer renewed, and run out.
    frozen: bool,
    closed: bool,
}

/// The scheduler's work for one turn.
struct DueWork {
    begin: Vec<(RenewalTicket, Arc<Lease>)>,
    /// More renewals are due than were taken for this turn.
    more: bool,
    next: Option<Instant>,
    frozen: bool,
    closed: bool,
}

/// The result of one renewal.
enum RenewalResult {
    /// Renew again after about a third of the TTL.
    Renewed,
    /// Try again soon, until the lock is lost. The pause begins by this time.
    Failed(Instant),
    /// Not renewed. Check again at this time.
    At(Instant),
    /// The lease has ended.
    Ended,
}

impl Renewal {
    /// Starts the scheduler. [`Renewal::close`] ends it.
    pub(crate) fn start(driver: &Arc<Driver>) -> Arc<Self> {
        let schedule = Schedule {
            plan: Plan::default(),
            grid: Grid::new(driver.env.jitter()),
            armed: None,
            frozen: false,
            closed: false,
        };
        let renewal =
            Arc::new(Self { schedule: Mutex::new(schedule), wake: Notify::new(), emptied: Notify::new() });
        driver.spawn_service(Arc::clone(&renewal).run(Arc::clone(driver)));
        renewal
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        lock(&self.schedule)
    }

    /// Renews `lease` from now on, until it is removed or has ended.
    pub(crate) fn add(&self, lease: &Arc<Lease>) -> RenewalTicket {
        let left = TimeLeft::of(lease);
        let mut schedule = self.schedule();
        let times = left.until(schedule.after_success(left));
        let ticket = schedule.plan.add(Arc::clone(lease), times);
        if schedule.armed.is_none_or(|armed| times.due < armed) {
            schedule.armed = Some(times.due);
            drop(schedule);
            self.wake.notify_one();
        }
        ticket
    }

    pub(crate) fn remove(&self, ticket: RenewalTicket) {
        let mut schedule = self.schedule();
        schedule.plan.remove(ticket);
        self.unlock(schedule);
    }

    /// Releases the mutex, and then wakes those who wait for an empty schedule.
    fn unlock(&self, schedule: MutexGuard<'_, Schedule>) {
        let is_empty = schedule.plan.len() == 0;
        drop(schedule);
        if is_empty {
            self.emptied.notify_waiters();
        }
    }

    /// Waits until there is nothing left to renew.
    pub(crate) async fn emptied(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.len() == 0 {
                return;
            }
            emptied.await;
        }
    }

    /// Stops renewing. Every lease is still watched until it runs out.
    pub(crate) fn freeze(&self) {
        self.schedule().frozen = true;
    }

    /// Ends every lease as lost.
    pub(crate) fn lose_all(&self, reason: LostReason) {
        let leases: Vec<_> = self.schedule().plan.iter().map(Arc::clone).collect();
        for lease in leases {
            lease.step(Event::Lose(reason));
        }
    }

    /// Renews every lease now.
    pub(crate) fn hasten(&self, now: Instant) {
        self.schedule().plan.hasten(now);
        self.wake.notify_one();
    }

    /// How many locks are being renewed.
    pub(crate) fn len(&self) -> usize {
        self.schedule().plan.len()
    }

    /// Ends the scheduler.
    pub(crate) fn close(&self) {
        self.schedule().closed = true;
        self.wake.notify_one();
    }

    /// Takes the renewals to start now. `running` are running, and the nodes have `room` for more.
    fn take_due(&self, now: Instant, running: usize, room: usize) -> DueWork {
        let mut schedule = self.schedule();
        let schedule = &mut *schedule;
        let plan = &mut schedule.plan;
        plan.fall_due(now);
        let mut begin = Vec::new();
        while begin.len() < BATCH_SIZE.min(room)
            && let Some((ticket, lease)) =
                plan.take_due(now, |is_urgent| !is_urgent && running + begin.len() >= MAX_EARLY_RENEWALS)
        {
            begin.push((ticket, Arc::clone(lease)));
        }
        let more = begin.len() == BATCH_SIZE && plan.has_backlog();
        // A reply can make room without ending its round.
        schedule.armed =
            if plan.has_backlog() { Some(now.next_tick(MIN_RETRY_PAUSE)) } else { plan.next_time() };
        DueWork { begin, more, next: schedule.armed, frozen: schedule.frozen, closed: schedule.closed }
    }

    async fn run(self: Arc<Self>, driver: Arc<Driver>) {
        let mut rounds = FuturesUnordered::new();
        let mut ended = Vec::with_capacity(BATCH_SIZE);
        let mut timer = None;
        loop {
            let now = driver.env.now();
            let DueWork { begin, more, next, frozen, closed } =
                self.take_due(now, rounds.len(), driver.dispatcher.room_for_renewals(now));
            if closed {
                return;
            }
            rounds.extend(
                begin
                    .into_iter()
                    .map(|(ticket, lease)| async move { (ticket, renew(&lease, frozen).await, lease) }),
            );
            // Keep a timer that is set to the right time. Most turns only finish renewals and do not change
            // it.
            if timer.as_ref().map(|&(at, _)| at) != next {
                timer = next.map(|at| (at, driver.env.sleep_until(at)));
            }
            let woken = self.wake.notified();
            tokio::pin!(woken);
            let mut has_yielded = !more;
            poll_fn(|context| {
                while ended.len() < BATCH_SIZE
                    && let Poll::Ready(Some(round)) = rounds.poll_next_unpin(context)
                {
                    ended.push(round);
                }
                let timer_fired =
                    timer.as_mut().is_some_and(|(_, timer)| timer.as_mut().poll(context).is_ready());
                if timer_fired {
                    timer = None;
                }
                if !ended.is_empty()
                    || timer_fired
                    || woken.as_mut().poll(context).is_ready()
                    || (more && has_yielded)
                {
                    return Poll::Ready(());
                }
                if !has_yielded {
                    has_yielded = true;
                    context.waker().wake_by_ref();
                }
                Poll::Pending
            })
            .await;
            self.finish(&mut ended);
        }
    }

    /// Schedules the next renewal of each lease, unless it has ended or its guard was dropped meanwhile.
    fn finish(&self, ended: &mut Vec<(RenewalTicket, RenewalResult, Arc<Lease>)>) {
        if ended.is_empty() {
            return;
        }
        // Read the leases before the schedule is locked: never hold two locks at a time.
        let left: Vec<_> = ended.iter().map(|(_, _, lease)| TimeLeft::of(lease)).collect();
        let mut schedule = self.schedule();
        for ((ticket, after, _), left) in ended.iter().zip(left) {
            let due = match after {
                RenewalResult::Renewed => schedule.after_success(left),
                RenewalResult::Failed(since) => schedule.after_failure(*since, left),
                RenewalResult::At(at) => *at,
                RenewalResult::Ended => {
                    schedule.plan.remove(*ticket);
                    continue;
                }
            };
            // The scheduler itself runs this, and sets its timer next.
            schedule.plan.schedule(*ticket, left.until(due));
        }
        self.unlock(schedule);
        ended.clear();
    }
}

impl Schedule {
    /// After a third of the TTL, minus up to a sixth of that, so that locks acquired together are not renewed
    /// together. Earlier if less than half of the TTL would be left by then: the round may have been slow, or its
    /// caller blocked.
    fn after_success(&self, TimeLeft { now, end, ttl, random }: TimeLeft) -> Instant {
        let pause = renewal_pause(end.saturating_since(now), ttl);
        self.grid.before(now.saturating_add(jittered(pause, random)), ttl)
    }

    fn after_failure(&self, since: Instant, TimeLeft { now, end, ttl, random }: TimeLeft) -> Instant {
        since.min(now).saturating_add(jittered(retry_pause(ttl), random)).min(end).max(now)
    }
}

/// The remaining time of a lease, read before the schedule is locked.
#[derive(Clone, Copy)]
struct TimeLeft {
    now: Instant,
    end: Instant,
    ttl: Duration,
    random: u64,
}

impl TimeLeft {
    fn of(lease: &Lease) -> Self {
        let random = lease.env().jitter();
        lease.inspect(|machine, now| Self { now, end: machine.lost_at(), ttl: machine.ttl().get(), random })
    }

    /// The times for a renewal at `due`. It becomes urgent when half of the TTL is left.
    fn until(self, due: Instant) -> Times {
        Times { due, urgent: self.end.saturating_sub(self.ttl / 2), end: self.end }
    }
}

/// The longest time until the next renewal, if a successful round has left this validity.
pub(crate) fn renewal_pause(left: Duration, ttl: Duration) -> Duration {
    // A short pause remains, so that a validity that is always short causes no busy loop.
    left.saturating_sub(ttl / 2).max(left / 8).min(ttl / 3)
}

/// The time between a failed renewal and the next one.
pub(super) fn retry_pause(ttl: Duration) -> Duration {
    (ttl / 12).max(MIN_RETRY_PAUSE)
}

/// `pause`, minus up to a sixth of it.
fn jittered(pause: Duration, random: u64) -> Duration {
    let sixth = u64::try_from((pause / 6).as_nanos()).unwrap_or(u64::MAX);
    pause.saturating_sub(Duration::from_nanos(random % sixth.max(1)))
}

/// Renews a lock once, or ends it if it has expired.
async fn renew(lease: &Arc<Lease>, frozen: bool) -> RenewalResult {
    lease.step(Event::Tick);
    let (may_renew, lost_at) = lease.inspect(|machine, now| (machine.may_renew(now), machine.lost_at()));
    if (frozen || !may_renew) && lease.state().held().is_ok() {
        return RenewalResult::At(lost_at);
    }
    let timeout_at = lease.env().now().saturating_add(lease.node_timeout);
    match lease.extend(Length::FullTtl, RequestKind::Renewal).await {
        Ok(_) => RenewalResult::Renewed,
        Err(ExtendError::Failed { .. }) => RenewalResult::Failed(timeout_at),
        Err(_) => {
            // The validity may have ended during the round.
            lease.step(Event::Tick);
            RenewalResult::Ended
        }
    }
}
