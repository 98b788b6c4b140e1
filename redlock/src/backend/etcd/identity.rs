//! Identifies the cluster that a connection leads to.
//!
//! Different cluster ids prove that the clusters are different. Equal ids prove little, because
//! etcd derives them from the initial configuration. For example, all servers that use one
//! package's default settings have the same id. A cluster that has grown from a single member also
//! shares its id with a reinstall of that member. Such clusters are called *twins*, and a
//! [`LeaseTest`] tells them apart.

use std::sync::atomic::{AtomicI64, Ordering};

use etcd_client::{
    AlarmResponse, Client, Error, GetResponse, LeaseGrantOptions, LeaseGrantResponse, LeaseRevokeResponse,
    LeaseTimeToLiveResponse, MemberListResponse, ResponseHeader, StatusResponse, TxnResponse,
};

use super::keys::TOP;
use super::leases::{NO_LOCK_BIT, random_id};
use crate::backend::connection::addresses::Wording;
use crate::env::Env;
use crate::protocol::safety::shared_name::StoreIdentity;

pub(super) const WORDING: Wording = Wording {
    stores: "etcd clusters",
    remedy: "list only the members of one cluster, as `etcdctl member list` shows them",
};

/// The shortest TTL in a [`LeaseTest`], in seconds. It is above any minimum TTL of etcd, so etcd
/// grants it unchanged.
const MIN_TEST_TTL: i64 = 80;

/// Identifies a cluster among those that one client compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) id: u64,
    /// Distinguishes clusters that have the same id. The client assigns this number.
    pub(super) twin: i64,
}

impl StoreIdentity for Cluster {
    fn is_same_store(&self, other: &Self) -> bool {
        self == other
    }
}

/// A member's own id, and its view of the cluster.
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

        // We may not read the member list, or `etcd grpc-proxy` has answered in place of a member.
        // Get the ids from a linearizable read, which a real member must answer.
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

    /// Whether the two replies come from different members that list each other.
    pub(super) fn confirms(&self, other: &Self) -> bool {
        self.member_id != other.member_id
            && self.member_ids.contains(&other.member_id)
            && other.member_ids.contains(&self.member_id)
    }

    /// Whether the replies come from different members, although one of them claims to be the only
    /// member. That is not a contradiction if this reply lists the earlier member, because the
    /// cluster may have grown in between.
    pub(super) fn contradicts(&self, earlier: &Self) -> bool {
        if self.member_id == earlier.member_id || self.member_ids.contains(&earlier.member_id) {
            return false;
        }

        self.member_ids.len() == 1 || earlier.member_ids.len() == 1
    }
}

/// A test that shows which connections lead to the same cluster.
///
/// Each connection requests the same lease id, but with a different TTL. A cluster grants only the
/// first request that it gets, so the lease's granted TTL identifies the cluster. No key is
/// attached to the lease, and it is left to expire.
pub(super) struct LeaseTest {
    id: i64,
    next_ttl: AtomicI64,
}

impl LeaseTest {
    pub(super) fn new(env: &dyn Env) -> Result<Self, Error> {
        Ok(Self { id: random_id(env)? | NO_LOCK_BIT, next_ttl: AtomicI64::new(MIN_TEST_TTL) })
    }

    /// Returns the lease's granted TTL. Two clients get the same number if and only if they are
    /// connected to the same cluster.
    pub(super) async fn run(&self, client: Client) -> Result<i64, Error> {
        let ttl = self.next_ttl.fetch_add(1, Ordering::Relaxed);
        let options = LeaseGrantOptions::new().with_id(self.id);
        let exists = match client.lease_client().grant(ttl, Some(options)).await {
            Err(Error::GRpcStatus(status)) if status.message().contains("lease already exists") => status,
            granted => return granted.map(|lease| lease.ttl()),
        };

        // Read the TTL of the existing lease. A lagging leader may not know the lease yet, in which
        // case the test fails.
        let lease = client.lease_client().time_to_live(self.id, None).await?;
        if lease.granted_ttl() < MIN_TEST_TTL {
            return Err(Error::GRpcStatus(exists));
        }
        Ok(lease.granted_ttl())
    }
}

/// Turns a "permission denied" error into `None`, for requests that locking can do without.
pub(super) fn unless_denied<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(Error::GRpcStatus(status)) if status.message().contains("permission denied") => Ok(None),
        reply => reply.map(Some),
    }
}

/// A reply whose header may identify the cluster that it came from.
pub(super) trait Origin {
    /// The header, or `None` if a proxy generated the reply itself.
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
