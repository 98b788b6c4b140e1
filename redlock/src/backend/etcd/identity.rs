//! Reads the evidence of the cluster to which a connection leads.
//!
//! Different cluster ids prove different clusters. Equal ones prove little, because etcd derives its ids from the
//! first configuration. Servers with the defaults of one package share them. So do a cluster that has grown from
//! one member, and that member after a reinstall. A [`LeaseTest`] tells such clusters apart.

use std::sync::atomic::{AtomicI64, Ordering};

use etcd_client::{
    AlarmResponse, Client, Error, GetResponse, LeaseGrantOptions, LeaseGrantResponse, LeaseRevokeResponse,
    LeaseTimeToLiveResponse, MemberListResponse, ResponseHeader, StatusResponse, TxnResponse,
};

use super::keys::TOP;
use super::leases::{NO_LOCK_BIT, random_id};
use crate::backend::common::addresses::Wording;
use crate::env::Env;
use crate::protocol::safety::addresses::StoreIdentity;

pub(super) const WORDING: Wording = Wording {
    stores: "etcd clusters",
    remedy: "list only the members of one cluster, as `etcdctl member list` shows them",
};

/// The shortest TTL in a [`LeaseTest`], in seconds. It exceeds any minimum to which etcd raises a TTL.
const MIN_TEST_TTL: i64 = 80;

/// Identifies a cluster among those that one client compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) id: u64,
    /// Numbers the clusters that have the same id.
    pub(super) twin: i64,
}

impl StoreIdentity for Cluster {
    fn is_same_store(&self, other: &Self) -> bool {
        self == other
    }
}

/// A member's statement about itself and its cluster.
#[derive(Debug, Clone)]
pub(super) struct Membership {
    pub(super) cluster_id: u64,
    member_id: u64,
    /// The sorted ids of all members. Empty if they are not known.
    member_ids: Vec<u64>,
    client_urls: Vec<String>,
}

impl Membership {
    pub(super) async fn read(client: Client) -> Result<Self, Error> {
        let list = unless_denied(client.cluster_client().member_list().await)?;
        if let Some(list) = &list
            && let Some(header) = list.origin()
        {
            return Ok(Self::new(header, list.members()));
        }

        // The list is denied, or comes from `etcd grpc-proxy` itself. A linearizable read comes from a member.
        let reply = client.kv_client().get(TOP, None).await?;
        let header = reply.header().ok_or_else(|| Error::Internal("it has no header".to_owned()))?;
        Ok(Self::new(header, &[]))
    }

    fn new(header: &ResponseHeader, members: &[etcd_client::Member]) -> Self {
        let mut member_ids: Vec<_> = members.iter().map(etcd_client::Member::id).collect();
        member_ids.sort_unstable();

        let client_urls = members.iter().flat_map(etcd_client::Member::client_urls).cloned().collect();
        Self { cluster_id: header.cluster_id(), member_id: header.member_id(), member_ids, client_urls }
    }

    /// Whether a member advertises this `host:port`.
    pub(super) fn lists(&self, address: &str) -> bool {
        self.client_urls.iter().any(|url| url.split_once("://").is_some_and(|(_, listed)| listed == address))
    }

    pub(super) fn has_same_members(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.member_ids == other.member_ids
    }

    /// Whether these are two members that name each other.
    pub(super) fn confirms(&self, other: &Self) -> bool {
        self.member_id != other.member_id
            && self.member_ids.contains(&other.member_id)
            && other.member_ids.contains(&self.member_id)
    }

    /// Whether these are two members, although one claims to be alone. A cluster may have grown since its founder said so.
    pub(super) fn contradicts(&self, earlier: &Self) -> bool {
        if self.member_id == earlier.member_id || self.member_ids.contains(&earlier.member_id) {
            return false;
        }

        self.member_ids.len() == 1 || earlier.member_ids.len() == 1
    }
}

/// Shows which connections lead to one cluster. Each requests the same lease id with a TTL of its own. A cluster
/// grants only the first, so the granted TTL identifies it. The lease gets no key, and expires.
pub(super) struct LeaseTest {
    id: i64,
    next_ttl: AtomicI64,
}

impl LeaseTest {
    pub(super) fn new(env: &dyn Env) -> Result<Self, Error> {
        Ok(Self { id: random_id(env)? | NO_LOCK_BIT, next_ttl: AtomicI64::new(MIN_TEST_TTL) })
    }

    /// Returns a number that is equal exactly for the clients of one cluster.
    pub(super) async fn run(&self, client: Client) -> Result<i64, Error> {
        let ttl = self.next_ttl.fetch_add(1, Ordering::Relaxed);
        let options = LeaseGrantOptions::new().with_id(self.id);
        let exists = match client.lease_client().grant(ttl, Some(options)).await {
            Err(Error::GRpcStatus(status)) if status.message().contains("lease already exists") => status,
            granted => return granted.map(|lease| lease.ttl()),
        };

        // A leader that lags does not know the lease yet.
        let lease = client.lease_client().time_to_live(self.id, None).await?;
        if lease.granted_ttl() < MIN_TEST_TTL {
            return Err(Error::GRpcStatus(exists));
        }
        Ok(lease.granted_ttl())
    }
}

/// Turns the refusal of a request that locks do not need into `None`.
pub(super) fn unless_denied<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(Error::GRpcStatus(status)) if status.message().contains("permission denied") => Ok(None),
        reply => reply.map(Some),
    }
}

/// A reply that can name its cluster.
pub(super) trait Origin {
    /// The header, unless a proxy has made up the reply.
    fn origin(&self) -> Option<&ResponseHeader>;
}

impl<T: Origin> Origin for Option<T> {
    fn origin(&self) -> Option<&ResponseHeader> {
        self.as_ref()?.origin()
    }
}

macro_rules! impl_origin {
    ($($reply:ty),*) => {$(
        impl Origin for $reply {
            fn origin(&self) -> Option<&ResponseHeader> {
                self.header().filter(|header| header.cluster_id() != 0)
            }
        }
    )*};
}

impl_origin!(AlarmResponse, GetResponse, MemberListResponse, StatusResponse, TxnResponse);
impl_origin!(LeaseGrantResponse, LeaseRevokeResponse, LeaseTimeToLiveResponse);

#[cfg(test)]
mod tests {

    use super::*;

    fn member(member_id: u64, member_ids: &[u64]) -> Membership {
        let client_urls = vec!["http://etcd:2379".to_owned()];
        Membership { cluster_id: 1, member_id, member_ids: member_ids.to_vec(), client_urls }
    }

    #[test]
    fn only_two_members_that_list_each_other_confirm_one_cluster() {
        let first = member(1, &[1, 2]);
        assert!(first.confirms(&member(2, &[1, 2])));

        for other in [member(1, &[1, 2]), member(2, &[2, 3]), member(2, &[])] {
            assert!(!first.confirms(&other) && !other.confirms(&first), "{other:?}");
        }
    }

    #[test]
    fn single_member_contradicts_every_other_but_a_later_one_that_lists_it() {
        let single = member(1, &[1]);
        let joined = member(2, &[1, 2]);
        let stranger = member(2, &[2, 3]);

        assert!(single.contradicts(&joined) && !joined.contradicts(&single));
        assert!(single.contradicts(&stranger) && stranger.contradicts(&single));
        assert!(!single.contradicts(&single));
    }

    #[test]
    fn other_cluster_id_or_member_is_a_change() {
        let known = member(1, &[1, 2]);

        assert!(known.has_same_members(&member(2, &[1, 2])));
        assert!(!known.has_same_members(&member(1, &[1])));
        assert!(!known.has_same_members(&Membership { cluster_id: 2, ..known.clone() }));
    }

    #[test]
    fn address_is_listed_only_with_its_whole_port() {
        assert!(member(1, &[1]).lists("etcd:2379"));
        assert!(!member(1, &[1]).lists("etcd:237"));
    }
}
