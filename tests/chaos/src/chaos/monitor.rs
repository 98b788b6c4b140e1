//! Follows a run during its faults: records them, shows the evidence, and ends them early.

use std::cell::{Cell, OnceCell};
use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::session::{Clients, Session};
use super::{Options, Result};
use crate::fault::{Course, Monitor, Progress};
use crate::history::{Event, RunEvent};
use crate::oracle::{self, MIN_FAULTS, Rule, Verdict};

const EVALUATION_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct RunMonitor<'a> {
    session: &'a Session<'a>,
    clients: &'a dyn Clients,
    pub(super) stop: AtomicBool,
    failure: OnceCell<Box<dyn Error>>,
    next_evaluation: Cell<Instant>,
    late_overlaps: Cell<usize>,
    /// The handovers that a result still needs. A program without reports needs faults instead.
    missing_evidence: Cell<usize>,
    last_progress: Cell<Instant>,
}

impl<'a> RunMonitor<'a> {
    pub(super) fn new(session: &'a Session<'a>, clients: &'a dyn Clients) -> Self {
        Self {
            session,
            clients,
            stop: AtomicBool::new(false),
            failure: OnceCell::new(),
            next_evaluation: Cell::new(Instant::now()),
            late_overlaps: Cell::new(0),
            missing_evidence: Cell::new(usize::MAX),
            last_progress: Cell::new(Instant::now()),
        }
    }

    pub(super) fn record(&self, event: RunEvent) {
        if matches!(event, RunEvent::Fault { .. }) {
            self.clients.before_fault();
        }

        self.session.progress.event(&event);
        self.session.recorder.run(event);
    }

    pub(super) fn on_tick(&self, progress: Progress) {
        self.session.progress.advance(progress.elapsed);

        let is_done = self.evaluate().unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            true
        });
        self.stop.fetch_or(is_done || self.session.is_interrupted(), Ordering::SeqCst);
    }

    /// Returns the error that has ended the faults, if any.
    pub(super) fn finish(self) -> Result<()> {
        self.failure.into_inner().map_or(Ok(()), Err)
    }

    /// Shows the evidence so far, if that is due. Returns whether the faults can end early.
    fn evaluate(&self) -> Result<bool> {
        let Options { fail_fast, until_handovers, .. } = *self.session.options;
        self.clients.check_health()?;

        let started = Instant::now();
        if started < self.next_evaluation.get() || !self.needs_verdict() {
            return Ok(false);
        }

        // A long history takes long to check, and the next fault must wait for that.
        let verdict = oracle::evaluate(&self.clients.history()?);
        self.next_evaluation.set(Instant::now() + EVALUATION_INTERVAL.max(started.elapsed() * 30));
        self.count_evidence(&verdict);

        let has_new_overlap = verdict.figures.late_overlaps > self.late_overlaps.get();
        self.late_overlaps.set(verdict.figures.late_overlaps);
        if self.session.diagnosis.needs_saving() {
            self.session.save_explanations(self.clients)?;
        } else if fail_fast && has_new_overlap && !self.clients.control().reports_validity() {
            self.clients.inspect_traffic()?;
        }

        let violations = final_violations(&verdict);
        let handovers = verdict.figures.handovers;
        self.session.progress.evidence(handovers, violations);

        let has_enough = until_handovers.is_some_and(|enough| handovers >= enough);
        Ok(fail_fast && violations > 0 || has_enough && verdict.missing_evidence.is_none())
    }

    fn needs_verdict(&self) -> bool {
        let Session { options, progress, diagnosis, .. } = self.session;
        let can_end_early = options.fail_fast || options.until_handovers.is_some();
        let awaits_evidence = match options.course() {
            Course::Complete => options.has_program(),
            Course::Limited => options.has_program() && self.missing_evidence.get() > 0,
            Course::Replay => false,
        };

        can_end_early || awaits_evidence || progress.has_bar() || diagnosis.needs_saving()
    }

    fn count_evidence(&self, verdict: &Verdict) {
        let options = self.session.options;
        let missing = if final_violations(verdict) > 0 {
            0
        } else if self.clients.control().reports_holds() {
            let wanted = options.min_handovers().max(options.until_handovers.unwrap_or(0));
            wanted.saturating_sub(verdict.figures.handovers)
        } else {
            MIN_FAULTS.saturating_sub(verdict.figures.faults.iter().map(|(_, count)| count).sum())
        };

        if missing < self.missing_evidence.get() {
            self.last_progress.set(Instant::now());
        }
        self.missing_evidence.set(missing);
    }
}

impl Monitor for RunMonitor<'_> {
    fn events(&self) -> Vec<Event> {
        self.session.recorder.events()
    }

    fn needs_evidence(&self) -> bool {
        // A lock may return to the same client, or pass on between two faults. So handovers get more time
        // than holds.
        self.missing_evidence.get() > 0 && self.last_progress.get().elapsed() < 2 * self.idle_timeout()
    }

    fn idle_timeout(&self) -> Duration {
        self.session.recovery_timeout(self.clients.max_validity())
    }

    fn announce(&self, text: &str) {
        self.session.progress.show(text);
    }
}

/// Counts the violations of safety. Events that are not written yet may still excuse those of other rules.
pub(super) fn final_violations(verdict: &Verdict) -> usize {
    let rules = verdict.violations.iter().map(|violation| violation.rule);
    rules
        .filter(|rule| matches!(rule, Rule::MutualExclusion | Rule::TokenOrder | Rule::OncePerPeriod))
        .count()
}
