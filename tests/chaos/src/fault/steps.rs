//! Faults that begin at a step of a client's locking, and end when the next holder has the lock.
//!
//! Each takes the first client that reaches the step. The next hold is extended, so that it is
//! still open when the late message or the stalled client arrives.

mod checks;
#[cfg(test)]
mod tests;
mod tracker;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Direction;

pub(super) use self::checks::Check;
use self::checks::Phase;
use self::tracker::{Caught, Role, Step, Tracker, Trap};
use super::executor::Executor;
use super::sizing::SHORT_FAULT;
use super::stop::{GRACE_PERIOD, begin_stop, finish_stop};
use super::trial::short_length;
use super::{FaultKind, Figures, Injection, Injector, Plan, Prolongation};
use crate::history::Target;

/// The most stalls before an acquire in a row. They end when two have let the stalled client enter.
const ACQUIRE_STALLS: u32 = 6;
const ACQUIRE_HITS: usize = 2;
/// The first faults at a step begin with a stall at a renewal, up to this number.
const RENEWAL_STALLS: usize = 2;
/// The time for a release or a reply to pass the proxies. Each further stall allows more, for a
/// busy machine.
const ROUND_TRIP: Duration = Duration::from_millis(10);

/// A brief cut resets its connections this often, so that no client waits for a long timeout.
pub(super) const RESET_INTERVAL: Duration = Duration::from_millis(200);

/// A fault that has met a client at its step.
pub(super) struct Hit {
    role: Role,
    /// Whether the late messages were for too few nodes to break a lock.
    pub(super) is_partial: bool,
}

pub(super) struct Steps<'a> {
    injector: &'a Injector<'a>,
    plan: &'a Plan,
    tracker: Tracker,
    renewal_stalls: usize,
    has_cut_each_node: bool,
    /// The kinds that have hit the start or the end of a hold, or have stopped a leader for that.
    tried_at_handover: BTreeSet<FaultKind>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(injector: &'a Injector<'a>, plan: &'a Plan) -> Self {
        let tracker = Tracker::new(injector.network.clients(), injector.network.nodes(), plan.ttl);
        if plan.kinds.iter().any(|kind| kind.waits_for_step()) {
            tracker.connect(injector);
        }

        Self {
            injector,
            plan,
            tracker,
            renewal_stalls: 0,
            has_cut_each_node: false,
            tried_at_handover: BTreeSet::new(),
        }
    }

    /// Injects and repairs a fault. Nothing is recorded unless a client reaches the step in time.
    fn run(&mut self, planned: &Injection, executor: &mut Executor<'_>) -> Option<Hit> {
        let step = match planned.kind {
            FaultKind::LateGrant => Step::Grant,
            FaultKind::LateRelease => Step::Release,
            _ => Step::GrantOrCheck,
        };

        self.inject_at_trap(self.tracker.arm(step), self.plan.ttl * 3 / 2, planned, executor)
    }

    /// Runs a fault of the checklist.
    pub(super) fn run_trial(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        // The renewal comes first, because a handover ends the long hold.
        if planned.kind == FaultKind::Stall {
            self.stall_once_at_renewal(planned, executor);
        }

        if self.needs_handover(planned.kind) {
            self.run_at_handover(planned, executor);
        } else {
            self.run(planned, executor);
        }
    }

    /// Whether the fault has yet to meet an acquire or a release, which a leader sends only if it
    /// is stopped.
    pub(super) fn needs_handover(&self, kind: FaultKind) -> bool {
        kind.waits_for_step()
            && !self.tried_at_handover.contains(&kind)
            && self.plan.kinds.contains(&FaultKind::ClientStop)
    }

    /// Stops the holder, and catches its release or the grant of its successor.
    fn run_at_handover(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        let ttl = self.plan.ttl;
        let clients = self.injector.clients;
        let step = if planned.kind == FaultKind::LateRelease { Step::Release } else { Step::FirstGrant };
        self.tried_at_handover.insert(planned.kind);

        // A short hold ends by itself. One that the previous fault still extends cannot be stopped
        // yet.
        let trap = self.tracker.arm(step);
        executor.wait_until(ttl * 3 / 2, || {
            trap.caught().is_some() || self.is_long_hold_open() && !clients.working_holders().is_empty()
        });

        let mut timeout = Duration::ZERO;
        if trap.caught().is_none()
            && let Some(client) = begin_stop(executor, Duration::ZERO)
        {
            executor.wait_until(GRACE_PERIOD, || trap.caught().is_some() || !clients.is_stopping(client));

            // A caught client must not wait for the restart. The end of its fault also ends the
            // stop.
            if trap.caught().is_none() {
                finish_stop(executor, client, Duration::ZERO);
            }
            timeout = ttl * 3 / 2;
        }

        self.inject_at_trap(trap, timeout, planned, executor);
        executor.end(Duration::MAX);
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        self.tracker.checks()
    }

    /// Stalls a client between a read and the write that depends on it.
    pub(super) fn stall_at_check(
        &mut self,
        check: Check,
        planned: &Injection,
        executor: &mut Executor<'_>,
    ) -> Option<Hit> {
        // A leader releases only when it exits. `late-release` delays that write.
        if check.phase == Phase::Releasing && self.has_leader() {
            return None;
        }

        let ttl = self.plan.ttl;
        let trap = self.tracker.arm(Step::Check(check.id));

        // A waiter may write only once the lock is free or stale.
        if check.phase == Phase::Waiting
            && self.plan.kinds.contains(&FaultKind::ClientKill)
            && !executor.wait_until(SHORT_FAULT.min(ttl / 2), || trap.caught().is_some())
            && let Some(holder) = executor.catch_holder(ttl)
            && trap.caught().is_none()
        {
            kill(holder.client, planned, executor);
        }

        // A renewal needs a long hold, which may have to begin first.
        let timeout = if check.phase == Phase::Holding { 3 * ttl } else { ttl * 3 / 2 };
        self.inject_at_trap(trap, timeout, planned, executor)
    }

    /// Runs a fault of a random schedule, amid the variants for programs with renewals or tokens.
    pub(super) fn run_with_variants(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        // Other faults cut long holds short, so the program may not be known to renew when a stall
        // is due.
        let renewal_stalls = self.renewal_stalls;
        if self.needs_renewal_stall() {
            self.stall_at_renewal(planned, executor);
        }

        let role = self.run(planned, executor).map(|hit| hit.role);
        self.cut_each_node(planned, executor);
        if planned.kind != FaultKind::Stall {
            return;
        }

        if role != Some(Role::Renewal) && self.renewal_stalls == renewal_stalls && self.has_long_holds() {
            self.stall_at_renewal(planned, executor);
        }
        self.stall_before_acquires(planned, executor);
    }

    /// Runs only the variants for programs with renewals or tokens.
    pub(super) fn run_variants(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        self.cut_each_node(planned, executor);
        if planned.kind != FaultKind::Stall {
            return;
        }

        self.stall_before_acquires(planned, executor);
        if self.has_leader() {
            self.stall_once_at_renewal(planned, executor);
        }
    }

    pub(super) fn has_long_holds(&self) -> bool {
        self.tracker.has_long_holds()
    }

    pub(super) fn is_long_hold_open(&self) -> bool {
        self.injector.clients.holders().iter().any(|holder| holder.age() >= self.plan.ttl / 4)
    }

    pub(super) fn has_leader(&self) -> bool {
        self.has_long_holds() || self.is_long_hold_open()
    }

    fn needs_renewal_stall(&self) -> bool {
        self.renewal_stalls < RENEWAL_STALLS
            && self.plan.kinds.contains(&FaultKind::Stall)
            && self.has_leader()
    }

    /// Any renewal is reason enough: the checklist ends most long holds before their first one.
    fn stall_once_at_renewal(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        let may_renew = self.tracker.has_renewals() || self.is_long_hold_open();
        if self.renewal_stalls > 0 || !may_renew {
            return;
        }

        self.stall_at_renewal(planned, executor);

        // The stalled client needs time to show its bug, before the next fault stops its successor.
        if self.renewal_stalls > 0 {
            executor.sleep(short_length(self.plan) / 2);
        }
    }

    fn stall_at_renewal(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        let ttl = self.plan.ttl;
        let stall = Injection { id: executor.new_id(), kind: FaultKind::Stall, ..planned.clone() };
        let trap = self.tracker.arm(Step::Renewal);

        // A renewal needs a long hold, which may have to begin first.
        let timeout = if self.has_long_holds() { 3 * ttl } else { ttl / 2 };
        self.wait_while_fault_fits(timeout, executor, || trap.caught().is_some());
        self.wait_while_fault_fits(ttl / 2, executor, || {
            trap.caught().is_some() || !self.is_long_hold_open()
        });

        self.inject_at_trap(trap, Duration::ZERO, &stall, executor);
    }

    /// Waits for a condition, but only while a fault can still begin. A longer wait would displace
    /// short faults.
    fn wait_while_fault_fits(&self, timeout: Duration, executor: &Executor<'_>, is_met: impl Fn() -> bool) {
        if let Some(time_to_begin) = self.time_to_begin(executor) {
            executor.wait_until(timeout.min(time_to_begin), is_met);
        }
    }

    /// The time that is left to begin a fault at a step. One that the end of the run cuts short
    /// would count, and test nothing.
    fn time_to_begin(&self, executor: &Executor<'_>) -> Option<Duration> {
        executor.remaining().checked_sub(self.plan.ttl * 5 / 4)
    }

    /// Lets each node in turn miss a whole hold, once in a run. In the end only one node has seen
    /// the highest token, and it is cut off.
    fn cut_each_node(&mut self, planned: &Injection, executor: &mut Executor<'_>) {
        let can_cut = self.plan.nodes >= 3 && self.plan.kinds.contains(&FaultKind::Partition);
        if !can_cut || self.has_cut_each_node || !self.injector.clients.reports_tokens() {
            return;
        }

        self.has_cut_each_node = true;
        for node in 0..self.plan.nodes {
            if executor.is_stopped() {
                break;
            }

            let cut = Injection {
                id: executor.new_id(),
                kind: FaultKind::Partition,
                figures: Figures::Cut(Direction::Both),
                target: Target::Node(node),
                ..planned.clone()
            };
            executor.begin(&cut, None);
            self.wait_for_hold_without(node, executor);

            // The node would catch up if the blocked commands arrived late.
            self.reset_connections(node);
            executor.end(cut.ends());
        }
    }

    fn wait_for_hold_without(&self, node: usize, executor: &Executor<'_>) {
        // The first of two holders may have acquired the lock before the cut.
        let entries = self.tracker.entries() + 2;
        let deadline = Instant::now() + self.plan.ttl.min(2 * SHORT_FAULT);

        while Instant::now() < deadline && !executor.is_stopped() {
            if executor.wait_until(RESET_INTERVAL, || self.tracker.entries() >= entries) {
                return;
            }
            if self.plan.ttl > 2 * SHORT_FAULT {
                self.reset_connections(node);
            }
        }
    }

    fn reset_connections(&self, node: usize) {
        let network = self.injector.network;
        for client in 0..network.clients() {
            network.proxy(client, node).reset();
        }
    }

    fn stall_before_acquires(&self, planned: &Injection, executor: &mut Executor<'_>) {
        // Without `valid`, the stall would excuse the token.
        if !self.injector.clients.reports_tokens() || !self.injector.clients.reports_validity() {
            return;
        }

        let mut hits = 0;
        for attempt in 1..=ACQUIRE_STALLS {
            if hits == ACQUIRE_HITS || executor.is_stopped() {
                break;
            }

            let again = Injection { id: executor.new_id(), ..planned.clone() };
            let Some(is_hit) = self.stall_before_acquire(&again, ROUND_TRIP * attempt, executor) else {
                break;
            };
            hits += usize::from(is_hit);
        }
    }

    /// Lets whole holds of other clients pass between an acquire and the commands before it.
    ///
    /// Returns whether they did, and the stalled client entered next. Returns `None` if no client
    /// acquires.
    fn stall_before_acquire(
        &self,
        planned: &Injection,
        round_trip: Duration,
        executor: &mut Executor<'_>,
    ) -> Option<bool> {
        let ttl = self.plan.ttl;
        let trap = self.tracker.arm(Step::Acquire);
        let caught = executor.wait_for(ttl / 2, || trap.caught())?;
        let injection = aimed_at(&caught, planned);
        executor.begin(&injection, None);

        // The next holder may have begun its attempt before the stalled client.
        executor.wait_until(time_left(&caught, ttl * 3 / 4), || {
            self.tracker.entries_since(&caught) >= 2 && self.tracker.is_free()
        });
        thread::sleep(round_trip);
        let overtakers = self.tracker.entries_since(&caught);

        // The client's timeout may be over, so its replies must be waiting when it resumes.
        drop(trap);
        thread::sleep(round_trip);
        executor.end(injection.ends());

        let has_next_holder =
            executor.wait_until(ttl / 4, || self.tracker.entries_since(&caught) > overtakers);
        // Behind a leader, each further stall would take a whole TTL and show nothing.
        if !has_next_holder && overtakers == 0 && ttl > SHORT_FAULT {
            return None;
        }

        Some(has_next_holder && self.tracker.last_holder() == Some(caught.client) && overtakers >= 2)
    }

    /// Waits for a client in the trap, and injects and repairs its fault.
    fn inject_at_trap(
        &mut self,
        trap: Trap,
        timeout: Duration,
        planned: &Injection,
        executor: &mut Executor<'_>,
    ) -> Option<Hit> {
        let ttl = self.plan.ttl;
        let is_stall = planned.kind == FaultKind::Stall;

        let time_to_begin = self.time_to_begin(executor)?;
        let caught = executor.wait_for(timeout.min(time_to_begin), || trap.caught())?;
        let injection = aimed_at(&caught, planned);
        executor.begin(&injection, None);
        self.renewal_stalls += usize::from(is_stall && caught.role == Role::Renewal);
        if caught.role == Role::Grant {
            self.tried_at_handover.insert(planned.kind);
        }

        // A stalled client finds its replies when it resumes. A write that it has already sent must
        // wait.
        let trap = (!is_stall || caught.role == Role::CheckedWrite).then_some(trap);
        self.wait_for_next_holder(&caught, executor);

        // The lock must be expired for certain. A client may use a nearly expired one, and work for
        // too long.
        if planned.kind == FaultKind::LateGrant {
            executor.sleep(time_left(&caught, ttl * 9 / 8));
        }
        if is_stall && self.is_lock_stuck(&caught) && !executor.is_stopped() {
            kill(caught.client, planned, executor);
        }

        let is_partial = trap.as_ref().is_some_and(Trap::holds_minority);
        drop(trap);
        executor.end(injection.ends());
        Some(Hit { role: caught.role, is_partial })
    }

    fn wait_for_next_holder(&self, caught: &Caught, executor: &Executor<'_>) {
        let timeout = time_left(caught, 2 * self.plan.ttl);
        if !self.injector.clients.reports_holds() {
            executor.sleep(timeout);
            return;
        }

        let request = Prolongation { name: caught.lock.clone(), at_most: self.plan.ttl / 3 };
        executor.prolong_next_hold(&request, timeout);
    }

    /// Whether the lock outlives the TTL of a stalled client. A kill then shows whether it ever
    /// expires.
    fn is_lock_stuck(&self, caught: &Caught) -> bool {
        self.plan.kinds.contains(&FaultKind::ClientKill)
            && self.injector.clients.reports_holds()
            && self.tracker.entries_since(caught) == 0
    }
}

fn kill(client: usize, planned: &Injection, executor: &mut Executor<'_>) {
    let kill = Injection {
        id: executor.new_id(),
        after: planned.after,
        lasts: None,
        kind: FaultKind::ClientKill,
        target: Target::Client(client),
        figures: Figures::None,
    };
    executor.begin(&kill, None);
}

fn aimed_at(caught: &Caught, planned: &Injection) -> Injection {
    Injection {
        target: Target::Client(caught.client),
        figures: Figures::Step(caught.description.clone()),
        ..planned.clone()
    }
}

/// The rest of a time that began when the client was caught.
fn time_left(caught: &Caught, time: Duration) -> Duration {
    time.saturating_sub(caught.at.elapsed())
}
