//! Compares workloads with their recorded figures, or rewrites those.

use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use redlock_simulation::contention::{Figures, Workload};

const HEADER: &str = " turns  failed  longest wait, us  messages | workload\n";
const HOW_TO_REWRITE: &str = "If that is intended, run `REWRITE_TABLE=1 ./run-tests --quick workload_table`";

/// The figures of one group of callers.
struct Row {
    label: String,
    figures: Figures,
}

/// One workload, and the figures of each of its groups.
pub(super) struct Run {
    pub(super) workload: Workload,
    pub(super) duration: Duration,
    pub(super) figures: Vec<Figures>,
}

/// Runs each workload for its number of seconds, and fails if a row is clearly worse than in the
/// section's file.
pub(super) fn check(section: &str, workloads: &[(u64, Workload)]) -> Vec<Run> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulation/workload_table");
    let path = folder.join(format!("{section}.txt"));
    let runs: Vec<_> = workloads.iter().map(|(seconds, workload)| measure(workload, *seconds)).collect();
    let rows: Vec<_> = runs.iter().flat_map(rows_of).collect();

    if crate::number("REWRITE_TABLE") == Some(1) {
        let lines: String = rows.iter().map(Row::to_line).collect();
        fs::write(&path, format!("{HEADER}{lines}")).unwrap();
    }

    let recorded: Vec<_> = fs::read_to_string(&path).unwrap().lines().skip(1).map(Row::parse).collect();
    assert_eq!(labels(&rows), labels(&recorded), "The workloads have changed. {HOW_TO_REWRITE}");

    let mut report = String::new();
    for (before, now) in recorded.iter().zip(&rows) {
        if let Some(figure) = clearly_worse(&before.figures, &now.figures) {
            report +=
                &format!("{figure}, recorded and now:\n{HEADER}{}{}\n", before.to_line(), now.to_line());
        }
    }
    assert!(report.is_empty(), "{report}These rows are clearly worse. {HOW_TO_REWRITE}");
    runs
}

fn measure(workload: &Workload, seconds: u64) -> Run {
    let seed = crate::number("TABLE_SEED").unwrap_or(1);
    let duration = Duration::from_secs(seconds);
    Run { workload: workload.clone(), duration, figures: workload.measure(duration, seed) }
}

fn rows_of(Run { workload, duration, figures }: &Run) -> Vec<Row> {
    let mut rows = Vec::new();
    for (index, group) in workload.groups.iter().enumerate() {
        let calls = workload.label(index);
        let label = format!(
            "{calls}; {} x {} tasks hold {:?}; for {duration:?}",
            group.clients, group.tasks, group.hold
        );
        rows.push(Row { label, figures: figures[index] });
    }
    rows
}

fn labels(rows: &[Row]) -> Vec<&str> {
    rows.iter().map(|row| row.label.as_str()).collect()
}

/// Names a figure that is worse by more than its margin. Any change of timing moves the figures a
/// little.
fn clearly_worse(before: &Figures, now: &Figures) -> Option<&'static str> {
    if now.turns + (before.turns / 20).max(2) < before.turns {
        return Some("turns");
    }
    if now.failed > before.failed + (before.failed / 4).max(2) {
        return Some("failed calls");
    }
    if now.longest_wait > before.longest_wait * 3 / 2 {
        return Some("longest wait");
    }

    // Further turns may cost further messages.
    let growth = f64::from(now.turns) / f64::from(before.turns.max(1));
    if f64::from(now.messages) > f64::from(before.messages) * growth.max(1.0) * 1.2 {
        return Some("messages");
    }
    None
}

impl Row {
    fn to_line(&self) -> String {
        let Figures { turns, failed, longest_wait, messages } = self.figures;
        format!("{turns:6} {failed:7} {:17} {messages:9} | {}\n", longest_wait.as_micros(), self.label)
    }

    fn parse(line: &str) -> Self {
        let (numbers, label) = line.split_once(" | ").expect(line);
        let numbers: Vec<u32> =
            numbers.split_whitespace().map(|number| number.parse().expect(line)).collect();
        let [turns, failed, micros, messages] = numbers.try_into().expect(line);

        let longest_wait = Duration::from_micros(micros.into());
        Self { label: label.to_owned(), figures: Figures { turns, failed, longest_wait, messages } }
    }
}

#[test]
fn each_figure_fails_beyond_its_margin() {
    let before = Row::parse("100 20 1000 500 | before").figures;
    for (line, expected) in [
        ("95 25 1500 599 | within all margins", None),
        ("200 0 10 1000 | twice the turns", None),
        ("94 20 1000 500 | worse", Some("turns")),
        ("100 26 1000 500 | worse", Some("failed calls")),
        ("100 20 1501 500 | worse", Some("longest wait")),
        ("100 20 1000 601 | worse", Some("messages")),
    ] {
        assert_eq!(clearly_worse(&before, &Row::parse(line).figures), expected, "{line}");
    }
}
