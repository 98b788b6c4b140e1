//! Turns the outcome of a script call into a node's reply or error, and decides whether a failed
//! call may have had an effect.

use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::reasons::reason;
use crate::backend::redis::codec::script_reply::{ProtocolError, Returned, ScriptReply};
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Outcome;
use crate::node::{Effect, NodeError};

/// Reads the reply of one kind of script.
pub(crate) type Decoder<T> = fn(Returned) -> Result<T, ProtocolError>;

/// A decoded reply, with the server's clock in microseconds if the script has read it.
pub(crate) type Decoded<T> = Result<(T, Option<u64>), NodeError>;

impl RedisNode {
    // Inlining turns the decoder into a direct call, and saves copies of the reply.
    #[inline(always)]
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
        match decoder(returned) {
            Ok(result) => Ok((result, clock)),
            Err(why) => {
                Err(self.error_of(session, script, Outcome::Replied(ScriptReply::ProtocolError(why))))
            }
        }
    }

    /// Converts a failed outcome into a `NodeError`. Closes the connection after a malformed reply.
    #[cold]
    fn error_of(&self, session: &Session, script: Script, failed: Outcome<ScriptReply>) -> NodeError {
        if let Outcome::Replied(ScriptReply::ProtocolError(_)) = failed {
            session.connection.control.send(ControlRequest::Close);
        }
        NodeError { effect: effect_of(&failed), ..self.describe(session, script, &failed) }
    }
}

/// A failure has no effect only if its request was never sent, or the reply proves that.
fn effect_of(failed: &Outcome<ScriptReply>) -> Effect {
    match failed {
        Outcome::NotSent(_) => Effect::None,
        // A script that ran only fails if it has found the wrong marker.
        Outcome::Replied(ScriptReply::Returned(_)) => Effect::None,
        Outcome::Replied(ScriptReply::Refused(text)) if reason(text).is_some() => Effect::None,
        Outcome::Replied(ScriptReply::Refused(_) | ScriptReply::ProtocolError(_)) => Effect::Unknown,
        Outcome::Lost(_) | Outcome::GivenUp(_) => Effect::Unknown,
    }
}
