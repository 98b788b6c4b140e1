//! Reads the tables of `redlock/src/manual/monitoring.md`, and of the reference's part on events.

use std::collections::{BTreeMap, BTreeSet};

use redlock_testkit::markdown::table;

const PAGE: &str = include_str!("../../../../../redlock/src/manual/monitoring.md");
const REFERENCE: &str = include_str!("../../../../../redlock/src/telemetry/events.md");

/// A row of the table of metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MetricRow {
    pub(crate) kind: String,
    pub(crate) unit: String,
    /// Each label with its values. `node` lists none, because its values are addresses.
    pub(crate) labels: BTreeMap<String, BTreeSet<String>>,
    pub(crate) says: String,
}

/// A row of the table of events or spans.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventRow {
    pub(crate) level: String,
    pub(crate) target: String,
    pub(crate) text: String,
    pub(crate) fields: BTreeSet<String>,
}

pub(crate) fn metrics() -> BTreeMap<String, MetricRow> {
    let rows = table(PAGE, "| metric |").into_iter().map(|row| {
        let labels = row[3].split(';').map(str::trim).filter(|label| !label.is_empty());
        let labels = labels.map(|label| {
            let (name, words) = label.split_once(':').unwrap_or((label, ""));
            (plain(name), words.split(',').map(plain).filter(|word| !word.is_empty()).collect())
        });
        let (name, kind, unit) = (plain(row[0]), plain(row[1]), plain(row[2]));
        (name, MetricRow { kind, unit, labels: labels.collect(), says: row[4].to_owned() })
    });
    rows.collect()
}

pub(crate) fn events() -> BTreeSet<EventRow> {
    let rows = table(PAGE, "| level |").into_iter().chain(table(REFERENCE, "| level |"));
    rows.map(|row| EventRow {
        level: plain(row[0]),
        target: plain(row[1]),
        text: row[2].to_owned(),
        fields: list(row[3]),
    })
    .collect()
}

pub(crate) fn spans() -> BTreeSet<EventRow> {
    let rows = table(REFERENCE, "| span |").into_iter();
    rows.map(|row| EventRow {
        level: plain(row[1]),
        target: plain(row[2]),
        text: plain(row[0]),
        fields: list(row[3]),
    })
    .collect()
}

/// The example of a log.
pub(crate) fn example() -> &'static str {
    let (_, rest) = REFERENCE.split_once("```text\n").unwrap();
    rest.split_once("\n```").unwrap().0
}

fn plain(cell: &str) -> String {
    cell.replace('`', "").trim().to_owned()
}

fn list(cell: &str) -> BTreeSet<String> {
    cell.split(',').map(plain).filter(|word| !word.is_empty()).collect()
}
