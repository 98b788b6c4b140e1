//! The README's table of performance repeats figures from `docs/performance.md`.

use redlock_testkit::markdown;

const README: &str = include_str!("../../../../README.md");
const PERFORMANCE: &str = include_str!("../../../../docs/performance.md");

const CLIENTS: [&str; 3] = ["redlock", "rslock", "etcd"];

/// The label that the benchmark gives to a row of the README.
fn label(workload: &str, round_trip: &str) -> String {
    let layout = round_trip.replace("80 ms to one node", "2+2+80 ms");
    let load = match workload {
        "contended, 8 processes" => "one lock",
        "a new client per lock" => "cold start",
        _ => workload.trim_start_matches("uncontended, "),
    };
    format!("{layout}, {load}")
}

/// A cell of the benchmark's table whose header starts with `head`.
fn measured(head: &str, label: &str, column: &str) -> &'static str {
    let header = PERFORMANCE.lines().find(|line| line.starts_with(head)).unwrap();
    let column = markdown::cells(header).iter().position(|name| *name == column).unwrap();

    let row = markdown::table(PERFORMANCE, head).into_iter().find(|row| row[0] == label);
    row.unwrap_or_else(|| panic!("performance.md has no row {label:?}"))[column]
}

/// The cells that the README must have for each client, with the best in bold.
fn expected_cells(label: &str, unit: &str) -> [String; 3] {
    let (head, suffix, pick_best): (_, _, fn(f64, f64) -> f64) = match unit {
        "cycles/s" => ("| cycles/s ", "", f64::max),
        "p99 wait, ms" => ("| acquire, ms ", " p99", f64::min),
        _ => panic!("performance.md has no table for {unit:?}"),
    };
    let cells = CLIENTS.map(|client| measured(head, label, &format!("{client}{suffix}")));

    let value = |cell: &str| cell.parse::<f64>().unwrap();
    let best = cells.into_iter().map(value).reduce(pick_best).unwrap();
    cells.map(|cell| if value(cell) == best { format!("**{cell}**") } else { cell.to_owned() })
}

#[test]
fn figures_match_the_benchmark() {
    let head = format!("| workload | network round trip | unit | {} |", CLIENTS.join(" | "));

    for row in markdown::table(README, &head) {
        let label = label(row[0], row[1]);
        let copied: Vec<String> = row[3..].iter().map(|cell| cell.replace(',', "")).collect();
        assert_eq!(copied, expected_cells(&label, row[2]), "{label}: {}", row[2]);
    }
}

#[test]
fn table_names_the_measured_version() {
    let chapter = markdown::section(PERFORMANCE, "The recommended set-up");
    let (_, stamp) = chapter.split_once("Measured with redlock ").unwrap();
    let (version, _) = stamp.split_once(' ').unwrap();

    let section = markdown::section(README, "Performance");
    assert!(section.contains(&format!("redlock {version} ")), "the README must name {version}");
}
