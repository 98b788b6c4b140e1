//! Passes the outcome of an operation to its caller.

use std::sync::Arc;

use super::outcome::{Decoded, Decoder};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::reply::{Returned, ScriptReply};
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Outcome;
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{Grant, LockMode, NodeRequest, ReleaseRequest, Released, Reply, ReplyTo};

/// Builds a vote's request again.
pub(crate) type Repeat = Box<dyn FnOnce(ReplyTo<Reply>) -> NodeRequest + Send>;

/// Runs once, on any thread, and under no lock. Votes and releases are variants, which saves an allocation.
pub(crate) enum Callback {
    /// A grant without a counter has stored the `proposed` one.
    Vote {
        origin: Origin,
        proposed: Option<u64>,
        repeat: Option<Repeat>,
        reply_to: ReplyTo<Reply>,
    },
    /// Keeps only what a repeat needs. A queued operation of more than 128 bytes costs a `memcpy` at each move.
    Release {
        origin: Origin,
        name: LockName,
        owner: OwnerToken,
        unsettled: Option<Instant>,
        reply_to: ReplyTo<Released>,
    },
    Other(Box<dyn FnOnce(Outcome<ScriptReply>) + Send>),
}

/// The node, the session and the script of an operation.
pub(crate) struct Origin {
    pub(crate) node: Arc<RedisNode>,
    pub(crate) session: Arc<Session>,
    pub(crate) script: Script,
    /// The fields of the [`Attempt`](super::request::Attempt), which take half of its size here.
    pub(crate) give_up_at: Instant,
    pub(crate) repeats: u8,
}

impl Origin {
    pub(crate) fn decode<T>(&self, outcome: Outcome<ScriptReply>, decoder: Decoder<T>) -> Decoded<T> {
        self.node.decode_reply(&self.session, self.script, outcome, decoder)
    }
}

impl Callback {
    pub(crate) fn other(callback: impl FnOnce(Outcome<ScriptReply>) + Send + 'static) -> Self {
        Self::Other(Box::new(callback))
    }

    pub(crate) fn call(self, outcome: Outcome<ScriptReply>) {
        match self {
            Self::Vote { origin, proposed, repeat, reply_to } => {
                let decoder = if proposed.is_some() { Returned::fenced_vote } else { Returned::vote };
                match (origin.decode(outcome, decoder), repeat) {
                    (Ok((Reply::Granted(grant), _)), _) => {
                        let process = origin.session.process;
                        let grant = Grant { counter: grant.counter.or(proposed), process, ..grant };
                        reply_to(Ok(Reply::Granted(
                            origin.session.marker.sign(grant, origin.session.incarnation()),
                        )));
                    }
                    (Err(error), Some(repeat)) => origin.repeat_or_fail(error, reply_to, repeat),
                    (decoded, _) => reply_to(decoded.map(|(refused, _)| refused)),
                }
            }
            Self::Release { origin, name, owner, unsettled, reply_to } => {
                match origin.decode(outcome, Returned::was_held) {
                    Ok((was_held, clock)) => {
                        // Without any stated deadline, no request was sent that could still run.
                        let settled_after =
                            unsettled.and_then(|until| origin.node.node_clock().settled_after(until));
                        let settled = settled_after.is_none_or(|settled| clock > Some(settled));
                        reply_to(Ok(Released {
                            was_held,
                            settled,
                            has_left: origin.script == Script::ReleaseAndLeave,
                        }));
                    }
                    Err(error) => {
                        // A repeat carries no ticket, so the engine leaves the wait queue by itself.
                        let mut request = ReleaseRequest::new(name, owner, unsettled);
                        if origin.script == Script::ReleaseShared {
                            request.mode = LockMode::Shared;
                        }
                        origin.repeat_or_fail(error, reply_to, |to| NodeRequest::Release(request, to));
                    }
                }
            }
            Self::Other(callback) => callback(outcome),
        }
    }
}
