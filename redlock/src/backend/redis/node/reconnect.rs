//! Keeps a node connected: one task per node that starts a new connection whenever one has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{OptionFuture, join};

use super::connect::use_master;
use crate::backend::connection::reconnect::{confirm_unmatched, keep_connected};
use crate::backend::fault::Fault;
use crate::backend::redis::session::failover::Failover;
use crate::backend::redis::session::state::NodeState;
use crate::compact::boxed;
use crate::node::{Cause, NodeErrorKind};

/// Runs until the node is dropped.
pub(super) async fn run(state: Arc<NodeState>, failover: Option<Arc<dyn Failover>>) {
    let failover = failover.as_deref();
    let attempt = || boxed(attempt(&state, failover));
    let connection = || async { state.dialer.on_failure(confirm_unmatched(attempt).await) };

    let connected = keep_connected(&state.dialer, &state.telemetry, &state.connectivity, connection);
    join(connected, OptionFuture::from(failover.map(Failover::run))).await;
}

/// Runs a connection. If it is the node's first and the server closes it during setup, tries once
/// more immediately.
///
/// If the login is wrong or missing, Redis may close the connection without any reply once the
/// errors for the handshake exceed 1 KB. The second handshake is shorter, so it gets the server's
/// reason.
async fn attempt(state: &Arc<NodeState>, failover: Option<&dyn Failover>) -> Fault {
    let has_failed = || state.has_failed.load(Ordering::Relaxed);
    let is_first = state.is_new.load(Ordering::Relaxed) && !has_failed();

    let failure = boxed(use_master(state, failover)).await;
    let is_closed_early = failure.kind == NodeErrorKind::Unreachable && failure.cause == Cause::SchemeInDoubt;
    if is_first && has_failed() && is_closed_early {
        return boxed(use_master(state, failover)).await;
    }
    failure
}
