//! Measurements as tables and ratios.

use std::collections::HashSet;

use hdrhistogram::Histogram;

use super::harness::Block;
use super::stats::{self, Ratio};
use super::table::Table;

/// All contenders, measured in the same blocks with the same number of tasks.
pub struct Measured {
    pub(super) tasks: usize,
    /// The cycles in a block.
    pub(super) cycles: usize,
    pub(super) blocks: u32,
    pub(super) outcomes: Vec<Outcome>,
}

pub struct Outcome {
    pub(super) name: &'static str,
    /// The contender that is compared with this one.
    pub(super) beside: Option<&'static str>,
    pub(super) blocks: Vec<Block>,
    /// The error that ended its measurement.
    pub(super) failed: Option<String>,
}

/// A figure of a block; times are microseconds, and a cycle is an acquire with its release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    AcquireMedian,
    ReleaseMedian,
    CycleP99,
    /// Cycles a second, of all tasks together.
    Rate,
    /// Microseconds of the client's CPU a cycle.
    Cpu,
}

/// A metric, its heading, and the function that reads it from a block.
type Reading = (Metric, &'static str, fn(&Block) -> f64);

impl Metric {
    /// In their order.
    const ALL: [Reading; 5] = [
        (Self::AcquireMedian, "acquire, us", |block| micros(&block.acquire, 0.5)),
        (Self::ReleaseMedian, "release, us", |block| micros(&block.release, 0.5)),
        (Self::CycleP99, "cycle p99, us", |block| micros(&block.cycle, 0.99)),
        (Self::Rate, "cycles/s", |block| block.cycles as f64 / block.wall.as_secs_f64()),
        (Self::Cpu, "CPU, us", |block| block.cpu.as_secs_f64() * 1e6 / block.cycles as f64),
    ];

    fn of(self, block: &Block) -> f64 {
        Self::ALL[self as usize].2(block)
    }
}

fn micros(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1_000.0
}

impl Measured {
    /// How two of them compare, block by block; `-` if they cannot be.
    pub fn ratio(&self, name: &str, other: &str, metric: Metric) -> String {
        let both = self.find(name).zip(self.find(other));
        Ratio::told(
            both.and_then(|(ours, theirs)| Ratio::paired(&ours.per_block(metric), &theirs.per_block(metric))),
        )
    }

    /// The names that were measured, in their order.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.outcomes.iter().filter(|outcome| !outcome.blocks.is_empty()).map(|outcome| outcome.name)
    }

    /// One line with the reason for each contender that failed.
    pub fn failures(&self) -> Vec<String> {
        let told = |outcome: &Outcome| {
            let why = outcome.failed.as_ref()?;
            let done = outcome.blocks.len();
            Some(format!(
                "**{}, {} task(s)**: failed after {done} of {} blocks: {why}.",
                outcome.name, self.tasks, self.blocks
            ))
        };
        self.outcomes.iter().filter_map(told).collect()
    }

    fn find(&self, name: &str) -> Option<&Outcome> {
        self.outcomes.iter().find(|outcome| outcome.name == name && !outcome.blocks.is_empty())
    }
}

impl Outcome {
    fn per_block(&self, metric: Metric) -> Vec<f64> {
        self.blocks.iter().map(|block| metric.of(block)).collect()
    }

    fn median(&self, metric: Metric) -> f64 {
        stats::median(&self.per_block(metric))
    }
}

/// A heading, and the cell of each contender that was measured.
pub struct Column {
    heading: String,
    cells: Vec<(&'static str, String)>,
}

impl Column {
    /// Prefixes the heading with the varied parameter.
    #[must_use]
    pub fn of(self, varied: &str) -> Self {
        Self { heading: format!("{varied}: {}", self.heading), ..self }
    }
}

impl Measured {
    /// The medians of all blocks.
    pub fn medians(&self, metric: Metric) -> Column {
        self.column(Metric::ALL[metric as usize].1, |outcome| Some(format!("{:.0}", outcome.median(metric))))
    }

    /// The ratio of each contender's `beside` to that contender.
    pub fn ratios(&self, heading: &str, metric: Metric) -> Column {
        self.column(heading, |outcome| Some(self.ratio(outcome.beside?, outcome.name, metric)))
    }

    fn column(&self, heading: &str, cell: impl Fn(&Outcome) -> Option<String>) -> Column {
        let cells = self.names().filter_map(|name| Some((name, cell(self.find(name)?)?)));
        Column { heading: heading.to_owned(), cells: cells.collect() }
    }
}

/// A row for each contender.
pub fn table(columns: impl IntoIterator<Item = Column>) -> Table {
    let columns: Vec<Column> = columns.into_iter().collect();
    let mut table = Table::new([""].into_iter().chain(columns.iter().map(|column| &*column.heading)));
    for name in distinct(columns.iter().flat_map(|column| &column.cells).map(|(name, _)| *name)) {
        let cells = columns.iter().map(|column| column.cells.iter().find(|(of, _)| *of == name));
        table.row([name].into_iter().chain(cells.map(|cell| cell.map_or("-", |(_, cell)| cell))));
    }
    table
}

/// `1 task`, `4 tasks`.
pub fn counted(count: usize, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// A sentence that says how much was measured.
pub fn extent<'a>(all: impl IntoIterator<Item = &'a Measured>) -> String {
    let all: Vec<_> = all.into_iter().collect();
    let blocks = all.iter().map(|measured| measured.blocks).max().unwrap_or_default();
    let cycles = all.iter().map(|measured| measured.cycles);
    let (least, most) = (cycles.clone().min().unwrap_or_default(), cycles.max().unwrap_or_default());
    let cycles = if least == most { most.to_string() } else { format!("{least} to {most}") };
    format!("The figures are medians of {blocks} blocks of {cycles} cycles.")
}

/// Each name once, in their order.
fn distinct(names: impl Iterator<Item = &'static str>) -> Vec<&'static str> {
    let mut seen = HashSet::new();
    names.filter(|name| seen.insert(*name)).collect()
}
