//! Reports why `trustAof` does not trust a restarted server.

use futures::future::join;

use super::aof;
use crate::backend::fault::Fault;
use crate::backend::redis::session::aof::{judge_restart, read_replay, read_settings};
use crate::backend::redis::session::marker::{self, Marker};
use crate::backend::redis::session::state::{NodeState, Session};
use crate::node::Finding;

/// This only works until the quarantine starts, because its new marker replaces the evidence.
pub(super) async fn finding(state: &NodeState, session: &Session) -> Result<Option<Finding>, Fault> {
    let Session { connection, server, marker, .. } = session;
    let Marker::Unmarked { earlier: Some(text), .. } = marker else { return Ok(None) };
    let has_restarted = text.process != server.run_id;
    if !has_restarted {
        return Ok(None);
    }

    let (settings, replay) = join(read_settings(connection), read_replay(connection)).await;
    let verdict = judge_restart(state, server, text, settings?.mode(server), replay?);

    // If another client has replaced the marker in the meantime, it may also have removed the
    // evidence, so report nothing.
    let current = marker::read(connection, server).await?;
    if current != *marker {
        return Ok(None);
    }
    Ok(aof::distrust(verdict))
}
