//! The tables of `docs/choosing.md` say what the tests require.

use std::time::Duration;

use redlock_testkit::markdown::{cells, table};

use super::ALL_STORES;
use super::stores::{Features, Store, Survival};

const PAGE: &str = include_str!("../../../../../docs/choosing.md");
const NOT_APPLICABLE: &str = "n/a";

#[test]
fn table_of_promises_matches_the_tests() {
    let tested: Vec<_> = ALL_STORES.iter().copied().filter(|store| store.is_guarded).map(row_of).collect();
    assert_eq!(table(PAGE, "| store | can a restart "), tested);
}

#[test]
fn table_of_features_matches_the_tests() {
    let head = PAGE.lines().find(|line| line.starts_with("| | Redis |")).unwrap();

    for Store { features, .. } in ALL_STORES {
        let column = cells(head).iter().position(|&name| name == features.column).unwrap();
        for row in table(PAGE, head) {
            assert_eq!(is_yes(row[column]), has_feature(features, row[0]), "{}: {}", features.column, row[0]);
        }
    }
}

fn row_of(store: &Store) -> Vec<String> {
    vec![
        store.name.to_owned(),
        survival_text(store.restart).to_owned(),
        survival_text(store.flush).to_owned(),
        dead_holder_text(store),
        if store.features.revokes { ttl_text(store.revoked_rounding) } else { NOT_APPLICABLE.to_owned() },
        format!("{} s", store.clock_error.as_secs()),
    ]
}

fn survival_text(survival: Option<Survival>) -> &'static str {
    match survival {
        Some(Survival::Kept) => "no: the lock is kept",
        Some(Survival::Guarded) => "no: quarantine",
        Some(Survival::Ended) => "no: quarantine, and renewal fails",
        Some(Survival::Restored) => "**yes**, until renewal, which can succeed",
        Some(Survival::Lost) => "**yes**, until renewal, which fails",
        None => NOT_APPLICABLE,
    }
}

fn dead_holder_text(store: &Store) -> String {
    match store.session {
        Some(session) => format!("its session: {} s", session.as_secs()),
        None => ttl_text(store.rounding),
    }
}

fn ttl_text(rounding: Duration) -> String {
    if rounding.is_zero() {
        return "TTL".to_owned();
    }

    format!("TTL + {} s", rounding.as_secs())
}

fn is_yes(cell: &str) -> bool {
    match cell {
        "yes" => true,
        "no" => false,
        "on Linux" => cfg!(target_os = "linux"),
        _ => panic!("{cell:?} is neither yes nor no"),
    }
}

fn has_feature(features: &Features, row: &str) -> bool {
    match row {
        "[shared locks](shared-locks.md)" => features.shares,
        "[wait queue](waiting.md#the-order-of-waiters)" => features.queues,
        "notifies waiters" => features.notifies,
        "`hold_at_least`" => features.holds_at_least,
        "`revoke`" => features.revokes,
        "`list`, `periods`" => features.lists,
        _ => panic!("no promise tests the feature {row}"),
    }
}
