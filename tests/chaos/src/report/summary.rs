//! The verdict, the configuration and the statistics.

use std::time::Duration;

use maud::{Html, html};

use super::explanation::sentence;
use super::model::Timeline;
use crate::history::ELECTION;
use crate::oracle::{Figures, Outcome, Percentiles, Updates, Verdict};
use crate::text::{between, count, grouped, readable};

/// The banner with the verdict.
pub(super) fn headline(timeline: &Timeline<'_>, verdict: &Verdict) -> Html {
    let run = timeline.run;
    let faults = total(&verdict.figures.faults);
    let (class, icon) = match verdict.outcome() {
        Outcome::Passed => ("good", "✔"),
        Outcome::Failed => ("violated", "✖"),
        Outcome::Inconclusive => ("inconclusive", "?"),
    };

    html! {
        header.verdict.(class) {
            span.icon aria-hidden="true" { (icon) }
            div {
                h1 { (verdict.outcome().title()) }
                p {
                    (sentence(&verdict.headline()))
                    ". The run took " (between(timeline.scale.from, timeline.scale.to))
                    ", with " (count(run.clients, "client", "clients"))
                    ", " (count(run.nodes.len(), "node", "nodes"))
                    " and " (count(faults, "fault", "faults")) "."
                }
            }
        }

        @if !run.without.is_empty() { (disabled_safeguards(&run.without)) }
    }
}

fn disabled_safeguards(names: &[String]) -> Html {
    html! {
        p.notice {
            "Disabled safeguard: "
            @for (index, name) in names.iter().enumerate() {
                @if index > 0 { ", " }
                code { (name) }
            }
            ". This run is expected to fail."
        }
    }
}

/// The observations that are no violations.
pub(super) fn notices(verdict: &Verdict) -> Html {
    html! {
        @if let Some(left_out) = verdict.left_out_text() {
            p.notice { "Left out: " (left_out) "." }
        }

        @if let Some(untested) = verdict.caveat() {
            p.notice { "Not tested: " (sentence(untested)) "." }
        }

        @for warning in &verdict.warnings {
            p.notice { "Warning: " (warning) "." }
        }

        // In a failed run, this advice would compete with the remedy.
        @if verdict.figures.late_overlaps > 0 && verdict.is_good() {
            (late_work_notice(&verdict.figures))
        }
    }
}

fn late_work_notice(figures: &Figures) -> Html {
    html! {
        p.notice {
            "Late work overlapped the next holder " (count(figures.late_overlaps, "time", "times"))
            @if figures.unexplained_overlaps > 0 {
                ", " (figures.unexplained_overlaps) " of them without a pause. "
                "The program must stop before its validity ends."
            } @else {
                ". No lock can stop a holder that was paused. Protect the data with fencing tokens."
            }
        }
    }
}

/// The configuration, with the command that repeats the run.
pub(super) fn run(timeline: &Timeline<'_>) -> Html {
    let run = timeline.run;
    let faults = if run.faults.is_empty() { "none".to_owned() } else { run.faults.join(", ") };

    html! {
        section.card {
            h2 { "Configuration" }
            p { "The seed repeats the schedule of the faults. Their targets depend on who holds a lock." }
            div.command {
                pre { code #command { (run.command) } }
                button.needs-script type="button" data-copies="command" { "copy" }
            }

            dl {
                dt { "seed" } dd { (run.seed) }
                dt { "fleet" } dd { (run.fleet) }
                dt { "server" } dd { (run.server) }
                dt { "nodes" } dd { (run.nodes.join(", ")) }
                dt { "clients" } dd { (run.clients) }
                dt { "TTL" } dd { (readable(Duration::from_millis(run.ttl_millis))) }
                dt { "max TTL" } dd { (readable(Duration::from_millis(run.max_ttl_millis))) }
                dt { "faults" } dd { (faults) }
            }
        }
    }
}

pub(super) fn figures(timeline: &Timeline<'_>, figures: &Figures) -> Html {
    html! {
        section.card {
            h2 { "Statistics" }
            (totals(timeline, figures))
            (durations(timeline, figures))

            @if timeline.is_built_in() { (updates(figures)) }
            @if !figures.lost.is_empty() { (bar_chart("Locks lost, by reason", &figures.lost)) }
            (faults(figures))
            @if !timeline.leftover_keys.is_empty() { (leftover_keys(timeline)) }
        }
    }
}

fn totals(timeline: &Timeline<'_>, figures: &Figures) -> Html {
    html! {
        ul.numbers {
            li { b { (grouped(figures.acquired)) } "holds in all" }
            li { b { (grouped(figures.handovers)) } "handovers under faults" }

            // A program reports neither its attempts nor its losses.
            @if timeline.is_built_in() {
                li { b { (grouped(figures.given_up)) } "failed attempts" }
                li { b { (grouped(total(&figures.lost))) } "locks lost" }
            }

            @if let Some(recovery) = figures.recovery {
                li { b { (readable(recovery)) } "until every client had acquired again after the last fault" }
            }
        }
    }
}

fn durations(timeline: &Timeline<'_>, figures: &Figures) -> Html {
    html! {
        table.figures {
            (percentiles_header())
            @if timeline.is_built_in() { (percentiles_row("wait time", figures.waits)) }
            (percentiles_row("hold time", figures.holds))
            @if let Some(own) = figures.own { (percentiles_row("wait time, uncontested", own.waits)) }
        }

        @if let Some(own) = figures.own {
            p.hint {
                "Each client also takes an uncontested lock. "
                "For " (format!("{:.0} %", own.healthy_share * 100.0)) " of the run "
                "a majority was healthy, and had to grant that lock promptly."
            }
        }
    }
}

fn updates(figures: &Figures) -> Html {
    html! {
        h3 { "Updates of shared sets (read, sleep, write)" }
        table.figures {
            (header_row(&["accepted", "refused", "lost"]))
            (updates_row("with fencing", figures.fenced))
            (updates_row("without fencing", figures.unfenced))
        }
        p.hint {
            "A holder that is paused after its read writes too late. Fencing refuses that write. "
            "Without fencing it overwrites the updates of later holders, which is expected."
        }
    }
}

fn updates_row(title: &str, updates: Updates) -> Html {
    html! {
        tr {
            th scope="row" { (title) }
            td { (grouped(updates.done)) }
            td { (grouped(updates.refused)) }
            td.some[updates.lost > 0] { (grouped(updates.lost)) }
        }
    }
}

fn faults(figures: &Figures) -> Html {
    html! {
        @if !figures.faults.is_empty() { (bar_chart("Faults, by kind", &figures.faults)) }

        @if figures.faults_without_effect > 0 {
            p.hint {
                (count(figures.faults_without_effect, "more fault", "more faults"))
                " had no visible effect, and did not count."
            }
        }

        @if figures.faults_failed > 0 {
            p.notice {
                (count(figures.faults_failed, "fault", "faults"))
                " could not be injected or repaired. The table of faults has the reasons."
            }
        }
    }
}

fn leftover_keys(timeline: &Timeline<'_>) -> Html {
    html! {
        h3 { "Keys that were left" }
        ul {
            @for (node, key) in &timeline.leftover_keys {
                li { code { (key) } " on " (timeline.node(*node)) }
            }
        }
    }
}

/// The statistics of the election, if there was one.
pub(super) fn leaders(figures: &Figures) -> Html {
    let Some(terms) = figures.terms else { return html! {} };
    let terms_label = if terms.count == 1 { "term" } else { "terms" };
    let clients_label = if terms.clients == 1 { "client led" } else { "clients led" };

    html! {
        section.card #leaders {
            h2 { "Leaders" }
            p {
                "The clients also campaigned in the election " code { (ELECTION) } ". "
                "Some leaders ignored the request to stop. "
                "The timeline shows a term as a hold, with the epoch as its token."
            }

            ul.numbers {
                li { b { (grouped(terms.count)) } (terms_label) }
                li { b { (grouped(terms.clients)) } (clients_label) }
                li { b { (grouped(terms.lost)) } "lost" }
            }

            table.figures {
                (percentiles_header())
                (percentiles_row("term length", terms.lasted))
                (percentiles_row("time without a leader", terms.between))
            }
        }
    }
}

/// The titles of the columns, after an empty cell above the titles of the rows.
fn header_row(titles: &[&str]) -> Html {
    html! {
        tr {
            th {}
            @for title in titles { th scope="col" { (title) } }
        }
    }
}

fn percentiles_header() -> Html {
    header_row(&["median", "p90", "p99", "max"])
}

fn percentiles_row(title: &str, times: Percentiles) -> Html {
    html! {
        tr {
            th scope="row" { (title) }
            @for time in [times.p50, times.p90, times.p99, times.max] { td { (readable(time)) } }
        }
    }
}

fn bar_chart(title: &str, counts: &[(String, usize)]) -> Html {
    let greatest = counts.iter().map(|(_, count)| *count).fold(1, usize::max);

    html! {
        h3 { (title) }
        table.counts {
            @for (label, count) in counts {
                tr {
                    th scope="row" { (label) }
                    td { (grouped(*count)) }
                    td.bar {
                        svg width="100%" height="8" {
                            rect x="0" y="0" width={ (count * 100 / greatest) "%" } height="8" {}
                        }
                    }
                }
            }
        }
    }
}

fn total(counts: &[(String, usize)]) -> usize {
    counts.iter().map(|(_, count)| count).sum()
}
