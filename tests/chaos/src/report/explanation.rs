//! The explanation of a violation: its cause, the faults, the blocking keys and the Redis commands.

use maud::{Markup, html};

use super::remedy;
use crate::diagnosis::{Explanation, Step};
use crate::text::{abbreviate, shorten};

/// The number of colours for clients.
const COLOURS: usize = 3;
/// The most characters of an argument or a reply. The tooltip has the rest.
const MAX_WORD: usize = 40;

/// Renders the parts of a sentence between backticks as code.
pub(super) fn sentence(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// The cause and its remedy.
pub(super) fn cause(explanation: &Explanation) -> Markup {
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

pub(super) fn evidence(explanation: &Explanation) -> Markup {
    let Explanation { notes, faults, blocking_keys, steps, scripts, .. } = explanation;
    html! {
        dl.explanation {
            @if !notes.is_empty() { dt { "notes" } dd { @for note in notes { div { (note) } } } }
            dt { "faults" }
            dd { @for fault in faults { div { (fault.describe()) } } @if faults.is_empty() { "none" } }
            @if !blocking_keys.is_empty() {
                dt { "keys" }
                dd { @for key in blocking_keys { div {
                    "node " (key.node) ": " code { (key.key) }
                    @if let Some(value) = &key.value { " = " code title=(value) { (brief(value)) } }
                    ", " strong { (key.ttl()) }
                } } }
            }
        }
        @if !steps.is_empty() {
            details.commands {
                summary { "Redis commands and replies" }
                (table(steps, explanation.nodes()))
                @if steps.iter().any(|step| step.is_evidence) { p.hint { "The cause rests on the highlighted commands." } }
                dl.scripts { @for script in scripts { dt { code { (script.name) } } dd { code { (script.source) } } } }
            }
        }
    }
}

fn brief(word: &str) -> String {
    shorten(&abbreviate(word), MAX_WORD)
}

fn table(steps: &[Step], nodes: usize) -> Markup {
    html! {
        div.steps { table {
            thead { tr {
                th scope="col" { "seconds" } th scope="col" { "client" } th scope="col" { "command" }
                @for node in 0..nodes { th scope="col" { "node " (node) } }
            } }
            tbody { @for step in steps {
                tr.evidence[step.is_evidence] {
                    td.time { (format!("{:.3}", step.at_seconds)) }
                    td { span.badge.{ "c" (step.client % COLOURS) } { "client " (step.client) } }
                    @if step.command.is_empty() {
                        td.event colspan=(nodes + 1) { (step.note.as_deref().unwrap_or_default()) }
                    } @else {
                        td.words {
                            code title=(step.command.join(" ")) {
                                @for word in &step.command { (brief(word)) " " }
                            }
                            @if let Some(note) = &step.note { div.delay { "* " (note) } }
                        }
                        @for node in 0..nodes { (reply(step, node)) }
                    }
                }
            } }
        } }
    }
}

fn reply(step: &Step, node: usize) -> Markup {
    html! {
        @if let Some(reply) = step.replies.iter().find(|reply| reply.node == node) {
            td.reply.delay[reply.is_late || reply.reply.is_none()] data-node=(node) {
                code title=(reply.text()) { (brief(reply.text())) } @if reply.is_late { "*" }
            }
        } @else {
            td.reply.unasked data-node=(node) { "–" }
        }
    }
}
