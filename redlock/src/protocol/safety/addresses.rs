//! Decides whether the addresses of one node lead to one store.
//!
//! A node can have several addresses: the members of an ensemble, sentinels, or the seeds of a
//! Cluster. A client may use any of them. If they lead to two stores, each store grants the same
//! lock.
//!
//! If a majority of the addresses lead to one store, the client uses that store and ignores the
//! other addresses. This is safe because two clients with the same list cannot find majorities for
//! different stores. Without a majority, a store is used only as long as no address leads
//! elsewhere. A client must be able to start while members are down, so it cannot detect a second
//! store that does not reply.
//!
//! The submodules remember which store each address last led to, so that a running client does not
//! switch to the wrong store when the other addresses fail.

pub(crate) mod history;
pub(crate) mod last_seen;
pub(crate) mod overruled;

use super::shared_name::StoreIdentity;
use crate::protections::Protections;

/// The evidence from one configured address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Evidence<T> {
    /// Its reply is outstanding.
    Pending,
    /// This address has not replied yet, but it appears in the member list that another address
    /// returned.
    Listed,
    /// Its query has failed or timed out.
    Missing,
    /// It leads to this store.
    Store(T),
}

/// The result of comparing the stores that the addresses lead to. Each address is given as its
/// index in the evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// The result depends on a reply that is still outstanding.
    Undecided,
    /// None of the addresses has identified its store.
    Unknown,
    /// One store was chosen. `members` are the addresses that lead to it, and there is at least
    /// one. `strays` lead elsewhere and must not be used.
    Agreed { members: Vec<usize>, strays: Vec<usize> },
    /// These two addresses lead to different stores, and no store has a majority. The node must not
    /// vote.
    Conflict { first: usize, second: usize },
}

impl Agreement {
    /// Compares the evidence of all configured addresses. A later reply can change the result.
    pub(crate) fn of<T: StoreIdentity>(evidence: &[Evidence<T>], protections: Protections) -> Self {
        let mut stores = group_by_store(evidence);
        if !protections.one_store() && !stores.is_empty() {
            return Self::Agreed { members: stores.concat(), strays: Vec::new() };
        }

        if let Some(majority) = stores.iter().position(|members| members.len() > evidence.len() / 2) {
            let members = stores.remove(majority);
            return Self::Agreed { members, strays: stores.concat() };
        }

        if evidence.iter().any(|address| matches!(address, Evidence::Pending)) {
            return Self::Undecided;
        }

        // If all replies so far lead to one store, decide without waiting for the `Listed`
        // addresses, which may be dead.
        let awaits_member = evidence.iter().any(|address| matches!(address, Evidence::Listed));
        match &stores[..] {
            [members] => Self::Agreed { members: members.clone(), strays: Vec::new() },
            _ if awaits_member => Self::Undecided,
            [] => Self::Unknown,
            [one, other, ..] => Self::Conflict { first: one[0], second: other[0] },
        }
    }
}

/// Groups the addresses by the store that they lead to. Each group begins with its first address.
pub(crate) fn group_by_store<T: StoreIdentity>(evidence: &[Evidence<T>]) -> Vec<Vec<usize>> {
    let mut is_grouped = vec![false; evidence.len()];
    let mut stores = Vec::new();

    for first in 0..evidence.len() {
        if is_grouped[first] || !matches!(evidence[first], Evidence::Store(_)) {
            continue;
        }

        // An address may match only some members of a group, for example while a store's members
        // are being replaced. So compare it with each one.
        let mut members = vec![first];
        is_grouped[first] = true;
        let mut compared = 0;
        while let Some(&member) = members.get(compared) {
            for (other, of_other) in evidence.iter().enumerate() {
                if !is_grouped[other] && is_same_store(&evidence[member], of_other) {
                    is_grouped[other] = true;
                    members.push(other);
                }
            }
            compared += 1;
        }
        stores.push(members);
    }
    stores
}

fn is_same_store<T: StoreIdentity>(one: &Evidence<T>, other: &Evidence<T>) -> bool {
    match (one, other) {
        (Evidence::Store(one), Evidence::Store(other)) => one.is_same_store(other),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence::{Listed, Missing, Pending, Store};
    use super::*;

    /// Each letter is a member that the reply names.
    impl StoreIdentity for &str {
        fn is_same_store(&self, other: &Self) -> bool {
            self.chars().any(|member| other.contains(member))
        }
    }

    fn compare(evidence: &[Evidence<&str>]) -> Agreement {
        Agreement::of(evidence, Protections::default())
    }

    fn agreed(members: &[usize], strays: &[usize]) -> Agreement {
        Agreement::Agreed { members: members.to_vec(), strays: strays.to_vec() }
    }

    #[test]
    fn majority_of_addresses_overrules_a_stray() {
        assert_eq!(compare(&[Store("x"), Store("a"), Store("a")]), agreed(&[1, 2], &[0]));
        assert_eq!(compare(&[Pending, Store("a"), Store("a")]), agreed(&[1, 2], &[]));
    }

    #[test]
    fn contradiction_without_a_majority_is_a_conflict() {
        let conflict = Agreement::Conflict { first: 0, second: 1 };

        assert_eq!(compare(&[Store("a"), Store("b")]), conflict);
        assert_eq!(compare(&[Store("a"), Store("b"), Store("c")]), conflict);
        assert_eq!(compare(&[Store("a"), Store("b"), Store("a"), Missing]), conflict);
    }

    #[test]
    fn only_doubt_waits_for_a_reply() {
        assert_eq!(compare(&[Store("a"), Listed, Listed]), agreed(&[0], &[]));
        assert_eq!(compare(&[Store("a"), Listed, Pending]), Agreement::Undecided);
        assert_eq!(compare(&[Store("a"), Store("x"), Listed]), Agreement::Undecided);
    }

    #[test]
    fn dead_addresses_contradict_nothing() {
        assert_eq!(compare(&[Missing, Missing, Store("a")]), agreed(&[2], &[]));
        assert_eq!(compare(&[Missing, Missing]), Agreement::Unknown);
    }

    #[test]
    fn linked_identities_are_one_store() {
        assert_eq!(compare(&[Store("ab"), Store("cd"), Store("bc")]), agreed(&[0, 2, 1], &[]));
    }
}
