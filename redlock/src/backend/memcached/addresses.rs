//! Reports an address that leads to several servers.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::{BoxFuture, ready};

use super::clock::Process;
use super::connection::Connection;
use super::link::{ServerId, identify, read_identity};
use super::shard::Shard;
use crate::backend::connection::addresses::{Wording, compare_all};
use crate::backend::connection::dial::shared_name;
use crate::backend::fault::Fault;
use crate::compact::join_all;
use crate::node::{Finding, NodeErrorKind};
use crate::protocol::safety::shared_name::StoreIdentity;

const WORDING: Wording =
    Wording { stores: "memcached servers", remedy: "use each server's own address, not a load balancer" };

impl StoreIdentity for ServerId {
    fn is_same_store(&self, other: &Self) -> bool {
        self == other
    }
}

/// The failure for an address whose connections have reached two different processes.
pub(super) fn conflict(one: Process, other: Process) -> Fault {
    let first = format!("one connection (pid {})", one.pid.min(other.pid));
    let second = format!("another (pid {})", one.pid.max(other.pid));
    WORDING.conflict(&first, &second)
}

/// Fails if a server other than `own` replies at another address of the host name. `connection`
/// leads to `own`, at `peer`.
pub(super) async fn require_one_behind_name(
    shard: &Shard,
    connection: &Connection,
    peer: SocketAddr,
    own: ServerId,
) -> Result<(), Fault> {
    let own = &own;
    let others = shard.dialer.identify_others(&shard.server, peer, ready(()), |address| {
        Box::pin(async move { Some((address, try_identify(shard, address).await?.comparable_with(own))) })
    });
    let Some(other) = others.await.rival(own) else { return Ok(()) };

    // One server that was restarted or flushed between the two replies looks the same.
    let current = read_identity(shard, connection).await?;
    if !current.is_some_and(|current| current.comparable_with(own) == *own) {
        let detail = "the server was flushed while the connection was being set up";
        return Err(Fault::not_applied(NodeErrorKind::NotReady, detail));
    }

    Err(shared_name(WORDING.stores, &shard.server, [peer, other]))
}

/// The operator's check that each address leads to a single server. Addresses are not compared with
/// each other, because shards are meant to be different servers.
pub(super) async fn check_all(shards: &[Arc<Shard>]) -> Vec<Finding> {
    let checks: Vec<_> = shards.iter().map(|shard| check(shard)).collect();
    join_all(checks).await.into_iter().flatten().collect()
}

async fn check(shard: &Shard) -> Vec<Finding> {
    let addresses = std::slice::from_ref(&shard.server);
    compare_all(&shard.dialer, &WORDING, addresses, |_, target| try_identify(shard, target)).await
}

fn try_identify(shard: &Shard, target: SocketAddr) -> BoxFuture<'_, Option<ServerId>> {
    Box::pin(async move { identify(shard, vec![target]).await.ok().flatten() })
}
