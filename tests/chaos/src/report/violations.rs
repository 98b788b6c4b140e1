//! The rules and their violations.

use maud::{Html, html};

use super::explanation::{cause, evidence};
use super::model::Timeline;
use crate::diagnosis::{Explanations, main_causes};
use crate::oracle::{RuleResult, Status, Verdict, Violation};
use crate::text::{between, count};

/// A program without a lock causes thousands of violations, which would make the page unusable.
const MAX_SHOWN: usize = 200;

pub(super) fn shown(verdict: &Verdict) -> &[Violation] {
    &verdict.violations[..verdict.violations.len().min(MAX_SHOWN)]
}

/// The result of each rule, with its evidence.
pub(super) fn rules(verdict: &Verdict) -> Html {
    html! {
        table.rules {
            @for result in &verdict.rules { (rule_row(result)) }
        }
    }
}

fn rule_row(result: &RuleResult) -> Html {
    let (class, icon) = match result.status {
        Status::Passed => ("kept", "✔ "),
        Status::Failed => ("broken", "✖ "),
        Status::NotExercised => ("untested", "– "),
    };

    html! {
        tr {
            td.(class) { (icon) (result.status.title()) }
            th scope="row" { (result.rule.title()) }
            td {
                @if result.violations > 0 {
                    a href="#violations" { (count(result.violations, "violation", "violations")) } ", "
                }
                (result.evidence)
            }
            td.description { (result.rule.description()) }
        }
    }
}

/// The violation with the most frequent cause, or else the first one. It is brief, so that the
/// timeline stays in view.
pub(super) fn main(timeline: &Timeline<'_>, verdict: &Verdict, explanations: &Explanations) -> Html {
    let explained = main_causes(explanations).first().map(|(index, _)| *index);
    let index = explained.unwrap_or(0);
    let Some(violation) = verdict.violations.get(index) else { return html! {} };

    html! {
        section #explanation {
            @if explained.is_some() { (cause(&explanations[&index])) }
            a.more href={ "#violation-" (index + 1) } { "Evidence" }
            (heading(timeline, index, violation))
        }
    }
}

/// Lists the violations. The first ones of each rule have an explanation.
pub(super) fn list(timeline: &Timeline<'_>, verdict: &Verdict, explanations: &Explanations) -> Html {
    html! {
        section #violations {
            h2 { "Violations" }
            @if verdict.violations.len() > MAX_SHOWN { p.hint { "The first " (MAX_SHOWN) " are shown." } }

            ol {
                @for (index, violation) in verdict.violations.iter().enumerate() {
                    @if index < MAX_SHOWN || explanations.contains_key(&index) {
                        li id={ "violation-" (index + 1) } value=(index + 1) {
                            (heading(timeline, index, violation))
                            @if let Some(explanation) = explanations.get(&index) {
                                (cause(explanation))
                                (evidence(explanation))
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The rule and the description of a violation, with a link to its place in the timeline.
fn heading(timeline: &Timeline<'_>, index: usize, violation: &Violation) -> Html {
    let scale = timeline.scale;
    let (from, to) = violation.span;
    let place = if index < MAX_SHOWN { format!("#place-{}", index + 1) } else { "#timeline".to_owned() };

    html! {
        strong { (violation.rule.title()) } " "
        a.place href=(place) data-from=(scale.x(from)) data-to=(scale.x(to)) {
            "at " (scale.time(from))
            @if to > from { " for " (between(from, to)) }
        }

        @if !violation.holds.is_empty() {
            span.hint {
                @for (client, hold) in &violation.holds { " · client " (client) ", hold " (hold) }
            }
        }
        div.detail { (violation.detail) }
    }
}
