//! How a client counts the sentinels. Times are milliseconds.

use super::*;

/// Whether a new master may get a marker after these rounds, each with its time, the size of the
/// group and the sentinels that reply. Sentinels 0 and 1 are listed, and the master is chosen at 10.
fn may_get_marker_after(rounds: &[(u64, usize, &[u8])]) -> bool {
    let mut client = Succession::default();
    client.connect(vec![OLD], 2, at(10));

    for &(millis, group_size, sentinels) in rounds {
        for &sentinel in sentinels {
            client.record_naming(Naming {
                sentinel: sentinel.to_string(),
                is_listed: sentinel < 2,
                group_size,
                quorum: None,
                master: OLD,
                replicas: Some(vec![101]),
                asked_at: at(millis),
            });
        }
    }

    client.listed(&listing(30, &[(101, 0)]), 0);
    client.may_get_marker(&Protections::default())
}

#[test]
fn sentinels_that_have_forgotten_a_listed_one_allow_no_marker() {
    for (group_size, may_get_marker) in [(3, true), (2, false)] {
        // The unlisted sentinel had another id before its restart, and the group had three members.
        let rounds = [(0, 3, &[3][..]), (10, group_size, &[1, 2]), (20, group_size, &[1, 2])];
        assert_eq!(may_get_marker_after(&rounds), may_get_marker, "{group_size}");
    }
}

#[test]
fn sentinels_are_counted_only_after_a_whole_round() {
    assert!(!may_get_marker_after(&[(9, 4, &[1, 2, 3]), (10, 4, &[1, 2, 3, 3])]));
    assert!(!may_get_marker_after(&[(10, 4, &[1, 2, 3, 4]), (20, 4, &[1, 2, 3])]));
    assert!(may_get_marker_after(&[(10, 4, &[1, 2, 3]), (20, 4, &[2, 2])]));
}

#[test]
fn smallest_reported_group_must_cover_the_list() {
    assert!(!may_get_marker_after(&[(10, 3, &[1, 2]), (20, 2, &[2])]));
    assert!(!may_get_marker_after(&[(10, 0, &[1, 2]), (20, 0, &[1, 2])]));
}

#[test]
fn sentinel_that_does_not_report_its_group_prevents_no_marker() {
    assert!(may_get_marker_after(&[(10, 3, &[1, 2]), (20, 0, &[2])]));
}

#[test]
fn smaller_number_is_believed_once_a_whole_group_of_three_reports_it() {
    for (size, expected) in [(2, [7, 7, 7]), (3, [7, 7, 3]), (4, [7, 7, 7])] {
        let mut client = Succession::default();
        let mut report = |sentinel: u8, group_size, millis| {
            let sentinel = sentinel.to_string();
            client.record_naming(Naming {
                sentinel,
                is_listed: true,
                group_size,
                quorum: None,
                master: OLD,
                replicas: None,
                asked_at: at(millis),
            });
            client.sentinels()
        };

        report(0, 7, 0);
        assert_eq!([0, 1, 2].map(|sentinel| report(sentinel, size, 10)), expected, "{size}");
    }
}
