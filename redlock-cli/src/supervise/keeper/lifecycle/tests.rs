//! Random orders of events on virtual time. [`World`] stands for the lock, the processes and the
//! keeper's loop, and [`Front`] for the loop around the watchdog.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use redlock::LockName;

use super::*;
use crate::supervise::front::watchdog::{Verdict, Watchdog};

const SEEDS: u64 = 5_000;
/// Renewals end after so many incidents, so each run ends.
const INCIDENTS: usize = 20;

#[derive(Debug, Clone, Copy)]
enum Incident {
    Renewal,
    Loss(LostReason),
    StopSignal,
    FailedCheck,
    FrontDies,
    /// The keeper must make up for the missed steps before it sleeps again.
    KeeperStalls,
    Fork,
    Exit,
    ReportsArrive,
}

const WEIGHTS: [(Incident, u32); 10] = [
    (Incident::Renewal, 12),
    (Incident::Loss(LostReason::Revoked), 2),
    (Incident::Loss(LostReason::Superseded), 1),
    (Incident::StopSignal, 3),
    (Incident::FailedCheck, 1),
    (Incident::FrontDies, 1),
    (Incident::KeeperStalls, 1),
    (Incident::Fork, 6),
    (Incident::Exit, 4),
    (Incident::ReportsArrive, 1),
];

#[derive(Debug)]
struct Process {
    is_command: bool,
    is_killable: bool,
    /// A killable one then ends at some later turn.
    has_kill_order: bool,
}

#[derive(Clone)]
struct Front {
    watchdog: Watchdog,
    next_check: Instant,
}

impl Front {
    /// Receives a report of the keeper, which sends only changes.
    fn receive(&mut self, deadline: Option<Instant>, now: Instant) {
        if deadline != self.watchdog.deadline() {
            self.watchdog.set_deadline(deadline);
            self.sleep(now);
        }
    }

    fn sleep(&mut self, now: Instant) {
        self.watchdog.record_turn(now);
        self.next_check = now + self.watchdog.pause(None, now);
    }

    /// Runs the checks before `end`, without any report. Returns the time of the first kill among
    /// them.
    fn run_until(&mut self, end: Instant) -> Option<Instant> {
        let mut killed_at = None;
        while self.next_check < end {
            let now = self.next_check;
            if self.watchdog.check(now) != Verdict::Wait {
                killed_at.get_or_insert(now);
            }
            self.sleep(now);
        }
        killed_at
    }
}

struct World {
    seed: u64,
    random: StdRng,
    lifecycle: Lifecycle,
    ttl: Duration,
    now: Instant,
    valid_until: Instant,
    loss: Option<LostReason>,
    processes: Vec<Process>,
    /// Whether `--close` is given, and no stop was forced.
    may_leave_services: bool,
    reporter: Option<Reporter>,
    front: Front,
    /// The times of the remaining incidents, the next one last.
    schedule: Vec<Instant>,
    trace: Vec<String>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let now = Instant::from_nanos(0);
        let ttl = Duration::from_millis(random.random_range(200..2_000));

        let mut job = Job::new(&LockName::new("a").unwrap(), Vec::new());
        job.leaves_services = random.random_bool(0.2);
        job.max_time = draw_option(&mut random, ttl * 3);
        let margins = Margins::new(ttl, draw_option(&mut random, Margins::max_grace(ttl))).unwrap();
        let stop_timeout = draw_option(&mut random, ttl * 2);

        // The coarse grid lets incidents coincide.
        let mut schedule: Vec<_> =
            (0..INCIDENTS).map(|_| now + ttl / 20 * random.random_range(0..50)).collect();
        schedule.sort_by(|a, b| b.cmp(a));

        let command =
            Process { is_command: true, is_killable: random.random_bool(0.8), has_kill_order: false };
        Self {
            seed,
            random,
            lifecycle: Lifecycle::new(&job, margins, stop_timeout, now),
            ttl,
            now,
            valid_until: now + ttl,
            loss: None,
            processes: vec![command],
            may_leave_services: job.leaves_services,
            reporter: None,
            front: Front { watchdog: Watchdog::new(now), next_check: now },
            schedule,
            trace: Vec::new(),
        }
    }

    /// Runs until the release. Calls `before_sleep` with the time of the next wake-up.
    fn run(&mut self, mut before_sleep: impl FnMut(&Self, Instant)) {
        for _ in 0..10_000 {
            self.reap();
            let has_processes = self.lifecycle.awaits_processes() && !self.processes.is_empty();
            if self.lifecycle.may_release(has_processes, self.reporter) {
                return;
            }

            if let Some(deadline) = self.lifecycle.front_deadline(self.validity()) {
                self.front.receive(Some(deadline), self.now);
            }
            if has_processes {
                self.handle(Event::Tick(self.reporter));
            }

            let mut alarms = self.alarms(has_processes);
            if let Some(due) = alarms.iter().position(|(at, _)| *at <= self.now) {
                self.handle(alarms.remove(due).1);
            } else if self.schedule.pop_if(|at| *at <= self.now).is_some() {
                self.cause_incident();
            } else {
                let pause = if has_processes { self.lifecycle.pause(self.now) } else { POLL_INTERVAL };
                let timer = self.now + if pause.is_zero() { Duration::from_millis(1) } else { pause };
                let others = alarms.iter().map(|(at, _)| *at).chain(self.schedule.last().copied());
                let wake_up = others.fold(timer, Instant::min);
                before_sleep(self, wake_up);
                self.advance_to(wake_up);
            }
        }
        self.check(false, "the run does not end");
    }

    /// Lets the front run while the keeper sleeps or stalls. Its kill has no effect here, so that
    /// the keeper cannot rely on it.
    fn advance_to(&mut self, time: Instant) {
        if let Some(killed_at) = self.front.run_until(time) {
            self.check(killed_at > self.kill_at(), "the front kills a keeper that still has time");
        }
        self.now = time;
    }

    /// The time by which the keeper must order the kill.
    fn kill_at(&self) -> Instant {
        self.valid_until.saturating_sub(self.lifecycle.margins.kill)
    }

    /// The events of the lock that the keeper waits for, with their times, by priority.
    fn alarms(&self, has_processes: bool) -> Vec<(Instant, Event)> {
        let margins = self.lifecycle.margins;
        let end = if self.loss.is_some() { self.now } else { self.valid_until };

        let mut alarms = Vec::new();
        if self.lifecycle.lock != LockPhase::Lost {
            alarms.push((end, Event::Lost(self.loss.or(Some(LostReason::Expired)))));
        }
        if has_processes && self.lifecycle.lock == LockPhase::Held {
            alarms.push((end.saturating_sub(margins.kill), Event::KillMargin));
        }
        if has_processes && self.lifecycle.awaits_stop_margin() {
            alarms.push((end.saturating_sub(margins.terminate()), Event::StopMargin));
        }
        alarms
    }

    fn cause_incident(&mut self) {
        let incident = WEIGHTS.choose_weighted(&mut self.random, |(_, weight)| *weight).unwrap().0;
        self.trace.push(format!("{:?} {incident:?}", self.now));

        let is_held = self.validity().is_held;
        match incident {
            Incident::Renewal if is_held => self.valid_until = self.now + self.ttl,
            Incident::Loss(reason) if is_held => self.loss = Some(reason),
            Incident::StopSignal => self.handle(Event::StopSignal(Signal::INT)),
            Incident::FailedCheck => self.handle(Event::Failure(String::new())),
            Incident::FrontDies => self.handle(Event::FrontDied),
            Incident::KeeperStalls => {
                let stall = self.ttl.mul_f64(self.random.random());
                self.advance_to(self.now + stall);
            }
            Incident::ReportsArrive => self.reporter = None,
            // After a kill, this is a child that the search has missed. Nobody follows survivors of
            // a lost lock.
            Incident::Fork if !self.processes.is_empty() && !self.lifecycle.is_given_up => {
                let is_killable = self.random.random_bool(0.8);
                self.processes.push(Process { is_command: false, is_killable, has_kill_order: false });
            }
            Incident::Exit if !self.processes.is_empty() => {
                let index = self.random.random_range(0..self.processes.len());
                self.exit(index);
            }
            _ => {}
        }
    }

    fn reap(&mut self) {
        // A reporter may hang for longer than the lock lasts, but not for ever.
        if self.now > self.valid_until {
            self.reporter = None;
        }

        let dying = self.processes.iter().position(|process| process.has_kill_order && process.is_killable);
        if let Some(index) = dying
            && self.random.random_bool(0.3)
        {
            self.exit(index);
        }
    }

    fn exit(&mut self, index: usize) {
        if self.processes.remove(index).is_command {
            let reporters = [None, Some(Reporter::Listener), Some(Reporter::Front)];
            self.reporter = *reporters.choose(&mut self.random).unwrap();
            self.handle(Event::Exited(0));
        }
    }

    fn handle(&mut self, event: Event) {
        if !matches!(event, Event::Tick(_) | Event::Inspected(_) | Event::Killed { .. }) {
            self.trace.push(format!("{:?} {event:?}", self.now));
        }

        for action in self.lifecycle.handle(event, self.validity(), self.now) {
            match action {
                Action::Inspect => self.inspect(),
                Action::Kill(_) => self.kill(),
                Action::ClearDeadline => self.front.receive(None, self.now),
                Action::TerminateService { .. } | Action::Terminate(Scope::All(_)) => {
                    self.may_leave_services = false
                }
                _ => {}
            }
        }
    }

    fn inspect(&mut self) {
        let after_exit = *[Alive::Service, Alive::Straggler, Alive::Others].choose(&mut self.random).unwrap();
        let has_command = self.processes.iter().any(|process| process.is_command);
        self.handle(Event::Inspected(if has_command { Alive::Service } else { after_exit }));
    }

    fn kill(&mut self) {
        self.may_leave_services = false;
        for process in &mut self.processes {
            process.has_kill_order = true;
        }

        let refusals = self.processes.iter().filter(|process| !process.is_killable).count();
        let has_hit_any = refusals < self.processes.len();
        self.handle(Event::Killed { has_hit_any, refused: vec![String::new(); refusals] });
    }

    fn validity(&self) -> Validity {
        Validity { until: self.valid_until, is_held: self.loss.is_none() && self.now < self.valid_until }
    }

    /// The processes that rely on the lock.
    fn work(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|process| process.is_command || !self.may_leave_services)
    }

    #[track_caller]
    fn check(&self, holds: bool, fault: &str) {
        let Self { seed, now, processes, reporter, trace, .. } = self;
        assert!(
            holds,
            "seed {seed}, {now:?}: {fault}\n{processes:?}, reporter {reporter:?}\n{}",
            trace.join("\n")
        );
    }
}

/// The value of an option: absent, at one of its bounds, or between them.
fn draw_option(random: &mut StdRng, max: Duration) -> Option<Duration> {
    let values = [None, None, Some(Duration::ZERO), Some(max), Some(max.mul_f64(random.random()))];
    *values.choose(random).unwrap()
}

#[test]
fn kill_is_ordered_before_the_validity_ends() {
    for seed in 0..SEEDS {
        World::new(seed).run(|world, wake_up| {
            if world.work().all(|process| process.has_kill_order) {
                return;
            }

            let kill_at = world.kill_at();
            world.check(wake_up <= kill_at, "work runs into the kill margin");
            world.check(world.loss != Some(LostReason::Superseded), "work runs beside another holder");

            // The keeper may never wake up again.
            let killed_at = world.front.clone().run_until(world.valid_until);
            let has_backstop = killed_at.is_some() && world.front.watchdog.deadline() > Some(kill_at);
            world.check(has_backstop, "the front would not kill in the place of a keeper that hangs");
        });
    }
}

#[test]
fn lock_is_not_released_while_a_process_runs() {
    let mut situations = BTreeSet::new();
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        world.run(|world, _| {
            if world.validity().is_held && !world.lifecycle.unkillable.is_empty() {
                situations.insert("kept for an unkillable process");
                world.check(world.front.watchdog.deadline().is_none(), "the front would kill the keeper");
            }
        });

        if world.front.watchdog.has_killed() {
            situations.insert("the front kills");
        }
        if world.work().next().is_none() {
            situations.insert(if world.processes.is_empty() { "all have ended" } else { "a service stays" });
            continue;
        }

        situations.insert("survivors of a lost lock");
        world.check(!world.validity().is_held, "a valid lock is released while work runs");
        world.check(world.work().all(|process| !process.is_killable), "a killable process survives");
        world.check(world.lifecycle.final_exit_code() != 0, "survivors count as a success");
    }

    assert_eq!(situations.len(), 5, "the seeds reach only {situations:?}");
}
