//! The timeline: a row for each lock, client and node, under one axis.
//!
//! Each row is its own SVG, so a hidden row leaves no gap. Scaled shapes lie in a `viewBox` of
//! milliseconds, and unscaled shapes have positions in percent. A zoom only widens the rows.

mod clients;
mod faults;
mod labels;
mod legend;
mod locks;
mod overlay;
mod tracks;

use std::collections::BTreeSet;

use maud::{Html, html};

use super::model::{Acquisition, Timeline};
use super::violations;
use crate::oracle::Verdict;
use labels::Tokens;

/// With more holds, the ordinary ones of a row share one shape, so that a browser still opens the
/// file quickly.
const MAX_DESCRIBED_HOLDS: usize = 8_000;

/// Further locks get no row and no switch. The rows of the clients still show them.
pub(super) const MAX_NAMES: usize = 24;

/// A timeline, with the choices that all its rows share.
struct View<'a, 'b> {
    timeline: &'b Timeline<'a>,
    /// The indices of the acquisitions that are part of a violation.
    violating: BTreeSet<usize>,
    tokens: Tokens,
    /// Every hold has its own shape and description.
    describes_all: bool,
}

impl<'a, 'b> View<'a, 'b> {
    fn new(timeline: &'b Timeline<'a>, verdict: &Verdict) -> Self {
        let mut violating = BTreeSet::new();
        for violation in violations::shown(verdict) {
            violating.extend(timeline.involved(&violation.holds, violation.span));
        }

        let holds = timeline.acquisitions.iter().filter(|hold| hold.acquired_at.is_some()).count();
        Self {
            timeline,
            violating,
            tokens: Tokens::of(timeline),
            describes_all: holds <= MAX_DESCRIBED_HOLDS,
        }
    }

    fn is_violating(&self, hold: &Acquisition<'_>) -> bool {
        self.violating.contains(&hold.index)
    }

    fn has_own_shape(&self, hold: &Acquisition<'_>) -> bool {
        let is_notable = self.is_violating(hold) || hold.is_lost() || hold.has_died || hold.refused > 0;
        self.describes_all || is_notable
    }
}

struct Row {
    /// The CSS class that a switch hides.
    class: &'static str,
    label: Html,
    height: usize,
    picture: Html,
}

/// The timeline, with its legend and its controls.
pub(super) fn timeline(timeline: &Timeline<'_>, verdict: &Verdict) -> Html {
    let view = View::new(timeline, verdict);

    html! {
        section #timeline aria-label="Timeline" {
            div.scroller tabindex="0" role="group" aria-label="Timeline" { (chart(&view, verdict)) }
            (legend::legend(&view))
            (legend::controls(&view))

            @if !view.describes_all {
                p.hint {
                    "This run has too many holds for a tooltip on each. A hold has one only if it was lost, "
                    "had a write refused, ended with its process, or is part of a violation."
                }
            }
        }
    }
}

fn chart(view: &View<'_, '_>, verdict: &Verdict) -> Html {
    let timeline = view.timeline;
    let nodes = faults::node_rows(view);
    let locks = locks::rows(view, verdict);
    let clients = clients::rows(view);

    html! {
        div.chart data-span=(timeline.scale.x(timeline.scale.to)) {
            (overlay::background(timeline))
            (overlay::axis(timeline.scale))
            @if !verdict.violations.is_empty() { (overlay::violations_row(timeline.scale, verdict)) }

            (section("Nodes", "faults of each node", &nodes))
            (section("Locks", "one line for each client; two bars above each other are two holders", &locks))
            (section("Clients", "holds of each client, and faults of its process and network", &clients))

            (overlay::axis(timeline.scale))
            (overlay::foreground(timeline.scale, verdict))
        }
    }
}

fn section(title: &str, description: &str, rows: &[Row]) -> Html {
    if rows.is_empty() {
        return html! {};
    }

    html! {
        div.row.head {
            div.label { (title) }
            div.about { span { (description) } }
        }

        @for row in rows {
            div.row.(row.class) {
                div.label { (row.label) }
                svg.lane height=(row.height) { (row.picture) }
            }
        }
    }
}
