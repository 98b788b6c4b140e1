//! A row for each client: its processes, waits and holds, and the faults of its process and
//! network.

use std::collections::BTreeMap;

use maud::{Html, html};

use super::faults::{self, PlacedFault};
use super::labels::describe;
use super::tracks::Tracks;
use super::{Row, View};
use crate::history::{Target, is_own_lock};
use crate::report::model::{Acquisition, Outcome};
use crate::text::between;

/// All heights and vertical positions are in pixels.
const TRACK_HEIGHT: usize = 18;
const BAR_HEIGHT: usize = 14;

/// The number of colours for lock names.
pub(super) const COLOURS: usize = 6;

pub(super) fn rows(view: &View<'_, '_>) -> Vec<Row> {
    (0..view.timeline.clients.len()).map(|client| row(view, client)).collect()
}

/// The CSS classes of a lock. Uncontested locks are grey.
pub(super) fn colour(view: &View<'_, '_>, name: Option<usize>) -> String {
    match name {
        Some(name) if !is_own_lock(view.timeline.names[name]) => format!("n{} name{name}", name % COLOURS),
        _ => "uncontested".to_owned(),
    }
}

/// The part of a hold that its validity did not cover.
pub(super) fn late_work(view: &View<'_, '_>, hold: &Acquisition<'_>, y: usize, height: usize) -> Html {
    let Some((from, to)) = hold.late_work else { return html! {} };
    let scale = view.timeline.scale;

    html! {
        rect.late-work x=(scale.percent(from)) y=(y) width=(scale.percent_width(from, to)) height=(height) {
            title { (describe(view.timeline, hold)) }
        }
    }
}

/// An acquisition with its position.
#[derive(Clone, Copy)]
struct Placed<'a, 'b> {
    acquisition: &'b Acquisition<'a>,
    y: usize,
}

fn row(view: &View<'_, '_>, client: usize) -> Row {
    // The faults of the network lie below the holds.
    let (placed, holds_height) = place_acquisitions(view, client);
    let network = faults::place(view, holds_height + 1, |target| is_proxy_of(target, client));
    let height = holds_height + network.height + 2;

    let label = html! {
        span.name { "client " (client) }
        @if network.height > 0 { span.ways style={ "top:" (holds_height) "px" } { "network" } }
    };

    let view_box = view.timeline.scale.view_box(height);
    let picture = html! {
        (processes(view, client, holds_height))
        svg.stretch viewBox=(view_box) preserveAspectRatio="none" width="100%" height=(height) {
            @for (name, acquisitions) in by_name(&placed) { (shapes_of_lock(view, &acquisitions, name)) }
        }
        (process_faults(view, client, holds_height))
        (starved(view, client, holds_height))
        @for &Placed { acquisition, y } in &placed { (marks(view, acquisition, y)) }
        @for fault in &network.faults { (faults::draw(view, fault)) }
    };

    Row { class: "client", label, height, picture }
}

fn is_proxy_of(target: Target, owner: usize) -> bool {
    matches!(target, Target::Way { client, .. } if client == owner)
}

/// Puts the acquisitions of a client into tracks. Also returns the height of those tracks.
fn place_acquisitions<'a, 'b>(view: &View<'a, 'b>, client: usize) -> (Vec<Placed<'a, 'b>>, usize) {
    let mut tracks = Tracks::default();
    let mut placed = Vec::new();

    for acquisition in view.timeline.acquisitions.iter().filter(|acquisition| acquisition.client == client) {
        // The remaining validity of a dead process takes no room from the next process's holds.
        let end = if acquisition.has_died { acquisition.end } else { acquisition.drawn_to() };
        let track = tracks.reserve(acquisition.begin, end);
        placed.push(Placed { acquisition, y: track * TRACK_HEIGHT + 2 });
    }

    (placed, tracks.len().max(1) * TRACK_HEIGHT)
}

fn by_name<'a, 'b>(placed: &[Placed<'a, 'b>]) -> BTreeMap<Option<usize>, Vec<Placed<'a, 'b>>> {
    let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &entry in placed {
        names.entry(entry.acquisition.name).or_default().push(entry);
    }

    names
}

/// The waits and holds of one lock. Shapes without a tooltip share a path, which keeps the page
/// small.
fn shapes_of_lock(view: &View<'_, '_>, placed: &[Placed<'_, '_>], name: Option<usize>) -> Html {
    let scale = view.timeline.scale;
    let mut waits = String::new();
    let mut promised = String::new();
    let mut merged_holds = String::new();

    for &Placed { acquisition, y } in placed {
        if let Some((from, to)) = acquisition.wait()
            && !acquisition.has_failed()
        {
            waits += &scale.line_path(from, to, y + BAR_HEIGHT / 2);
        }

        if let Some((from, to)) = acquisition.promised() {
            // A dead process holds nothing. The row of the lock shows its remaining validity.
            let to = if acquisition.has_died { to.min(acquisition.end) } else { to };
            promised += &scale.bar_path(from, to, y + 4, 6);
        }

        if let Some((from, to)) = acquisition.certain()
            && !view.has_own_shape(acquisition)
        {
            merged_holds += &scale.bar_path(from, to, y, BAR_HEIGHT);
        }
    }

    html! {
        g.(colour(view, name)) {
            path.waits d=(waits) {}
            path.promised d=(promised) {}
            @if !merged_holds.is_empty() { path.certain d=(merged_holds) {} }

            @for &Placed { acquisition, y } in placed {
                @if view.has_own_shape(acquisition) { (hold_bar(view, acquisition, y)) }
                @if acquisition.has_failed() { (failed_attempt(view, acquisition, y)) }
            }
        }
    }
}

fn hold_bar(view: &View<'_, '_>, hold: &Acquisition<'_>, y: usize) -> Html {
    let Some((from, to)) = hold.certain() else { return html! {} };
    let scale = view.timeline.scale;
    let label = hold.token.map(|token| view.tokens.abbreviate(token));

    html! {
        rect.bad[view.is_violating(hold)] id={ "a" (hold.index) } data-t=[label]
            x=(scale.x(from)) y=(y) width=(scale.visible_width(from, to)) height=(BAR_HEIGHT)
        {
            title { (describe(view.timeline, hold)) }
        }
    }
}

fn failed_attempt(view: &View<'_, '_>, attempt: &Acquisition<'_>, y: usize) -> Html {
    let Some((from, to)) = attempt.wait() else { return html! {} };
    let line = view.timeline.scale.line_path(from, to, y + BAR_HEIGHT / 2);

    html! {
        path.failed-attempt id={ "a" (attempt.index) } d=(line) {
            title { (describe(view.timeline, attempt)) }
        }
    }
}

/// The fencing token, the late work and the loss of a hold. A zoom must not stretch their text and
/// patterns.
fn marks(view: &View<'_, '_>, hold: &Acquisition<'_>, y: usize) -> Html {
    if !view.has_own_shape(hold) {
        return html! {};
    }

    html! {
        (token_label(view, hold, y))
        (late_work(view, hold, y, BAR_HEIGHT))

        @if let Outcome::Lost(at, _) = hold.outcome {
            use.lost href="#mark-lost" x=(view.timeline.scale.percent(at)) y=(y) {
                title { (describe(view.timeline, hold)) }
            }
        }
    }
}

fn token_label(view: &View<'_, '_>, hold: &Acquisition<'_>, y: usize) -> Html {
    let Some((from, to)) = hold.certain() else { return html! {} };
    let Some(token) = hold.token else { return html! {} };

    let scale = view.timeline.scale;
    let label = view.tokens.abbreviate(token);
    if !scale.fits(&label, from, to) {
        return html! {};
    }

    html! { text.(colour(view, hold.name)) x=(scale.percent(from)) dx="3" y=(y + 11) { (label) } }
}

fn processes(view: &View<'_, '_>, client: usize, height: usize) -> Html {
    let scale = view.timeline.scale;

    html! {
        @for process in &view.timeline.clients[client].processes {
            @let width = scale.percent_width(process.from, process.to);
            rect.up x=(scale.percent(process.from)) y="0" width=(width) height=(height) {
                title {
                    "client " (client) ", process " (process.pid) "\n"
                    (scale.time(process.from)) " to " (scale.time(process.to))
                }
            }
        }
    }
}

/// The faults of a client's process, which cover all tracks of its holds.
fn process_faults(view: &View<'_, '_>, client: usize, height: usize) -> Html {
    html! {
        @for fault in view.timeline.faults.iter().filter(|fault| fault.target == Target::Client(client)) {
            (faults::draw(view, &PlacedFault { fault, y: 1, height: height - 2, is_labelled: false }))
        }
    }
}

fn starved(view: &View<'_, '_>, client: usize, height: usize) -> Html {
    let scale = view.timeline.scale;

    html! {
        @for &(from, to) in &view.timeline.clients[client].starved {
            @let width = scale.percent_width(from, to);
            rect.starved x=(scale.percent(from)) y=(height - 3) width=(width) height="3" {
                title {
                    "client " (client) " got no CPU time for " (between(from, to)) "\n"
                    (scale.time(from)) " to " (scale.time(to))
                }
            }
        }
    }
}
