//! When the acknowledgements of a replica count. Times are milliseconds.

use super::super::attachment::{Attachment, Look};
use super::*;

/// Records a listing with one entry for each of these lags.
fn observe(attachment: &mut Attachment, lags: &[u64], millis: u64) {
    let entry = |&lag| ListedReplica { address: 101, acknowledged: Some(0), lag: Duration::from_millis(lag) };
    let entries: Vec<_> = lags.iter().map(entry).collect();

    let look = Look { received_at: at(millis), is_continuous: true, recent_proof: None };
    attachment.observe(&entries.iter().collect::<Vec<_>>(), look);
}

#[test]
fn replica_never_counts_while_it_is_missing_or_any_of_its_links_is_silent() {
    assert!(!Attachment::default().counts(at(60_000), None, MAX_TTL));

    for (lags, counts) in [(&[2_999][..], true), (&[3_000], false), (&[0, 3_000], false), (&[], false)] {
        let mut attachment = Attachment::default();
        observe(&mut attachment, lags, 0);

        assert_eq!(attachment.counts(at(60_000), None, MAX_TTL), counts, "{lags:?}");
        assert_eq!(attachment.is_uncertain(), counts, "{lags:?}");
    }
}

#[test]
fn replica_counts_if_its_tenure_began_before_a_proof() {
    let mut attachment = Attachment::default();
    observe(&mut attachment, &[0], 10_000);
    attachment.vouch(Tenure { at: at(10_000), age: Duration::from_secs(4) }, at(10_000));

    assert_eq!(
        [5_999, 6_000].map(|proof| attachment.counts(at(10_000), Some(at(proof)), MAX_TTL)),
        [false, true]
    );
}

#[test]
fn servers_are_asked_only_about_an_uncertain_replica_that_does_not_count_yet() {
    let mut client = Succession::default();
    client.connect(vec![OLD], 3, at(0));
    client.named(&0, &OLD, Some(REPLICAS.to_vec()), at(0));
    client.listed(&listing(10, &[(101, 1)]), 1);

    assert_eq!(client.unwatched_replicas(MAX_TTL, at(30_009)), [101]);
    assert!(client.unwatched_replicas(MAX_TTL, at(30_010)).is_empty());
}
