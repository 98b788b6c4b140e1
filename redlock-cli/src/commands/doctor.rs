//! `redlock doctor`: examines the nodes, and says what is wrong with them and what to do about it.

mod attempt;
pub(super) mod codes;
mod files;
mod markers;
mod restart;
mod space;
mod strays;
mod text;
mod trial;
mod verdict;

use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use redlock::node::{NodeError, NodeErrorKind};
use redlock::preflight::{Finding, Report, Severity};
use redlock::{LocksBuilder, Obstacle, ObstacleKind, Readiness};
use serde_json::{Value, json};

use crate::exit::{self, CliError};
use crate::listing;
use crate::output;
use crate::parse::Lenient;
use crate::readiness;
use crate::source::variables::{self, Ignored};
use crate::source::{self, LockSource};
use crate::terminal::{self, Colours};
use attempt::Attempt;
use codes::IgnorableCode;
use verdict::Verdict;

/// Check the nodes, and report problems and how to fix them
///
/// Checks how each node is configured, and whether the nodes are consistent with each other.
/// Findings are listed with a code and advice, most severe first, followed by the impact of
/// restarting each node and how to avoid it. The last line shows whether a lock can be acquired
/// now, and if not, why. Settings that this user may not read are reported as unknown. With
/// three or more nodes, it scans the keys for releases that a node has missed. Without
/// --try the command does not modify keys or settings, so you can run it at any time.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. Use the clients' configuration, because the checks use its TTL, maxExpiration, trustAof and node timeout.

Examples:
  redlock doctor --config etc/etc.toml
  redlock doctor --nodes redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3 --fail-on error
  redlock doctor --ignore single-server --ignore restart-loses-locks
  redlock doctor --try
  redlock doctor --json

Exit codes: 0 nothing to do, 1 errors or warnings were found (see --fail-on and --ignore), or no lock can be acquired now, 64 usage, \
69 too few nodes reply, 78 the configuration is wrong or missing, or a setting keeps too many nodes from being used")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Print one JSON object, which `redlock man doctor` describes
    #[arg(long)]
    json: bool,
    /// The lowest severity that makes the command fail. Clients do not use a node with an error
    #[arg(long, value_name = "SEVERITY", value_parser = Lenient(clap::value_parser!(Threshold)), default_value = "warning")]
    fail_on: Threshold,
    /// Do not fail because of findings with this code, such as single-server. Can be repeated
    ///
    /// The report shows each finding's code in square brackets. An ignored finding is still shown,
    /// and marked. The command still fails if its last line says that locks do not work.
    #[arg(long, value_name = "CODE", value_parser = Lenient(IgnorableCode), value_delimiter = ',', hide_possible_values = true)]
    ignore: Vec<String>,
    /// Also acquire and release a lock under a dedicated name, and test renewal, wake-ups, the wait
    /// queue and a shared lock on each node
    #[arg(long = "try")]
    tries: bool,
}

/// The least severity that counts as a failure.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Threshold {
    Error,
    Warning,
    /// Also settings that could not be read
    Unknown,
}

impl From<Threshold> for Severity {
    fn from(threshold: Threshold) -> Self {
        match threshold {
            Threshold::Error => Self::Error,
            Threshold::Warning => Self::Warning,
            Threshold::Unknown => Self::Unknown,
        }
    }
}

/// Examines the nodes and prints the report.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

/// The result of the examination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Diagnosis {
    /// Nothing counts as a failure.
    Good,
    /// There are findings that count as a failure.
    Bad,
    /// Too few nodes reply.
    Unreachable,
    /// Too few nodes can be used, and somebody must change a setting.
    Misconfigured,
}

/// Runs the library's preflight checks, and adds those of the command. Changes no node.
async fn examine(builder: &LocksBuilder, is_json: bool) -> Result<(Report, Readiness), CliError> {
    let nodes = builder.look().await?;
    let strays = strays::Search::start(builder, nodes.len());
    let mut report = builder.preflight(&nodes).await?;
    let readiness = report.readiness();

    // A fault may concern the fleet of a node, so the text then names it.
    let is_healthy = readiness.is_ready() && readiness.obstacles.is_empty();
    let is_normal = !listing::has_markers(&nodes) || is_healthy;
    let mut findings = markers::findings(&nodes, is_normal && !is_json);

    // A node that this client cannot use gets no quarantine from it.
    findings.retain(|finding| {
        finding.severity() == Severity::Good || !is_unusable(finding.node.as_deref(), &report)
    });

    findings.extend(markers::findings_without_marker(&nodes, &readiness));
    findings.extend(readiness.obstacles.iter().filter_map(|obstacle| lost_vote(obstacle, &report)));
    findings.extend(nodes.iter().filter_map(|node| files::finding(node.address())));
    findings.extend(nodes.iter().filter_map(|node| space::finding(node.address())));
    if has_none_to_spare(&readiness) {
        let advice = "bring the other nodes back, and do not restart any until `redlock wait` returns";
        let what = format!("no node to spare: {readiness}");
        findings.push(codes::finding(codes::NO_SPARE_NODE, Severity::Warning, None, what, Some(advice)));
    }

    // If no lock can be acquired, other findings have the cause.
    if readiness.is_ready() {
        findings.extend(strays.findings().await);
    }

    for finding in findings {
        report.add(finding);
    }
    Ok((report, readiness))
}

fn is_unusable(node: Option<&str>, report: &Report) -> bool {
    let mut of_node = report.findings().iter().filter(|found| found.node.as_deref() == node);
    of_node.any(|found| found.code() == codes::UNUSABLE)
}

fn print_text(report: &Report, ignored: &[String], verdict: &Verdict, attempt: Option<&Attempt>) {
    let out = io::stdout();
    let colours = Colours::of(&out);
    let width = Some(text::width(&out));

    let report_text = text::report(report, ignored, colours, width);
    let summary = colours.paint(verdict.tone, terminal::wrap(&verdict.text, width, ""));
    let attempt = attempt.map(|attempt| terminal::wrap(&attempt.sentence(), width, "       ") + "\n");
    output::print(format_args!("{report_text}\n{}{summary}\n", attempt.unwrap_or_default()));
}

/// Whether faults have left exactly a quorum.
fn has_none_to_spare(readiness: &Readiness) -> bool {
    readiness.is_ready() && !readiness.obstacles.is_empty() && readiness.granting() == readiness.quorum.size()
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        // The report has these warnings as findings.
        variables::skip_warning();
        let builder = self.source.quiet_builder()?;
        let result = self.report(&builder).await;

        // Neither an early error nor a script that reads only the JSON may hide the warnings.
        if self.json || result.is_err() {
            source::show_warnings(&builder);
        }
        result
    }

    /// Examines the nodes, prints the report, and returns the exit code.
    async fn report(&self, builder: &LocksBuilder) -> Result<ExitCode, CliError> {
        let (mut report, mut readiness) = examine(builder, self.json).await?;
        let attempt = if self.tries { Some(Attempt::make(builder.clone(), &report).await) } else { None };

        // The trial's client may have created a directory, freed space, or ended a quarantine.
        let may_be_outdated = !readiness.is_ready() || space::is_reported(&report);
        if may_be_outdated && attempt.as_ref().is_some_and(|attempt| attempt.error().is_none()) {
            (report, readiness) = examine(builder, self.json).await?;
        }

        for finding in attempt.iter().flat_map(Attempt::findings) {
            report.add(finding);
        }
        for Ignored { what, advice } in variables::ignored() {
            report.add(codes::finding(codes::UNUSED_SETTING, Severity::Warning, None, what, Some(advice)));
        }
        for note in notes(builder) {
            report.add(note);
        }

        // The statement that locks do not work cannot be ignored, and neither can its causes.
        let verdict = Verdict::of(&report, &readiness, attempt.as_ref());
        let accepted = if verdict.locks_work { &self.ignore[..] } else { &[] };
        let diagnosis = diagnose(&report, &readiness, self.fail_on.into(), accepted);

        if self.json {
            let json = to_json(&report, &self.ignore, &readiness, diagnosis, attempt.as_ref());
            output::line(format_args!("{json:#}"));
        } else {
            print_text(&report, &self.ignore, &verdict, attempt.as_ref());
        }

        if let Some(error) = attempt.as_ref().and_then(Attempt::error) {
            return Ok(error.code().into());
        }
        Ok(match diagnosis {
            Diagnosis::Good => ExitCode::SUCCESS,
            Diagnosis::Bad => ExitCode::FAILURE,
            Diagnosis::Unreachable => exit::UNAVAILABLE.into(),
            Diagnosis::Misconfigured => exit::CONFIGURATION.into(),
        })
    }
}

/// The builder's warnings about the configuration. They are notes, because the settings may be
/// intended, and must not fail a scheduled check.
fn notes(builder: &LocksBuilder) -> Vec<Finding> {
    let note = |warning: &Finding| {
        codes::finding(warning.code(), Severity::Note, None, warning.text().to_owned(), warning.advice())
    };
    builder.warnings().iter().map(note).collect()
}

/// A warning for a node whose vote does not count, unless the report has the cause. Other obstacles
/// follow from findings, or from the node's [`markers`].
fn lost_vote(obstacle: &Obstacle, report: &Report) -> Option<Finding> {
    let ObstacleKind::Failed(error) = &obstacle.kind else { return None };
    let code = match error.kind {
        NodeErrorKind::Foreign => codes::UNUSABLE,
        NodeErrorKind::Clock => codes::CLOCK_OFFSET,
        _ => return None,
    };
    if report.findings().iter().any(|found| explains(found, &obstacle.node, error)) {
        return None;
    }

    Some(codes::finding(code, Severity::Warning, Some(&obstacle.node), error.detail.clone(), None))
}

/// Whether a finding is the cause of this node's error.
fn explains(found: &Finding, node: &Arc<str>, error: &NodeError) -> bool {
    if found.code() == codes::CLOCK_OFFSET {
        return error.kind == NodeErrorKind::Clock && found.node.as_ref() == Some(node);
    }

    found.error().as_ref() == Some(error)
}

fn has(report: &Report, code: &str) -> bool {
    report.findings().iter().any(|found| found.code() == code)
}

fn is_ignored(finding: &Finding, ignored: &[String]) -> bool {
    ignored.iter().any(|code| code == finding.code())
}

fn diagnose(report: &Report, readiness: &Readiness, threshold: Severity, ignored: &[String]) -> Diagnosis {
    if has(report, codes::NO_QUORUM) {
        return if has(report, codes::UNREACHABLE) {
            Diagnosis::Unreachable
        } else {
            Diagnosis::Misconfigured
        };
    }

    // New nodes are not ready either, but nothing is wrong with them.
    let has_outage = !readiness.is_ready() && !readiness.is_new();
    let is_failure = |found: &Finding| found.severity() >= threshold && !is_ignored(found, ignored);
    if has_outage || report.findings().iter().any(is_failure) {
        return Diagnosis::Bad;
    }

    Diagnosis::Good
}

fn to_json(
    report: &Report,
    ignored: &[String],
    readiness: &Readiness,
    diagnosis: Diagnosis,
    attempt: Option<&Attempt>,
) -> Value {
    let quorum = report.quorum();
    let finding = |finding: &Finding| {
        json!({
            "node": finding.node.as_deref(),
            "severity": finding.severity().to_string(),
            "found": finding.text(),
            "advice": finding.advice(),
            "code": finding.code(),
            "ignored": is_ignored(finding, ignored),
        })
    };
    json!({
        "ok": diagnosis == Diagnosis::Good && attempt.and_then(Attempt::error).is_none(),
        "nodes": quorum.nodes(),
        "quorum": quorum.size(),
        "worst": report.worst().to_string(),
        "findings": report.findings().iter().map(finding).collect::<Vec<_>>(),
        "readiness": readiness::json(readiness),
        "restart": restart::json(report),
        "try": attempt.map(Attempt::json),
    })
}
