//! The verdict, the configuration and the statistics.

use maud::{Markup, html};

use super::explanation::sentence;
use super::model::Timeline;
use crate::history::ELECTION;
use crate::oracle::{Figures, Outcome, Percentiles, Updates, Verdict};
use crate::text::{between, count, grouped, readable};

/// The banner with the verdict.
pub(super) fn headline(timeline: &Timeline<'_>, verdict: &Verdict) -> Markup {
    let (figures, run) = (&verdict.figures, timeline.run);
    let faults: usize = figures.faults.iter().map(|(_, count)| count).sum();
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
                    (sentence(&verdict.headline())) ". The run took " (between(timeline.scale.from, timeline.scale.to)) ", with "
                    (count(run.clients, "client", "clients")) ", " (count(run.nodes.len(), "node", "nodes"))
                    " and " (count(faults, "fault", "faults")) "."
                }
            }
        }
        @if !run.without.is_empty() {
            p.notice {
                "Disabled safeguard: "
                @for (place, name) in run.without.iter().enumerate() { @if place > 0 { ", " } code { (name) } }
                ". This run is expected to fail."
            }
        }
    }
}

/// The observations that are no violations.
pub(super) fn notices(verdict: &Verdict) -> Markup {
    let figures = &verdict.figures;
    html! {
        @if let Some(untested) = verdict.caveat() { p.notice { "Not tested: " (sentence(untested)) "." } }
        @for warning in &verdict.warnings { p.notice { "Warning: " (warning) "." } }
        // In a failed run, this advice would compete with the remedy.
        @if figures.late_overlaps > 0 && verdict.is_good() {
            p.notice {
                "Late work overlapped the next holder " (count(figures.late_overlaps, "time", "times"))
                @if figures.unexplained_overlaps > 0 {
                    ", " (figures.unexplained_overlaps) " of them without a pause. The program must stop before its validity ends."
                } @else {
                    ". No lock can stop a holder that was paused. Protect the data with fencing tokens."
                }
            }
        }
    }
}

/// The configuration, with the command that repeats the run.
pub(super) fn run(timeline: &Timeline<'_>) -> Markup {
    let run = timeline.run;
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
                dt { "TTL" } dd { (millis(run.ttl_millis)) }
                dt { "max TTL" } dd { (millis(run.max_ttl_millis)) }
                dt { "faults" } dd { (if run.faults.is_empty() { "none".to_owned() } else { run.faults.join(", ") }) }
            }
        }
    }
}

fn millis(millis: u64) -> String {
    readable(std::time::Duration::from_millis(millis))
}

pub(super) fn figures(timeline: &Timeline<'_>, figures: &Figures) -> Markup {
    let lost: usize = figures.lost.iter().map(|(_, count)| count).sum();
    html! {
        section.card {
            h2 { "Statistics" }
            ul.numbers {
                li { b { (grouped(figures.acquired)) } "holds in all" }
                li { b { (grouped(figures.handovers)) } "handovers under faults" }
                @if timeline.is_built_in() {
                    li { b { (grouped(figures.given_up)) } "failed attempts" }
                    li { b { (grouped(lost)) } "locks lost" }
                }
                @if let Some(recovery) = figures.recovery {
                    li { b { (readable(recovery)) } "until every client had acquired again after the last fault" }
                }
            }
            table.figures {
                tr { th {} th scope="col" { "median" } th scope="col" { "p90" } th scope="col" { "p99" } th scope="col" { "max" } }
                @if timeline.is_built_in() { (percentiles("wait time", figures.waits)) }
                (percentiles("hold time", figures.holds))
                @if let Some(own) = figures.own { (percentiles("wait time, uncontested", own.waits)) }
            }
            @if let Some(own) = figures.own {
                p.hint {
                    "Each client also takes an uncontested lock. For " (format!("{:.0} %", own.healthy_share * 100.0)) " of the run "
                    "a majority was healthy, and had to grant that lock promptly."
                }
            }
            @if timeline.is_built_in() { (updates(figures)) }
            @if !figures.lost.is_empty() { (counted("Locks lost, by reason", &figures.lost)) }
            @if !figures.faults.is_empty() { (counted("Faults, by kind", &figures.faults)) }
            @if figures.faults_without_effect > 0 {
                p.hint { (count(figures.faults_without_effect, "more fault", "more faults")) " had no visible effect, and did not count." }
            }
            @if figures.faults_failed > 0 {
                p.notice { (count(figures.faults_failed, "fault", "faults")) " could not be injected or repaired. The table of faults has the reasons." }
            }
            @if !timeline.left.is_empty() {
                h3 { "Keys that were left" }
                ul { @for (node, key) in &timeline.left { li { code { (key) } " on " (timeline.node(*node)) } } }
            }
        }
    }
}

/// The statistics of the election, if there was one.
pub(super) fn leaders(figures: &Figures) -> Markup {
    let Some(terms) = figures.terms else { return html! {} };
    html! {
        section.card #leaders {
            h2 { "Leaders" }
            p {
                "The clients also campaigned in the election " code { (ELECTION) } ". Some leaders ignored the request to stop. "
                "The timeline shows a term as a hold, with the epoch as its token."
            }
            ul.numbers {
                li { b { (grouped(terms.count)) } (if terms.count == 1 { "term" } else { "terms" }) }
                li { b { (grouped(terms.clients)) } (if terms.clients == 1 { "client led" } else { "clients led" }) }
                li { b { (grouped(terms.lost)) } "lost" }
            }
            table.figures {
                tr { th {} th scope="col" { "median" } th scope="col" { "p90" } th scope="col" { "p99" } th scope="col" { "max" } }
                (percentiles("term length", terms.lasted))
                (percentiles("time without a leader", terms.between))
            }
        }
    }
}

fn percentiles(what: &str, one: Percentiles) -> Markup {
    html! {
        tr {
            th scope="row" { (what) }
            @for time in [one.p50, one.p90, one.p99, one.max] { td { (readable(time)) } }
        }
    }
}

fn updates(figures: &Figures) -> Markup {
    let row = |what: &str, one: Updates| {
        html! {
            tr {
                th scope="row" { (what) }
                td { (grouped(one.done)) } td { (grouped(one.refused)) }
                td.some[one.lost > 0] { (grouped(one.lost)) }
            }
        }
    };
    html! {
        h3 { "Updates of shared sets (read, sleep, write)" }
        table.figures {
            tr { th {} th scope="col" { "accepted" } th scope="col" { "refused" } th scope="col" { "lost" } }
            (row("with fencing", figures.fenced))
            (row("without fencing", figures.unfenced))
        }
        p.hint {
            "A holder that is paused after its read writes too late. Fencing refuses that write. "
            "Without fencing it overwrites the updates of later holders, which is expected."
        }
    }
}

fn counted(title: &str, counts: &[(String, usize)]) -> Markup {
    let most = counts.iter().map(|(_, count)| *count).max().unwrap_or(1).max(1);
    html! {
        h3 { (title) }
        table.counts {
            @for (what, count) in counts {
                tr {
                    th scope="row" { (what) }
                    td { (grouped(*count)) }
                    td.bar { svg width="100%" height="8" { rect x="0" y="0" width={ (count * 100 / most) "%" } height="8" {} } }
                }
            }
        }
    }
}
