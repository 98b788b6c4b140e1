//! Tells ensembles apart. ZooKeeper has no id for an ensemble, and a copy of its data has all of its znodes.
//!
//! The proof is a new session marker, which only its own ensemble shows. A reader creates none, so it compares what
//! the servers have stored.

use futures::future::join3;
use zookeeper_client::{Client, Error};

use super::paths::Tree;
use super::session::found;
use crate::backend::common::addresses::Wording;
use crate::backend::common::endpoint::Endpoint;
use crate::protocol::safety::addresses::StoreIdentity;
use crate::protocol::safety::addresses::history::StoredId;

pub(super) const WORDING: Wording = Wording {
    stores: "ZooKeeper ensembles or standalone servers",
    remedy: "list only the members of one ensemble, or make each independent server a node with its own URL: \
             zookeeper://A,zookeeper://B,zookeeper://C",
};

/// A server numbers its sessions from its start time, which it shifts by 16 bits.
const MAX_SESSION_DISTANCE: u64 = 1 << 15;

/// The facts that one connection shows about its ensemble.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EnsembleIdentity {
    /// The random id below the prefix. `None`: no client has used the prefix there.
    pub(super) id: Option<String>,
    pub(super) layout: Layout,
    /// The numbers of the visible markers among those of one survey, with the connection's own. Empty for a reader.
    pub(super) markers: Vec<usize>,
}

/// The servers of an ensemble, by `/zookeeper/config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Layout {
    /// The server does not show its configuration.
    Unknown,
    /// One server, which has granted this session.
    Standalone { session: i64 },
    /// The addresses at which the members reach each other.
    Members(Vec<Endpoint>),
}

impl EnsembleIdentity {
    /// Takes one round trip, and writes nothing.
    pub(super) async fn read(client: &Client, tree: &Tree) -> Result<Self, Error> {
        // A follower must catch up with its leader first.
        let path = tree.identity();
        let (synced, id, config) =
            join3(client.sync(&path), client.get_data(&path), client.get_config()).await;
        let id = found(synced.and(id))?.map(|(data, _)| String::from_utf8_lossy(&data).into_owned());

        let layout = match config {
            Ok((text, _)) => Layout::parse(&String::from_utf8_lossy(&text), client.session_id().0),
            Err(_) => Layout::Unknown,
        };
        Ok(Self { id, layout, markers: Vec::new() })
    }
}

impl StoreIdentity for EnsembleIdentity {
    fn is_same_store(&self, other: &Self) -> bool {
        if !self.markers.is_empty() && !other.markers.is_empty() {
            return self.markers.iter().any(|marker| other.markers.contains(marker));
        }

        // The first client of the prefix may have come between the two reads, so a missing id proves nothing.
        let (Some(id), Some(other_id)) = (&self.id, &other.id) else {
            return self.layout.may_match(&other.layout);
        };

        // Members may spell their lists differently. But a standalone server with another one's id is a copy.
        if self.layout.is_standalone() && other.layout.is_standalone() {
            return id == other_id && self.layout.may_match(&other.layout);
        }
        id == other_id
    }
}

impl StoredId for EnsembleIdentity {
    fn stored_id(&self) -> Option<&String> {
        self.id.as_ref()
    }
}

impl Layout {
    fn parse(config: &str, session: i64) -> Self {
        if config.is_empty() {
            return Self::Standalone { session };
        }

        let members: Vec<_> = config.lines().filter_map(parse_member).collect();
        if members.is_empty() { Self::Unknown } else { Self::Members(members) }
    }

    pub(super) fn is_standalone(&self) -> bool {
        matches!(self, Self::Standalone { .. })
    }

    /// Whether the ensemble has a member for each of the `configured` addresses on this host.
    pub(super) fn accounts_for(&self, host: &str, configured: &[Endpoint]) -> bool {
        let Self::Members(members) = self else { return false };

        let count =
            |list: &[Endpoint]| list.iter().filter(|other| other.host.eq_ignore_ascii_case(host)).count();
        count(members) >= count(configured)
    }

    fn may_match(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, _) | (_, Self::Unknown) => true,
            (Self::Standalone { session }, Self::Standalone { session: other }) => {
                session.abs_diff(*other) < MAX_SESSION_DISTANCE
            }
            // The lists differ during a rolling change.
            (Self::Members(members), Self::Members(others)) => {
                members.iter().any(|member| others.contains(member))
            }
            (Self::Standalone { .. }, Self::Members(_)) | (Self::Members(_), Self::Standalone { .. }) => {
                false
            }
        }
    }
}

/// Parses a line such as `server.1=zk1:2888:3888:participant;0.0.0.0:2181`.
fn parse_member(line: &str) -> Option<Endpoint> {
    let (_, address) = line.strip_prefix("server.")?.split_once('=')?;
    let (host, ports) = match address.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once("]:")?,
        None => address.split_once(':')?,
    };

    let port = ports.split(':').next()?.parse().ok()?;
    Some(Endpoint { host: host.to_owned(), port })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is the host of a member.
    fn read(id: Option<&str>, hosts: &str, session: i64) -> EnsembleIdentity {
        let lines: Vec<_> =
            hosts.chars().map(|host| format!("server.1={host}:2888:3888:participant")).collect();
        let layout = Layout::parse(&lines.join("\n"), session);
        EnsembleIdentity { id: id.map(str::to_owned), layout, markers: Vec::new() }
    }

    #[test]
    fn markers_outweigh_stored_facts() {
        let marked = |hosts, markers| EnsembleIdentity { markers, ..read(Some("x"), hosts, 1) };

        assert!(!marked("abc", vec![0]).is_same_store(&marked("abc", vec![1])));
        assert!(marked("abc", vec![0]).is_same_store(&marked("def", vec![0, 1])));
    }

    #[test]
    fn reader_compares_ids_before_members() {
        assert!(read(Some("x"), "abc", 1).is_same_store(&read(Some("x"), "def", 1)));
        assert!(!read(Some("x"), "abc", 1).is_same_store(&read(Some("y"), "abc", 1)));

        assert!(read(None, "abc", 1).is_same_store(&read(Some("x"), "bcd", 1)));
        assert!(!read(None, "abc", 1).is_same_store(&read(None, "def", 1)));
        assert!(!read(None, "abc", 1).is_same_store(&read(None, "", 1)));
    }

    #[test]
    fn reader_tells_standalone_servers_apart_by_their_sessions() {
        for id in [None, Some("x")] {
            assert!(read(id, "", 0x1_fffe).is_same_store(&read(id, "", 0x2_0005)));
            assert!(!read(id, "", 0x1_0005).is_same_store(&read(id, "", 0x2_0001)));
        }
    }

    #[test]
    fn each_member_accounts_for_one_address_of_its_host() {
        let config = "server.1=A:2888:3888:participant;0.0.0.0:2181\nserver.2=[::1]:2888:3888\nversion=0";
        let layout = Layout::parse(config, 1);
        let list = |addresses: [&str; 2]| Endpoint::parse_list(addresses, 2181).unwrap();

        assert!(layout.accounts_for("a", &list(["a", "[::1]"])));
        assert!(layout.accounts_for("::1", &list(["a", "[::1]"])));
        assert!(!layout.accounts_for("a", &list(["a:1", "a:2"])));
        assert!(!layout.accounts_for("b", &list(["a", "b"])));
        assert_eq!(Layout::parse("server.1=", 1), Layout::Unknown);
    }
}
