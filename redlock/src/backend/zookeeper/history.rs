//! Remembers where each address has led, so that a running client does not turn to a stray when the others fail.
//!
//! Markers end with their sessions, so replies of different surveys cannot be compared directly. This is pure.

use std::collections::{HashMap, HashSet};

use super::identity::EnsembleIdentity;
use crate::protocol::safety::addresses::{Evidence, StoreIdentity, group_by_store};

/// An ensemble in one comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ensemble {
    /// One of those that reply, by its first address.
    Replying(usize),
    /// None of those that reply.
    Silent,
}

impl StoreIdentity for Ensemble {
    fn is_same_store(&self, other: &Self) -> bool {
        self == other
    }
}

/// The latest replies of the configured addresses, by their indexes.
#[derive(Debug, Default)]
pub(super) struct History {
    ids: HashMap<usize, String>,
    /// The pairs that led to different ensembles when both last replied. Only this reveals a copy, which has the same id.
    apart: HashSet<(usize, usize)>,
}

impl History {
    pub(super) fn record(&mut self, replies: &[Evidence<EnsembleIdentity>]) {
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

    /// The evidence of these replies, in which each failed address counts as it last replied.
    pub(super) fn complete(&self, replies: &[Evidence<EnsembleIdentity>]) -> Vec<Evidence<Ensemble>> {
        // An outstanding reply is better evidence than an old one.
        let is_any_pending = replies.contains(&Evidence::Pending);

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

    /// The ensemble to which a silent address has last led. `None`: that is unknown, or no address replies.
    pub(super) fn recall(&self, silent: usize, replies: &[Evidence<EnsembleIdentity>]) -> Option<Ensemble> {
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

fn id_of<'a>(group: &[usize], replies: &'a [Evidence<EnsembleIdentity>]) -> Option<&'a String> {
    group.iter().find_map(|&address| match &replies[address] {
        Evidence::Store(identity) => identity.id.as_ref(),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::identity::Layout;
    use super::Ensemble::{Replying, Silent};
    use super::Evidence::{Missing, Pending, Store};
    use super::*;

    fn reply(id: Option<&str>, marker: usize) -> Evidence<EnsembleIdentity> {
        Store(EnsembleIdentity { id: id.map(str::to_owned), layout: Layout::Unknown, markers: vec![marker] })
    }

    fn member() -> Evidence<EnsembleIdentity> {
        reply(Some("x"), 0)
    }

    fn after(replies: &[Evidence<EnsembleIdentity>]) -> History {
        let mut history = History::default();
        history.record(replies);
        history
    }

    #[test]
    fn failed_members_outvote_a_reinstalled_one() {
        let history = after(&[member(), member(), member()]);

        let evidence = history.complete(&[Missing, Missing, reply(None, 1)]);
        assert_eq!(evidence, [Store(Silent), Store(Silent), Store(Replying(2))]);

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
