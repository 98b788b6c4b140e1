//! The rules, and what broke them.

use maud::{Markup, html};

use super::model::Timeline;
use crate::oracle::{Status, Verdict, Violation};
use crate::text::{between, count};

/// A program without a lock causes thousands of violations, which would make the page unusable.
const MAX_SHOWN: usize = 200;

pub(super) fn shown(verdict: &Verdict) -> &[Violation] {
    &verdict.violations[..verdict.violations.len().min(MAX_SHOWN)]
}

/// The result of each rule, with its evidence.
pub(super) fn rules(verdict: &Verdict) -> Markup {
    html! {
        table.rules {
            @for result in &verdict.rules {
                @let (class, icon) = match result.status {
                    Status::Passed => ("kept", "✔ "),
                    Status::Failed => ("broken", "✖ "),
                    Status::NotExercised => ("untested", "– "),
                };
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
    }
}

/// Every violation, with the way to its place in the timeline.
pub(super) fn list(timeline: &Timeline<'_>, verdict: &Verdict) -> Markup {
    let scale = timeline.scale;
    html! {
        section #violations {
            h2 { "Violations" }
            @if verdict.violations.len() > MAX_SHOWN { p.hint { "The first " (MAX_SHOWN) " are shown." } }
            ol {
                @for (index, one) in shown(verdict).iter().enumerate() {
                    li id={ "violation-" (index + 1) } {
                        strong { (one.rule.title()) } " "
                        a.place href={ "#place-" (index + 1) } data-from=(scale.x(one.span.0)) data-to=(scale.x(one.span.1)) {
                            "at " (scale.moment(one.span.0))
                            @if one.span.1 > one.span.0 { " for " (between(one.span.0, one.span.1)) }
                        }
                        div.detail { (one.detail) }
                        @if !one.holds.is_empty() {
                            div.hint {
                                @for (place, (client, hold)) in one.holds.iter().enumerate() {
                                    @if place > 0 { "; " }
                                    "client " (client) ", hold " (hold)
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
