//! Shows the progress of a run on stderr: a bar on a terminal, otherwise a line for each phase and
//! fault.

use std::io::{self, Write as _};
use std::sync::OnceLock;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use redlock::Instant;

use crate::history::{History, RunEvent};
use crate::text::{count, option_value};

pub(super) struct Progress {
    bar: ProgressBar,
    /// Empty during the set-up, whose lines have no time.
    started: OnceLock<Instant>,
}

impl Progress {
    /// A bar would garble other output, so `is_plain` asks for lines.
    pub(super) fn start(is_plain: bool) -> Self {
        let bar = if is_plain { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
        bar.enable_steady_tick(Duration::from_millis(100));
        Self { bar, started: OnceLock::new() }
    }

    /// Counts the time from the first event, as the verdict and the report do.
    pub(super) fn start_clock(&self, history: &History) {
        let first = history.events.first().map(|event| Instant::from_nanos(event.at()));
        self.started.get_or_init(|| first.unwrap_or_else(Instant::now));
    }

    fn timestamp(&self) -> String {
        let Some(&started) = self.started.get() else { return String::new() };
        format!("{:.1} s", Instant::now().saturating_since(started).as_secs_f64())
    }

    fn has_bar(&self) -> bool {
        !self.bar.is_hidden()
    }

    pub(super) fn phase(&self, text: &str) {
        self.bar.set_style(ProgressStyle::default_spinner());
        self.show(text);
    }

    pub(super) fn start_faults(&self, length: Duration, text: &str) {
        self.bar.set_length(length.as_secs());
        if let Ok(style) = ProgressStyle::with_template("[{bar:24}] {pos}/{len} s  {prefix}\n{wide_msg}") {
            self.bar.set_style(style.progress_chars("=> "));
        }
        self.show(text);
    }

    pub(super) fn correct_length(&self, length: Duration) {
        self.bar.set_length(length.as_secs());
        self.note(&format!(
            "at this program's pace, the run should take about {} in all",
            option_value(length)
        ));
    }

    pub(super) fn advance(&self, elapsed: Duration) {
        // A complete run can take longer than expected.
        if self.bar.length() < Some(elapsed.as_secs()) {
            self.bar.set_length(elapsed.as_secs());
        }
        self.bar.set_position(elapsed.as_secs());
    }

    pub(super) fn evidence(&self, handovers: usize, violations: usize) {
        let handovers = count(handovers, "handover", "handovers");
        self.bar.set_prefix(format!(
            "{handovers} under faults, {}",
            count(violations, "violation", "violations")
        ));
    }

    pub(super) fn event(&self, event: &RunEvent) {
        match event {
            RunEvent::Fault { kind, target, detail, .. } => {
                let detail = if detail.is_empty() { String::new() } else { format!(" ({detail})") };
                self.show(&format!("{kind}: {target}{detail}"));
            }
            RunEvent::Failed { why, .. } => self.show(&format!("injection failed: {why}")),
            RunEvent::Evaded { client, .. } => {
                self.warn(&format!(
                    "client {client} kept working while it was paused or killed; the run cannot pass"
                ));
            }
            _ => {}
        }
    }

    pub(super) fn warn(&self, text: &str) {
        self.note(&format!("warning: {text}"));
    }

    /// Prints a line that stays above the bar.
    pub(super) fn note(&self, text: &str) {
        // A closed stderr must not end the run.
        let _ = self.bar.suspend(|| writeln!(io::stderr(), "{text}"));
    }

    pub(super) fn show(&self, text: &str) {
        self.bar.set_message(text.to_owned());
        if !self.has_bar() {
            // A closed stderr must not end the run.
            let _ = writeln!(io::stderr(), "{:>9}  {text}", self.timestamp());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
