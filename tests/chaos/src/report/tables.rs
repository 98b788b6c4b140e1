//! The tables of faults, lost locks and the longest waits.

use std::cmp::Reverse;

use maud::{Html, html};

use super::model::{Acquisition, Fault, Outcome, Timeline};
use crate::text::{between, count, loss_reason};

/// The number of waits in the table.
const MAX_WAITS: usize = 30;

const MAX_LOSSES: usize = 1_000;

pub(super) fn tables(timeline: &Timeline<'_>) -> Html {
    html! {
        section #tables {
            h2 { "Details" }
            (faults(timeline))
            @if timeline.is_built_in() {
                (losses(timeline))
                (waits(timeline))
            }
        }
    }
}

fn faults(timeline: &Timeline<'_>) -> Html {
    let rows = timeline.faults.iter().map(|fault| fault_row(timeline, fault));

    html! {
        details {
            summary { (count(timeline.faults.len(), "fault", "faults")) }
            (table(&["at", "kind", "target", "detail", "duration"], rows))
        }
    }
}

fn fault_row(timeline: &Timeline<'_>, fault: &Fault<'_>) -> Html {
    html! {
        tr {
            td { (link(timeline, &format!("fault-{}", fault.id), fault.at, (fault.at, fault.end()))) }
            td { (fault.kind) }
            td { (timeline.target(fault.target)) }
            td {
                (fault.detail)
                @if let Some(error) = fault.failed { " " span.failed { "✖ failed: " (error) } }
            }
            td { @if fault.repaired.is_some() { (between(fault.at, fault.end())) } @else { "instant" } }
        }
    }
}

fn losses(timeline: &Timeline<'_>) -> Html {
    let losses = timeline.acquisitions.iter().filter(|hold| hold.is_lost()).count();
    let rows = timeline.acquisitions.iter().filter_map(|hold| loss_row(timeline, hold)).take(MAX_LOSSES);

    html! {
        details {
            summary { (count(losses, "lock lost", "locks lost")) }
            (table(&["notified at", "client", "lock", "fencing token", "validity ended", "reason"], rows))
            @if losses > MAX_LOSSES { p.hint { "The first " (MAX_LOSSES) " of them." } }
        }
    }
}

fn loss_row(timeline: &Timeline<'_>, hold: &Acquisition<'_>) -> Option<Html> {
    let Outcome::Lost(notified_at, reason) = hold.outcome else { return None };
    let validity_ended = if notified_at <= hold.valid_until {
        format!("{} later", between(notified_at, hold.valid_until))
    } else {
        format!("{} before", between(hold.valid_until, notified_at))
    };

    Some(html! {
        tr {
            td { (link_to_acquisition(timeline, hold, notified_at)) }
            td { (hold.client) }
            td { (timeline.name(hold)) }
            td { (token(hold)) }
            td { (validity_ended) }
            td { (loss_reason(reason)) }
        }
    })
}

fn waits(timeline: &Timeline<'_>) -> Html {
    let mut waits: Vec<_> =
        timeline.acquisitions.iter().filter(|acquisition| acquisition.wanted_at.is_some()).collect();
    waits.sort_by_key(|acquisition| Reverse(wait_time(acquisition)));
    let rows = waits.iter().take(MAX_WAITS).map(|acquisition| wait_row(timeline, acquisition));

    html! {
        details {
            summary { "Longest waits" }
            (table(&["since", "client", "lock", "waited", "until"], rows))
        }
    }
}

fn wait_row(timeline: &Timeline<'_>, acquisition: &Acquisition<'_>) -> Html {
    html! {
        tr {
            td { (link_to_acquisition(timeline, acquisition, acquisition.begin)) }
            td { (acquisition.client) }
            td { (timeline.name(acquisition)) }
            td { (between(0, wait_time(acquisition))) }
            td { (end_of_wait(acquisition)) }
        }
    }
}

fn wait_time(acquisition: &Acquisition<'_>) -> u64 {
    acquisition.wait().map_or(0, |(from, to)| to.saturating_sub(from))
}

fn end_of_wait(acquisition: &Acquisition<'_>) -> String {
    if let Outcome::GaveUp(error) = acquisition.outcome {
        return format!("it gave up: {error}");
    }
    if acquisition.acquired_at.is_some() {
        return format!("it acquired, with fencing token {}", token(acquisition));
    }
    if acquisition.has_died {
        return "its process ended".to_owned();
    }

    "the end of the run".to_owned()
}

fn table(titles: &[&str], rows: impl Iterator<Item = Html>) -> Html {
    html! {
        div.wide {
            table {
                tr { @for title in titles { th { (title) } } }
                @for row in rows { (row) }
            }
        }
    }
}

fn link_to_acquisition(timeline: &Timeline<'_>, acquisition: &Acquisition<'_>, at: u64) -> Html {
    link(timeline, &format!("a{}", acquisition.index), at, (acquisition.begin, acquisition.drawn_to()))
}

/// A link to the timeline, with the time `at` as its text. The script zooms to the interval.
fn link(timeline: &Timeline<'_>, id: &str, at: u64, (from, to): (u64, u64)) -> Html {
    let scale = timeline.scale;

    html! {
        a.place href={ "#" (id) } data-from=(scale.x(from)) data-to=(scale.x(to)) { (scale.time(at)) }
    }
}

fn token(hold: &Acquisition<'_>) -> String {
    match hold.token {
        Some(token) => token.to_string(),
        None => "none".to_owned(),
    }
}
