//! The tables of faults, lost locks and the longest waits.

use std::cmp::Reverse;

use maud::{Markup, html};

use super::model::{Acquisition, Outcome, Timeline};
use crate::text::{between, count, loss_reason};

/// The number of waits in the table.
const MAX_WAITS: usize = 30;

const MAX_LOSSES: usize = 1_000;

pub(super) fn tables(timeline: &Timeline<'_>) -> Markup {
    html! {
        section #tables {
            h2 { "Details" }
            (faults(timeline))
            @if timeline.is_built_in() { (losses(timeline)) (waits(timeline)) }
        }
    }
}

fn faults(timeline: &Timeline<'_>) -> Markup {
    html! {
        details {
            summary { (count(timeline.faults.len(), "fault", "faults")) }
            div.wide { table {
                tr { th { "at" } th { "kind" } th { "target" } th { "detail" } th { "duration" } }
                @for fault in &timeline.faults {
                    tr {
                        td { (place(timeline, &format!("fault-{}", fault.id), fault.at, (fault.at, fault.end()))) }
                        td { (fault.kind) }
                        td { (timeline.target(fault.target)) }
                        td {
                            (fault.detail)
                            @if let Some(why) = fault.failed { " " span.failed { "✖ failed: " (why) } }
                        }
                        td { @if fault.repaired.is_some() { (between(fault.at, fault.end())) } @else { "instant" } }
                    }
                }
            } }
        }
    }
}

fn losses(timeline: &Timeline<'_>) -> Markup {
    let lost: Vec<_> =
        timeline
            .acquisitions
            .iter()
            .enumerate()
            .filter_map(|(index, one)| {
                if let Outcome::Lost(at, why) = one.outcome { Some((index, one, at, why)) } else { None }
            })
            .collect();
    html! {
        details {
            summary { (count(lost.len(), "lock lost", "locks lost")) }
            div.wide { table {
                tr { th { "notified at" } th { "client" } th { "lock" } th { "fencing token" } th { "validity ended" } th { "reason" } }
                @for &(index, one, at, why) in lost.iter().take(MAX_LOSSES) {
                    tr {
                        td { (place(timeline, &format!("a{index}"), at, (one.begin, one.drawn_to()))) }
                        td { (one.client) } td { (timeline.name(one)) } td { (token(one)) }
                        td {
                            @if at <= one.valid_until { (between(at, one.valid_until)) " later" }
                            @else { (between(one.valid_until, at)) " before" }
                        }
                        td { (loss_reason(why)) }
                    }
                }
            } }
            @if lost.len() > MAX_LOSSES { p.hint { "The first " (MAX_LOSSES) " of them." } }
        }
    }
}

fn waits(timeline: &Timeline<'_>) -> Markup {
    let length = |one: &Acquisition<'_>| one.wait().map_or(0, |(from, to)| to.saturating_sub(from));
    let mut longest: Vec<_> =
        timeline.acquisitions.iter().enumerate().filter(|(_, one)| one.wants.is_some()).collect();
    longest.sort_by_key(|(_, one)| Reverse(length(one)));
    longest.truncate(MAX_WAITS);
    html! {
        details {
            summary { "Longest waits" }
            div.wide { table {
                tr { th { "since" } th { "client" } th { "lock" } th { "waited" } th { "until" } }
                @for (index, one) in longest {
                    tr {
                        td { (place(timeline, &format!("a{index}"), one.begin, (one.begin, one.drawn_to()))) }
                        td { (one.client) } td { (timeline.name(one)) }
                        td { (between(0, length(one))) }
                        td {
                            @match one.outcome {
                                Outcome::GaveUp(why) => { "it gave up: " (why) }
                                _ if one.acquired.is_some() => { "it acquired, with fencing token " (token(one)) }
                                _ if one.died() => "its process ended",
                                _ => "the end of the run",
                            }
                        }
                    }
                }
            } }
        }
    }
}

/// A link to the timeline. The script zooms to the interval.
fn place(timeline: &Timeline<'_>, id: &str, at: u64, (from, to): (u64, u64)) -> Markup {
    let scale = timeline.scale;
    html! {
        a.place href={ "#" (id) } data-from=(scale.x(from)) data-to=(scale.x(to)) { (scale.time(at)) }
    }
}

fn token(one: &Acquisition<'_>) -> String {
    one.token.map_or_else(|| "none".to_owned(), |token| token.to_string())
}
