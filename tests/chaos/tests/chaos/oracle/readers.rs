//! The rules for shared locks.

use redlock::node::LockMode::{self, Exclusive, Shared};
use redlock_chaos::history::ClientEvent;
use redlock_chaos::oracle::Rule;

use super::forge::{Forge, MILLI};

/// One client for each hold: mode, start, end and token.
fn history(holds: &[(LockMode, u64, u64, u64)]) -> Forge {
    let mut forge = Forge::new(holds.len());
    for (client, &(mode, from, to, token)) in holds.iter().enumerate() {
        forge.client(
            from,
            client,
            ClientEvent::Wants { hold: 0, name: "a".to_owned(), shared: mode == Shared },
        );
        forge.client(
            from,
            client,
            ClientEvent::Acquired { hold: 0, token: Some(token), valid_until: 100 * MILLI },
        );
        forge.holds(to, client, 0, 100);
        forge.releases(to, client, 0);
    }
    forge
}

#[test]
fn readers_may_overlap_with_tokens_in_any_order() {
    history(&[(Exclusive, 1, 5, 1), (Shared, 10, 50, 3), (Shared, 20, 30, 2), (Exclusive, 60, 70, 4)])
        .assert_good();
}

#[test]
fn a_writer_beside_a_reader_is_found() {
    history(&[(Exclusive, 10, 50, 1), (Shared, 20, 30, 2)]).assert_breaks(Rule::MutualExclusion);
    history(&[(Shared, 10, 50, 1), (Shared, 20, 30, 2), (Exclusive, 40, 45, 3)])
        .assert_breaks(Rule::MutualExclusion);
}

#[test]
fn tokens_must_rise_between_readers_and_writers() {
    history(&[(Exclusive, 1, 5, 2), (Shared, 10, 15, 2)]).assert_breaks(Rule::TokenOrder);
    history(&[(Shared, 1, 5, 3), (Shared, 10, 15, 1), (Exclusive, 20, 25, 2)])
        .assert_breaks(Rule::TokenOrder);
}
