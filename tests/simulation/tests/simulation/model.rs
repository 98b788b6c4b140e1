//! The model has no violation within the small bounds, and a counterexample for each missing
//! safeguard.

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

small_bounds! { contention expiry handoff renewal memory counters lifecycle succession revocation readers sharing aside }

#[test]
fn every_small_bound_has_its_test() {
    let small: Vec<&str> = BOUNDS.iter().filter(|bound| bound.small).map(|bound| bound.name).collect();
    assert_eq!(small, SMALL);
}

/// A test for each safeguard of the lease: without it, a property is violated within a bound.
macro_rules! counterexamples {
    ($($switch:ident, $bound:literal, $property:literal;)+) => {
        mod without {
            $(#[test]
            fn $switch() { super::is_violated(stringify!($switch), $bound, $property); })+
        }
    };
}

counterexamples! {
    drift_allowance, "expiry", "one holder at most is valid";
    extend_in_time, "renewal", "what is lost stays lost";
    adopt_stragglers, "lifecycle", "an ended lease is released everywhere";
    handoff_hold, "lifecycle", "one holder at most is valid";
    handoff_token, "lifecycle", "tokens rise";
    handoff_validity, "succession", "a later hold begins with half of its TTL";
    revoke_keeps_out, "revocation", "nobody enters while a holder may be at work";
}

fn is_violated(switch: &str, bound: &str, property: &str) {
    let report = check(Bound::named(bound).unwrap(), Protections::without(switch).unwrap());
    assert_eq!(report.violated.as_ref().map(|violation| violation.property), Some(property), "{report}");
}
