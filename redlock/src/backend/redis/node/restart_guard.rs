//! The node's part of the restart guard: it probes the server's ids and marker, and changes the
//! marker.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};

use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::marker::marker_text;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::script_reply::Returned;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::marker::{Marker, MarkerUpdate, probe_call};
use crate::backend::redis::session::state::Session;
use crate::backend::redis::session::{aof, roster, server_reads};
use crate::id::LockName;
use crate::node::{
    Identity, Inspection, Mark, MarkRequest, MemoryStatus, NodeError, NodeErrorKind, NodeFuture,
};
use crate::protocol::safety::marker_change::changed;

/// While the marker is unchanged, probes read the server's ids at most this often. Every script
/// checks the process and the marker anyway.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(10);

impl RedisNode {
    /// Reads the server's identity. With the restart guard this usually takes one round trip.
    pub(crate) async fn probe_session(&self, session: &Arc<Session>) -> Result<Identity, NodeError> {
        // An examination must not use readings that are older than the latest probe.
        session.discard_readings();

        if session.marker == Marker::Unguarded {
            let clock = server_reads::read_clock(&self.state, &session.connection);
            let (_, identity) = join(clock, self.identify_again(session, None)).await;
            return identity;
        }

        let probe =
            self.call_script(session, Script::Probe, probe_call(&session.hashes), Returned::counter_bound);
        let (probed, roster) = join(probe, roster::read(&session.connection)).await;

        let is_recent = self.state.since_identified() < IDENTIFY_INTERVAL;
        let identity = match probed {
            Ok((counter_bound, _)) if is_recent => {
                Identity { ceiling: counter_bound, ..session.server.identity() }
            }
            Ok((counter_bound, _)) => self.identify_again(session, counter_bound).await?,
            // The process or its incarnation has changed.
            Err(error) if error.kind == NodeErrorKind::NotReady => self.identify_again(session, None).await?,
            Err(error) => return Err(error),
        };

        let roster = roster.map_err(|failure| failure.to_error(&self.state.address))?;
        Ok(Identity { roster, ..identity })
    }

    /// Inspects a lock. If the marker has changed, reads the new one and inspects once more.
    pub(crate) async fn inspect_name(self: Arc<Self>, name: LockName) -> Result<Inspection, NodeError> {
        let session = self.session()?;
        match self.retry_on_noscript(&session, || self.inspect_once(name.clone())).await {
            Err(error) if error == self.unmarked() => {}
            reply => return reply,
        }

        // The failed reply has already triggered a new session setup, so just wait for it.
        self.state.connectivity.refresh(&session, || (), |_| true).await;
        self.inspect_once(name).await
    }

    fn inspect_once(self: &Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Arc::clone(self).await_reply(move |node, callback| {
            node.send_untimed(&name, Operation::Inspect, Returned::inspection, callback)
        })
    }

    /// Reads the server's ids, and requests a new session if this one no longer describes the
    /// server.
    fn identify_again<'a>(
        &'a self,
        session: &'a Arc<Session>,
        counter_bound: Option<u64>,
    ) -> BoxFuture<'a, Result<Identity, NodeError>> {
        Box::pin(async move {
            let server = server_reads::read_server(&session.connection).await;
            let server = server.map_err(|failure| failure.to_error(&self.state.address))?;

            let mut mode = session.aof;
            if self.state.config.trust_aof && session.marker != Marker::Unguarded {
                let settings = aof::read_settings(&session.connection).await;
                mode = settings.map_err(|failure| failure.to_error(&self.state.address))?.mode(&server);
            }

            // Set up a new session if anything has changed. A proxy may have switched to another
            // process, the data may have been replaced, or an operator may have changed the
            // persistence settings.
            if server.is_same(&session.server) && mode == session.aof {
                self.state.record_identified();
            } else {
                session.connection.control.send(ControlRequest::SetUp);
            }

            Ok(Identity { ceiling: counter_bound, ..server.identity() })
        })
    }

    /// Changes the marker, unless someone else has changed it since this session was set up. Then
    /// sets up a new session.
    pub(crate) async fn change_marker(&self, request: &MarkRequest) -> Result<MemoryStatus, NodeError> {
        let session = self.session()?;
        let (stored, text) = match &session.marker {
            Marker::Unguarded => return Ok(MemoryStatus::Unguarded),
            Marker::Unmarked { stored, .. } => (stored, None),
            Marker::Marked { stored, text } => (stored, Some(text)),
        };

        // A new marker starts the quarantine that the locks of a former master rely on.
        if text.is_none()
            && matches!(request.mark, Mark::Quarantine { .. })
            && let Some(failover) = &self.failover
        {
            failover.allow_marker().map_err(|failure| failure.to_error(&self.state.address))?;
        }

        // Do not count the server's uptime towards the quarantine, because a flush loses data
        // without a restart.
        let is_counted_from_marker = self.state.protections.quarantine_from_marker();
        let past = if is_counted_from_marker { Duration::ZERO } else { session.server.uptime };
        let Some(new) = changed(request, text.map(marker_text::Text::stored), past) else {
            return Ok(session.marker.status());
        };

        let update = MarkerUpdate {
            expected: stored.clone(),
            head: marker_text::head(new.incarnation, new.config),
            times: new.times,
            floor: new.floor,
            tail: marker_text::tail(session.aof.is_synced(), &session.server.run_id, &session.server.history),
            not_before: new.not_before,
        };
        let call = update.call(session.hashes.of(Script::Mark));
        self.call_script(&session, Script::Mark, call, Returned::marked).await?;

        // The marker is embedded in the scripts, so set up a new session, and return the marker
        // that it reads.
        let set_up = || session.connection.control.send(ControlRequest::SetUp);
        self.state.connectivity.refresh(&session, set_up, |now| now.marker != session.marker).await;
        Ok(self.session()?.marker.status())
    }
}
