//! Checks that all addresses of a host name lead to the same master, when a node first connects.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{FutureExt as _, try_join};
use tokio::sync::oneshot;

use crate::backend::access::credentials::Credentials;
use crate::backend::connection::addresses::Wording;
use crate::backend::connection::dial::shared_name;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::session::server_reads::read_server;
use crate::backend::redis::session::state::{NodeState, Session};
use crate::backend::redis::transport::connection::{Connection, Peer};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::settings::endpoint::Endpoint;
use crate::protocol::safety::shared_name::StoreIdentity;

pub(super) const WORDING: Wording =
    Wording { stores: "Redis servers", remedy: "give each server as a node of its own" };

/// The id of a server process. Servers that report no id all compare as equal.
pub(super) struct RunId(pub(super) String);

impl StoreIdentity for RunId {
    fn is_same_store(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

/// Runs the `handshake` of a new connection. Until the node has had a connection, also fails if
/// another master replies at another address of its host name.
pub(crate) async fn require_one_master(
    state: &NodeState,
    connection: &Arc<Connection>,
    credentials: Option<&Credentials>,
    handshake: impl Future<Output = Result<Session, Fault>>,
) -> Result<Session, Fault> {
    let Some(peer) = unchecked_peer(state, connection) else { return handshake.await };
    let server = &state.config.endpoint();

    // The other addresses are asked during the handshake, which shortens the wait for them.
    let (on_set_up, set_up) = oneshot::channel();
    let handshake = handshake.inspect(|_| on_set_up.send(()).unwrap_or_default());
    let others = state.dialer.identify_others(server, peer, set_up, |address| {
        Box::pin(async move {
            let master = read_master(state, server, address, credentials).await?;
            Some((address, comparable_id(&master)?))
        })
    });
    let (session, others) = try_join(handshake, others.map(Ok)).await?;

    if let Some(own) = comparable_id(&session.server)
        && let Some(other) = others.rival(&own)
    {
        // One server that has restarted or failed over between the two replies looks the same. But
        // then this connection no longer leads to a master.
        state.dialer.timed("INFO", read_server(connection)).await?;
        return Err(shared_name(WORDING.stores, server, [peer, other]));
    }

    state.is_name_checked.store(true, Ordering::Relaxed);
    Ok(session)
}

/// The address of this connection, if the other addresses of its host name have yet to be checked.
fn unchecked_peer(state: &NodeState, connection: &Connection) -> Option<SocketAddr> {
    if state.is_name_checked.load(Ordering::Relaxed) {
        return None;
    }

    match connection.peer {
        Peer::Tcp(peer) => Some(peer),
        #[cfg(unix)]
        Peer::Unix(_) => None,
    }
}

/// The id of an independent master. A member of a Cluster is not one, and a service that lacks an
/// id may have several proxies in front of one database.
fn comparable_id(master: &Server) -> Option<RunId> {
    if master.is_member || master.missing_id().is_some() {
        return None;
    }

    Some(RunId(master.run_id.clone()))
}

/// Reads a server's identity over a new connection. Returns `None` unless it is a master that
/// accepts this login.
pub(super) async fn read_master(
    state: &NodeState,
    server: &Endpoint,
    address: SocketAddr,
    credentials: Option<&Credentials>,
) -> Option<Server> {
    let dialer = &state.dialer;
    let (guard, _) = ConnectionGuard::dial(dialer, server, vec![address], credentials).await.ok()?;

    let read = dialer.timed("INFO", read_server(&guard.connection));
    let ((), master) = try_join(guard.log_in(dialer, credentials), read).await.ok()?;
    Some(master)
}
