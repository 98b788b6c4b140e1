//! Decides whether planned work on the nodes could free a lock whose keys outlast `maxExpiration`.
//!
//! A takeover delay or a long step leaves such *long keys*. A holder that renews restores them on
//! every node, but nobody restores those of a dead holder, and no quarantine covers them. So a
//! change of the node set and a rolling restart must not go on while they are on too few nodes.

use std::time::Duration;

use super::query::{Content, Key};
use super::stamp::MAX_SKEW;
use crate::id::OwnerId;
use crate::protocol::Quorum;

/// Whether a key outlasts `max_ttl`. One without an owner token or an expiry belongs to another
/// program.
pub(crate) fn is_long(key: &Key, max_ttl: Duration) -> bool {
    key.owner.token().is_some() && outlasts(key.remaining, max_ttl)
}

/// Whether this remaining time is that of a long key.
pub(crate) fn outlasts(remaining: Option<Duration>, max_ttl: Duration) -> bool {
    remaining > Some(max_ttl.saturating_add(MAX_SKEW))
}

/// The owners that have a long key on any of these nodes.
pub(crate) fn long_owners(nodes: &[Content], max_ttl: Duration) -> Vec<OwnerId> {
    let mut owners = Vec::new();
    for key in nodes.iter().flat_map(Content::keys) {
        if is_long(key, max_ttl) && !owners.contains(&key.owner) {
            owners.push(key.owner);
        }
    }
    owners
}

/// How long the owner's keys block the nodes of a new set, although no quorum of them keeps them
/// for that time. Only keys on a quorum are sure to block the set after the next change too.
pub(crate) fn time_without_quorum(owner: OwnerId, nodes: &[Content], quorum: Quorum) -> Option<Duration> {
    time_between(quorum.blocking(), quorum.size(), owner, nodes)
}

/// How long it takes until any one node may restart empty without freeing the owner's lock. The
/// node's quarantine covers the last `max_ttl`. That also goes for a single key that a release has
/// missed, because each restart can leave another, and together they block the lock.
pub(crate) fn time_without_spare(
    owner: OwnerId,
    nodes: &[Content],
    quorum: Quorum,
    max_ttl: Duration,
) -> Option<Duration> {
    let with_spare = (quorum.blocking() + 1).min(quorum.nodes());
    let time = time_between(1, with_spare, owner, nodes)?;

    time.checked_sub(max_ttl)
}

/// How long `blocking` nodes may have the owner's keys, unless `needed` nodes keep them for that
/// long.
fn time_between(blocking: usize, needed: usize, owner: OwnerId, nodes: &[Content]) -> Option<Duration> {
    let times: Vec<Option<Duration>> = nodes.iter().map(|node| remaining(owner, node)).collect();
    let longest = times.iter().flatten().max().copied()?;

    // An unknown node may have the key, but we cannot rely on it.
    let blocks_for = time_on(blocking, times.iter().map(|time| time.unwrap_or(longest)));
    let is_kept_for = time_on(needed, times.iter().map(|time| time.unwrap_or_default()));

    (blocks_for > is_kept_for.saturating_add(MAX_SKEW)).then_some(blocks_for)
}

/// The remaining time of the owner's key or tombstone on a node. `None` if it is unknown.
fn remaining(owner: OwnerId, node: &Content) -> Option<Duration> {
    if matches!(node, Content::Unknown | Content::Anonymous) {
        return None;
    }

    let keys = node.keys().iter().filter(|key| key.owner.is_same_lease(owner));
    Some(keys.filter_map(|key| key.remaining).max().unwrap_or_default())
}

/// How long at least `count` nodes keep a key, given its remaining time on each.
fn time_on(count: usize, times: impl Iterator<Item = Duration>) -> Duration {
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();

    times.into_iter().rev().nth(count.saturating_sub(1)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerToken;
    use crate::protocol::safety::query::Key;

    const MAX_TTL: Duration = Duration::from_secs(30);
    const TOKEN: OwnerToken = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
    /// Stands for a node that has not replied.
    const SILENT: u64 = u64::MAX;

    fn key(owner: OwnerToken, seconds: u64) -> Key {
        Key { owner: OwnerId::from(&owner), remaining: Some(Duration::from_secs(seconds)), stamp: None }
    }

    fn nodes(seconds: &[u64]) -> Vec<Content> {
        let content = |&seconds| match seconds {
            0 => Content::Vacant,
            SILENT => Content::Unknown,
            _ => Content::Writer(key(TOKEN, seconds)),
        };
        seconds.iter().map(content).collect()
    }

    fn without_quorum(nodes: &[Content]) -> Option<u64> {
        let quorum = Quorum::majority(nodes.len()).unwrap();
        time_without_quorum(OwnerId::from(&TOKEN), nodes, quorum).map(|time| time.as_secs())
    }

    #[test]
    fn key_that_blocks_a_set_needs_its_quorum() {
        for (seconds, expected) in [
            (&[600, 0][..], Some(600)),
            (&[600, 600], None),
            (&[600, 596], None),
            (&[600, 5], Some(600)),
            (&[600, 600, 0], None),
            (&[600, 0, 0], None),
            (&[600, 0, SILENT], Some(600)),
            (&[600, 500, 0, 0], Some(500)),
            (&[600, 600, 600, SILENT], None),
            (&[0, SILENT], None),
        ] {
            assert_eq!(without_quorum(&nodes(seconds)), expected, "{seconds:?}");
        }
    }

    #[test]
    fn restart_needs_a_spare_key_or_a_quarantine_that_covers_the_rest() {
        for (seconds, expected) in [
            (&[600][..], None),
            (&[600, 0], Some(570)),
            (&[600, 600, 600], None),
            (&[600, 600, 0], Some(570)),
            (&[600, 600, SILENT], Some(570)),
            (&[29, 29, 0], None),
            (&[600, 0, 0], Some(570)),
            (&[600, 0, 0, 0, 0], Some(570)),
            (&[600, 600, 600, 600, 0], None),
            (&[600, 600, 600, 0, 0], Some(570)),
        ] {
            let quorum = Quorum::majority(seconds.len()).unwrap();
            let time = time_without_spare(OwnerId::from(&TOKEN), &nodes(seconds), quorum, MAX_TTL);
            assert_eq!(time.map(|time| time.as_secs()), expected, "{seconds:?}");
        }
    }

    #[test]
    fn three_keys_on_four_nodes_include_a_spare() {
        // The two keys that remain after a restart are no quorum, but they still block the lock.
        let quorum = Quorum::majority(4).unwrap();
        let nodes = nodes(&[600, 600, 600, 0]);
        assert_eq!(time_without_spare(OwnerId::from(&TOKEN), &nodes, quorum, MAX_TTL), None);
    }

    #[test]
    fn anonymous_key_may_block_a_set_but_does_not_count_for_its_quorum() {
        let nodes = [Content::Writer(key(TOKEN, 600)), Content::Vacant, Content::Anonymous];
        assert_eq!(without_quorum(&nodes), Some(600));
    }

    #[test]
    fn node_with_both_a_key_and_its_tombstone_counts_until_the_later_expiry() {
        let both = Content::Readers(vec![key(TOKEN, 5), key(TOKEN.tombstone(), 600)]);
        assert_eq!(without_quorum(&[Content::Readers(vec![key(TOKEN, 600)]), both]), None);
    }

    #[test]
    fn tombstone_counts_for_its_owner_and_another_reader_does_not() {
        let other = key(OwnerToken::from_bytes([2; OwnerToken::BYTES]), 600);
        let with = |second| [Content::Readers(vec![key(TOKEN, 600), other]), Content::Readers(vec![second])];

        assert_eq!(without_quorum(&with(key(TOKEN.tombstone(), 600))), None);
        assert_eq!(without_quorum(&with(other)), Some(600));
    }

    #[test]
    fn key_of_another_program_is_never_long() {
        let foreign = Key { owner: OwnerId::of_stored(b"another program"), ..key(TOKEN, 600) };
        assert!(!is_long(&foreign, MAX_TTL));
    }

    #[test]
    fn only_keys_that_expire_after_max_ttl_are_long() {
        let permanent = Content::Writer(Key { remaining: None, ..key(TOKEN, 0) });

        assert_eq!(long_owners(&[permanent], MAX_TTL), []);
        assert_eq!(long_owners(&nodes(&[34, 0]), MAX_TTL), []);
        assert_eq!(long_owners(&nodes(&[35, 35]), MAX_TTL), [OwnerId::from(&TOKEN)]);
    }
}
