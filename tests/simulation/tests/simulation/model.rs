//! The model of the protocol: nothing bad within the small bounds, and a counterexample without a safeguard.

use redlock::Protections;
use redlock_simulation::model::{BOUNDS, Bound, check};

fn has_no_violation(name: &str) {
    let bound = Bound::named(name).unwrap();
    let report = check(bound, Protections::default());
    assert!(report.violated.is_none(), "{report}");
    assert_eq!(report.missed, [""; 0], "the model is vacuous within {name}");
    println!("{report}");
}

/// A test for each small bound, so that they run side by side.
macro_rules! small_bounds {
    ($($name:ident)+) => {
        const SMALL: &[&str] = &[$(stringify!($name)),+];
        mod within {
            $(#[test] fn $name() { super::has_no_violation(stringify!($name)); })+
        }
    };
}

small_bounds! { contention expiry handoff renewal memory counters }

#[test]
fn every_small_bound_has_its_test() {
    let small: Vec<&str> = BOUNDS.iter().filter(|bound| bound.small).map(|bound| bound.name).collect();
    assert_eq!(small, SMALL);
}

#[test]
fn without_a_safeguard_there_is_a_counterexample() {
    let report = check(Bound::named("expiry").unwrap(), Protections::without("drift_allowance").unwrap());
    let steps = report.violated.unwrap().steps;
    assert!(steps[0].contains("Ask(0)") && steps.last().unwrap().contains("Conclude"), "{steps:?}");
}
