//! Injects each fault into a program in turn, until all have taken effect and the run has enough
//! evidence.

use std::time::{Duration, Instant};

use redlock_testkit::network::Proxy;

use super::coverage::{Coverage, lacks_release};
use super::cut_off::{cut_off_halves, cut_off_holder};
use super::limits::Place;
use super::sizing::{FULL_RUN_TTLS, SHORT_FAULT};
use super::steps::{Check, RESET_INTERVAL};
use super::stop::stop_holder;
use super::trial::{Trial, short_length};
use super::{ClientControl, FaultKind, Injection, Plan, Player, Prolongation, Scope, schedule};
use crate::history::{Event, OmissionReason};

/// The further attempts at a fault that has not taken effect.
const RETRIES: usize = 2;
/// No race is repeated after this many TTLs, which keeps a default run below 20.
const REPEAT_TTLS: u32 = 14;
/// The most graceful stops in a row.
const STOPS: usize = 5;
/// The most kinds of reads that get a stall.
const MAX_STALLED_CHECKS: usize = 4;
/// The most stalls for each of them.
const STALLS_PER_CHECK: usize = 2;
/// The pace of fewer handovers says too little about the rest of the run.
const PACE_HANDOVERS: usize = 2;

/// The order of the random schedule and the checklist, and the end of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Course {
    /// The run lasts until it has tested everything, and at least for the plan's length.
    Complete,
    /// The checklist comes first, and random faults fill the rest of the plan's length.
    Limited,
}

/// The view of the run that the checklist needs.
pub(crate) trait Monitor {
    fn events(&self) -> Vec<Event>;

    /// Whether evidence is missing, and has grown recently. A run without progress must end too.
    fn needs_evidence(&self) -> bool;

    /// The number of handovers that a pass still needs.
    fn missing_evidence(&self) -> usize;

    /// Corrects the expected length of a complete run.
    fn expect_length(&self, length: Duration);

    /// The longest time that a correct program makes no progress.
    fn idle_timeout(&self) -> Duration;

    fn announce(&self, text: &str);
}

/// The usual length of a complete run, rounded up to 10 s.
pub(crate) fn expected_length(plan: &Plan) -> Duration {
    let mut once = Duration::ZERO;
    let mut repeats = Duration::ZERO;
    for trial in Trial::all(plan) {
        once += trial.expected_length(plan);
        if trial.is_race() {
            repeats += trial.expected_length(plan);
        }
    }

    let length = if has_room_for_schedule(plan) {
        plan.length + 7 * plan.ttl
    } else {
        (once + repeats).min(plan.ttl * (REPEAT_TTLS + 2)).max(once).max(plan.length)
    };
    Duration::from_secs(length.as_secs().next_multiple_of(10))
}

fn has_room_for_schedule(plan: &Plan) -> bool {
    plan.length >= plan.ttl * FULL_RUN_TTLS && has_random_faults(plan)
}

fn has_random_faults(plan: &Plan) -> bool {
    plan.kinds != [FaultKind::ClientStop]
}

/// The result of a part of the run. An error ends the faults, and is the reason for those that are
/// left.
type Flow = Result<(), OmissionReason>;

pub(crate) struct Checklist<'a> {
    player: Player<'a>,
    plan: &'a Plan,
    clients: &'a dyn ClientControl,
    monitor: &'a dyn Monitor,
    trials: Vec<Trial>,
    /// The number of draws so far.
    turn: u64,
}

impl<'a> Checklist<'a> {
    pub(crate) fn new(player: Player<'a>, monitor: &'a dyn Monitor) -> Self {
        Self {
            plan: player.plan,
            clients: player.executor.injector.clients,
            monitor,
            trials: Trial::all(player.plan),
            turn: 0,
            player,
        }
    }

    /// Injects and repairs the faults. Returns the reason for any that has never begun.
    pub(crate) fn run(mut self, course: Course) -> Result<OmissionReason, String> {
        let flow = match course {
            Course::Complete => self.run_complete(),
            Course::Limited => self.run_limited(),
        };
        self.player.finish()?;

        Ok(flow.err().unwrap_or(OmissionReason::NotReached))
    }

    fn run_complete(&mut self) -> Flow {
        if has_room_for_schedule(self.plan) {
            self.player.play_whole_length(&schedule(self.plan));

            // A random loss of the quorum can be too brief for a client to notice.
            let mut rest = self.trials.clone();
            rest.retain(|&trial| {
                trial == Trial::QuorumLoss || self.is_missing(trial) || self.needs_new_leader(trial)
            });
            self.run_each(&rest)?;
            self.stall_at_checks()?;
        } else {
            self.run_all()?;
        }

        if self.monitor.needs_evidence() {
            self.monitor.announce("injecting more faults, until there are enough handovers");
            self.player.wait_for_nodes();
        }
        if self.has(FaultKind::ClientStop) {
            self.force_handovers()?;
        }
        while self.monitor.needs_evidence() || self.player.executor.elapsed() < self.plan.length {
            self.add_random_faults()?;
        }

        self.check_running()
    }

    fn run_limited(&mut self) -> Flow {
        self.player.executor.time_limit = self.plan.length;

        // The length is kept even if the program is idle for long.
        match self.run_all() {
            Ok(()) | Err(OmissionReason::NoProgress) => {}
            ended => return ended,
        }
        loop {
            self.add_random_faults()?;
        }
    }

    fn run_all(&mut self) -> Flow {
        let trials = self.trials.clone();
        self.run_each(&trials)?;

        // Variants and repetitions come last, so that they displace no other fault.
        self.stall_at_checks()?;
        for &trial in &trials {
            if matches!(trial, Trial::Kind(kind) if kind.waits_for_step()) {
                self.wait_for_hold()?;
                let parts = self.draw(trial, short_length(self.plan));
                for planned in self.player.enqueue(&parts) {
                    self.player.steps.run_variants(&planned, &mut self.player.executor);
                }
            }
        }

        // A leader needs the rest of the time for its handovers. Only its splits still depend on
        // chance.
        let mut races: Vec<_> = trials.into_iter().rev().filter(|trial| trial.is_race()).collect();
        if self.monitor.needs_evidence() && self.player.steps.has_long_holds() {
            races.retain(|&trial| trial == Trial::Split);
        }

        for trial in races {
            if self.player.executor.elapsed() < self.plan.ttl * REPEAT_TTLS {
                self.attempt(trial, short_length(self.plan))?;
            }
        }
        Ok(())
    }

    fn run_each(&mut self, trials: &[Trial]) -> Flow {
        let done = self.trials.len() - trials.len();
        for (&trial, number) in trials.iter().zip(done + 1..) {
            self.check_running()?;
            if self.fits(trial) {
                self.monitor.announce(&format!(
                    "testing {} ({number} of {})",
                    trial.name(),
                    self.trials.len()
                ));
                self.attempt(trial, short_length(self.plan))?;
            }
        }

        for &trial in trials {
            for _ in 0..RETRIES {
                self.check_running()?;
                if self.is_missing(trial) {
                    // A quiet client may only send its renewals.
                    self.attempt(trial, short_length(self.plan).max(self.plan.ttl / 2))?;
                }
            }
        }
        Ok(())
    }

    /// Injects and repairs one fault, if there is time for it. A short fault lasts for `short`.
    fn attempt(&mut self, trial: Trial, short: Duration) -> Flow {
        if !self.fits(trial) || lacks_release(trial, self.clients) {
            return Ok(());
        }

        self.prepare(trial)?;
        if !self.fits(trial) {
            return Ok(());
        }

        let parts = self.draw(trial, short);
        match trial {
            Trial::Kind(FaultKind::ClientStop) => self.stop_holders()?,
            Trial::Kind(kind) if kind.waits_for_step() => {
                for planned in self.player.enqueue(&parts) {
                    self.player.steps.run_trial(&planned, &mut self.player.executor);
                }
            }
            Trial::CutOff => self.cut_off(&parts),
            Trial::QuorumLoss => self.lose_quorum(&parts),
            _ => self.player.play(&parts, Duration::MAX, &|| false),
        }

        self.observe_aftermath(trial);
        Ok(())
    }

    /// Waits until a fault can take effect.
    fn prepare(&mut self, trial: Trial) -> Flow {
        match trial {
            Trial::QuorumLoss => {}
            Trial::Kind(FaultKind::ClientStop | FaultKind::ClientKill) => self.wait_for_second_turn(),
            Trial::Kind(FaultKind::ClientPause) => self.player.wait_for_long_hold(),
            Trial::Kind(kind) if Place::of(kind) == Place::Client => {}
            _ => self.player.wait_for_nodes(),
        }

        // Short faults also test the clients that wait.
        if trial.is_short() {
            return self.check_running();
        }
        self.wait_for_hold()?;

        if matches!(trial, Trial::CutOff | Trial::Split) && self.clients.reports_holds() {
            self.wait_for_young_long_hold();
        }
        self.check_running()
    }

    /// Waits until a client has locked twice. A lock that gets stuck earlier looks like that of a
    /// periodic job.
    fn wait_for_second_turn(&self) {
        if !self.clients.reports_holds() {
            return;
        }

        let executor = &self.player.executor;
        let clients = executor.injector.network.clients();
        executor.wait_until(self.evidence_timeout(), || {
            self.clients.hold_count() > clients || self.player.steps.is_long_hold_open()
        });
    }

    /// The longest pause between two faults in which the program only collects holds.
    fn evidence_timeout(&self) -> Duration {
        self.plan.ttl.min(self.plan.length / 6)
    }

    /// Gives a wrong client the time to show its bug, before the next fault hides or excuses it.
    fn observe_aftermath(&self, trial: Trial) {
        let executor = &self.player.executor;
        executor.sleep(short_length(self.plan) / 2);

        // A restart stays in effect for a while. Most later faults block the lock, and give few
        // handovers.
        if trial == Trial::Kind(FaultKind::Kill) && self.clients.reports_holds() {
            executor.wait_until(self.evidence_timeout(), || {
                !self.monitor.needs_evidence() || self.player.steps.is_long_hold_open()
            });
        }
    }

    fn cut_off(&mut self, parts: &[Injection]) {
        let Some(planned) = self.player.enqueue(parts).pop_front() else { return };
        if !self.clients.reports_holds() {
            cut_off_halves(&mut self.player.executor, self.plan, &planned);
            return;
        }

        if let Some(holder) = self.player.executor.catch_holder(self.monitor.idle_timeout()) {
            cut_off_holder(&mut self.player.executor, self.plan, &planned, &holder);
        }
    }

    /// Waits for a hold that is likely to outlast its TTL. A short or an old one may end by itself
    /// before that.
    fn wait_for_young_long_hold(&mut self) {
        let ttl = self.plan.ttl;
        let young = ttl / 8..ttl * 2 / 3;
        let has_old_hold = self.clients.holders().iter().any(|holder| holder.age() >= young.end);
        if has_old_hold && self.has(FaultKind::ClientStop) {
            stop_holder(&mut self.player.executor, ttl);
        }

        let timeout = if has_old_hold || self.player.steps.has_long_holds() { 3 * ttl } else { ttl / 3 };
        self.player.executor.wait_until(timeout, || {
            self.clients.working_holders().iter().any(|holder| young.contains(&holder.age()))
        });
    }

    /// Stalls a client between each kind of read and the write that depends on it.
    fn stall_at_checks(&mut self) -> Flow {
        if !self.has(FaultKind::Stall) {
            return Ok(());
        }

        for check in self.player.steps.checks().into_iter().take(MAX_STALLED_CHECKS) {
            self.stall_at_check(check)?;
        }
        Ok(())
    }

    /// Repeats a stall that has delayed too few writes. A lock may be on a bare majority, above all
    /// after a split.
    fn stall_at_check(&mut self, check: Check) -> Flow {
        let trial = Trial::Kind(FaultKind::Stall);

        for _ in 0..STALLS_PER_CHECK {
            self.wait_for_hold()?;

            let parts = self.draw(trial, short_length(self.plan));
            let Some(planned) = self.player.enqueue(&parts).pop_front() else { break };
            let hit = self.player.steps.stall_at_check(check, &planned, &mut self.player.executor);
            self.observe_aftermath(trial);

            if !hit.is_some_and(|hit| hit.is_partial) {
                break;
            }
        }
        Ok(())
    }

    fn lose_quorum(&mut self, parts: &[Injection]) {
        for part in self.player.enqueue(parts) {
            self.player.begin(&part);
        }

        // Clients that work without a lock must overlap, however short their holds are.
        let executor = &mut self.player.executor;
        let length = parts.iter().map(Injection::ends).max().unwrap_or_default();
        if self.clients.reports_validity() {
            self.clients.request_prolongation(&Prolongation { name: None, at_most: length / 4 });
        }

        // A client with a long timeout would otherwise see no error.
        let started = Instant::now();
        while started.elapsed() < length && !executor.is_stopped() {
            executor.sleep(RESET_INTERVAL);
            if self.plan.kinds.contains(&FaultKind::Partition) {
                executor.injector.network.proxies().for_each(Proxy::reset);
            }
        }

        self.clients.finish_prolongation();
        executor.end(Duration::MAX);
    }

    /// Repeats the stop while that is quick, because the signal can miss a short hold.
    fn stop_holders(&mut self) -> Flow {
        let started = Instant::now();
        for _ in 0..STOPS {
            stop_holder(&mut self.player.executor, self.monitor.idle_timeout());
            self.player.executor.sleep(short_length(self.plan) / 10);
            self.wait_for_hold()?;

            if started.elapsed() >= 2 * short_length(self.plan) {
                break;
            }
        }
        Ok(())
    }

    /// Collects the missing handovers. Their pace shows how long the run will take.
    fn force_handovers(&mut self) -> Flow {
        let started = Instant::now();
        let wanted = self.monitor.missing_evidence();

        while self.monitor.needs_evidence() {
            self.force_handover()?;

            let missing = self.monitor.missing_evidence();
            let collected = wanted.saturating_sub(missing);
            if collected >= PACE_HANDOVERS && missing > 0 {
                let pace = started.elapsed().div_f64(collected as f64);
                let rest = pace.saturating_mul(u32::try_from(missing).unwrap_or(u32::MAX));
                self.monitor.expect_length((self.player.executor.elapsed() + rest).max(self.plan.length));
            }
        }
        Ok(())
    }

    /// Stops a holder that keeps its lock. That takes no TTL if the program releases the lock on
    /// SIGTERM.
    fn force_handover(&mut self) -> Flow {
        self.wait_for_hold()?;
        let holds = self.clients.hold_count();

        // A restart makes the program's own handovers count. It is always the same node, so a
        // quorum remains.
        let can_restart =
            self.has(FaultKind::Kill) && self.plan.nodes >= 3 && self.plan.scope != Scope::Majority;
        if can_restart && self.clients.reports_releases() {
            let restart = Trial::Kind(FaultKind::Kill).draw(self.plan, 0, SHORT_FAULT / 2);
            self.player.play(&restart.unwrap_or_default(), Duration::MAX, &|| false);
            self.player.executor.sleep(SHORT_FAULT / 2);
        }

        if self.clients.hold_count() == holds {
            stop_holder(&mut self.player.executor, self.plan.ttl);
        }
        self.player.executor.sleep(short_length(self.plan) / 10);
        Ok(())
    }

    /// Plays another random schedule, until the run has its length and its evidence.
    fn add_random_faults(&mut self) -> Flow {
        self.player.wait_for_nodes();
        self.check_running()?;

        self.turn += 1;
        let plan = Plan {
            seed: self.plan.seed.wrapping_add(self.turn),
            length: self.plan.length.max(self.plan.ttl * FULL_RUN_TTLS),
            ..self.plan.clone()
        };
        let remaining = self.player.executor.remaining();
        let mut injections = schedule(&plan);
        injections.retain(|injection| injection.ends() <= remaining);

        let earliest_end = Instant::now() + self.plan.length.saturating_sub(self.player.executor.elapsed());
        self.player.play(&injections, Duration::MAX, &|| {
            Instant::now() >= earliest_end && !self.monitor.needs_evidence()
        });

        if !has_random_faults(self.plan) {
            stop_holder(&mut self.player.executor, self.plan.ttl);
        }
        self.player.executor.sleep(short_length(self.plan) / 2);
        Ok(())
    }

    /// Waits until the lock is in use again.
    fn wait_for_hold(&self) -> Flow {
        let holds = self.clients.hold_count();
        if holds == 0 {
            // Without reports, only the time shows that the lock of a killed client has expired.
            self.player.executor.sleep(self.plan.ttl / 2);
            return self.check_running();
        }

        let is_used = self.player.executor.wait_until(self.monitor.idle_timeout(), || {
            self.clients.hold_count() > holds || !self.clients.working_holders().is_empty()
        });
        self.check_running()?;

        if is_used { Ok(()) } else { Err(OmissionReason::NoProgress) }
    }

    fn check_running(&self) -> Flow {
        if self.player.executor.remaining().is_zero() {
            return Err(OmissionReason::NoTime);
        }
        if self.player.executor.is_stopped() {
            return Err(OmissionReason::EndedEarly);
        }
        Ok(())
    }

    fn fits(&self, trial: Trial) -> bool {
        let needed = match trial {
            Trial::Kind(FaultKind::ClientStop | FaultKind::ClientKill) => short_length(self.plan),
            Trial::Kind(kind) if kind.loses_data() => short_length(self.plan),
            _ if trial.is_short() => short_length(self.plan),
            _ => trial.expected_length(self.plan),
        };

        needed <= self.player.executor.remaining()
    }

    fn draw(&mut self, trial: Trial, short: Duration) -> Vec<Injection> {
        self.turn += 1;
        trial.draw(self.plan, self.turn, short).unwrap_or_default()
    }

    fn has(&self, kind: FaultKind) -> bool {
        self.trials.contains(&Trial::Kind(kind))
    }

    fn needs_new_leader(&self, trial: Trial) -> bool {
        let steps = &self.player.steps;
        steps.has_leader() && matches!(trial, Trial::Kind(kind) if steps.needs_handover(kind))
    }

    fn is_missing(&self, trial: Trial) -> bool {
        !Coverage::of(self.plan, &self.monitor.events()).has_tested(trial)
    }
}
