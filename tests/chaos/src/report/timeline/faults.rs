//! Draws faults, and a row for each node.

use maud::{Html, html};

use super::tracks::Tracks;
use super::{Row, View};
use crate::history::{Target, from_millis};
use crate::report::model::{Fault, Timeline};
use crate::report::units::Scale;
use crate::text::between;

const TRACK_HEIGHT: usize = 13;

/// A row with more faults has no labels.
const MAX_LABELLED: usize = 60;

/// A fault with its position.
pub(super) struct PlacedFault<'a, 'b> {
    pub(super) fault: &'b Fault<'a>,
    pub(super) y: usize,
    pub(super) height: usize,
    pub(super) is_labelled: bool,
}

/// The faults of a row, in tracks.
pub(super) struct Layout<'a, 'b> {
    pub(super) faults: Vec<PlacedFault<'a, 'b>>,
    pub(super) height: usize,
}

/// Puts the faults of the matching targets into tracks below `top`.
pub(super) fn place<'a, 'b>(
    view: &View<'a, 'b>,
    top: usize,
    is_target: impl Fn(Target) -> bool,
) -> Layout<'a, 'b> {
    let scale = view.timeline.scale;
    let matching: Vec<_> = view.timeline.faults.iter().filter(|fault| is_target(fault.target)).collect();
    let is_labelled = matching.len() <= MAX_LABELLED;

    let mut tracks = Tracks::default();
    let mut faults = Vec::new();
    for fault in matching {
        // A label that does not fit into its bar stands beside it, and needs room there.
        let mut end = fault.end();
        if is_labelled && !scale.fits(&fault.label(), fault.at, end) {
            end = end.saturating_add(scale.text_width(&fault.label()));
        }

        let track = tracks.reserve(fault.at, end);
        let y = top + track * TRACK_HEIGHT;
        faults.push(PlacedFault { fault, y, height: TRACK_HEIGHT - 2, is_labelled });
    }

    Layout { faults, height: tracks.len() * TRACK_HEIGHT }
}

pub(super) fn node_rows(view: &View<'_, '_>) -> Vec<Row> {
    (0..view.timeline.nodes.len()).map(|node| node_row(view, node)).collect()
}

fn node_row(view: &View<'_, '_>, node: usize) -> Row {
    let timeline = view.timeline;
    let layout = place(view, 3, |target| target == Target::Node(node));
    let height = layout.height.max(TRACK_HEIGHT) + 4;

    let label = html! {
        span.name title=(timeline.node(node)) { "node " (node) }
        span.address { (timeline.nodes[node]) }
    };
    let picture = html! {
        rect.up x="0" y="0" width="100%" height=(height) {}
        @for span in quarantines(timeline, node) { (draw_quarantine(timeline, node, span, height)) }
        @for fault in &layout.faults { (draw(view, fault)) }
    };

    Row { class: "node", label, height, picture }
}

/// The expected quarantines of a node. Overlapping ones are merged.
fn quarantines(timeline: &Timeline<'_>, node: usize) -> Vec<(u64, u64)> {
    // The library of a program may have no quarantine.
    let run = timeline.run;
    let is_disabled = run.without.iter().any(|name| name == "quarantine");
    if !timeline.is_built_in() || !run.restarts_forget || is_disabled {
        return Vec::new();
    }

    let mut spans: Vec<(u64, u64)> = Vec::new();
    for fault in &timeline.faults {
        if fault.target != Target::Node(node) || !fault.is_followed_by_quarantine() {
            continue;
        }

        let from = fault.end();
        let to = from.saturating_add(from_millis(run.max_ttl_millis)).min(timeline.scale.to);
        match spans.last_mut() {
            Some((_, last_end)) if from <= *last_end => *last_end = to.max(*last_end),
            _ => spans.push((from, to)),
        }
    }

    spans
}

fn draw_quarantine(timeline: &Timeline<'_>, node: usize, (from, to): (u64, u64), height: usize) -> Html {
    let scale = timeline.scale;

    html! {
        rect.quarantine x=(scale.percent(from)) y="0" width=(scale.percent_width(from, to)) height=(height) {
            title {
                (timeline.node(node)) "\nin quarantine, because it may have lost locks\n"
                (scale.time(from)) " to " (scale.time(to)) " (expected)"
            }
        }
    }
}

/// A bar for a lasting fault, or a mark for an instant one.
pub(super) fn draw(view: &View<'_, '_>, placed: &PlacedFault<'_, '_>) -> Html {
    let fault = placed.fault;
    let scale = view.timeline.scale;
    let x = scale.percent(fault.at);
    let width = scale.percent_width(fault.at, fault.end());

    html! {
        g.fault.(fault.css_class()) id={ "fault-" (fault.id) } {
            title { (describe(view.timeline, fault)) }

            @if fault.end() > fault.at {
                rect x=(x) y=(placed.y) width=(width) height=(placed.height) {}
            } @else {
                use href="#mark-moment" x=(x) y=(placed.y) {}
            }

            @if placed.is_labelled { (draw_label(scale, fault, placed.y)) }
        }
    }
}

fn draw_label(scale: Scale, fault: &Fault<'_>, y: usize) -> Html {
    let label = fault.label();
    let is_beside = !scale.fits(&label, fault.at, fault.end());
    let start = if is_beside { fault.end() } else { fault.at };
    let padding = if is_beside { 6 } else { 3 };

    html! { text.beside[is_beside] x=(scale.percent(start)) dx=(padding) y=(y + 9) { (label) } }
}

/// The tooltip of a fault.
fn describe(timeline: &Timeline<'_>, fault: &Fault<'_>) -> String {
    let mut lines = vec![format!("fault {}: {} of {}", fault.id, fault.kind, timeline.target(fault.target))];
    if !fault.detail.is_empty() {
        lines.push(fault.detail.to_owned());
    }

    let start = timeline.scale.time(fault.at);
    if fault.repaired.is_some() {
        let end = timeline.scale.time(fault.end());
        lines.push(format!("{start} to {end} ({})", between(fault.at, fault.end())));
    } else {
        lines.push(format!("at {start}"));
    }

    if let Some(error) = fault.failed {
        lines.push(format!("failed: {error}"));
    }

    lines.join("\n")
}
