//! A short run checks that the soak test works. To look for leaks, set `REDLOCK_SOAK` to a length
//! in seconds:
//!
//! ```text
//! REDLOCK_SOAK=600 cargo test -p redlock-chaos --test chaos soak -- --ignored --nocapture
//! ```

use std::time::Duration;

use redlock_chaos::soak::{self, METRICS, judge};

const BRIEFLY: Duration = Duration::from_secs(15);
/// A shorter run has too few rounds of faults for a verdict.
const JUDGED_FROM: Duration = Duration::from_secs(120);

#[test]
#[ignore = "second tier: needs real time"]
fn soak_cleans_up_and_detects_a_forged_leak() {
    let length = std::env::var("REDLOCK_SOAK").map_or(BRIEFLY, |seconds| {
        Duration::from_secs(seconds.parse().expect("REDLOCK_SOAK is a number of seconds"))
    });
    let report = soak::run(length, &mut |line| println!("{line}")).unwrap();
    println!("{report}");
    assert!(report.left.is_nothing(), "{report}");
    assert!(report.holds > 100 && report.misses > 10, "there was a load: {report}");
    assert!(report.hangs > 0, "a server hung: {report}");
    if length >= JUDGED_FROM {
        assert!(report.is_flat(), "{report}");
    }
    for (index, metric) in METRICS.iter().enumerate() {
        assert!(!is_flat_with_a_leak_of(index, &report.samples), "{}", metric.name);
    }
}

/// Whether a metric still passes after a forged leak has raised it in the second half.
fn is_flat_with_a_leak_of(index: usize, samples: &[soak::Sample]) -> bool {
    let mut samples = samples.to_vec();
    let largest = samples.iter().filter_map(|sample| sample.values[index]).max().unwrap();
    let middle = samples.len() / 2;
    for value in samples[middle..].iter_mut().filter_map(|sample| sample.values[index].as_mut()) {
        *value += 2 * largest + 4 * METRICS[index].absolute;
    }
    judge(&samples, METRICS).unwrap()[index].is_flat()
}
