//! Tells ensembles apart. ZooKeeper has no ensemble id, and a stored id is not enough, because a
//! copy of the data contains it too.
//!
//! The reliable test is a newly created session marker, which is visible only in its own ensemble.
//! A read-only client does not create markers, so it compares the data that the servers have
//! stored.

use futures::future::join3;
use zookeeper_client::{Client, Error};

use super::paths::Tree;
use super::session::found;
use crate::backend::connection::addresses::Wording;
use crate::backend::settings::endpoint::Endpoint;
use crate::protocol::safety::addresses::history::StoredId;
use crate::protocol::safety::shared_name::StoreIdentity;

pub(super) const WORDING: Wording = Wording {
    stores: "ZooKeeper ensembles or standalone servers",
    remedy: "list only the members of one ensemble, or make each independent server a node with its own URL: \
             zookeeper://A,zookeeper://B,zookeeper://C",
};

/// How close two session ids must be to count as coming from the same server. A server numbers its
/// sessions consecutively, starting at its start time shifted left by 16 bits.
const MAX_SESSION_DISTANCE: u64 = 1 << 15;

/// The identity of an ensemble, as seen through one connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EnsembleIdentity {
    /// The random id stored below the prefix. `None` if no client has used the prefix in this
    /// ensemble.
    pub(super) id: Option<String>,
    pub(super) layout: Layout,
    /// The indexes of the survey's markers that this connection can see, including its own. Empty
    /// for a read-only client.
    pub(super) markers: Vec<usize>,
}

/// The servers of an ensemble, according to `/zookeeper/config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Layout {
    /// The server does not show its configuration.
    Unknown,
    /// A standalone server, with the id of the session that it granted us.
    Standalone { session: i64 },
    /// The addresses at which the members reach each other.
    Members(Vec<Endpoint>),
}

impl EnsembleIdentity {
    /// Reads the identity in one round trip, without writing anything.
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

        // A missing id proves nothing, because the prefix's first client may have created it
        // between the two reads. Compare the layouts instead.
        let (Some(id), Some(other_id)) = (&self.id, &other.id) else {
            return self.layout.may_match(&other.layout);
        };

        // Members of one ensemble may spell their member lists differently, so the id normally
        // decides. But two different standalone servers with the same id are copies, not one store.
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

    /// Whether the ensemble has at least as many members on `host` as there are `configured`
    /// addresses with that host.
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
            // One common member is enough, because the lists differ during a rolling
            // reconfiguration.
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

    /// Builds an identity. Each letter in `hosts` is the host name of one member.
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
        let list = |addresses: [&str; 2]| Endpoint::parse_list(addresses, 2181, "members").unwrap();

        assert!(layout.accounts_for("a", &list(["a", "[::1]"])));
        assert!(layout.accounts_for("::1", &list(["a", "[::1]"])));
        assert!(!layout.accounts_for("a", &list(["a:1", "a:2"])));
        assert!(!layout.accounts_for("b", &list(["a", "b"])));
        assert_eq!(Layout::parse("server.1=", 1), Layout::Unknown);
    }
}
