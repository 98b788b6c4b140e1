//! Follows a run during its faults: records them, shows the evidence, and ends them early.

use std::cell::{Cell, OnceCell, RefCell};
use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::estimate::Estimate;
use super::session::{Clients, Session};
use super::{Options, Result};
use crate::fault::{Monitor, Progress};
use crate::history::{Event, RunEvent};
use crate::oracle::{self, MIN_FAULTS, Rule, Verdict, Violation};

const EVALUATION_INTERVAL: Duration = Duration::from_millis(500);
/// The number of violations that are printed as soon as they are found.
const MAX_PRINTED: usize = 3;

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
    printed_violations: RefCell<Vec<Violation>>,
    /// Empty if the run has a fixed length.
    estimate: OnceCell<Estimate>,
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
            printed_violations: RefCell::default(),
            estimate: OnceCell::new(),
        }
    }

    pub(super) fn start_estimate(&self, length: Duration) {
        self.estimate.get_or_init(|| Estimate::new(length));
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

        // The rest of an overdue run is unknown, so this guesses a quarter more.
        if self.estimate.get().is_some_and(|estimate| estimate.is_exceeded(progress.elapsed)) {
            self.expect_length(progress.elapsed * 5 / 4);
        }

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
        if started < self.next_evaluation.get() {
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

        let violations = final_violations(self.session.options, &verdict);
        let handovers = verdict.figures.handovers;
        self.session.progress.evidence(handovers, violations.len());
        self.print_new(&violations);

        if fail_fast && !violations.is_empty() {
            return Ok(true);
        }

        let has_enough = until_handovers.is_some_and(|enough| handovers >= enough);
        Ok(has_enough && verdict.missing_evidence.is_none())
    }

    fn print_new(&self, violations: &[&Violation]) {
        // A later report can withdraw a violation, or reveal an earlier one. So positions identify
        // none.
        let mut printed = self.printed_violations.borrow_mut();

        for &violation in violations.iter().take(MAX_PRINTED) {
            if printed.iter().any(|known| known.rule == violation.rule && known.holds == violation.holds) {
                continue;
            }

            self.session.progress.note(&format!("violation: {}", violation.provisional_detail()));
            printed.push(violation.clone());
        }
    }

    fn count_evidence(&self, verdict: &Verdict) {
        let options = self.session.options;
        let missing = if !final_violations(options, verdict).is_empty() {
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
        // A lock may return to the same client, or pass on between two faults. So handovers get
        // more time than holds.
        self.missing_evidence.get() > 0 && self.last_progress.get().elapsed() < 2 * self.idle_timeout()
    }

    fn missing_evidence(&self) -> usize {
        self.missing_evidence.get()
    }

    fn expect_length(&self, length: Duration) {
        if let Some(corrected) = self.estimate.get().and_then(|estimate| estimate.correct(length)) {
            self.session.progress.correct_length(corrected);
        }
    }

    fn idle_timeout(&self) -> Duration {
        self.session.recovery_timeout(self.clients.max_validity())
    }

    fn announce(&self, text: &str) {
        self.session.progress.show(text);
    }
}

/// The violations that already count in an unfinished run, in the order of time. Events that are
/// not written yet may still excuse those of other rules.
pub(super) fn final_violations<'v>(options: &Options, verdict: &'v Verdict) -> Vec<&'v Violation> {
    let mut violations: Vec<_> = verdict.violations.iter().collect();
    violations.retain(|violation| match violation.rule {
        Rule::MutualExclusion | Rule::TokenOrder | Rule::OncePerPeriod => true,
        Rule::Liveness => options.has_program(),
        _ => false,
    });

    violations.sort_by_key(|violation| violation.span);
    violations
}
