//! Detects growth by comparing the last quarter of the samples with the second.
//!
//! The first quarter is the warm-up. Each quarter has many rounds of the same faults, and its
//! median ignores spikes. Metrics with long bursts use a lower quantile. The two quarters are half
//! a run apart, so a leak of `r` per second shows as `r * length / 2`.

use std::fmt;

use super::Sample;

/// A measured quantity, with its tolerated growth.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Metric {
    pub name: &'static str,
    /// The quantile that represents a quarter. 0.5 is the median.
    pub quantile: f64,
    /// The rise that is allowed, as a share of the second quarter's value.
    pub relative: f64,
    /// The additional tolerance in the metric's unit, because small counts fluctuate.
    pub absolute: u64,
}

/// The result for one metric.
#[derive(Debug, Clone, PartialEq)]
pub struct Judgement {
    pub metric: Metric,
    pub min: u64,
    pub median: u64,
    pub max: u64,
    /// The value of the second quarter.
    pub before: u64,
    /// The value of the last quarter.
    pub after: u64,
    line: String,
}

impl Judgement {
    /// The most that the last quarter's value may be.
    pub fn allowed(&self) -> u64 {
        let rise = (self.before as f64 * self.metric.relative) as u64;
        self.before.saturating_add(rise).saturating_add(self.metric.absolute)
    }

    /// Whether the growth is within the tolerance.
    pub fn is_flat(&self) -> bool {
        self.after <= self.allowed()
    }
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { metric, min, median, max, before, after, line } = self;
        let verdict = if self.is_flat() { "flat" } else { "GREW" };
        let allowed = self.allowed();

        write!(
            f,
            "{:<28} {min:>9} {median:>9} {max:>9} {before:>10} {after:>11} {allowed:>9}  {verdict} {line}",
            metric.name
        )
    }
}

/// A metric has too few samples to be judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{metric}: {found} samples in the second or the last quarter, at least {MIN_SAMPLES} are needed: \
     soak for longer"
)]
pub struct TooFewSamples {
    metric: &'static str,
    found: usize,
}

/// The fewest samples of which a median is taken.
const MIN_SAMPLES: usize = 3;

/// Judges every metric; the values of a sample stand in the order of `metrics`.
pub fn judge(samples: &[Sample], metrics: &[Metric]) -> Result<Vec<Judgement>, TooFewSamples> {
    metrics.iter().enumerate().map(|(index, metric)| judge_one(samples, index, *metric)).collect()
}

fn judge_one(samples: &[Sample], index: usize, metric: Metric) -> Result<Judgement, TooFewSamples> {
    let quarter = samples.len() / 4;
    let second = values(&samples[quarter..2 * quarter], index);
    let last = values(&samples[samples.len() - quarter..], index);

    let found = second.len().min(last.len());
    if found < MIN_SAMPLES {
        return Err(TooFewSamples { metric: metric.name, found });
    }

    let all = values(samples, index);
    Ok(Judgement {
        metric,
        line: sparkline(&all),
        min: all.iter().min().copied().unwrap_or(0),
        max: all.iter().max().copied().unwrap_or(0),
        median: quantile(all, 0.5),
        before: quantile(second, metric.quantile),
        after: quantile(last, metric.quantile),
    })
}

/// The values of one metric, without the failed measurements.
fn values(samples: &[Sample], index: usize) -> Vec<u64> {
    samples.iter().filter_map(|sample| sample.values[index]).collect()
}

fn quantile(mut values: Vec<u64>, share: f64) -> u64 {
    values.sort_unstable();

    let rank = (values.len() as f64 * share) as usize;
    values[rank.min(values.len() - 1)]
}

/// Draws the medians of twenty intervals as bars, scaled from zero to the highest.
fn sparkline(values: &[u64]) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let medians: Vec<u64> =
        values.chunks(values.len().div_ceil(20)).map(|stretch| quantile(stretch.to_vec(), 0.5)).collect();

    let highest = medians.iter().max().copied().unwrap_or(0).max(1);
    medians.iter().map(|&value| BARS[(value * 7 / highest) as usize]).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const METRIC: Metric = Metric { name: "forged", quantile: 0.5, relative: 0.1, absolute: 4 };

    fn samples(value: impl Fn(u64) -> Option<u64>) -> Vec<Sample> {
        (0..600).map(|at| Sample { at: Duration::from_secs(at), values: vec![value(at)] }).collect()
    }

    fn is_flat(value: impl Fn(u64) -> Option<u64>) -> bool {
        judge(&samples(value), &[METRIC]).unwrap()[0].is_flat()
    }

    #[test]
    fn a_leak_is_found_however_slow_and_however_noisy() {
        for per_ten_seconds in [1, 2, 10, 1_000] {
            assert!(!is_flat(|at| Some(50 + at * per_ten_seconds / 10)), "{per_ten_seconds}");
        }

        let noise = noise(20);
        assert!(!is_flat(|at| Some(50 + at / 10 + noise[at as usize])));
        assert!(!is_flat(|at| Some(50 + if at > 400 { 40 } else { 0 })), "a step is one too");
    }

    #[test]
    fn noise_spikes_and_rounds_of_faults_are_no_leak() {
        assert!(is_flat(|_| Some(50)) && is_flat(|_| Some(0)));
        for amplitude in [1, 20, 100] {
            let noise = noise(amplitude);
            assert!(is_flat(|at| Some(1_000 + noise[at as usize])), "{amplitude}");
        }

        assert!(is_flat(|at| Some(if at.is_multiple_of(97) { 100_000 } else { 50 })), "spikes");
        assert!(is_flat(|at| Some(if at / 4 % 3 == 0 { 10 } else { 90 })), "as a server hangs and goes on");
    }

    #[test]
    fn low_quantile_finds_a_leak_despite_bursts() {
        assert!(is_flat_with_bursts(0));
        assert!(!is_flat_with_bursts(1));
    }

    fn is_flat_with_bursts(leak_per_second: u64) -> bool {
        let samples = samples(|at| {
            let burst = if at > 450 && !at.is_multiple_of(5) { 3_000 } else { 0 };
            Some(50 + leak_per_second * at + burst)
        });

        let floor = Metric { quantile: 0.1, ..METRIC };
        judge(&samples, &[floor]).unwrap()[0].is_flat()
    }

    fn noise(amplitude: u64) -> Vec<u64> {
        let mut rng = StdRng::seed_from_u64(7);
        (0..600).map(|_| rng.random_range(0..=amplitude)).collect()
    }
}
