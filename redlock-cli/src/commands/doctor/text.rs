//! The report for people.

use std::{env, io};

use redlock::preflight::{Finding, Report, Severity};

use super::{codes, restart};
use crate::hints;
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
/// severities. Findings with an `ignored` code are marked.
pub(super) fn report(report: &Report, ignored: &[String], colours: Colours, width: Option<usize>) -> String {
    let mut text = report.to_string() + &restart::text(report);
    for code in ignored {
        text = text.replace(&format!(" [{code}]\n"), &format!(" [{code}] (ignored)\n"));
    }
    for hint in hints::for_keys(advised_keys(report)) {
        text.extend(["note     ", &hint, "\n"]);
    }

    // Below the heading, only problems are set apart by blank lines.
    let text = match text.split_once("\n\n") {
        Some((heading, rest)) => {
            format!("{heading}\n\n{}", rest.replace("\n\nnote", "\nnote").replace("\n\npassed", "\npassed"))
        }
        None => text,
    };

    let commands = shell_commands(report);
    let wrapped: String = text.lines().map(|line| wrap_line(line, &commands, width) + "\n").collect();

    let mut painted = String::new();
    for (index, line) in wrapped.lines().enumerate() {
        let line =
            if index == 0 { colours.paint(Tone::Heading, line) } else { paint_severity(line, colours) };
        painted += &line;
        painted.push('\n');
    }
    painted
}

/// The keys of the configuration file that the report advises.
fn advised_keys(report: &Report) -> Vec<&'static str> {
    let mut keys = hints::advised_keys(report);
    if super::has(report, codes::QUEUE_FAILS) {
        keys.push("waitQueue");
    }
    keys
}

/// The advice that is one long command for a shell.
fn shell_commands(report: &Report) -> Vec<&str> {
    let findings = report.findings().iter().filter(|finding| finding.code() == codes::FILE_PERMISSIONS);
    findings.filter_map(Finding::advice).collect()
}

fn wrap_line(line: &str, commands: &[&str], width: Option<usize>) -> String {
    // A broken command could not be pasted.
    if commands.iter().any(|command| line.ends_with(command)) {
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
