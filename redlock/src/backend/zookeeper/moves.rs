//! Detects when a member's host name starts to resolve to another ensemble.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{FutureExt as _, select_all};

use super::connect::{ConnectError, connect, credentials};
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::connection::task::within;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;

/// Completes when a member's host name resolves to new addresses that do not lead to the session's
/// ensemble. `resolved` is the list of addresses from when the session was opened.
pub(super) async fn until_moved(
    shared: &ZooKeeperState,
    session: &Session,
    resolved: &[SocketAddr],
) -> Fault {
    let mut moves = Vec::new();
    for (index, member) in shared.config.server.endpoints.iter().enumerate() {
        if index == session.member {
            moves.push(until_own_moved(shared, session, member, resolved.to_vec()).boxed());
        } else {
            moves.push(until_other_moved(shared, session, member).boxed());
        }
    }
    select_all(moves).await.0
}

async fn until_own_moved(
    shared: &ZooKeeperState,
    session: &Session,
    member: &Endpoint,
    known: Vec<SocketAddr>,
) -> Fault {
    let is_same = |addresses| async move {
        let shown = shows_marker(shared, session, member, addresses).await;
        Ok(matches!(shown, Ok(true)))
    };
    shared.dialer.until_moved(member, known, is_same).await
}

/// Watches a member that the session is not connected to. Only a reply from another ensemble counts
/// as a move, because a member that restarts at a new address needs time before it serves.
async fn until_other_moved(shared: &ZooKeeperState, session: &Session, member: &Endpoint) -> Fault {
    let known = shared.dialer.resolve_fresh(member).await.unwrap_or_default();
    let is_same = |addresses| async move {
        let check = shows_marker(shared, session, member, addresses);
        let shown = within(&*shared.env, shared.config.server.access.connect_timeout, check).await;
        Ok(!matches!(shown, Some(Ok(false))))
    };
    shared.dialer.until_moved(member, known, is_same).await
}

/// Whether the session's marker is visible at these addresses, which proves that they lead to the
/// same ensemble. The stored id would not prove that, because a copy of the data has it too.
async fn shows_marker(
    shared: &ZooKeeperState,
    session: &Session,
    member: &Endpoint,
    addresses: Vec<SocketAddr>,
) -> Result<bool, ConnectError> {
    let credentials = credentials(shared).await?;
    let client = connect(shared, member, &addresses, Duration::ZERO, credentials.as_ref()).await?.client;

    client.sync(&session.marker).await.map_err(Fault::from)?;
    let marker = client.check_stat(&session.marker).await.map_err(Fault::from)?;
    Ok(marker.is_some())
}
