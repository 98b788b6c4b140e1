//! The report for people.

use std::{env, io};

use redlock::Readiness;
use redlock::preflight::{Report, Severity};

use super::attempt::{self, Attempt};
use super::{files, restart, space};
use crate::hints;
use crate::readiness;
use crate::terminal::{self, Colours, Tone, wrap};

/// Continued lines are indented to the text behind the severity, and continued advice to the text
/// behind its arrow.
const INDENT: &str = "         ";
const ADVICE_INDENT: &str = "            ";

/// The width of the terminal. Other output has `COLUMNS` or 100 columns, as `--help` has.
pub(super) fn width(out: &io::Stdout) -> usize {
    let variable = || env::var("COLUMNS").ok()?.parse().ok().filter(|columns| *columns > 0);
    terminal::width(out).or_else(variable).unwrap_or(100)
}

/// The library's text and the cost of a restart, wrapped to the terminal and with coloured
/// severities.
pub(super) fn report(report: &Report, colours: Colours, width: Option<usize>) -> String {
    let mut text = report.to_string() + &restart::text(report);
    for hint in hints::for_text(&text) {
        text.extend(["note     ", &hint, "\n"]);
    }

    // Below the heading, only problems are set apart by blank lines.
    let text = match text.split_once("\n\n") {
        Some((heading, rest)) => {
            format!("{heading}\n\n{}", rest.replace("\n\nnote", "\nnote").replace("\n\npassed", "\npassed"))
        }
        None => text,
    };

    let wrapped: String = text.lines().map(|line| wrap_line(line, width) + "\n").collect();

    let mut painted = String::new();
    for (index, line) in wrapped.lines().enumerate() {
        let line =
            if index == 0 { colours.paint(Tone::Heading, line) } else { paint_severity(line, colours) };
        painted += &line;
        painted.push('\n');
    }
    painted
}

fn wrap_line(line: &str, width: Option<usize>) -> String {
    // A broken command could not be pasted.
    if line.contains(files::RUN_AS_ROOT) {
        return line.to_owned();
    }

    let is_advice = line.trim_start().starts_with("->");
    wrap(line, width, if is_advice { ADVICE_INDENT } else { INDENT })
}

fn paint_severity(line: &str, colours: Colours) -> String {
    if let Some((word, rest)) = line.split_once(' ')
        && let Some(tone) = tone(word)
    {
        return format!("{} {rest}", colours.paint(tone, word));
    }

    line.to_owned()
}

/// The colour of a severity, which is the first word of its line.
fn tone(word: &str) -> Option<Tone> {
    match word {
        "passed" => return Some(Tone::Good),
        "restart" => return Some(Tone::Heading),
        _ => {}
    }
    let tones = [
        (Severity::Error, Tone::Bad),
        (Severity::Warning, Tone::Warning),
        (Severity::Unknown, Tone::Warning),
        (Severity::Note, Tone::Faint),
    ];
    tones.into_iter().find_map(|(severity, tone)| (severity.to_string() == word).then_some(tone))
}

/// The last sentence: whether locks work.
pub(super) fn summary(
    report: &Report,
    readiness: &Readiness,
    attempt: Option<&Attempt>,
    colours: Colours,
    width: Option<usize>,
) -> String {
    let (tone, text) = verdict(report, readiness, attempt);
    colours.paint(tone, wrap(&text, width, ""))
}

/// The most urgent statement: first about the nodes, then about the trial, and then about lesser
/// findings.
fn verdict(report: &Report, readiness: &Readiness, attempt: Option<&Attempt>) -> (Tone, String) {
    const NOT_FIT: &str = "Not fit for locks: see the errors.";

    let worst = report.worst();
    if worst == Severity::Error && (readiness.start_error.is_some() || readiness.is_new()) {
        return (Tone::Bad, NOT_FIT.to_owned());
    }
    if !readiness.is_ready() && !readiness.is_new() {
        return (Tone::Bad, readiness::sentence(readiness));
    }
    if worst == Severity::Warning && readiness.is_new() {
        return (Tone::Warning, "Run `redlock wait` next; see the warnings.".to_owned());
    }
    if worst == Severity::Warning && space::is_reported(report) {
        return (Tone::Bad, "A directory is full, so locks can fail: see the warnings.".to_owned());
    }

    if attempt.and_then(Attempt::error).is_some() {
        return (Tone::Bad, "The nodes look ready, but the trial lock has failed.".to_owned());
    }
    let failed = attempt.map(Attempt::failed).unwrap_or_default();
    if !failed.is_empty() {
        let text =
            format!("A plain lock can be acquired, but these features failed: {}.", attempt::names(&failed));
        return (Tone::Bad, text);
    }

    let (tone, text) = match worst {
        // The node with the error still votes, as behind a load balancer.
        Severity::Error if readiness.obstacles.is_empty() => (Tone::Bad, NOT_FIT),
        Severity::Error => {
            (Tone::Bad, "Locks can be acquired, but not every node can be used: see the errors.")
        }
        Severity::Warning if super::has_none_to_spare(readiness) => {
            (Tone::Warning, "Locks work, but the next failure stops them.")
        }
        Severity::Warning => (Tone::Warning, "Locks work; see the warnings."),
        Severity::Unknown => (Tone::Good, "No problem was found, but some settings could not be read."),
        _ => (Tone::Good, "All checks passed."),
    };
    (tone, text.to_owned())
}
