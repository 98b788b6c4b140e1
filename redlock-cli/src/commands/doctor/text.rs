//! The report for people.

use std::{env, io};

use redlock::Readiness;
use redlock::preflight::{Report, Severity};

use super::attempt::{self, Attempt};
use super::{files, restart, space};
use crate::hints;
use crate::readiness;
use crate::terminal::{self, Colours, Tone, wrap};

/// Continued lines are indented to the text behind the severity, and continued advice to the text behind its arrow.
const INDENT: &str = "         ";
const ADVICE_INDENT: &str = "            ";

/// The width of the terminal. Other output has `COLUMNS` or 100 columns, as `--help` has.
pub(super) fn width(out: &io::Stdout) -> usize {
    let variable = || env::var("COLUMNS").ok()?.parse().ok().filter(|columns| *columns > 0);
    terminal::width(out).or_else(variable).unwrap_or(100)
}

/// The library's text and the cost of a restart, wrapped to the terminal and with coloured severities.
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
    let wrapped = text.lines().map(|line| {
        let is_advice = line.trim_start().starts_with("->");
        // A broken command could not be pasted.
        let width = width.filter(|_| !line.contains(files::RUN_AS_ROOT));
        wrap(line, width, if is_advice { ADVICE_INDENT } else { INDENT }) + "\n"
    });
    let wrapped: String = wrapped.collect();
    let lines = wrapped.lines().enumerate().map(|(index, line)| {
        let severity = line.split_once(' ').and_then(|(word, rest)| Some((tone(word)?, word, rest)));
        let line = match severity {
            _ if index == 0 => colours.paint(Tone::Heading, line),
            Some((tone, word, rest)) => format!("{} {rest}", colours.paint(tone, word)),
            None => line.to_owned(),
        };
        line + "\n"
    });
    lines.collect()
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
    let failed = attempt.map(Attempt::failed).unwrap_or_default();
    let (tone, text) = match report.worst() {
        Severity::Error if readiness.start_error.is_some() || readiness.is_new() => {
            (Tone::Bad, "Not fit for locks: see the errors.".to_owned())
        }
        _ if !readiness.is_ready() && !readiness.is_new() => (Tone::Bad, readiness::sentence(readiness)),
        Severity::Warning if readiness.is_new() => {
            (Tone::Warning, "Ready for `redlock wait`; see the warnings.".to_owned())
        }
        Severity::Warning if space::is_reported(report) => {
            (Tone::Bad, "A directory is full, so locks can fail: see the warnings.".to_owned())
        }
        _ if attempt.and_then(Attempt::error).is_some() => {
            (Tone::Bad, "The nodes look ready, but the trial lock has failed.".to_owned())
        }
        _ if !failed.is_empty() => (
            Tone::Bad,
            format!("A plain lock can be acquired, but these have failed: {}.", attempt::names(&failed)),
        ),
        Severity::Error => {
            (Tone::Bad, "Locks can be acquired, but not every node can be used: see the errors.".to_owned())
        }
        Severity::Warning if super::has_none_to_spare(readiness) => {
            (Tone::Warning, "Locks work, but the next failure stops them.".to_owned())
        }
        Severity::Warning => (Tone::Warning, "Locks work; see the warnings.".to_owned()),
        Severity::Unknown => {
            (Tone::Good, "No problem was found, but some settings could not be read.".to_owned())
        }
        _ => (Tone::Good, "All checks passed.".to_owned()),
    };
    colours.paint(tone, wrap(&text, width, ""))
}
