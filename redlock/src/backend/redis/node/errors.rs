//! Words the errors of a node. The effect of a failed script call is decided in
//! [`outcome`](super::outcome).

use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::failure::{has_reason, refused_by_server};
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::{Connection, Outcome};
use crate::env::lock;
use crate::node::{Cause, Effect, MemoryStatus, NodeError, NodeErrorKind};

/// The message for a server that refuses to load the scripts. This happens if it has been out of
/// memory ever since it started, lost its scripts, or got a new marker.
const UNKNOWN_SCRIPTS: &str =
    "the server lacks the current lock scripts and refuses to load them, so its locks can only expire";

impl RedisNode {
    /// The error for a script call that has failed.
    pub(super) fn describe(
        &self,
        session: &Session,
        script: Script,
        failed: &Outcome<ScriptReply>,
    ) -> NodeError {
        let address = &self.state.address;
        match failed {
            Outcome::Replied(ScriptReply::Returned(_)) => self.unmarked(),
            Outcome::Replied(ScriptReply::Refused(text)) => self.refused(session, script, text),
            Outcome::Replied(ScriptReply::ProtocolError(why)) => {
                let detail = format!(
                    "the reply to {} is malformed: {}; is this Redis or Valkey?",
                    script.name(),
                    why.0
                );
                NodeError::maybe_applied(address, NodeErrorKind::Protocol, detail)
            }
            Outcome::NotSent(why) if why.kind == NodeErrorKind::Overloaded => why.to_error(address),
            Outcome::NotSent(why) => self.not_connected(&why.to_string()).with_cause(why.cause),
            Outcome::Lost(why) => self.disconnected(why).with_cause(cause_of_loss(session)),
            Outcome::GivenUp(waited) => {
                let detail = format!("no reply within {waited:.1?}");
                NodeError::maybe_applied(address, NodeErrorKind::Timeout, detail)
            }
        }
    }

    /// The error for a request that arrives during the first attempt to connect.
    #[cold]
    pub(super) fn still_connecting(&self) -> NodeError {
        self.not_connected(&self.state.dialer.describe_first_attempt()).with_cause(Cause::FirstAttempt)
    }

    /// The error for a request that arrives after a connection has failed.
    #[cold]
    pub(super) fn down(&self, failure: &Fault) -> NodeError {
        // Report a permanent failure, such as a wrong password, as it is.
        if !failure.kind.is_transient() {
            return failure.to_error(&self.state.address);
        }
        self.not_connected(&failure.to_string()).with_cause(failure.cause)
    }

    /// Converts a Redis error reply into a `NodeError`.
    fn refused(&self, session: &Session, script: Script, text: &str) -> NodeError {
        if let Some(why) = session.connection.script_refusal()
            && has_reason(text, "NOSCRIPT")
        {
            return why.about(UNKNOWN_SCRIPTS).to_error(&self.state.address);
        }

        // The connection has now detected the sharding, and will keep each request within one slot.
        // So this error is transient, unless the restart guard is on, whose keys are in other
        // slots.
        if has_reason(text, "CROSSSLOT") && !self.state.config.restart_guard {
            let detail =
                "the server is sharded (CROSSSLOT); from now on, each request uses a single hash slot";
            return Fault::not_applied(NodeErrorKind::NotReady, detail).to_error(&self.state.address);
        }

        refused_by_server(&self.state.address, script.name(), text, || acl::rule(&self.state.config))
    }

    pub(crate) fn not_connected(&self, why: &str) -> NodeError {
        let detail = format!("not connected: {why}");
        NodeError::not_applied(&self.state.address, NodeErrorKind::Unreachable, detail)
    }

    pub(crate) fn disconnected(&self, why: &str) -> NodeError {
        let detail = format!("the connection ended before the reply: {why}");
        NodeError::maybe_applied(&self.state.address, NodeErrorKind::Disconnected, detail)
    }

    /// The error for a request that had no effect because the server's marker is not the expected
    /// one.
    pub(crate) fn unmarked(&self) -> NodeError {
        if let Some(error) = &*lock(&self.marker_refusal) {
            let detail = format!(
                "it is new, restarted or flushed, and its marker cannot be written: {}",
                error.detail
            );
            return NodeError::not_applied(&self.state.address, error.kind, detail).with_cause(error.cause);
        }
        let detail = "the server was restarted, flushed or initialised meanwhile; checking it again";
        Fault::not_applied(NodeErrorKind::NotReady, detail).to_error(&self.state.address)
    }

    /// Remembers a refusal, so that later requests can report why the server has no marker.
    pub(super) fn record_marker_change(&self, changed: &Result<MemoryStatus, NodeError>) {
        let refusal = changed.as_ref().err().filter(|error| is_marker_refusal(error));
        *lock(&self.marker_refusal) = refusal.cloned();
    }
}

/// Whether the server refused to write the marker. `NotReady` does not count, because it means that
/// another client changed the marker first.
fn is_marker_refusal(error: &NodeError) -> bool {
    let is_lasting = error.kind != NodeErrorKind::NotReady || error.cause == Cause::TooFewSentinels;
    error.effect == Effect::None && is_lasting
}

/// Returns the cause to report for a request whose connection ended before the reply. Only "cannot
/// serve" is passed on, because other causes, such as a missing script, would wrongly suggest that
/// the request did not run.
fn cause_of_loss(session: &Session) -> Cause {
    match session.connection.end().map(|failure| failure.cause) {
        Some(Cause::CannotServe | Cause::ConnectionLimit) => Cause::CannotServe,
        _ => Cause::Other,
    }
}

/// Suggests another URL scheme after a failed connect, but only if that would lead to a different
/// port. This is the case if the node uses Redis's default port, and the likely scheme belongs to
/// another kind of store.
pub(super) fn explain_failed_open(failure: Fault, config: &RedisConfig) -> Fault {
    if config.endpoint().port != RedisConfig::DEFAULT_PORT
        || config.server.access.likely_scheme == Some("rediss")
    {
        return failure;
    }
    config.server.access.advise_scheme(failure)
}

pub(super) fn explain_failed_handshake(
    failure: Fault,
    config: &RedisConfig,
    connection: &Connection,
) -> Fault {
    let failure = match connection.end() {
        // The reader's error explains the missing reply more precisely.
        Some(why) if failure.kind == NodeErrorKind::Unreachable => why.clone(),
        _ => failure,
    };

    // If the server never replied, the URL may have the wrong scheme.
    if connection.replies() == 0 {
        return config.server.access.advise_scheme(failure);
    }
    failure
}
