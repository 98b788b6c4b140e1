//! The explanation of a violation as text.

use std::fmt;

use console::{Alignment, measure_text_width, pad_str, style};

use crate::diagnosis::{Explanation, Step};
use crate::text::{abbreviate, shorten, wrap};

const LABEL_WIDTH: usize = 8;
/// The most characters of a word of a command, of a whole command, of a reply and of a script.
const MAX_WORD: usize = 28;
const MAX_COMMAND: usize = 60;
const MAX_REPLY: usize = 12;
const MAX_SCRIPT: usize = 300;
/// The number of scripts that are printed.
const MAX_SCRIPTS: usize = 4;

/// The main cause is left out, because the result begins with it.
pub(super) fn write(
    f: &mut fmt::Formatter<'_>,
    explanation: &Explanation,
    is_main_cause: bool,
) -> fmt::Result {
    let Explanation { cause, notes, faults, blocking_keys, steps, scripts } = explanation;
    if !is_main_cause {
        let unknown = (!steps.is_empty()).then_some("unknown; the Redis commands below do not show it");
        list(f, "cause", cause.as_ref().map(|cause| cause.text.as_str()).or(unknown))?;
    }
    list(f, "notes", notes)?;

    if faults.is_empty() {
        list(f, "faults", ["none"])?;
    }
    list(f, "faults", faults.iter().map(|fault| fault.describe()))?;

    let keys = blocking_keys.iter().map(|key| {
        let value = key
            .value
            .as_ref()
            .map_or_else(String::new, |value| format!(" = {}", shorten(&abbreviate(value), MAX_WORD)));
        format!("node {}: {}{value}, {}", key.node, key.key, key.ttl())
    });
    list(f, "keys", keys)?;

    if !steps.is_empty() {
        writeln!(f)?;
        table(f, steps, explanation.nodes())?;
    }

    if !scripts.is_empty() {
        writeln!(f)?;
    }
    for script in scripts.iter().take(MAX_SCRIPTS) {
        list(f, &script.name, [shorten(&script.source, MAX_SCRIPT)])?;
    }
    list(f, "", (scripts.len() > MAX_SCRIPTS).then_some("the report has the other scripts"))
}

fn list(
    f: &mut fmt::Formatter<'_>,
    label: &str,
    items: impl IntoIterator<Item = impl AsRef<str>>,
) -> fmt::Result {
    for (index, item) in items.into_iter().enumerate() {
        let label = if index == 0 { label } else { "" };
        writeln!(f, "  {label:<LABEL_WIDTH$} {}", wrap(item.as_ref(), LABEL_WIDTH + 3))?;
    }
    Ok(())
}

fn table(f: &mut fmt::Formatter<'_>, steps: &[Step], nodes: usize) -> fmt::Result {
    let header = ["command".to_owned()].into_iter().chain((0..nodes).map(|node| format!("node {node}")));
    let header: Vec<_> = header.collect();
    let rows: Vec<_> = steps.iter().map(|step| cells(step, nodes)).collect();

    let mut widths = vec![0; header.len()];
    for row in rows.iter().chain([&header]) {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = measure_text_width(cell).max(*width);
        }
    }

    writeln!(f, "{}", style(format!("    {:>8}  client  {}", "seconds", join(&header, &widths))).dim())?;
    for (step, row) in steps.iter().zip(&rows) {
        let start = format!("{:>8.3}  {:<6}", step.at_seconds, step.client);
        let note = step.note.as_deref().unwrap_or_default();
        if step.command.is_empty() {
            writeln!(f, "    {start}  {}", style(note).cyan())?;
            continue;
        }

        let line = format!("{start}  {}", join(row, &widths));
        if step.is_evidence {
            writeln!(f, "  > {}", style(line).bold())?;
        } else {
            writeln!(f, "    {line}")?;
        }
        if !note.is_empty() {
            writeln!(f, "{:24}{}", "", style(format!("* {}", wrap(note, 26))).yellow())?;
        }
    }

    if steps.iter().any(|step| step.is_evidence) {
        writeln!(f, "  {}", style("(> marks the commands that show the cause)").dim())?;
    }
    Ok(())
}

fn cells(step: &Step, nodes: usize) -> Vec<String> {
    let words: Vec<_> = step.command.iter().map(|word| shorten(&abbreviate(word), MAX_WORD)).collect();
    let command = shorten(&words.join(" "), MAX_COMMAND);

    [command].into_iter().chain((0..nodes).map(|node| reply_cell(step, node))).collect()
}

fn reply_cell(step: &Step, node: usize) -> String {
    let Some(reply) = step.replies.iter().find(|reply| reply.node == node) else { return "-".to_owned() };
    let mark = if reply.is_late { "*" } else { "" };

    shorten(&abbreviate(reply.text()), MAX_REPLY) + mark
}

fn join(row: &[String], widths: &[usize]) -> String {
    let cells = row.iter().zip(widths).map(|(cell, &width)| pad_str(cell, width, Alignment::Left, None));
    cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
}
