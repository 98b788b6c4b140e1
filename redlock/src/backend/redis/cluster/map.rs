//! The slot map of a Cluster, and the parser for `CLUSTER SLOTS`.

use std::net::IpAddr;
use std::sync::Arc;

use fred::interfaces::Resp3Frame;

use super::members::Members;
use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply::{self, items};
use crate::backend::settings::endpoint::Endpoint;
use crate::node::NodeErrorKind;

/// The number of slots in every Cluster.
const SLOT_COUNT: i64 = 16_384;

/// The known state of a Cluster.
#[derive(Debug, Clone)]
pub(super) enum View {
    /// The first query for the slot map is still running.
    Starting,
    /// The result of the latest successful read.
    Known(Arc<SlotMap>),
    /// No query has succeeded yet, or the seeds contradict each other. The background task keeps
    /// trying.
    Unknown(Fault),
}

/// A range of consecutive slots, and the master that serves it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Range<M> {
    first: u16,
    last: u16,
    master: M,
}

/// One member's reply to CLUSTER SLOTS.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    ranges: Vec<Range<Endpoint>>,
    pub(super) members: Members,
    #[cfg_attr(not(feature = "_tls"), allow(dead_code, reason = "only certificates need the names"))]
    pub(super) names: Vec<(IpAddr, String)>,
}

impl Slots {
    pub(super) fn read(frame: &Resp3Frame, queried: &Endpoint) -> Result<Self, Fault> {
        let ranges = read(frame, queried)?;

        let mut members = Members::default();
        for range in &ranges {
            members.add_master(range.master.clone());
            members.add_slots(range.first..=range.last);
        }
        for member in items(frame).iter().flat_map(items).filter_map(Member::read) {
            member.add_to(&mut members, queried);
        }

        Ok(Self { ranges, members, names: names(frame, queried) })
    }

    /// Whether every slot has a master.
    pub(super) fn is_complete(&self) -> bool {
        let assigned: i64 = self.ranges.iter().map(|range| i64::from(range.last - range.first) + 1).sum();
        assigned == SLOT_COUNT
    }
}

/// The masters of a Cluster and their slots, as one member has reported them.
#[derive(Debug)]
pub(super) struct SlotMap {
    /// Sorted by slot.
    ranges: Vec<Range<Arc<RedisNode>>>,
    masters: Vec<Arc<RedisNode>>,
    pub(super) members: Members,
}

impl SlotMap {
    /// Builds the map, calling `node` once for each master's address to get its [`RedisNode`].
    pub(super) fn new(slots: Slots, mut node: impl FnMut(&Endpoint) -> Arc<RedisNode>) -> Self {
        let mut addresses = Vec::new();
        let mut map = Self { ranges: Vec::new(), masters: Vec::new(), members: slots.members };

        for Range { first, last, master: address } in slots.ranges {
            let master = match addresses.iter().position(|known| *known == address) {
                Some(index) => Arc::clone(&map.masters[index]),
                None => {
                    let master = node(&address);
                    addresses.push(address);
                    map.masters.push(Arc::clone(&master));
                    master
                }
            };
            map.ranges.push(Range { first, last, master });
        }
        map
    }

    pub(super) fn masters(&self) -> &[Arc<RedisNode>] {
        &self.masters
    }

    pub(super) fn master(&self, slot: u16) -> Option<&Arc<RedisNode>> {
        master_of(&self.ranges, slot)
    }
}

fn master_of<M>(ranges: &[Range<M>], slot: u16) -> Option<&M> {
    let range = ranges.get(ranges.partition_point(|range| range.last < slot))?;
    (range.first <= slot).then_some(&range.master)
}

/// Parses the reply to `CLUSTER SLOTS` from the member at `queried`. Returns the slot ranges that
/// have a master, sorted by slot.
fn read(frame: &Resp3Frame, queried: &Endpoint) -> Result<Vec<Range<Endpoint>>, Fault> {
    let Resp3Frame::Array { data, .. } = frame else { return Err(malformed()) };
    let mut ranges: Vec<_> = data.iter().map(|entry| range(entry, queried)).collect::<Result<_, _>>()?;
    ranges.sort_unstable_by_key(|range| range.first);
    if ranges.is_empty() {
        let detail = "it knows no slots: it has not joined a Cluster yet, or no slots are assigned";
        return Err(Fault::not_applied(NodeErrorKind::NotReady, detail));
    }

    let has_overlap = ranges.windows(2).any(|pair| pair[0].last >= pair[1].first);
    if has_overlap {
        return Err(malformed());
    }
    Ok(ranges)
}

/// Parses one entry of the reply: the first slot, the last slot, and their master.
fn range(entry: &Resp3Frame, queried: &Endpoint) -> Result<Range<Endpoint>, Fault> {
    // The remaining elements are replicas, which are not needed here.
    let [first, last, master, ..] = items(entry) else { return Err(malformed()) };
    let first = slot(first)?;
    let last = slot(last)?;

    let member = Member::read(master).ok_or_else(malformed)?;
    let Some(host) = member.host(queried) else {
        let detail = format!("it does not know where the master of the slots {first} to {last} is");
        return Err(Fault::not_applied(NodeErrorKind::NotReady, detail));
    };
    let port = u64::try_from(member.port).map_err(|_| malformed())?;
    let master = Endpoint::from_server(host, port).ok_or_else(malformed)?;

    if first > last {
        return Err(malformed());
    }
    Ok(Range { first, last, master })
}

/// Returns the host names of the masters that are listed by IP address. Their TLS certificates may
/// have been issued for these names.
fn names(frame: &Resp3Frame, queried: &Endpoint) -> Vec<(IpAddr, String)> {
    items(frame).iter().filter_map(|entry| master_name(entry, queried)).collect()
}

fn master_name(entry: &Resp3Frame, queried: &Endpoint) -> Option<(IpAddr, String)> {
    let master = Member::read(items(entry).get(2)?)?;

    let address = master.host(queried)?.parse().ok()?;
    let name = master.detail("hostname")?;
    Some((address, name.to_owned()))
}

/// One member, as listed in a reply to `CLUSTER SLOTS`.
struct Member<'a> {
    endpoint: &'a str,
    port: i64,
    /// The member's node id, or empty if the reply does not include one.
    id: &'a str,
    /// Extra metadata, as alternating names and values. Only Redis 7.0 and later send it.
    details: Vec<&'a str>,
}

impl<'a> Member<'a> {
    fn read(frame: &'a Resp3Frame) -> Option<Self> {
        let [endpoint, Resp3Frame::Number { data: port, .. }, rest @ ..] = items(frame) else {
            return None;
        };
        let endpoint = match endpoint {
            Resp3Frame::Null => "",
            endpoint => reply::text(endpoint)?,
        };
        let details = rest.get(1).and_then(reply::texts).unwrap_or_default();
        let id = rest.first().and_then(reply::text).unwrap_or_default();
        Some(Self { endpoint, port: *port, id, details })
    }

    fn add_to(&self, members: &mut Members, queried: &'a Endpoint) {
        members.add_id(self.id);

        let Ok(port) = u64::try_from(self.port) else { return };
        for host in [self.host(queried), self.detail("ip"), self.detail("hostname")].into_iter().flatten() {
            if let Some(address) = Endpoint::from_server(host, port) {
                members.add_address(address, self.id);
            }
        }
    }

    fn detail(&self, name: &str) -> Option<&'a str> {
        reply::value_of(&self.details, name)
    }

    /// The host at which clients reach this member.
    fn host(&self, queried: &'a Endpoint) -> Option<&'a str> {
        let host = match self.endpoint {
            // `?` means that the Cluster prefers host names, but this member has none.
            "?" => self.detail("ip")?,
            endpoint => endpoint,
        };
        // An empty host stands for the member that we queried.
        Some(if host.is_empty() { &queried.host } else { host })
    }
}

fn slot(frame: &Resp3Frame) -> Result<u16, Fault> {
    match frame {
        Resp3Frame::Number { data, .. } if (0..SLOT_COUNT).contains(data) => {
            u16::try_from(*data).map_err(|_| malformed())
        }
        _ => Err(malformed()),
    }
}

fn malformed() -> Fault {
    not_redis("its reply to CLUSTER SLOTS is malformed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(data: i64) -> Resp3Frame {
        Resp3Frame::Number { data, attributes: None }
    }

    fn text(text: &str) -> Resp3Frame {
        Resp3Frame::BlobString { data: text.to_owned().into(), attributes: None }
    }

    fn array(data: Vec<Resp3Frame>) -> Resp3Frame {
        Resp3Frame::Array { data, attributes: None }
    }

    fn entry(first: i64, last: i64, host: Resp3Frame, port: i64) -> Resp3Frame {
        let replica = array(vec![text("replica"), number(1), text("id")]);
        array(vec![number(first), number(last), array(vec![host, number(port), text("id")]), replica])
    }

    fn queried() -> Endpoint {
        Endpoint { host: "asked".to_owned(), port: 1 }
    }

    #[test]
    fn only_assigned_slots_have_a_master() {
        let slots = array(vec![
            entry(10, 16_383, text("B"), 7),
            entry(0, 4, text("a"), 7),
            entry(6, 6, text("a"), 8),
        ]);
        let ranges = read(&slots, &queried()).unwrap();
        let master = |slot| master_of(&ranges, slot).map(Endpoint::to_string);
        for (slot, expected) in
            [(0, Some("a:7")), (4, Some("a:7")), (5, None), (6, Some("a:8")), (7, None), (10, Some("b:7"))]
        {
            assert_eq!(master(slot).as_deref(), expected, "{slot}");
        }
        assert_eq!(master(16_383).as_deref(), Some("b:7"));
    }

    /// A Cluster with one master, as servers since 7.0 describe it.
    fn described(endpoint: Resp3Frame, details: &[&str]) -> Resp3Frame {
        let details = array(details.iter().map(|&detail| text(detail)).collect());
        let master = array(vec![endpoint, number(7), text("id"), details]);
        array(vec![array(vec![number(0), number(16_383), master])])
    }

    #[test]
    fn member_without_a_host_uses_the_queried_host() {
        let unknown = described(text("?"), &["ip", ""]);
        for slots in
            [text(""), Resp3Frame::Null].map(|host| described(host, &[])).into_iter().chain([unknown])
        {
            assert_eq!(read(&slots, &queried()).unwrap()[0].master.to_string(), "asked:7");
        }
    }

    #[test]
    fn member_without_a_hostname_uses_its_ip_address() {
        let ranges = read(&described(text("?"), &["ip", "10.0.0.7"]), &queried()).unwrap();
        assert_eq!(ranges[0].master.to_string(), "10.0.0.7:7");
        let failure = read(&described(text("?"), &[]), &queried()).unwrap_err();
        assert_eq!(failure.kind, NodeErrorKind::NotReady);
        assert!(failure.to_string().contains("slots 0 to 16383"), "{}", failure.to_string());
    }

    #[test]
    fn the_name_of_a_member_at_an_ip_address_is_known() {
        let ip = "10.0.0.7".parse::<IpAddr>().unwrap();
        let named = [(ip, "redis-7".to_owned())];
        let details = ["ip", "10.0.0.7", "hostname", "redis-7"];
        assert_eq!(names(&described(text("10.0.0.7"), &details[2..]), &queried()), named);
        assert_eq!(names(&described(text("?"), &details), &queried()), named);
        assert_eq!(names(&described(text("redis-7"), &details[..2]), &queried()), []);
        assert_eq!(names(&described(Resp3Frame::Null, &details), &queried()), []);
        assert_eq!(names(&text("x"), &queried()), []);
    }

    #[test]
    fn malformed_slots_are_rejected() {
        for bad in [
            text("x"),
            array(vec![text("x")]),
            array(vec![array(vec![number(0), number(1)])]),
            array(vec![entry(-1, 1, text("a"), 7)]),
            array(vec![entry(0, 16_384, text("a"), 7)]),
            array(vec![entry(2, 1, text("a"), 7)]),
            array(vec![entry(0, 1, text("a"), 0)]),
            array(vec![entry(0, 1, text("a b"), 7)]),
            array(vec![entry(0, 1, number(3), 7)]),
            array(vec![entry(0, 5, text("a"), 7), entry(5, 6, text("b"), 7)]),
        ] {
            assert_eq!(read(&bad, &queried()).unwrap_err().kind, NodeErrorKind::Protocol, "{bad:?}");
        }
        assert_eq!(read(&array(vec![]), &queried()).unwrap_err().kind, NodeErrorKind::NotReady);
    }
}
