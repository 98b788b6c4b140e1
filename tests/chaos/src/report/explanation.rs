//! The explanation of a violation: its cause, the faults, the blocking keys and the Redis commands.

use maud::{Html, html};

use super::remedy;
use crate::diagnosis::{Explanation, Step};
use crate::text::{abbreviate, shorten};

/// The number of colours for clients.
const COLOURS: usize = 3;
/// The most characters of an argument or a reply. The tooltip has the rest.
const MAX_WORD_CHARS: usize = 40;

/// Renders the parts of a sentence between backticks as code.
pub(super) fn sentence(text: &str) -> Html {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// The cause and its remedy.
pub(super) fn cause(explanation: &Explanation) -> Html {
    html! {
        dl.explanation {
            @if let Some(cause) = &explanation.cause {
                dt { "cause" } dd.cause { (sentence(&cause.text)) }
                dt { "remedy" } dd.remedy { (sentence(remedy(cause.kind))) }
            } @else if !explanation.steps.is_empty() {
                dt { "cause" } dd { "The traffic does not show it." }
            }
        }
    }
}

/// The observations behind a cause.
pub(super) fn evidence(explanation: &Explanation) -> Html {
    html! {
        dl.explanation {
            @if !explanation.notes.is_empty() {
                dt { "notes" }
                dd { @for note in &explanation.notes { div { (note) } } }
            }

            dt { "faults" }
            dd {
                @for fault in &explanation.faults { div { (fault.describe()) } }
                @if explanation.faults.is_empty() { "none" }
            }

            @if !explanation.blocking_keys.is_empty() {
                dt { "keys" }
                dd { (blocking_keys(explanation)) }
            }
        }

        @if !explanation.steps.is_empty() { (commands(explanation)) }
    }
}

fn blocking_keys(explanation: &Explanation) -> Html {
    html! {
        @for key in &explanation.blocking_keys {
            div {
                "node " (key.node) ": " code { (key.key) }
                @if let Some(value) = &key.value { " = " code title=(value) { (brief(value)) } }
                ", " strong { (key.ttl()) }
            }
        }
    }
}

fn commands(explanation: &Explanation) -> Html {
    html! {
        details.commands {
            summary { "Redis commands and replies" }
            div.steps { (table(&explanation.steps, explanation.nodes())) }

            @if explanation.steps.iter().any(|step| step.is_evidence) {
                p.hint { "The cause rests on the highlighted commands." }
            }

            dl.scripts {
                @for script in &explanation.scripts {
                    dt { code { (script.name) } }
                    dd { code { (script.source) } }
                }
            }
        }
    }
}

fn table(steps: &[Step], nodes: usize) -> Html {
    html! {
        table {
            thead {
                tr {
                    @for title in ["seconds", "client", "command"] { th scope="col" { (title) } }
                    @for node in 0..nodes { th scope="col" { "node " (node) } }
                }
            }
            tbody {
                @for step in steps { (step_row(step, nodes)) }
            }
        }
    }
}

fn step_row(step: &Step, nodes: usize) -> Html {
    html! {
        tr.evidence[step.is_evidence] {
            td.time { (format!("{:.3}", step.at_seconds)) }
            td { span.badge.{ "c" (step.client % COLOURS) } { "client " (step.client) } }

            @if step.command.is_empty() {
                td.event colspan=(nodes + 1) { (step.note.as_deref().unwrap_or_default()) }
            } @else {
                (command_cell(step))
                @for node in 0..nodes { (reply_cell(step, node)) }
            }
        }
    }
}

fn command_cell(step: &Step) -> Html {
    html! {
        td.words {
            code title=(step.command.join(" ")) {
                @for word in &step.command { (brief(word)) " " }
            }
            @if let Some(note) = &step.note { div.delay { "* " (note) } }
        }
    }
}

fn reply_cell(step: &Step, node: usize) -> Html {
    let Some(reply) = step.replies.iter().find(|reply| reply.node == node) else {
        return html! { td.reply.unasked data-node=(node) { "–" } };
    };

    html! {
        td.reply.delay[reply.is_late || reply.reply.is_none()] data-node=(node) {
            code title=(reply.text()) { (brief(reply.text())) }
            @if reply.is_late { "*" }
        }
    }
}

fn brief(word: &str) -> String {
    shorten(&abbreviate(word), MAX_WORD_CHARS)
}
