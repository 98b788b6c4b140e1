//! The members listed in a reply to `CLUSTER SLOTS`. A Cluster has no id of its own, so its members
//! identify it.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use crate::backend::settings::endpoint::Endpoint;
use crate::protocol::safety::shared_name::StoreIdentity;

/// The masters that serve slots, and their healthy replicas.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    ids: Vec<String>,
    masters: Vec<Endpoint>,
    /// The addresses and host names of masters and replicas, each with its member's id.
    addresses: Vec<(Endpoint, String)>,
    /// The slots that have a master, in order.
    slots: Vec<RangeInclusive<u16>>,
}

impl Members {
    pub(super) fn add_id(&mut self, id: &str) {
        if !id.is_empty() {
            add_once(&mut self.ids, id.to_owned());
        }
    }

    pub(super) fn add_master(&mut self, master: Endpoint) {
        add_once(&mut self.masters, master);
    }

    pub(super) fn add_address(&mut self, address: Endpoint, id: &str) {
        add_once(&mut self.addresses, (address, id.to_owned()));
    }

    pub(super) fn ids(&self) -> &[String] {
        &self.ids
    }

    /// The id of the member at this address, if one is listed.
    pub(super) fn id_at(&self, address: &Endpoint) -> Option<&str> {
        let (_, id) = self.addresses.iter().find(|(member, id)| member == address && !id.is_empty())?;
        Some(id)
    }

    pub(super) fn add_slots(&mut self, slots: RangeInclusive<u16>) {
        self.slots.push(slots);
    }

    pub(super) fn range_count(&self) -> usize {
        self.slots.len()
    }

    /// Whether some slot has a master in both sets. This is not the case for the separate parts of
    /// a Cluster that is still being created.
    pub(super) fn shares_slot_with(&self, other: &Self) -> bool {
        self.slots.iter().any(|ours| {
            let next = other.slots.partition_point(|theirs| theirs.end() < ours.start());
            other.slots.get(next).is_some_and(|theirs| theirs.start() <= ours.end())
        })
    }

    /// Whether `other` is a different Cluster that now serves some of our slots. A restart does not
    /// count as a replacement, because members keep their ids across restarts.
    pub(super) fn is_replaced_by(&self, other: &Self) -> bool {
        let have_ids = !self.ids.is_empty() && !other.ids.is_empty();
        let is_same = if have_ids { self.shares_id_with(other) } else { self.is_same_store(other) };
        !is_same && self.shares_slot_with(other)
    }

    fn shares_id_with(&self, other: &Self) -> bool {
        self.ids.iter().any(|id| other.ids.contains(id))
    }

    /// Whether the seed is one of these members, either by its own address or by one that it
    /// resolves to.
    pub(super) fn includes(&self, seed: &Endpoint, resolved: &[SocketAddr]) -> bool {
        self.addresses.iter().any(|(member, _)| member == seed || is_among(member, resolved))
    }
}

impl StoreIdentity for Members {
    fn is_same_store(&self, other: &Self) -> bool {
        // One shared id is enough. The lists need not be equal, because members can briefly
        // disagree about a failover or a migration.
        if self.shares_id_with(other) {
            return true;
        }

        // A proxy may invent or omit ids, so compare the masters' addresses instead. If those are
        // equal, all requests reach the same servers anyway.
        self.masters.len() == other.masters.len()
            && self.masters.iter().all(|master| other.masters.contains(master))
    }
}

/// Adds `item` unless it is already present. `CLUSTER SLOTS` lists a member once for each of its
/// slot ranges.
fn add_once<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

pub(super) fn is_among(member: &Endpoint, resolved: &[SocketAddr]) -> bool {
    let Ok(ip) = member.host.parse::<IpAddr>() else { return false };
    resolved.contains(&SocketAddr::new(ip, member.port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(masters: &[(&str, &str)]) -> Members {
        let mut members = Members::default();
        for &(id, host) in masters {
            members.add_id(id);
            members.add_master(Endpoint { host: host.to_owned(), port: 1 });
        }
        members
    }

    #[test]
    fn common_id_or_equal_masters_show_one_cluster() {
        let cluster = members(&[("1", "a"), ("2", "b")]);

        assert!(cluster.is_same_store(&members(&[("2", "x"), ("3", "y")])));
        assert!(cluster.is_same_store(&members(&[("4", "b"), ("3", "a")])));
    }

    #[test]
    fn reinstalled_master_is_another_cluster() {
        let cluster = members(&[("1", "a"), ("2", "b")]);
        let reinstalled = members(&[("3", "a")]);

        assert!(!cluster.is_same_store(&reinstalled));
        assert!(!reinstalled.is_same_store(&cluster));
    }

    #[test]
    fn empty_ids_prove_nothing() {
        assert!(!members(&[("", "a")]).is_same_store(&members(&[("", "b")])));
    }

    #[test]
    fn one_common_address_does_not_show_one_cluster() {
        let cluster = members(&[("1", "a"), ("2", "b")]);
        assert!(!cluster.is_same_store(&members(&[("3", "a"), ("4", "c")])));
    }

    #[test]
    fn seed_is_listed_only_by_its_name_or_its_address() {
        let seed = Endpoint { host: "seed".to_owned(), port: 1 };
        let resolved = ["127.0.0.1:1".parse().unwrap()];
        assert!(!Members::default().includes(&seed, &resolved));

        for (host, port, is_listed) in
            [("seed", 1, true), ("127.0.0.1", 1, true), ("127.0.0.1", 2, false), ("other", 1, false)]
        {
            let mut members = Members::default();
            members.add_address(Endpoint { host: host.to_owned(), port }, "");
            assert_eq!(members.includes(&seed, &resolved), is_listed, "{host}:{port}");
        }
    }

    #[test]
    fn one_common_slot_is_shared() {
        let ours = Members { slots: vec![0..=4, 10..=14], ..Members::default() };
        for (slots, expected) in
            [(5..=9, false), (15..=20, false), (4..=9, true), (5..=10, true), (11..=12, true)]
        {
            let theirs = Members { slots: vec![slots], ..Members::default() };
            assert_eq!(ours.shares_slot_with(&theirs), expected, "{theirs:?}");
            assert_eq!(theirs.shares_slot_with(&ours), expected, "{theirs:?}");
        }
    }

    #[test]
    fn only_new_members_with_our_slots_replace_us() {
        let with_slot =
            |slot, masters| Members { slots: std::iter::once(slot..=slot).collect(), ..members(masters) };
        let ours = with_slot(0, &[("1", "a"), ("2", "b")]);

        assert!(ours.is_replaced_by(&with_slot(0, &[("3", "a"), ("4", "b")])));
        assert!(ours.is_replaced_by(&with_slot(0, &[("", "c")])));
        assert!(!ours.is_replaced_by(&with_slot(0, &[("2", "c")])), "a failover");
        assert!(!ours.is_replaced_by(&with_slot(0, &[("", "a"), ("", "b")])), "a proxy without ids");
        assert!(!ours.is_replaced_by(&with_slot(1, &[("3", "c")])), "another part of a new Cluster");
    }
}
