//! A row for each client: its processes, waits and holds, and the faults of its process and network.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use maud::{Markup, html};

use super::faults::{self, Drawn};
use super::tracks::Tracks;
use super::{Row, View};
use crate::history::{Target, is_own_lock};
use crate::report::model::{Acquisition, Outcome};
use crate::report::units::Scale;
use crate::text::between;

const TRACK: usize = 18;

/// The number of colours for lock names.
pub(super) const COLOURS: usize = 6;

pub(super) fn rows(view: &View<'_, '_>) -> Vec<Row> {
    (0..view.timeline.clients.len()).map(|client| row(view, client)).collect()
}

/// The CSS classes of a lock. Uncontested locks are grey.
pub(super) fn colour(view: &View<'_, '_>, name: Option<usize>) -> String {
    let contested = name.filter(|&name| !is_own_lock(view.timeline.names[name]));
    contested.map_or_else(|| "uncontested".to_owned(), |name| format!("n{} name{name}", name % COLOURS))
}

/// The part of a hold that its validity did not cover.
pub(super) fn late_work(view: &View<'_, '_>, one: &Acquisition<'_>, y: usize, height: usize) -> Markup {
    let scale = view.timeline.scale;
    html! {
        @if let Some((from, to)) = one.late_work {
            rect.late-work x=(scale.percent(from)) y=(y) width=(scale.percent_width(from, to)) height=(height) {
                title { (super::labels::describe(view.timeline, one)) }
            }
        }
    }
}

/// The width of a hold: one that was seen only once is a line.
pub(super) fn wide(scale: Scale, from: u64, to: u64) -> String {
    scale.width(from, to.max(from + 10_000))
}

/// An acquisition with its position.
struct Placed<'a, 'b> {
    index: usize,
    one: &'b Acquisition<'a>,
    y: usize,
}

fn row(view: &View<'_, '_>, client: usize) -> Row {
    let mut tracks = Tracks::default();
    let mine = view.timeline.acquisitions.iter().enumerate().filter(|(_, one)| one.client == client);
    let place = |(index, one): (usize, _)| {
        let one: &Acquisition<'_> = one;
        // The remaining validity of a dead process takes no room from the next process's holds.
        let to = if one.died() { one.end } else { one.drawn_to() };
        Placed { index, one, y: tracks.put(one.begin, to) * TRACK + 2 }
    };
    let placed: Vec<_> = mine.map(place).collect();
    let height = tracks.len().max(1) * TRACK;
    let is_own_proxy = |target| matches!(target, Target::Way { client: one, .. } if one == client);
    let ways = faults::place(view, height + 1, is_own_proxy);
    let own = view.timeline.faults.iter().filter(|fault| fault.target == Target::Client(client));
    let own: Vec<_> =
        own.map(|fault| Drawn { fault, y: 1, height: height - 2, is_labelled: false }).collect();
    let full = height + ways.height + 2;
    Row {
        class: "client",
        label: html! {
            span.name { "client " (client) }
            @if ways.height > 0 { span.ways style={ "top:" (height) "px" } { "network" } }
        },
        height: full,
        picture: html! {
            (processes(view, client, height))
            svg.stretch viewBox=(view.timeline.scale.view_box(full)) preserveAspectRatio="none" width="100%" height=(full) {
                @for (name, holds) in by_name(&placed) { (of_name(view, &holds, name)) }
            }
            @for fault in &own { (faults::draw(view, fault)) }
            (starved(view, client, height))
            (marks(view, &placed))
            @for fault in &ways.drawn { (faults::draw(view, fault)) }
        },
    }
}

fn by_name<'p, 'a, 'b>(placed: &'p [Placed<'a, 'b>]) -> BTreeMap<Option<usize>, Vec<&'p Placed<'a, 'b>>> {
    let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for hold in placed {
        names.entry(hold.one.name).or_default().push(hold);
    }
    names
}

fn of_name(view: &View<'_, '_>, placed: &[&Placed<'_, '_>], name: Option<usize>) -> Markup {
    let scale = view.timeline.scale;
    let (mut waits, mut promised, mut merged) = (String::new(), String::new(), String::new());
    for placed in placed {
        let one = placed.one;
        if let (Some((from, to)), false) = (one.wait(), matches!(one.outcome, Outcome::GaveUp(_))) {
            let _ = write!(waits, "M{} {}h{}", scale.x(from), placed.y + 7, scale.width(from, to));
        }
        if let Some((from, to)) = one.promised() {
            // A dead process holds nothing. The row of the lock shows its remaining validity.
            let width = scale.width(from, if one.died() { to.min(one.end) } else { to });
            let _ = write!(promised, "M{} {}h{width}v6h-{width}z", scale.x(from), placed.y + 4);
        }
        if let (Some((from, to)), false) = (one.certain(), view.is_single(placed.index)) {
            let width = scale.width(from, to);
            let _ = write!(merged, "M{} {}h{width}v14h-{width}z", scale.x(from), placed.y);
        }
    }
    html! {
        g.(colour(view, name)) {
            path.waits d=(waits) {}
            path.promised d=(promised) {}
            @if !merged.is_empty() { path.certain d=(merged) {} }
            @for placed in placed {
                @let one = placed.one;
                @if let (Some((from, to)), true) = (one.certain(), view.is_single(placed.index)) {
                    rect.bad[view.bad.contains(&placed.index)] id={ "a" (placed.index) }
                        data-t=[one.token.map(|token| view.tokens.short(token))]
                        x=(scale.x(from)) y=(placed.y) width=(wide(scale, from, to)) height="14" {
                        title { (super::labels::describe(view.timeline, one)) }
                    }
                }
                @if matches!(one.outcome, Outcome::GaveUp(_)) {
                    @if let Some((from, to)) = one.wait() {
                        path.failed-attempt id={ "a" (placed.index) } d={ "M" (scale.x(from)) " " (placed.y + 7) "h" (scale.width(from, to)) } {
                            title { (super::labels::describe(view.timeline, one)) }
                        }
                    }
                }
            }
        }
    }
}

/// Losses, and the fencing tokens of holds that are long enough.
fn marks(view: &View<'_, '_>, placed: &[Placed<'_, '_>]) -> Markup {
    let scale = view.timeline.scale;
    html! {
        @for placed in placed.iter().filter(|placed| view.is_single(placed.index)) {
            @let one = placed.one;
            @if let (Some((from, to)), Some(token)) = (one.certain(), one.token) {
                @let label = view.tokens.short(token);
                @if to - from >= scale.text_width(&label) {
                    text.(colour(view, one.name)) x=(scale.percent(from)) dx="3" y=(placed.y + 11) { (label) }
                }
            }
            (late_work(view, one, placed.y, 14))
            @if let Outcome::Lost(at, _) = one.outcome {
                use.lost href="#mark-lost" x=(scale.percent(at)) y=(placed.y) {
                    title { (super::labels::describe(view.timeline, one)) }
                }
            }
        }
    }
}

fn processes(view: &View<'_, '_>, client: usize, height: usize) -> Markup {
    let scale = view.timeline.scale;
    html! {
        @for process in &view.timeline.clients[client].processes {
            rect.up x=(scale.percent(process.from)) y="0" width=(scale.percent_width(process.from, process.to)) height=(height) {
                title {
                    "client " (client) ", process " (process.pid) "\n"
                    (scale.time(process.from)) " to " (scale.time(process.to))
                }
            }
        }
    }
}

fn starved(view: &View<'_, '_>, client: usize, height: usize) -> Markup {
    let scale = view.timeline.scale;
    html! {
        @for &(from, to) in &view.timeline.clients[client].starved {
            rect.starved x=(scale.percent(from)) y=(height - 3) width=(scale.percent_width(from, to)) height="3" {
                title {
                    "client " (client) " got no CPU time for " (between(from, to)) "\n"
                    (scale.time(from)) " to " (scale.time(to))
                }
            }
        }
    }
}
