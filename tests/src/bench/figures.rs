//! What was measured, as tables, curves and ratios.

use hdrhistogram::Histogram;

use super::stats::{self, Ratio};
use super::table::Table;
use super::yardstick::Block;

/// All contenders, measured in the same blocks with the same number of tasks.
pub struct Measured {
    pub(super) tasks: usize,
    /// A block, of those that are not slower than others.
    pub(super) cycles: usize,
    pub(super) blocks: u32,
    pub(super) outcomes: Vec<Outcome>,
}

pub struct Outcome {
    pub(super) name: &'static str,
    /// What is compared with it.
    pub(super) beside: Option<&'static str>,
    pub(super) blocks: Vec<Block>,
    /// Why there are no more blocks.
    pub(super) failed: Option<String>,
}

/// A figure of a block; times are microseconds, and a cycle is an acquire with its release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    AcquireMedian,
    ReleaseMedian,
    CycleMedian,
    CycleP99,
    /// Cycles a second, of all tasks together.
    Rate,
    /// Microseconds of the client's CPU a cycle.
    Cpu,
}

/// A metric with its heading, and how a block tells it.
type Column = (Metric, &'static str, fn(&Block) -> f64);

impl Metric {
    /// In their order.
    const ALL: [Column; 6] = [
        (Self::AcquireMedian, "acquire, us", |block| micros(&block.acquire, 0.5)),
        (Self::ReleaseMedian, "release, us", |block| micros(&block.release, 0.5)),
        (Self::CycleMedian, "both, us", |block| micros(&block.cycle, 0.5)),
        (Self::CycleP99, "both, p99 us", |block| micros(&block.cycle, 0.99)),
        (Self::Rate, "cycles/s", |block| block.cycles as f64 / block.wall.as_secs_f64()),
        (Self::Cpu, "CPU us/cycle", |block| block.cpu.as_secs_f64() * 1e6 / block.cycles as f64),
    ];

    fn of(self, block: &Block) -> f64 {
        Self::ALL[self as usize].2(block)
    }
}

fn micros(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1_000.0
}

impl Measured {
    /// The median of the blocks' figures; `None` if it was not measured.
    pub fn median(&self, name: &str, metric: Metric) -> Option<f64> {
        Some(self.find(name)?.median(metric))
    }

    /// How two of them compare, block by block; `-` if they cannot be.
    pub fn ratio(&self, name: &str, other: &str, metric: Metric) -> String {
        let both = self.find(name).zip(self.find(other));
        Ratio::told(
            both.and_then(|(ours, theirs)| Ratio::paired(&ours.per_block(metric), &theirs.per_block(metric))),
        )
    }

    /// How long the share of cycles that is given took at most, in microseconds: all blocks of each together.
    pub fn percentiles(&self) -> Vec<(String, Vec<(f64, f64)>)> {
        let curve = |outcome: &Outcome| {
            let mut all = outcome.blocks.first()?.cycle.clone();
            for block in &outcome.blocks[1..] {
                // It grows as it must.
                let _ = all.add(&block.cycle);
            }
            // Further out there are too few to tell.
            let last = 1.0 - 10.0 / all.len().max(20) as f64;
            let steps = 60;
            let share = |step: i32| 1.0 - (1.0 - last).powf(f64::from(step) / f64::from(steps));
            let points = (0..=steps).map(share).map(|share| (share, micros(&all, share)));
            Some((outcome.name.to_owned(), points.collect()))
        };
        self.outcomes.iter().filter_map(curve).collect()
    }

    /// The names that were measured, in their order.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.outcomes.iter().filter(|outcome| !outcome.blocks.is_empty()).map(|outcome| outcome.name)
    }

    /// Who could not be measured to the end, and why; nothing if all could.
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

/// The medians of all blocks, a line for each contender and each value of what was varied. The last column compares in `metric` what the
/// contender stands beside with it.
pub fn table<'a>(
    varied: &str,
    all: impl IntoIterator<Item = (String, &'a Measured)>,
    (compared, metric): Compared,
) -> Table {
    let headings = ["", varied].into_iter().chain(Metric::ALL.map(|(_, heading, _)| heading));
    let mut table = Table::new(headings.chain([compared]));
    for (value, measured) in all {
        for outcome in measured.outcomes.iter().filter(|outcome| !outcome.blocks.is_empty()) {
            let digits = |metric| usize::from(metric == Metric::Cpu);
            let cells =
                Metric::ALL.map(|(metric, ..)| format!("{:.*}", digits(metric), outcome.median(metric)));
            let ratio =
                outcome.beside.map_or("-".to_owned(), |other| measured.ratio(other, outcome.name, metric));
            table.row([outcome.name.to_owned(), value.clone()].into_iter().chain(cells).chain([ratio]));
        }
    }
    table
}

/// What the last column of a table compares, with its heading.
pub type Compared = (&'static str, Metric);
pub const TIME: Compared = ("redlock's time / this [95 %]", Metric::CycleMedian);
pub const RATE: Compared = ("redlock's cycles/s / this [95 %]", Metric::Rate);

/// The caption and the table of what was measured with several numbers of tasks.
pub fn by_tasks(all: &[Measured], compared: Compared) -> (String, Table) {
    let rows = all.iter().map(|measured| (measured.tasks.to_string(), measured));
    (extent(all), table("tasks", rows, compared))
}

/// How much was measured, for a caption.
pub fn extent<'a>(all: impl IntoIterator<Item = &'a Measured>) -> String {
    let all: Vec<_> = all.into_iter().collect();
    let blocks = all.iter().map(|measured| measured.blocks).max().unwrap_or_default();
    let cycles = all.iter().map(|measured| measured.cycles);
    let (least, most) = (cycles.clone().min().unwrap_or_default(), cycles.max().unwrap_or_default());
    let cycles = if least == most { most.to_string() } else { format!("{least} to {most}") };
    format!("Medians of {blocks} interleaved blocks of {cycles} cycles")
}

/// One line for each contender: a figure against what was varied.
pub fn lines(measured: &[(f64, &Measured)], metric: Metric) -> Vec<(String, Vec<(f64, f64)>)> {
    let mut names: Vec<&'static str> = Vec::new();
    for name in measured.iter().flat_map(|(_, measured)| measured.names()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let points = |name: &str| {
        measured.iter().filter_map(|(x, measured)| Some((*x, measured.median(name, metric)?))).collect()
    };
    names.into_iter().map(|name| (name.to_owned(), points(name))).collect()
}
