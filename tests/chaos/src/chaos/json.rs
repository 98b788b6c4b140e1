//! The result of a run as JSON. `tests/chaos/README.md` describes the fields.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::summary::Summary;
use crate::diagnosis::main_causes;
use crate::oracle::Violation;
use crate::report::remedy;

pub(super) fn result(summary: &Summary<'_>) -> Value {
    let run = &summary.history.run;
    let verdict = summary.verdict;
    let figures = &summary.verdict.figures;
    let violations = verdict.violations.iter().enumerate();
    let violations: Vec<_> = violations.map(|(index, found)| violation(summary, index, found)).collect();
    let cause = main_causes(summary.explanations).first().map(|&(_, cause)| cause);

    json!({
        "outcome": verdict.outcome(),
        "reason": verdict.reason(),
        "cause": cause,
        "remedy": cause.map(|cause| remedy(cause.kind)),
        "untested": verdict.untested.as_ref().map(|text| format!("untested: {text}")),
        "warnings": verdict.warnings,
        "idle_locks": verdict.idle_locks,
        "duration_seconds": summary.seconds(summary.history.span().1),
        "rules": verdict.rules,
        "violations": violations,
        "holds": figures.acquired,
        "handovers": figures.handovers,
        "late_overlaps": figures.late_overlaps,
        "faults": figures.faults.iter().cloned().collect::<BTreeMap<_, _>>(),
        "not_injected": summary.not_injected(),
        "left_out": verdict.left_out,
        "advice": verdict.advice,
        "server": run.server,
        "seed": run.seed,
        "command": run.command,
        "report": summary.report.to_string_lossy(),
    })
}

fn violation(summary: &Summary<'_>, index: usize, violation: &Violation) -> Value {
    json!({
        "rule": violation.rule,
        "detail": violation.detail,
        "at_seconds": summary.seconds(violation.span.0),
        "clients": violation.holds.iter().map(|(client, _)| client).collect::<Vec<_>>(),
        "explanation": summary.explanations.get(&index),
    })
}

pub(super) fn error(reason: &str) -> Value {
    json!({ "outcome": "error", "reason": reason })
}
