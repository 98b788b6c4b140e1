//! Passes the outcome of an operation to its caller.

use std::sync::Arc;

use super::outcome::{Decoded, Decoder};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::script_reply::{Returned, ScriptReply};
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Outcome;
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{Grant, LockMode, NodeRequest, ReleaseRequest, Released, Reply, ReplyTo};

/// Rebuilds a vote's request, so that it can be sent again.
pub(crate) type Repeat = Box<dyn FnOnce(ReplyTo<Reply>) -> NodeRequest + Send>;

/// Receives the outcome of an operation. It runs once, on any thread, and with no mutex held. Votes
/// and releases have their own variants, to avoid allocating a closure.
pub(crate) enum Callback {
    /// A vote. A grant without a counter means that the `proposed` counter was stored.
    Vote { origin: Origin, proposed: Option<u64>, repeat: Option<Repeat>, reply_to: ReplyTo<Reply> },
    /// A release. This only holds the fields needed to repeat it, because a queued operation larger
    /// than 128 bytes costs a `memcpy` on every move.
    Release {
        origin: Origin,
        name: LockName,
        owner: OwnerToken,
        unsettled: Option<Instant>,
        reply_to: ReplyTo<Released>,
    },
    /// Any other operation, which decodes its outcome itself.
    Other(Box<dyn FnOnce(Outcome<ScriptReply>) + Send>),
}

/// The node, the session and the script of an operation.
pub(crate) struct Origin {
    pub(crate) node: Arc<RedisNode>,
    pub(crate) session: Arc<Session>,
    pub(crate) script: Script,
    /// The fields of the [`Attempt`](super::request::Attempt), stored inline because that takes
    /// half the space.
    pub(crate) give_up_at: Instant,
    pub(crate) repeats: u8,
}

impl Origin {
    #[inline(always)]
    pub(crate) fn decode<T>(&self, outcome: Outcome<ScriptReply>, decoder: Decoder<T>) -> Decoded<T> {
        self.node.decode_reply(&self.session, self.script, outcome, decoder)
    }

    #[inline]
    fn finish_vote(
        self,
        outcome: Outcome<ScriptReply>,
        proposed: Option<u64>,
        repeat: Option<Repeat>,
        reply_to: ReplyTo<Reply>,
    ) {
        let decoder = if proposed.is_some() { Returned::fenced_vote } else { Returned::vote };

        match self.decode(outcome, decoder) {
            Ok((Reply::Granted(grant), _)) => {
                // The script only grants with its session's server process and marker, so attach
                // those to the grant.
                let session = &self.session;
                let grant = Grant { counter: grant.counter.or(proposed), process: session.process, ..grant };
                reply_to(Ok(Reply::Granted(session.marker.sign(grant, session.incarnation()))));
            }
            Ok((refused, _)) => reply_to(Ok(refused)),
            Err(error) => match repeat {
                Some(repeat) => self.repeat_or_fail(error, reply_to, repeat),
                None => reply_to(Err(error)),
            },
        }
    }

    #[inline]
    fn finish_release(
        self,
        outcome: Outcome<ScriptReply>,
        name: LockName,
        owner: OwnerToken,
        unsettled: Option<Instant>,
        reply_to: ReplyTo<Released>,
    ) {
        match self.decode(outcome, Returned::was_held) {
            Ok((was_held, clock)) => {
                let settled = self.is_settled(unsettled, clock);
                let has_left = self.script == Script::ReleaseAndLeave;
                reply_to(Ok(Released { was_held, settled, has_left }));
            }
            Err(error) => {
                // A repeated release does not carry the ticket, so the engine leaves the wait queue
                // separately.
                let mut request = ReleaseRequest::new(name, owner, unsettled);
                if self.script == Script::ReleaseShared {
                    request.mode = LockMode::Shared;
                }
                self.repeat_or_fail(error, reply_to, |to| NodeRequest::Release(request, to));
            }
        }
    }

    /// Whether the deadline `unsettled` had passed on the server's clock at `released_at`, so that
    /// no earlier request can still run after the release.
    fn is_settled(&self, unsettled: Option<Instant>, released_at: Option<u64>) -> bool {
        let Some(deadline) = unsettled else { return true };

        // If no request with a deadline was ever sent to this node, nothing can still run there.
        let Some(settled_after) = self.node.node_clock().settled_after(deadline) else { return true };
        released_at.is_some_and(|released_at| released_at > settled_after)
    }
}

impl Callback {
    pub(crate) fn other(callback: impl FnOnce(Outcome<ScriptReply>) + Send + 'static) -> Self {
        Self::Other(Box::new(callback))
    }

    pub(crate) fn call(self, outcome: Outcome<ScriptReply>) {
        match self {
            Self::Vote { origin, proposed, repeat, reply_to } => {
                origin.finish_vote(outcome, proposed, repeat, reply_to)
            }
            Self::Release { origin, name, owner, unsettled, reply_to } => {
                origin.finish_release(outcome, name, owner, unsettled, reply_to)
            }
            Self::Other(callback) => callback(outcome),
        }
    }
}
