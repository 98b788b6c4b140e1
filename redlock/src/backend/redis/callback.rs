//! Passes the outcome of an operation to its caller.

use std::sync::Arc;

use super::RedisNode;
use super::connection::Outcome;
use super::decode::{Decoded, Decoder};
use super::link::Session;
use super::reply::{Returned, ScriptReply};
use super::scripts::Script;
use crate::id::Instant;
use crate::node::{Grant, Released, Reply, ReplyTo};

/// Runs once, on any thread, and under no lock. Votes and releases are variants, which saves an allocation.
pub(super) enum Callback {
    /// A grant without a counter has stored the `proposed` one.
    Vote {
        origin: Origin,
        proposed: Option<u64>,
        reply_to: ReplyTo<Reply>,
    },
    /// Requests that timed out may run until `unsettled`.
    Release {
        origin: Origin,
        unsettled: Option<Instant>,
        reply_to: ReplyTo<Released>,
    },
    Other(Box<dyn FnOnce(Outcome<ScriptReply>) + Send>),
}

/// The node, the session and the script of an operation.
pub(super) struct Origin {
    pub(super) node: Arc<RedisNode>,
    pub(super) session: Arc<Session>,
    pub(super) script: Script,
}

impl Origin {
    pub(super) fn decode<T>(&self, outcome: Outcome<ScriptReply>, decoder: Decoder<T>) -> Decoded<T> {
        self.node.decode_reply(&self.session, self.script, outcome, decoder)
    }
}

impl Callback {
    pub(super) fn other(callback: impl FnOnce(Outcome<ScriptReply>) + Send + 'static) -> Self {
        Self::Other(Box::new(callback))
    }

    pub(super) fn call(self, outcome: Outcome<ScriptReply>) {
        match self {
            Self::Vote { origin, proposed, reply_to } => {
                let decoder = if proposed.is_some() { Returned::fenced_vote } else { Returned::vote };
                reply_to(origin.decode(outcome, decoder).map(|(reply, _)| match reply {
                    Reply::Granted(grant) => {
                        let process = origin.session.process;
                        let grant = Grant { counter: grant.counter.or(proposed), process, ..grant };
                        Reply::Granted(origin.session.marker.sign(grant, origin.session.incarnation()))
                    }
                    refused @ Reply::Refused(_) => refused,
                }));
            }
            Self::Release { origin, unsettled, reply_to } => {
                reply_to(origin.decode(outcome, Returned::was_held).map(|(was_held, clock)| {
                    // Without any stated deadline, no request was sent that could still run.
                    let settled_after = unsettled.and_then(|until| origin.node.times().settled_after(until));
                    let settled = settled_after.is_none_or(|settled| clock > Some(settled));
                    Released { was_held, settled, has_left: origin.script == Script::ReleaseAndLeave }
                }));
            }
            Self::Other(callback) => callback(outcome),
        }
    }
}
