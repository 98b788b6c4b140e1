//! Faults that begin at a step of a client's locking, and end when the next holder has the lock.
//!
//! Each takes the first client that reaches the step. The next hold is extended, so that it is still open when
//! the late message or the stalled client arrives.

mod tracker;

use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Direction;

use self::tracker::{Caught, Role, Step, Tracker};
use super::{FaultKind, Figures, Injection, Injector, Plan, Prolongation};
use crate::history::{FaultId, Target};

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The longest time between two checks for the end of the run.
const SLICE: Duration = Duration::from_millis(50);

/// The most stalls before an acquire in a row. They end when two have let the stalled client enter.
const ACQUIRE_STALLS: u32 = 6;
const ACQUIRE_HITS: usize = 2;
/// The first faults at a step begin with a stall at a renewal, up to this number.
const RENEWAL_STALLS: usize = 2;
/// The time for a release or a reply to pass the proxies. Each further stall allows more, for a busy machine.
const ROUND_TRIP: Duration = Duration::from_millis(10);

/// The part of a running schedule that a fault at a step uses.
pub(super) trait Player {
    fn begin(&mut self, injection: &Injection);

    fn end(&mut self, injection: &Injection);

    /// Shows the progress, and returns whether the faults must end.
    fn is_stopped(&mut self) -> bool;
}

pub(super) struct Steps<'a> {
    injector: &'a Injector<'a>,
    plan: &'a Plan,
    tracker: Tracker,
    /// The id of the next fault that the schedule does not have.
    next_id: FaultId,
    renewal_stalls: usize,
    has_cut_each_node: bool,
}

impl<'a> Steps<'a> {
    pub(super) fn new(injector: &'a Injector<'a>, plan: &'a Plan, next_id: FaultId) -> Self {
        let tracker = Tracker::new(injector.network.clients(), injector.network.nodes(), plan.ttl);
        if plan.kinds.iter().any(|kind| kind.waits_for_step()) {
            tracker.connect(injector);
        }
        Self { injector, plan, tracker, next_id, renewal_stalls: 0, has_cut_each_node: false }
    }

    /// Injects and repairs a fault. Nothing is recorded unless a client reaches the step in time.
    pub(super) fn run(&mut self, planned: &Injection, player: &mut dyn Player) {
        let step = match planned.kind {
            FaultKind::LateGrant => Step::Grant,
            FaultKind::LateRelease => Step::Release,
            _ => Step::GrantOrCheck,
        };
        let renewal_stalls = self.renewal_stalls;
        // Other faults cut long holds short, so the program may not be known to renew when a stall is due.
        if self.renewal_stalls < RENEWAL_STALLS
            && self.plan.kinds.contains(&FaultKind::Stall)
            && (self.has_long_holds() || self.is_long_hold_open())
        {
            let stall = Injection { kind: FaultKind::Stall, ..self.with_new_id(planned) };
            self.run_at(Step::Renewal, &stall, player);
        }
        let role = self.run_at(step, planned, player);
        if !self.has_cut_each_node && self.injector.clients.reports_tokens() {
            self.has_cut_each_node = true;
            self.cut_each_node(planned, player);
        }
        if planned.kind != FaultKind::Stall {
            return;
        }
        if role != Some(Role::Renewal) && self.renewal_stalls == renewal_stalls && self.has_long_holds() {
            let again = self.with_new_id(planned);
            self.run_at(Step::Renewal, &again, player);
        }
        // Without `valid`, the stall would excuse the token.
        if self.injector.clients.reports_tokens() && self.injector.clients.reports_validity() {
            let mut hits = 0;
            for attempt in 1..=ACQUIRE_STALLS {
                if hits == ACQUIRE_HITS || player.is_stopped() {
                    break;
                }
                let again = self.with_new_id(planned);
                let Some(is_hit) = self.stall_before_acquire(&again, ROUND_TRIP * attempt, player) else {
                    break;
                };
                hits += usize::from(is_hit);
            }
        }
    }

    /// Lets each node in turn miss a whole hold. In the end only one node has seen the highest token, and it is cut off.
    fn cut_each_node(&mut self, planned: &Injection, player: &mut dyn Player) {
        if self.plan.nodes < 3 || !self.plan.kinds.contains(&FaultKind::Partition) {
            return;
        }
        for node in 0..self.plan.nodes {
            if player.is_stopped() {
                break;
            }
            let (kind, figures) = (FaultKind::Partition, Figures::Cut(Direction::Both));
            let injection =
                Injection { kind, figures, target: Target::Node(node), ..self.with_new_id(planned) };
            player.begin(&injection);
            // The first of them may have acquired the lock before the cut.
            let entries = self.tracker.entries() + 2;
            wait(player, Instant::now() + self.plan.ttl, || {
                (self.tracker.entries() >= entries).then_some(())
            });
            // The node would catch up if the blocked commands arrived late.
            let network = self.injector.network;
            (0..network.clients()).for_each(|client| network.proxy(client, node).reset());
            player.end(&injection);
        }
    }

    pub(super) fn has_long_holds(&self) -> bool {
        self.tracker.has_long_holds()
    }

    fn is_long_hold_open(&self) -> bool {
        self.injector.clients.holders().iter().any(|holder| holder.age() >= self.plan.ttl / 4)
    }

    fn with_new_id(&mut self, planned: &Injection) -> Injection {
        self.next_id += 1;
        Injection { id: self.next_id - 1, ..planned.clone() }
    }

    /// Lets whole holds of other clients pass between an acquire and the commands before it.
    ///
    /// Returns whether they did, and the stalled client entered next. Returns `None` if no client acquires.
    fn stall_before_acquire(
        &self,
        planned: &Injection,
        round_trip: Duration,
        player: &mut dyn Player,
    ) -> Option<bool> {
        let ttl = self.plan.ttl;
        let trap = self.tracker.arm(Step::Acquire);
        let caught = wait(player, Instant::now() + ttl / 2, || trap.caught())?;
        let figures = Figures::Step(caught.description.clone());
        let injection = Injection { target: Target::Client(caught.client), figures, ..planned.clone() };
        player.begin(&injection);
        // The next holder may have begun its attempt before the stalled client.
        let is_overtaken = || self.tracker.entries_since(&caught) >= 2 && self.tracker.is_free();
        wait(player, caught.at + ttl * 3 / 4, || is_overtaken().then_some(()));
        thread::sleep(round_trip);
        let overtakers = self.tracker.entries_since(&caught);
        drop(trap);
        // The client's timeout may be over, so its replies must be waiting when it resumes.
        thread::sleep(round_trip);
        player.end(&injection);
        let next_holder =
            || self.tracker.last_holder().filter(|_| self.tracker.entries_since(&caught) > overtakers);
        Some(wait(player, Instant::now() + ttl / 4, next_holder) == Some(caught.client) && overtakers >= 2)
    }

    /// Returns the role of the message at which a client was caught.
    fn run_at(&mut self, step: Step, planned: &Injection, player: &mut dyn Player) -> Option<Role> {
        let ttl = self.plan.ttl;
        // A renewal needs a long hold, which may have to begin first.
        let patience = match step {
            Step::Renewal if self.has_long_holds() => 3 * ttl,
            Step::Renewal => ttl / 2,
            _ => ttl * 3 / 2,
        };
        let trap = self.tracker.arm(step);
        let caught = wait(player, Instant::now() + patience, || trap.caught())?;
        let figures = Figures::Step(caught.description.clone());
        let injection = Injection { target: Target::Client(caught.client), figures, ..planned.clone() };
        player.begin(&injection);
        self.renewal_stalls += usize::from((planned.kind, caught.role) == (FaultKind::Stall, Role::Renewal));
        // A stalled client finds its replies when it resumes.
        let trap = (planned.kind != FaultKind::Stall).then_some(trap);
        self.wait_for_next_holder(&caught, player);
        if planned.kind == FaultKind::LateGrant {
            // The lock must be expired for certain. A client may use a nearly expired one, and work for too long.
            wait(player, caught.at + ttl * 9 / 8, || None::<()>);
        }
        if planned.kind == FaultKind::Stall && self.is_lock_stuck(&caught) && !player.is_stopped() {
            let (kind, figures) = (FaultKind::ClientKill, Figures::None);
            player.begin(&Injection { kind, figures, lasts: None, ..self.with_new_id(&injection) });
        }
        drop(trap);
        player.end(&injection);
        Some(caught.role)
    }

    fn wait_for_next_holder(&self, caught: &Caught, player: &mut dyn Player) {
        let request = Prolongation { name: caught.lock.clone(), at_most: self.plan.ttl / 3 };
        let deadline = caught.at + 2 * self.plan.ttl;
        wait(player, deadline, || self.injector.clients.prolong_next_hold(&request, SLICE));
    }

    /// Whether the lock outlives the TTL of a stalled client. A kill then shows whether it ever expires.
    fn is_lock_stuck(&self, caught: &Caught) -> bool {
        self.plan.kinds.contains(&FaultKind::ClientKill)
            && self.injector.clients.reports_holds()
            && self.tracker.entries_since(caught) == 0
    }
}

fn wait<T>(player: &mut dyn Player, deadline: Instant, poll: impl Fn() -> Option<T>) -> Option<T> {
    loop {
        let found = poll();
        if found.is_some() || Instant::now() >= deadline || player.is_stopped() {
            return found;
        }
        thread::sleep(POLL_INTERVAL);
    }
}
