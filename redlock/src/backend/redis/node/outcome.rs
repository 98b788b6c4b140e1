//! Turns the outcome of a script call into a node's reply or error.

use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::failure::{has_reason, refused_by_server};
use crate::backend::redis::codec::reply::{ProtocolError, Returned, ScriptReply};
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::config::acl;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Outcome;
use crate::env::lock;
use crate::node::{Cause, NodeError, NodeErrorKind};

/// Reads the reply of one kind of script.
pub(crate) type Decoder<T> = fn(Returned) -> Result<T, ProtocolError>;

/// A decoded reply, with the server's clock in microseconds if the script has read it.
pub(crate) type Decoded<T> = Result<(T, Option<u64>), NodeError>;

/// The message for a server that refuses to load the scripts. This happens if it has been out of
/// memory ever since it started, lost its scripts, or got a new marker.
const UNKNOWN_SCRIPTS: &str =
    "the server lacks the current lock scripts and refuses to load them, so its locks can only expire";

/// Returns the cause to report for a request whose connection ended before the reply. Only "cannot
/// serve" is passed on, because other causes, such as a missing script, would wrongly suggest that
/// the request did not run.
fn cause_of_loss(session: &Session) -> Cause {
    match session.connection.end().map(|failure| failure.cause) {
        Some(Cause::CannotServe | Cause::ConnectionLimit) => Cause::CannotServe,
        _ => Cause::Other,
    }
}

impl RedisNode {
    #[inline]
    pub(crate) fn decode_reply<T>(
        &self,
        session: &Session,
        script: Script,
        outcome: Outcome<ScriptReply>,
        decoder: Decoder<T>,
    ) -> Decoded<T> {
        let returned = match outcome {
            Outcome::Replied(ScriptReply::Returned(returned)) if !returned.is_unmarked() => returned,
            failed => return Err(self.error_of(session, script, failed)),
        };
        let clock = returned.clock;
        let result = decoder(returned).map_err(|why| self.protocol_error(session, script, &why))?;
        Ok((result, clock))
    }

    /// Converts a failed outcome into a `NodeError`. If the request may have run, the error's
    /// effect is unknown.
    #[cold]
    fn error_of(&self, session: &Session, script: Script, outcome: Outcome<ScriptReply>) -> NodeError {
        match outcome {
            // A script that ran only ends up here if it found the wrong marker.
            Outcome::Replied(ScriptReply::Returned(_)) => self.unmarked(),
            Outcome::Replied(ScriptReply::Refused(text)) => self.refused(session, script, &text),
            Outcome::Replied(ScriptReply::ProtocolError(why)) => self.protocol_error(session, script, &why),
            Outcome::NotSent(why) if why.kind == NodeErrorKind::Overloaded => {
                why.to_error(&self.state.address)
            }
            Outcome::NotSent(why) => self.not_connected(&why.to_string()).with_cause(why.cause),
            Outcome::Lost(why) => self.disconnected(&why).with_cause(cause_of_loss(session)),
            Outcome::GivenUp(waited) => {
                let detail = format!("no reply within {waited:.1?}");
                NodeError::maybe_applied(&self.state.address, NodeErrorKind::Timeout, detail)
            }
        }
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

    /// Closes the connection after a malformed reply, and returns the error for that reply.
    fn protocol_error(&self, session: &Session, script: Script, why: &ProtocolError) -> NodeError {
        session.connection.control.send(ControlRequest::Close);
        let detail =
            format!("the reply to {} is malformed: {}; is this Redis or Valkey?", script.name(), why.0);
        NodeError::maybe_applied(&self.state.address, NodeErrorKind::Protocol, detail)
    }
}
