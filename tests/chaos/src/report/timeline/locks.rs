//! A row for each lock, with a line for each client. Two holders at once appear above each other.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use maud::{Markup, html};

use super::{Row, View};
use crate::oracle::Verdict;
use crate::report::model::Acquisition;

/// With more names, a lock with a single hold gets no row. Names per order would fill the screen.
const FEW_NAMES: usize = 6;

/// A row for each contested lock. Those that the verdict concerns come first.
pub(super) fn rows(view: &View<'_, '_>, verdict: &Verdict) -> Vec<Row> {
    let count = view.timeline.clients.len();
    let line = match count {
        0..=8 => 12,
        9..=16 => 6,
        _ => 3,
    };
    let timeline = view.timeline;
    let violated =
        view.bad.iter().filter_map(|&index| Some(timeline.names[timeline.acquisitions[index].name?]));
    let first: BTreeSet<_> =
        verdict.idle_locks.iter().map(|lock| lock.name.as_str()).chain(violated).collect();
    let mut names: Vec<_> = timeline.contested().collect();
    if names.len() > FEW_NAMES {
        let mut holds = vec![0_usize; timeline.names.len()];
        timeline.acquisitions.iter().filter_map(|one| one.name).for_each(|name| holds[name] += 1);
        names.retain(|&name| holds[name] > 1 || first.contains(timeline.names[name]));
    }
    names.sort_by_key(|&name| !first.contains(timeline.names[name]));
    names.into_iter().take(super::MAX_NAMES).map(|name| row(view, name, line)).collect()
}

fn row(view: &View<'_, '_>, name: usize, line: usize) -> Row {
    let clients = view.timeline.clients.len();
    let height = clients.max(1) * line + 6;
    Row {
        class: "lock",
        label: html! {
            span.name title=(view.timeline.names[name]) { (view.timeline.names[name]) }
            @if line >= 12 {
                span.lines { @for client in 0..clients { i { span { "client " } (client) } } }
            }
        },
        height,
        picture: picture(view, name, line, height),
    }
}

fn picture(view: &View<'_, '_>, name: usize, line: usize, height: usize) -> Markup {
    let (timeline, scale) = (view.timeline, view.timeline.scale);
    let holds: Vec<_> = timeline
        .acquisitions
        .iter()
        .enumerate()
        .filter(|(_, one)| one.name == Some(name) && one.acquired.is_some())
        .collect();
    let class = super::clients::colour(view, Some(name));
    let y = |one: &Acquisition<'_>| one.client * line + 3;
    let (mut promised, mut merged) = (String::new(), String::new());
    for &(index, one) in &holds {
        if let Some((from, to)) = one.promised() {
            let _ = write!(
                promised,
                "M{} {}h{}v{}h-{}z",
                scale.x(from),
                y(one) + line / 3,
                scale.width(from, to),
                line.div_ceil(3),
                scale.width(from, to)
            );
        }
        if let (Some((from, to)), false) = (one.certain(), view.is_single(index)) {
            let width = scale.width(from, to);
            let _ = write!(merged, "M{} {}h{width}v{}h-{width}z", scale.x(from), y(one), line - 1);
        }
    }
    let stripes = (0..timeline.clients.len()).step_by(2);
    html! {
        @for client in stripes {
            rect.stripe x="0" y=(client * line + 3) width="100%" height=(line) {}
        }
        svg.stretch viewBox=(scale.view_box(height)) preserveAspectRatio="none" width="100%" height=(height) {
            g.(class) {
                path.promised d=(promised) {}
                @if !merged.is_empty() { path.certain d=(merged) {} }
                @for &(index, one) in &holds {
                    @if let (Some((from, to)), true) = (one.certain(), view.is_single(index)) {
                        rect.bad[view.bad.contains(&index)] data-a=(index)
                            data-t=[(line >= 12).then(|| label(view, one))]
                            x=(scale.x(from)) y=(y(one)) width=(super::clients::wide(scale, from, to)) height=(line - 1) {}
                    }
                }
            }
        }
        @for one in timeline.acquisitions.iter().filter(|one| one.name == Some(name)) {
            (super::clients::late_work(view, one, y(one), line - 1))
        }
        @if line >= 12 {
            @for &(index, one) in &holds {
                @if let (Some((from, to)), true) = (one.certain(), view.is_single(index)) {
                    @if to - from >= scale.text_width(&label(view, one)) {
                        text.(class) x=(scale.percent(from)) dx="3" y=(y(one) + 9) { (label(view, one)) }
                    }
                }
            }
        }
    }
}

fn label(view: &View<'_, '_>, one: &Acquisition<'_>) -> String {
    let label = one.token.map_or_else(|| format!("client {}", one.client), |token| view.tokens.short(token));
    if one.shared { format!("read {label}") } else { label }
}
