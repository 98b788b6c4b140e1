//! The result of a run as text.

mod explanation;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use console::style;

use crate::diagnosis::{Explanations, main_causes};
use crate::history::{Event, History, Omission, ProgramRun, Workload};
use crate::oracle::{Outcome, Percentiles, Status, Terms, Updates, Verdict};
use crate::report::remedy;
use crate::text::{count, grouped, readable, wrap};

/// The number of violations that are printed for each rule.
const MAX_EXAMPLES: usize = 3;
/// The number of violations whose commands are printed. Each has another kind of cause.
const MAX_EXPLAINED: usize = 2;
const LABEL_WIDTH: usize = 18;

pub(super) struct Summary<'a> {
    pub(super) history: &'a History,
    pub(super) verdict: &'a Verdict,
    pub(super) explanations: &'a Explanations,
    pub(super) report: &'a Path,
    pub(super) history_file: Option<&'a Path>,
}

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.verdict.outcome();
        let title = style(outcome.title().to_uppercase()).bold();
        let title = match outcome {
            Outcome::Passed => title.green(),
            Outcome::Failed => title.red(),
            Outcome::Inconclusive => title.yellow(),
        };
        writeln!(f, "{title}: {}", wrap(&self.verdict.headline(), outcome.title().len() + 2))?;

        if let Some(left_out) = self.verdict.left_out_text() {
            headline(f, "Left out:", &left_out)?;
        }
        if let Some(untested) = self.verdict.caveat() {
            headline(f, "Not tested:", untested)?;
        }
        if let Some((_, cause)) = main_causes(self.explanations).first() {
            headline(f, "Cause:", &cause.text)?;
            headline(f, "Remedy:", remedy(cause.kind))?;
        }
        for warning in &self.verdict.warnings {
            headline(f, "Warning:", warning)?;
        }

        writeln!(f)?;
        self.rules(f)?;
        writeln!(f)?;
        self.explanations(f)?;
        self.statistics(f)?;

        // These lines are not wrapped, so that they can be copied.
        row(f, "repeat", &self.history.run.command)?;
        if let Some(path) = self.history_file {
            row(f, "history", path.display())?;
        }
        row(f, "report", self.report.display())
    }
}

impl Summary<'_> {
    /// Converts a time of the history to seconds since its start.
    pub(super) fn seconds(&self, at: u64) -> f64 {
        at.saturating_sub(self.history.events.first().map_or(0, Event::at)) as f64 / 1e9
    }

    /// The requested kinds of faults that did not fit into the run.
    pub(super) fn not_injected(&self) -> Vec<&str> {
        let injected = &self.verdict.figures.faults;
        let requested = self.history.run.faults.iter().map(String::as_str);

        requested.filter(|kind| injected.iter().all(|(name, _)| name != kind)).collect()
    }

    fn rules(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for result in &self.verdict.rules {
            let status = style(result.status.title());
            let status = match result.status {
                Status::Passed => status.green(),
                Status::Failed => status.red(),
                Status::NotExercised => status.yellow(),
            };
            row(f, result.rule.title(), format!("{status:<14} {}", result.evidence))?;

            let violations = self.verdict.violations.iter().filter(|violation| violation.rule == result.rule);
            for violation in violations.take(MAX_EXAMPLES) {
                let time = format!("    at {:.1} s: ", self.seconds(violation.span.0));
                let mut lines = violation.detail.lines();
                writeln!(f, "{time}{}", wrap(lines.next().unwrap_or_default(), time.len()))?;
                // Further lines are the output of `--check`.
                lines.try_for_each(|output| writeln!(f, "      {output}"))?;
            }
            if result.violations > MAX_EXAMPLES {
                writeln!(f, "    and {} more", grouped(result.violations - MAX_EXAMPLES))?;
            }
        }
        Ok(())
    }

    fn explanations(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown: Vec<_> = main_causes(self.explanations).iter().map(|(index, _)| *index).collect();
        shown.truncate(MAX_EXPLAINED);
        let main = shown.first().copied();

        // Each violated rule gets an explanation, even without a cause.
        let violations = &self.verdict.violations;
        for &index in self.explanations.keys() {
            if shown.iter().all(|&other| violations[other].rule != violations[index].rule) {
                shown.push(index);
            }
        }

        for index in shown {
            let title = violations[index].rule.title();
            let at = self.seconds(violations[index].span.0);
            writeln!(f, "{}", style(format!("Violation of {title} at {at:.3} s")).bold())?;
            explanation::write(f, &self.explanations[&index], main == Some(index))?;
            writeln!(f)?;
        }
        Ok(())
    }

    fn statistics(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let run = &self.history.run;
        let figures = &self.verdict.figures;
        let (start, end) = self.history.span();
        line(f, "duration", readable(Duration::from_nanos(end - start)))?;
        line(f, "nodes", format!("{} ({}, {})", run.nodes.len(), run.fleet, run.server))?;

        line(f, "faults", counts(&figures.faults))?;
        if !run.omissions.is_empty() {
            line(f, "not injected", Omission::describe(&run.omissions))?;
        }
        if figures.faults_without_effect > 0 {
            line(f, "without effect", count(figures.faults_without_effect, "more fault", "more faults"))?;
        }
        if figures.faults_failed > 0 {
            line(f, "failed injections", figures.faults_failed)?;
        }

        if figures.acquired > 0 {
            line(
                f,
                "holds",
                format!("{} in all; {}", grouped(figures.acquired), percentiles(&figures.holds)),
            )?;
        }

        if figures.late_overlaps > 0 {
            let overlaps = count(figures.late_overlaps, "overlap", "overlaps") + " with the next holder";
            let cause = match figures.unexplained_overlaps {
                0 if !self.verdict.is_good() => " after a pause or expiry".to_owned(),
                0 => {
                    " after a pause or expiry; no lock prevents that, so protect the data with fencing tokens"
                        .to_owned()
                }
                unexplained => format!(", {unexplained} of them without a pause"),
            };
            line(f, "late work", overlaps + &cause)?;
        }

        match run.workload {
            Workload::BuiltIn => self.built_in_statistics(f),
            Workload::Program(ProgramRun { failed_exits, failed_exit_code: Some(code), .. }) => {
                line(
                    f,
                    "restarts",
                    format!("{failed_exits} after the program exited with an error, such as code {code}"),
                )?;
                line(f, "", "Faults can cause such exits. --show-output shows the messages.")
            }
            Workload::Program(_) => Ok(()),
        }
    }

    fn built_in_statistics(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures = &self.verdict.figures;
        line(f, "waits", percentiles(&figures.waits))?;
        line(f, "lost locks", counts(&figures.lost))?;
        if let Some(Terms { count, clients, lost, .. }) = &figures.terms {
            line(f, "leaders", format!("{count} terms of {clients} clients, {lost} lost"))?;
        }
        line(f, "with fencing", updates(&figures.fenced))?;
        line(f, "without fencing", updates(&figures.unfenced))?;

        if let Some(time) = figures.recovery {
            line(f, "recovery", format!("{} after the last fault", readable(time)))?;
        }
        Ok(())
    }
}

fn headline(f: &mut fmt::Formatter<'_>, label: &str, text: &str) -> fmt::Result {
    writeln!(f, "{} {}", style(label).bold(), wrap(text, label.len() + 1))
}

fn line(f: &mut fmt::Formatter<'_>, label: &str, text: impl fmt::Display) -> fmt::Result {
    row(f, label, wrap(&text.to_string(), LABEL_WIDTH + 3))
}

fn row(f: &mut fmt::Formatter<'_>, label: &str, text: impl fmt::Display) -> fmt::Result {
    writeln!(f, "  {label:<LABEL_WIDTH$} {text}")
}

fn counts(counts: &[(String, usize)]) -> String {
    let parts: Vec<_> = counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

fn percentiles(Percentiles { p50, p99, max, .. }: &Percentiles) -> String {
    format!("median {}, p99 {}, max {}", readable(*p50), readable(*p99), readable(*max))
}

fn updates(Updates { done, refused, lost }: &Updates) -> String {
    format!("{done} updates, {refused} refused, {lost} lost")
}
