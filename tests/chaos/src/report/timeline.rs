//! The timeline: a row for each lock, client and node, under one axis.
//!
//! Each row is its own SVG, so a hidden row leaves no gap. Scaled shapes lie in a `viewBox` of milliseconds, and
//! unscaled shapes have positions in percent. A zoom only widens the rows.

mod clients;
mod faults;
mod labels;
mod legend;
mod locks;
mod overlay;
mod tracks;

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::model::Timeline;
use crate::oracle::Verdict;
use labels::Tokens;

/// With more holds, the ordinary ones of a row share one shape, so that a browser still opens the file quickly.
const DESCRIBED_HOLDS: usize = 8_000;

/// Further locks get no row and no switch. The rows of the clients still show them.
pub(super) const MAX_NAMES: usize = 24;

struct View<'a, 'b> {
    timeline: &'b Timeline<'a>,
    bad: BTreeSet<usize>,
    tokens: Tokens,
    /// Every hold has its own shape and description.
    describes_all: bool,
}

impl View<'_, '_> {
    fn is_single(&self, index: usize) -> bool {
        let one = &self.timeline.acquisitions[index];
        let is_lost = matches!(one.outcome, super::model::Outcome::Lost(..));
        self.describes_all || self.bad.contains(&index) || is_lost || one.died() || one.refused > 0
    }
}

struct Row {
    /// The CSS class that a switch hides.
    class: &'static str,
    label: Markup,
    height: usize,
    picture: Markup,
}

/// The timeline, with its legend and its controls.
pub(super) fn timeline(timeline: &Timeline<'_>, verdict: &Verdict) -> Markup {
    let holds = timeline.acquisitions.iter().filter(|one| one.acquired.is_some()).count();
    let involved =
        super::violations::shown(verdict).iter().map(|one| timeline.involved(&one.holds, one.span));
    let view = View {
        timeline,
        bad: involved.flatten().collect(),
        tokens: Tokens::of(timeline),
        describes_all: holds <= DESCRIBED_HOLDS,
    };
    let sections = [
        ("Nodes", "faults of each node", faults::node_rows(&view)),
        (
            "Locks",
            "one line for each client; two bars above each other are two holders",
            locks::rows(&view, verdict),
        ),
        ("Clients", "holds of each client, and faults of its process and network", clients::rows(&view)),
    ];
    html! {
        section #timeline aria-label="Timeline" {
            div.scroller tabindex="0" role="group" aria-label="Timeline" {
                div.chart data-span=(timeline.scale.x(timeline.scale.to)) {
                    (overlay::behind(timeline))
                    (overlay::axis(timeline))
                    @if !verdict.violations.is_empty() { (overlay::violations_row(timeline, verdict)) }
                    @for (title, about, rows) in &sections {
                        @if !rows.is_empty() {
                            div.row.head { div.label { (title) } div.about { span { (about) } } }
                            @for row in rows { (draw(row)) }
                        }
                    }
                    (overlay::axis(timeline))
                    (overlay::before(timeline, verdict))
                }
            }
            (legend::legend(&view))
            (legend::controls(&view))
            @if !view.describes_all {
                p.hint {
                    "This run has too many holds for a tooltip on each. A hold has one only if it was lost, had a "
                    "write refused, ended with its process, or is part of a violation."
                }
            }
        }
    }
}

fn draw(row: &Row) -> Markup {
    html! {
        div.row.(row.class) {
            div.label { (row.label) }
            svg.lane height=(row.height) { (row.picture) }
        }
    }
}
