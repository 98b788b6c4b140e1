//! Prints the table and the reasons of failures.

use crate::drill::{Drill, Outcome};
use crate::exceptions::is_stated_unsafe;
use crate::figures::{Figure, Figures, quantile};
use crate::verdict::Verdict;

pub(crate) fn print(drill: &Drill, outcomes: &[Outcome]) {
    let (with_jobs, with_services): (Vec<_>, Vec<_>) =
        outcomes.iter().partition(|outcome| outcome.cell.event.has_jobs());
    for layout in with_services.chunk_by(|one, next| one.cell.layout == next.cell.layout) {
        print_section(drill, layout);
    }
    if !with_jobs.is_empty() {
        print_section(drill, &with_jobs);
    }
    println!(
        "\nA repeated cell shows medians, but the maximum for two holders and stale tokens. A * marks a figure that fails.\n"
    );

    for outcome in outcomes {
        print_failures(outcome);
    }
}

/// Leaves out the figures that none of these cells has measured.
fn print_section(drill: &Drill, outcomes: &[&Outcome]) {
    let rounds = outcomes.iter().flat_map(|outcome| &outcome.rounds);
    let mut figures = Figure::ALL.to_vec();
    figures.retain(|&figure| rounds.clone().any(|round| !round.candidate[figure].is_nan()));

    print_heading(&figures);
    for outcome in outcomes {
        print_cell(drill, outcome, &figures);
    }
}

fn print_row(cell: &str, build: &str, columns: impl Iterator<Item = String>, remark: &str) {
    let columns: String = columns.map(|column| format!("{column:>10}")).collect();
    println!("{}", format!("{cell:<34}{build:<8}{columns} {remark}").trim_end());
}

fn print_heading(figures: &[Figure]) {
    let names = figures.iter().map(|figure| figure.name().split_once(' ').unwrap_or_default());
    println!();
    print_row("", "", names.clone().map(|(first, _)| format!("{first} ")), "");
    print_row("cell", "build", names.map(|(_, second)| format!("{second} ")), "result");
}

fn print_cell(drill: &Drill, outcome: &Outcome, figures: &[Figure]) {
    let cell = outcome.cell.to_string();
    let Ok(verdict) = &outcome.verdict else {
        return print_row(
            &cell,
            &drill.candidate.name,
            figures.iter().map(|_| String::new()),
            "FAILED to run",
        );
    };

    let candidate = candidate_summary(outcome);
    let columns = figures.iter().map(|&figure| {
        let mark = if fails(verdict, figure, candidate[figure]) { '*' } else { ' ' };
        format!("{}{mark}", figure.format(candidate[figure]))
    });
    print_row(&cell, &drill.candidate.name, columns, &result(outcome));

    if let Some(build) = &drill.baseline {
        let baseline = baseline_summary(outcome);
        let columns = figures.iter().map(|&figure| format!("{} ", figure.format(baseline[figure])));
        let remark = if verdict.is_baseline_unsafe { "unsafe, so no baseline" } else { "" };
        print_row("", &build.name, columns, remark);
    }
}

fn result(outcome: &Outcome) -> String {
    let mut parts = vec![if outcome.has_passed() { "ok" } else { "FAILED" }.to_owned()];
    if outcome.rounds.len() > 1 {
        parts.push(format!("{} rounds", outcome.rounds.len()));
    }
    if is_stated_unsafe(outcome.cell) && candidate_summary(outcome)[Figure::TwoHolders] > 0.0 {
        parts.push("stated as unsafe".to_owned());
    }
    parts.join(", ")
}

fn print_failures(outcome: &Outcome) {
    let cell = outcome.cell;
    let verdict = match &outcome.verdict {
        Ok(verdict) => verdict,
        Err(error) => return println!("FAILED {cell}: {error:#}"),
    };

    if verdict.breaks_exclusion {
        println!("FAILED {cell}: a lock had two holders or a stale token in round {}", outcome.rounds.len());
    }
    for &(figure, limit) in &verdict.broken_promises {
        let values: Vec<_> =
            outcome.rounds.iter().map(|round| figure.format(round.candidate[figure])).collect();
        println!(
            "FAILED {cell}: {}: {}, but the limit is {}",
            figure.name(),
            values.join(", "),
            figure.format(limit)
        );
    }
    for &figure in &verdict.regressions {
        let candidate = figure.format(candidate_summary(outcome)[figure]);
        let baseline = figure.format(baseline_summary(outcome)[figure]);
        println!("FAILED {cell}: {}: {candidate}, but {baseline} with the baseline", figure.name());
    }
}

fn fails(verdict: &Verdict, figure: Figure, value: f64) -> bool {
    if Figure::SAFETY.contains(&figure) && value > 0.0 && verdict.breaks_exclusion {
        return true;
    }
    verdict.broken_promises.iter().any(|&(broken, _)| broken == figure)
        || verdict.regressions.contains(&figure)
}

fn candidate_summary(outcome: &Outcome) -> Figures {
    summary(outcome.rounds.iter().map(|round| round.candidate))
}

fn baseline_summary(outcome: &Outcome) -> Figures {
    summary(outcome.rounds.iter().filter_map(|round| round.baseline))
}

fn summary(rounds: impl Iterator<Item = Figures> + Clone) -> Figures {
    let mut summary = Figures::default();
    for figure in Figure::ALL {
        let values = rounds.clone().map(|figures| figures[figure]);
        summary[figure] = match figure {
            Figure::TwoHolders | Figure::StaleTokens => values.fold(0.0, f64::max),
            _ => quantile(0.5, values),
        };
    }
    summary
}
