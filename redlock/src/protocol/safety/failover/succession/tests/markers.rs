//! When a master may get a marker. Times are milliseconds.

use super::*;

#[test]
fn marker_needs_a_majority_since_the_master_was_chosen() {
    let mut client = connected(3, &REPLICAS);
    client.named(&0, &OLD, None, at(10));
    client.connect(vec![OLD], 3, at(10));
    assert!(!client.may_get_marker(&Protections::default()));

    client.named(&1, &OLD, None, at(11));
    assert!(client.may_get_marker(&Protections::default()));
}

#[test]
fn marker_needs_most_listed_sentinels_while_a_former_master_may_be_running() {
    let may_get_marker = |client: &Succession<u8>| client.may_get_marker(&Protections::default());
    let mut client = Succession::default();
    client.connect(vec![OLD], 2, at(0));
    for millis in [0, 5] {
        (1..3).for_each(|sentinel| client.named_by_one_of_three(sentinel, &[101], millis));
    }
    assert!(!may_get_marker(&client));

    client.listed(&listing(10, &[]), 0);
    assert!(!may_get_marker(&client));

    client.listed(&listing(20, &[(101, 0)]), 0);
    assert!(may_get_marker(&client));

    // That listing says nothing about a server that becomes known later.
    client.named_by_one_of_three(2, &REPLICAS, 30);
    assert!(!may_get_marker(&client));

    (0..2).for_each(|sentinel| client.named_by_one_of_three(sentinel, &REPLICAS, 40));
    assert!(may_get_marker(&client));
}

#[test]
fn master_without_any_replica_needs_most_listed_sentinels_for_a_marker() {
    let mut client = Succession::default();
    client.connect(vec![OLD], 2, at(0));
    (1..3).for_each(|sentinel| client.named_by_one_of_three(sentinel, &[], 0));

    client.listed(&listing(10, &[]), 0);

    assert!(!client.may_get_marker(&Protections::default()));
}

#[test]
fn only_a_current_listing_with_replicas_rules_out_a_predecessor() {
    let may_get_marker = |known: &[u8], listing: Option<Listing<u8>>| {
        let mut client = Succession::default();
        client.connect(vec![OLD], 2, at(10));
        assert!(!client.has_heard_unlisted_sentinel());

        for millis in [10, 20] {
            (1..3).for_each(|sentinel| client.named_by_one_of_three(sentinel, known, millis));
        }
        assert!(client.has_heard_unlisted_sentinel());

        listing.iter().for_each(|listing| client.listed(listing, 0));
        client.may_get_marker(&Protections::default())
    };

    assert!(may_get_marker(&[101], Some(listing(10, &[(101, 0)]))));
    assert!(!may_get_marker(&[101], Some(listing(9, &[(101, 0)]))));
    assert!(!may_get_marker(&[], Some(listing(10, &[]))));
    assert!(!may_get_marker(&[], None));
}
