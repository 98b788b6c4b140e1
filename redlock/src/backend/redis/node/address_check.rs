//! A diagnostic check that a master's address always leads to the same server.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::backend::common::addresses::{self, Wording};
use crate::backend::common::diagnosis;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::redis::session::server_reads::read_server;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::redis::transport::login;
use crate::node::{Diagnosis, Finding};
use crate::protocol::safety::addresses::StoreIdentity;

const WORDING: Wording = Wording { stores: "Redis servers", remedy: "give each server as a node of its own" };

/// The id of a server process. Servers that report no id all compare as equal.
struct RunId(String);

impl StoreIdentity for RunId {
    fn is_same_store(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

pub(crate) fn of_master(state: &Arc<NodeState>) -> Diagnosis {
    diagnosis::on_io_thread(&state.env, state, |state, _| {
        Box::pin(async move { compare_connections(&state).await })
    })
}

async fn compare_connections(state: &NodeState) -> Vec<Finding> {
    let servers = [state.config.endpoint()];
    addresses::compare_all(&state.dialer, &WORDING, &servers, |server, address| {
        Box::pin(identify(state, server, address))
    })
    .await
}

async fn identify(state: &NodeState, server: &Endpoint, address: SocketAddr) -> Option<RunId> {
    let dialer = &state.dialer;
    let credentials = login::credentials(dialer, &state.config).await.ok()?;
    let (guard, _) =
        ConnectionGuard::connect(dialer, server, vec![address], credentials.as_ref()).await.ok()?;

    let identity = dialer.timed("INFO", read_server(&guard.connection)).await.ok()?;
    Some(RunId(identity.run_id))
}
