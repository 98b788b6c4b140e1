//! The layers behind and above all rows: the grid, the time after the faults, and the violations.

use maud::{Markup, html};

use crate::oracle::Verdict;
use crate::report::model::Timeline;
use crate::report::violations::shown;

pub(super) fn behind(timeline: &Timeline<'_>) -> Markup {
    let scale = timeline.scale;
    html! {
        svg.behind aria-hidden="true" {
            @if let Some(faults_repaired) = timeline.faults_repaired {
                rect.repaired x=(scale.percent(faults_repaired)) y="0" width=(scale.percent_width(faults_repaired, scale.to)) height="100%" {}
            }
            g.grid {
                @for at in ticks(timeline) {
                    line x1=(scale.percent(at)) x2=(scale.percent(at)) y1="0" y2="100%" {}
                }
            }
        }
    }
}

pub(super) fn axis(timeline: &Timeline<'_>) -> Markup {
    let scale = timeline.scale;
    let step = step(timeline);
    let digits = if step >= 1_000_000_000 { 0 } else { 10 - step.to_string().len() };
    html! {
        div.row.axis {
            div.label { "seconds" }
            svg.lane height="20" {
                g.ticks {
                    @for at in ticks(timeline) {
                        @let label = format!("{:.digits$}", (at - scale.from) as f64 / 1e9);
                        @if scale.to - at >= scale.text_width(&label) { text x=(scale.percent(at)) dx="3" y="14" { (label) } }
                    }
                }
            }
        }
    }
}

/// A mark for each violation, which links to its description.
pub(super) fn violations_row(timeline: &Timeline<'_>, verdict: &Verdict) -> Markup {
    let scale = timeline.scale;
    html! {
        div.row.violations {
            div.label { "violations" }
            svg.lane height="18" {
                @for (index, one) in shown(verdict).iter().enumerate() {
                    a href={ "#violation-" (index + 1) } id={ "place-" (index + 1) } {
                        title { (index + 1) ": " (one.rule.title()) "\n" (one.detail) }
                        rect x=(scale.percent(one.span.0)) y="2" width=(scale.percent_width(one.span.0, one.span.1)) height="14" {}
                        line x1=(scale.percent(one.span.0)) x2=(scale.percent(one.span.0)) y1="2" y2="16" {}
                    }
                }
            }
        }
    }
}

pub(super) fn before(timeline: &Timeline<'_>, verdict: &Verdict) -> Markup {
    let scale = timeline.scale;
    html! {
        svg.before aria-hidden="true" {
            @for one in shown(verdict) {
                rect x=(scale.percent(one.span.0)) y="0" width=(scale.percent_width(one.span.0, one.span.1)) height="100%" {}
                line x1=(scale.percent(one.span.0)) x2=(scale.percent(one.span.0)) y1="0" y2="100%" {}
            }
        }
    }
}

/// The time between ticks: 1, 2 or 5 times a power of ten.
fn step(timeline: &Timeline<'_>) -> u64 {
    let about = (timeline.scale.to - timeline.scale.from) / 12;
    let mut step = 1_000;
    for factor in [2.0, 2.5, 2.0].into_iter().cycle() {
        if step >= about {
            break;
        }
        step = (step as f64 * factor) as u64;
    }
    step
}

fn ticks(timeline: &Timeline<'_>) -> impl Iterator<Item = u64> + use<> {
    let (from, to, step) = (timeline.scale.from, timeline.scale.to, step(timeline));
    (0..).map(move |tick| from + tick * step).take_while(move |&at| at < to)
}
