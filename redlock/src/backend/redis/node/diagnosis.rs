//! The check that an operator can ask for: whether all connections to a master's address reach the
//! same server, even behind a load balancer.

use std::net::SocketAddr;
use std::sync::Arc;

use super::address_check::{RunId, WORDING, read_master};
use crate::backend::connection::addresses;
use crate::backend::examine::diagnosis;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::login;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Diagnosis, Finding};

pub(super) fn of_master(state: &Arc<NodeState>) -> Diagnosis {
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
    let credentials = login::credentials(&state.dialer, &state.config).await.ok()?;
    let master = read_master(state, server, address, credentials.as_ref()).await?;
    Some(RunId(master.run_id))
}
