//! Finds the sentinels that the configuration does not list.
//!
//! The client contacts them only while its list is too short for the number that the sentinels
//! report, or while the listed ones cannot form a majority. So a complete list needs no further
//! permission, and works where the announced addresses are unreachable.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use fred::interfaces::Resp3Frame;

use super::endpoint;
use crate::backend::redis::codec::reply::{self, value_of};
use crate::backend::settings::endpoint::Endpoint;

/// The maximum number of unlisted addresses that one round of queries contacts.
pub(super) const MAX_OTHERS: usize = 32;
/// A shorter list is assumed to be incomplete, until the sentinels have reported their number.
const USUAL_GROUP: usize = 3;

/// An entry in a reply to `SENTINEL SENTINELS`.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) address: Endpoint,
    /// Its `SENTINEL MYID`.
    id: String,
    is_down: bool,
}

impl Peer {
    pub(super) fn parse_all(frame: &Resp3Frame) -> Vec<Self> {
        reply::items(frame).iter().filter_map(Self::parse).collect()
    }

    fn parse(frame: &Resp3Frame) -> Option<Self> {
        let fields = reply::texts(frame)?;
        let value = |name| value_of(&fields, name);

        Some(Self {
            address: endpoint(value("ip"), value("port"))?,
            id: value("runid")?.to_owned(),
            is_down: value("flags")?.split(',').any(|flag| flag == "s_down"),
        })
    }
}

/// What the queries to a listed address have shown.
#[derive(Default)]
struct Contact {
    /// The id of the process that last replied there.
    process: Option<String>,
    has_failed: bool,
    /// The addresses of its host name, if there are several.
    members: Vec<Endpoint>,
}

/// The addresses at which sentinels may be reached.
#[derive(Default)]
pub(super) struct Roster {
    contacts: HashMap<Endpoint, Contact>,
    /// The sentinels that others have announced, the most recent one first.
    announced: Vec<Peer>,
}

impl Roster {
    /// The number of sentinels in the list. Two addresses at which one process has replied count
    /// once.
    pub(super) fn count(&self, listed: &[Endpoint]) -> usize {
        self.count_distinct(listed.iter())
    }

    fn count_distinct<'a>(&self, addresses: impl Iterator<Item = &'a Endpoint>) -> usize {
        let process_at = |address| self.contacts.get(address)?.process.as_deref();
        addresses.map(|address| process_at(address).ok_or(address)).collect::<HashSet<_>>().len()
    }

    /// Whether the list is not enough for a group of `reported` sentinels.
    fn is_insufficient(&self, listed: &[Endpoint], reported: usize) -> bool {
        let has_failed = |address| self.contacts.get(address).is_some_and(|contact| contact.has_failed);
        let working = self.count_distinct(listed.iter().filter(|&address| !has_failed(address)));

        let count = self.count(listed);
        count < reported || working * 2 <= count
    }

    /// Whether a query should ask for the other sentinels.
    pub(super) fn wants_peers(&self, listed: &[Endpoint], reported: usize) -> bool {
        let has_reply = self.contacts.values().any(|contact| contact.process.is_some());
        self.is_insufficient(listed, if has_reply { reported } else { USUAL_GROUP })
    }

    /// The addresses to query besides the listed ones.
    pub(super) fn others(&self, listed: &[Endpoint], reported: usize) -> Vec<Endpoint> {
        if !self.is_insufficient(listed, reported) {
            return Vec::new();
        }

        let announced = self.announced.iter().map(|peer| &peer.address);
        let contacts = listed.iter().filter_map(|address| self.contacts.get(address));
        let mut others = Vec::new();
        for address in announced.chain(contacts.flat_map(|contact| &contact.members)) {
            if others.len() < MAX_OTHERS && !listed.contains(address) && !others.contains(address) {
                others.push(address.clone());
            }
        }
        others
    }

    /// Whether another sentinel than the one with this id was announced at this address.
    pub(super) fn expects_other(&self, address: &Endpoint, id: &str) -> bool {
        self.announced.iter().any(|peer| peer.address == *address && peer.id != id)
    }

    pub(super) fn record_reply(&mut self, listed: &Endpoint, process: String) {
        let contact = self.contacts.entry(listed.clone()).or_default();
        contact.process = Some(process);
        contact.has_failed = false;
    }

    pub(super) fn record_failure(&mut self, listed: &Endpoint) {
        self.contacts.entry(listed.clone()).or_default().has_failed = true;
    }

    /// Records the addresses of a listed host name. A headless name has one for each sentinel.
    pub(super) fn record_lookup(&mut self, listed: &Endpoint, addresses: &[SocketAddr]) {
        // Keep to one family, because a single machine often has an address in each.
        let has_ipv4 = addresses.iter().any(SocketAddr::is_ipv4);
        let addresses = addresses.iter().filter(|address| address.is_ipv4() == has_ipv4);
        let members: Vec<_> = addresses
            .map(|address| Endpoint { host: address.ip().to_string(), port: address.port() })
            .collect();

        let contact = self.contacts.entry(listed.clone()).or_default();
        contact.members = if members.len() > 1 { members } else { Vec::new() };
    }

    /// Records the `peers` that the sentinel with the id `announcer` knows, in a group of `size`.
    pub(super) fn record_peers(&mut self, announcer: Option<&str>, mut peers: Vec<Peer>, size: usize) {
        // Sentinels never forget each other, and the address of one that is gone may belong to a
        // stranger by now, who would get the password. So never add one that is down.
        peers.retain(|peer| !peer.is_down);

        // Drop the known ones too, unless the announcer reaches so few that it may be cut off.
        // Those that are gone still count for the size, so a majority may be out of anyone's reach.
        let reached = 1 + peers.len();
        if reached * 2 > size || reached >= USUAL_GROUP {
            self.announced.retain(|known| Some(&*known.id) == announcer);
        }

        let is_replaced =
            |known: &Peer| peers.iter().any(|new| new.id == known.id || new.address == known.address);
        self.announced.retain(|known| !is_replaced(known));
        self.announced.splice(..0, peers);
        self.announced.truncate(MAX_OTHERS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::connection::fixture::{local, socket_address};

    fn peer(port: u16, is_down: bool) -> Peer {
        Peer { address: local(port), id: port.to_string(), is_down }
    }

    #[test]
    fn others_are_contacted_only_if_the_list_is_not_enough() {
        let listed = [1, 2, 3].map(local);
        let mut roster = Roster::default();
        roster.record_peers(None, vec![peer(3, false), peer(4, false)], 3);
        assert!(!roster.wants_peers(&listed, 0) && roster.wants_peers(&listed[..2], 0));
        assert_eq!(roster.others(&listed, 3), []);
        assert_eq!(roster.others(&listed, 4), [local(4)]);

        roster.record_failure(&listed[0]);
        assert_eq!(roster.others(&listed, 3), []);
        roster.record_failure(&listed[1]);
        assert_eq!(roster.others(&listed, 3), [local(4)]);

        roster.record_reply(&listed[0], "a".to_owned());
        roster.record_reply(&listed[1], "a".to_owned());
        assert_eq!((roster.count(&listed), roster.others(&listed, 3)), (2, vec![local(4)]));
    }

    #[test]
    fn sentinel_that_may_be_cut_off_removes_no_others() {
        let listed = [local(9)];
        let mut roster = Roster::default();
        roster.record_peers(Some("1"), vec![peer(2, false), peer(3, false)], 3);
        roster.record_peers(Some("1"), vec![peer(2, true), peer(3, true)], 3);
        roster.record_peers(Some("1"), Vec::new(), 3);
        assert_eq!(roster.others(&listed, 3), [2, 3].map(local));

        roster.record_peers(Some("2"), vec![peer(1, false), peer(3, true)], 3);
        assert_eq!(roster.others(&listed, 3), [1, 2].map(local));
    }

    #[test]
    fn sentinels_that_are_gone_are_not_contacted() {
        let listed = [1, 2, 3].map(local);
        let mut roster = Roster::default();
        roster.record_peers(Some("1"), vec![peer(4, false), peer(5, true)], 7);
        assert_eq!(roster.others(&listed, 7), [local(4)]);

        roster.record_peers(Some("1"), vec![peer(2, false), peer(3, false), peer(4, true), peer(5, true)], 7);
        assert_eq!(roster.others(&listed, 7), []);
    }

    #[test]
    fn name_with_several_addresses_of_one_family_stands_for_each() {
        let listed = [local(9)];
        let [first, second] = [1, 2].map(|port| socket_address(&local(port)));
        let mut roster = Roster::default();

        roster.record_lookup(&listed[0], &["[::1]:1".parse().unwrap(), first]);
        assert_eq!(roster.others(&listed, 3), []);
        roster.record_lookup(&listed[0], &[first, second]);
        assert_eq!(roster.others(&listed, 3), [1, 2].map(local));
    }
}
