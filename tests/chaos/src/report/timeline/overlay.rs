//! The layers behind and above all rows: the grid, the time after the faults, and the violations.

use maud::{Html, html};

use crate::oracle::Verdict;
use crate::report::model::Timeline;
use crate::report::units::Scale;
use crate::report::violations::shown;

const MAX_TICKS: u64 = 12;

pub(super) fn background(timeline: &Timeline<'_>) -> Html {
    let scale = timeline.scale;

    html! {
        svg.behind aria-hidden="true" {
            @if let Some(faults_repaired) = timeline.faults_repaired {
                rect.repaired x=(scale.percent(faults_repaired)) y="0"
                    width=(scale.percent_width(faults_repaired, scale.to)) height="100%" {}
            }

            g.grid {
                @for at in ticks(scale) {
                    line x1=(scale.percent(at)) x2=(scale.percent(at)) y1="0" y2="100%" {}
                }
            }
        }
    }
}

pub(super) fn axis(scale: Scale) -> Html {
    // A nanosecond needs nine decimals, and each power of ten saves one.
    let decimals = 9_usize.saturating_sub(tick_step(scale).ilog10() as usize);

    html! {
        div.row.axis {
            div.label { "seconds" }
            svg.lane height="20" {
                g.ticks {
                    @for at in ticks(scale) {
                        @let label = format!("{:.decimals$}", (at - scale.from) as f64 / 1e9);
                        @if scale.fits(&label, at, scale.to) {
                            text x=(scale.percent(at)) dx="3" y="14" { (label) }
                        }
                    }
                }
            }
        }
    }
}

/// A mark for each violation, which links to its description.
pub(super) fn violations_row(scale: Scale, verdict: &Verdict) -> Html {
    html! {
        div.row.violations {
            div.label { "violations" }
            svg.lane height="18" {
                @for (index, violation) in shown(verdict).iter().enumerate() {
                    @let number = index + 1;
                    @let (from, to) = violation.span;

                    a href={ "#violation-" (number) } id={ "place-" (number) } {
                        title { (number) ": " (violation.rule.title()) "\n" (violation.detail) }
                        rect x=(scale.percent(from)) y="2"
                            width=(scale.percent_width(from, to)) height="14" {}
                        line x1=(scale.percent(from)) x2=(scale.percent(from)) y1="2" y2="16" {}
                    }
                }
            }
        }
    }
}

/// A band across all rows for each violation. Its line keeps an instant visible.
pub(super) fn foreground(scale: Scale, verdict: &Verdict) -> Html {
    html! {
        svg.before aria-hidden="true" {
            @for violation in shown(verdict) {
                @let (from, to) = violation.span;
                rect x=(scale.percent(from)) y="0" width=(scale.percent_width(from, to)) height="100%" {}
                line x1=(scale.percent(from)) x2=(scale.percent(from)) y1="0" y2="100%" {}
            }
        }
    }
}

/// The time between ticks: 1, 2 or 5 times a power of ten.
fn tick_step(scale: Scale) -> u64 {
    let min_step = (scale.to - scale.from) / MAX_TICKS;

    let mut power = 1_000;
    loop {
        for step in [power, 2 * power, 5 * power] {
            if step >= min_step {
                return step;
            }
        }
        power *= 10;
    }
}

fn ticks(scale: Scale) -> impl Iterator<Item = u64> {
    let step = tick_step(scale);
    let count = (scale.to - scale.from).div_ceil(step);

    (0..count).map(move |tick| scale.from + tick * step)
}
