//! Draws faults, and a row for each node.

use maud::{Markup, html};

use super::tracks::Tracks;
use super::{Row, View};
use crate::history::Target;
use crate::report::model::Fault;
use crate::text::between;

const TRACK: usize = 13;

/// A row with more faults has no labels.
const MAX_LABELLED: usize = 60;

/// A fault with its position.
pub(super) struct Drawn<'a, 'b> {
    pub(super) fault: &'b Fault<'a>,
    pub(super) y: usize,
    pub(super) height: usize,
    pub(super) is_labelled: bool,
}

/// The faults of a row, in tracks.
pub(super) struct Placed<'a, 'b> {
    pub(super) drawn: Vec<Drawn<'a, 'b>>,
    pub(super) height: usize,
}

/// Puts the faults of the matching targets into tracks below `top`.
pub(super) fn place<'a, 'b>(
    view: &View<'a, 'b>,
    top: usize,
    is_target: impl Fn(Target) -> bool,
) -> Placed<'a, 'b> {
    let mine: Vec<_> = view.timeline.faults.iter().filter(|fault| is_target(fault.target)).collect();
    let is_labelled = mine.len() <= MAX_LABELLED;
    let mut tracks = Tracks::default();
    let scale = view.timeline.scale;
    let drawn = mine
        .into_iter()
        .map(|fault| {
            let room = if is_labelled { scale.text_width(&fault.label()) } else { 0 };
            // A label that does not fit into its bar stands beside it.
            let beside = if fault.end() - fault.at >= room { 0 } else { room };
            let track = tracks.put(fault.at, fault.end().saturating_add(beside));
            Drawn { fault, y: top + track * TRACK, height: TRACK - 2, is_labelled }
        })
        .collect();
    Placed { drawn, height: tracks.len() * TRACK }
}

pub(super) fn node_rows(view: &View<'_, '_>) -> Vec<Row> {
    (0..view.timeline.nodes.len()).map(|node| node_row(view, node)).collect()
}

fn node_row(view: &View<'_, '_>, node: usize) -> Row {
    let placed = place(view, 3, |target| target == Target::Node(node));
    let height = placed.height.max(TRACK) + 4;
    let scale = view.timeline.scale;
    Row {
        class: "node",
        label: html! {
            span.name title=(view.timeline.node(node)) { "node " (node) }
            span.address { (view.timeline.nodes[node]) }
        },
        height,
        picture: html! {
            rect.up x="0" y="0" width="100%" height=(height) {}
            @for (from, to) in quarantines(view, node) {
                rect.quarantine x=(scale.percent(from)) y="0" width=(scale.percent_width(from, to)) height=(height) {
                    title {
                        (view.timeline.node(node)) "\nin quarantine, because it may have lost locks\n"
                        (scale.time(from)) " to " (scale.time(to)) " (expected)"
                    }
                }
            }
            @for fault in &placed.drawn { (draw(view, fault)) }
        },
    }
}

/// The expected quarantines of a node. Overlapping ones are merged.
fn quarantines(view: &View<'_, '_>, node: usize) -> Vec<(u64, u64)> {
    let run = view.timeline.run;
    if !view.timeline.is_built_in()
        || !run.restarts_forget
        || run.without.iter().any(|name| name == "quarantine")
    {
        return Vec::new();
    }
    let lasts = run.max_ttl_millis.saturating_mul(1_000_000);
    let mut spans: Vec<(u64, u64)> = Vec::new();
    for fault in &view.timeline.faults {
        if fault.target == Target::Node(node) && fault.is_followed_by_quarantine() {
            let (from, to) = (fault.end(), fault.end().saturating_add(lasts).min(view.timeline.scale.to));
            match spans.last_mut().filter(|last| from <= last.1) {
                Some(last) => last.1 = last.1.max(to),
                None => spans.push((from, to)),
            }
        }
    }
    spans
}

/// A bar for a lasting fault, or a mark for an instant one.
pub(super) fn draw(view: &View<'_, '_>, drawn: &Drawn<'_, '_>) -> Markup {
    let (fault, scale) = (drawn.fault, view.timeline.scale);
    let x = scale.percent(fault.at);
    let label = fault.label();
    let fits = fault.end() - fault.at >= scale.text_width(&label);
    html! {
        g.fault.(fault.css_class()) id={ "fault-" (fault.id) } {
            title { (describe(view, fault)) }
            @if fault.end() > fault.at {
                rect x=(x) y=(drawn.y) width=(scale.percent_width(fault.at, fault.end())) height=(drawn.height) {}
            } @else {
                use href="#mark-moment" x=(x) y=(drawn.y) {}
            }
            @if drawn.is_labelled {
                text.beside[!fits] x=(if fits { x } else { scale.percent(fault.end()) }) dx=(if fits { 3 } else { 6 })
                    y=(drawn.y + 9) { (label) }
            }
        }
    }
}

/// The tooltip of a fault.
fn describe(view: &View<'_, '_>, fault: &Fault<'_>) -> String {
    let scale = view.timeline.scale;
    let mut text = format!("fault {}: {} of {}", fault.id, fault.kind, view.timeline.target(fault.target));
    if !fault.detail.is_empty() {
        text += &format!("\n{}", fault.detail);
    }
    text += &match fault.repaired {
        Some(_) => format!(
            "\n{} to {} ({})",
            scale.time(fault.at),
            scale.time(fault.end()),
            between(fault.at, fault.end())
        ),
        None => format!("\nat {}", scale.time(fault.at)),
    };
    if let Some(why) = fault.failed {
        text += &format!("\nfailed: {why}");
    }
    text
}
