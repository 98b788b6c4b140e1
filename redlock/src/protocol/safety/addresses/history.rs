//! Remembers which ZooKeeper ensemble each address led to. A survey (one query to every address)
//! identifies ensembles by markers that vanish with their sessions, so replies from different
//! surveys cannot be compared directly.

use std::collections::{HashMap, HashSet};

use super::{Evidence, StoreIdentity, group_by_store};

/// A store identity that includes a persistent id, which can be compared across surveys.
pub(crate) trait StoredId: StoreIdentity {
    /// The id that the store keeps, if it has one yet. A copy of the store has the same id.
    fn stored_id(&self) -> Option<&String>;
}

/// Identifies an ensemble within a single comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ensemble {
    /// An ensemble that replied, identified by the index of its first address.
    Replying(usize),
    /// An ensemble other than those that replied.
    Silent,
}

impl StoreIdentity for Ensemble {
    fn is_same_store(&self, other: &Self) -> bool {
        self == other
    }
}

/// The latest replies of the configured addresses, by their indexes.
#[derive(Debug, Default)]
pub(crate) struct History {
    ids: HashMap<usize, String>,
    /// Pairs of addresses that led to different ensembles when both last replied. This is the only
    /// way to tell a copy of an ensemble from the original, because both have the same id.
    apart: HashSet<(usize, usize)>,
}

impl History {
    pub(crate) fn record(&mut self, replies: &[Evidence<impl StoredId>]) {
        let groups = group_by_store(replies);
        for group in &groups {
            for &address in group {
                match id_of(group, replies) {
                    Some(id) => self.ids.insert(address, id.clone()),
                    None => self.ids.remove(&address),
                };

                self.apart.retain(|(one, other)| *one != address || !group.contains(other));
                let others = groups.iter().flatten().filter(|other| !group.contains(other));
                self.apart.extend(others.map(|&other| (address, other)));
            }
        }
    }

    /// Converts the replies to evidence, substituting the last known reply for each address that
    /// failed.
    pub(crate) fn complete(&self, replies: &[Evidence<impl StoredId>]) -> Vec<Evidence<Ensemble>> {
        // Fall back on old replies only when there are no more fresh ones to wait for.
        let is_any_pending = replies.iter().any(|reply| matches!(reply, Evidence::Pending));

        let mut evidence = Vec::new();
        for (address, reply) in replies.iter().enumerate() {
            evidence.push(match reply {
                Evidence::Pending => Evidence::Pending,
                Evidence::Listed => Evidence::Listed,
                Evidence::Missing if !is_any_pending => {
                    self.recall(address, replies).map_or(Evidence::Missing, Evidence::Store)
                }
                Evidence::Missing | Evidence::Store(_) => Evidence::Missing,
            });
        }

        for group in group_by_store(replies) {
            for &address in &group {
                evidence[address] = Evidence::Store(Ensemble::Replying(group[0]));
            }
        }
        evidence
    }

    /// The ensemble that a silent address last led to. Returns `None` if that is unknown, or if
    /// none of the addresses replied.
    pub(crate) fn recall(&self, silent: usize, replies: &[Evidence<impl StoredId>]) -> Option<Ensemble> {
        let mut possible = group_by_store(replies);
        if possible.is_empty() {
            return None;
        }

        let id = self.ids.get(&silent);
        possible.retain(|group| !group.iter().any(|&member| self.apart.contains(&(silent, member))));
        if id.is_some() {
            possible.retain(|group| id_of(group, replies) == id);
        }

        match &possible[..] {
            [] => Some(Ensemble::Silent),
            [group] if id.is_some() => Some(Ensemble::Replying(group[0])),
            _ => None,
        }
    }
}

fn id_of<'a>(group: &[usize], replies: &'a [Evidence<impl StoredId>]) -> Option<&'a String> {
    group.iter().find_map(|&address| match &replies[address] {
        Evidence::Store(identity) => identity.stored_id(),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::Ensemble::{Replying, Silent};
    use super::Evidence::{Missing, Pending, Store};
    use super::*;

    struct Reply {
        id: Option<String>,
        marker: usize,
    }

    impl StoreIdentity for Reply {
        fn is_same_store(&self, other: &Self) -> bool {
            self.marker == other.marker
        }
    }

    impl StoredId for Reply {
        fn stored_id(&self) -> Option<&String> {
            self.id.as_ref()
        }
    }

    fn reply(id: Option<&str>, marker: usize) -> Evidence<Reply> {
        Store(Reply { id: id.map(str::to_owned), marker })
    }

    fn member() -> Evidence<Reply> {
        reply(Some("x"), 0)
    }

    fn after(replies: &[Evidence<Reply>]) -> History {
        let mut history = History::default();
        history.record(replies);
        history
    }

    #[test]
    fn failed_members_outvote_a_reinstalled_one() {
        let history = after(&[member(), member(), member()]);

        let evidence = history.complete(&[Missing, Missing, reply(None, 1)]);
        assert_eq!(evidence, [Store(Silent), Store(Silent), Store(Replying(2))]);
        assert_eq!(group_by_store(&evidence), [vec![0, 1], vec![2]]);

        let evidence = history.complete(&[Missing, member(), reply(None, 1)]);
        assert_eq!(evidence, [Store(Replying(1)), Store(Replying(1)), Store(Replying(2))]);
    }

    #[test]
    fn copy_stays_apart_until_it_joins() {
        let mut history = after(&[member(), member(), reply(Some("x"), 1)]);
        assert_eq!(history.recall(0, &[Missing, Missing, member()]), Some(Silent));

        history.record(&[member(), member(), member()]);
        assert_eq!(history.recall(0, &[Missing, Missing, member()]), Some(Replying(2)));
    }

    #[test]
    fn copy_stays_apart_while_it_is_silent() {
        let mut history = after(&[member(), member(), reply(Some("x"), 1)]);

        history.record(&[member(), member(), Missing]);
        assert_eq!(history.recall(0, &[Missing, Missing, member()]), Some(Silent));
    }

    #[test]
    fn copy_stays_apart_when_it_gains_a_member() {
        let history = after(&[member(), Missing, reply(Some("x"), 1)]);

        assert_eq!(history.recall(0, &[Missing, member(), member()]), Some(Silent));
    }

    #[test]
    fn nothing_is_recalled_without_any_reply() {
        let history = after(&[member(), member()]);

        let replies: [Evidence<Reply>; 2] = [Missing, Missing];
        assert_eq!(history.complete(&replies), [Missing, Missing]);
    }

    #[test]
    fn failed_member_supports_no_new_copy() {
        let history = after(&[member(), member(), member()]);

        assert_eq!(history.complete(&[Missing, Pending, reply(Some("x"), 1)])[0], Missing);
        assert_eq!(history.complete(&[Missing, member(), reply(Some("x"), 1)])[0], Missing);
    }

    #[test]
    fn unused_strays_do_not_support_each_other() {
        let history = after(&[member(), reply(None, 1), Missing]);

        assert_eq!(history.recall(1, &[member(), Missing, reply(None, 1)]), None);
    }
}
