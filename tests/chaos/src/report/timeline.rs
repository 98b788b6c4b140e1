//! The timeline: a row for each lock, client and node, under one axis.
//!
//! Each row is a picture of its own, so that a row that is switched off leaves no gap. What may be stretched as the time
//! is zoomed lies in a `viewBox` of milliseconds; what must keep its shape has its place in percent. Zooming is nothing
//! but making the pictures wider.

mod clients;
mod faults;
mod lanes;
mod legend;
mod locks;
mod overlay;
mod words;

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::story::Story;
use crate::oracle::Verdict;
use words::Tokens;

/// More holds than this are drawn as one shape a row, but for those that are remarkable: a file must stay one that a
/// browser opens at once.
const DESCRIBED_HOLDS: usize = 8_000;

/// Further locks get no row and no switch. The rows of the clients still show them.
pub(super) const MAX_NAMES: usize = 24;

struct Scene<'a, 'b> {
    story: &'b Story<'a>,
    bad: BTreeSet<usize>,
    tokens: Tokens,
    /// Every hold has its own shape and description.
    describes_all: bool,
}

impl Scene<'_, '_> {
    fn is_single(&self, index: usize) -> bool {
        let one = &self.story.acquisitions[index];
        let is_lost = matches!(one.fate, super::story::Fate::Lost(..));
        self.describes_all || self.bad.contains(&index) || is_lost || one.died() || one.refused > 0
    }
}

struct Row {
    /// What it can be switched off by.
    class: &'static str,
    label: Markup,
    height: usize,
    picture: Markup,
}

/// The timeline, with its legend and its means of control.
pub(super) fn timeline(story: &Story<'_>, verdict: &Verdict) -> Markup {
    let holds = story.acquisitions.iter().filter(|one| one.acquired.is_some()).count();
    let concerned = super::violations::shown(verdict).iter().map(|one| story.concerned(&one.holds, one.span));
    let scene = Scene {
        story,
        bad: concerned.flatten().collect(),
        tokens: Tokens::of(story),
        describes_all: holds <= DESCRIBED_HOLDS,
    };
    let sections = [
        ("Nodes", "faults of each node", faults::node_rows(&scene)),
        ("Locks", "one line for each client; two bars above each other are two holders", locks::rows(&scene)),
        ("Clients", "holds of each client, and faults of its process and network", clients::rows(&scene)),
    ];
    html! {
        section #timeline {
            h2 { "Timeline" }
            (legend::legend(&scene))
            (legend::controls(&scene))
            div.scroller tabindex="0" role="group" aria-label="Timeline" {
                div.chart data-span=(story.scale.x(story.scale.to)) {
                    (overlay::behind(story))
                    (overlay::axis(story))
                    @if !verdict.violations.is_empty() { (overlay::violations_row(story, verdict)) }
                    @for (title, about, rows) in &sections {
                        @if !rows.is_empty() {
                            div.row.head { div.label { (title) } div.about { span { (about) } } }
                            @for row in rows { (draw(row)) }
                        }
                    }
                    (overlay::axis(story))
                    (overlay::before(story, verdict))
                }
            }
            @if !scene.describes_all {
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
