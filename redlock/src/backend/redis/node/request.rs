//! Turns the requests of a node into script calls, and passes their replies to a callback.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::callback::{Callback, Origin, Repeat};
use super::outcome::{Decoded, Decoder};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::operation::{MinCounter, Operation, Terms, TokenSpan};
use crate::backend::redis::codec::readers::Action;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::script_reply::Returned;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::script_loading;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Request;
use crate::id::{FencingToken, Instant, LockName, OwnerToken, Ttl, millis_up};
use crate::node::{
    AcquireRequest, ExtendRequest, LockMode, NodeError, NodeFuture, NodeRequest, Raise, RaiseRequest,
    ReleaseRequest, Reply, ReplyTo, RevokeRequest,
};

/// Stands for "no timeout" where an `Option` would take more space.
pub(crate) const NEVER: Instant = Instant::from_nanos(u64::MAX);

/// One attempt to send a request.
#[derive(Clone, Copy, Default)]
pub(crate) struct Attempt {
    /// `None` if the caller has its own timeout.
    pub(crate) give_up_at: Option<Instant>,
    /// The number of earlier attempts, all of which failed with `NOSCRIPT`.
    pub(crate) repeats: u8,
}

impl RedisNode {
    /// Sends a request at once, in the caller's thread.
    #[inline]
    pub(crate) fn submit_request(self: &Arc<Self>, request: NodeRequest, give_up_at: Option<Instant>) {
        self.submit_attempt(request, Attempt { give_up_at, repeats: 0 });
    }

    /// Sends a request on the current session, or fails it if there is none.
    #[inline]
    pub(crate) fn submit_attempt(self: &Arc<Self>, request: NodeRequest, attempt: Attempt) {
        let session = match self.session() {
            Ok(session) => session,
            Err(error) => return fail(request, error),
        };

        let Some(failover) = &self.failover else { return self.send_request(&session, request, attempt) };
        let send = |request| self.send_request(&session, request, attempt);
        Arc::clone(failover).send(&session, request, attempt.give_up_at, &send);
    }

    /// Encodes and sends a request. Requests that can create a lock do not get a [`Repeat`],
    /// because the repeat could run after the lock's release.
    fn send_request(self: &Arc<Self>, session: &Arc<Session>, request: NodeRequest, attempt: Attempt) {
        match request {
            NodeRequest::Acquire(request, reply_to) => {
                let encoded = self.encode_acquire(session, &request);
                self.send_vote(session, &request.name, encoded, attempt, None, reply_to);
            }
            NodeRequest::Extend(request, reply_to) => {
                let name = request.name.clone();
                let encoded = self.encode_extend(&request);

                let repeat: Option<Repeat> = if request.restore {
                    None
                } else {
                    Some(Box::new(|to| NodeRequest::Extend(request, to)))
                };
                self.send_vote(session, &name, encoded, attempt, repeat, reply_to);
            }
            NodeRequest::Raise(request, reply_to) => {
                let name = request.name.clone();
                let encoded = self.encode_raise(&request);

                let repeat: Repeat = Box::new(|to| NodeRequest::Raise(request, to));
                self.send_vote(session, &name, encoded, attempt, Some(repeat), reply_to);
            }
            NodeRequest::Release(request, reply_to) => {
                let ReleaseRequest { ref name, owner, unsettled, .. } = request;
                let release =
                    |origin| Callback::Release { origin, name: name.clone(), owner, unsettled, reply_to };
                self.send_script(session, name, &Operation::release(&request), attempt, release);
            }
        }
    }

    /// Calls `send` at the first poll, and waits for its callback.
    pub(crate) fn await_reply<T: Send + 'static>(
        self: Arc<Self>,
        send: impl FnOnce(&Arc<Self>, ReplyTo<T>) + Send + 'static,
    ) -> NodeFuture<T> {
        Box::pin(async move {
            // A forked child shares its parent's connection, so it must not send anything on it.
            // The library itself never does, so this check is for code that calls the node
            // directly.
            if self.process.is_forked() {
                return Err(self.not_connected(
                    "the connection belongs to the parent process; build Locks after the fork",
                ));
            }
            let (tx, rx) = oneshot::channel();
            send(&self, Box::new(|reply| drop(tx.send(reply))));
            rx.await.unwrap_or_else(|_| Err(self.disconnected("the library's own thread has ended")))
        })
    }

    // A call would copy the operation and its callback once more.
    #[inline(always)]
    fn send_vote(
        self: &Arc<Self>,
        session: &Arc<Session>,
        name: &LockName,
        encoded: Result<Operation, NodeError>,
        attempt: Attempt,
        repeat: Option<Repeat>,
        reply_to: ReplyTo<Reply>,
    ) {
        let operation = match &encoded {
            Ok(operation) => operation,
            Err(error) => return reply_to(Err(error.clone())),
        };

        let proposed = operation.counter();
        let vote = |origin| Callback::Vote { origin, proposed, repeat, reply_to };
        self.send_script(session, name, operation, attempt, vote);
    }

    /// Sends an operation whose caller has its own timeout.
    pub(super) fn send_untimed<T: 'static>(
        self: &Arc<Self>,
        name: &LockName,
        operation: Operation,
        decoder: Decoder<T>,
        callback: ReplyTo<T>,
    ) {
        let session = match self.session() {
            Ok(session) => session,
            Err(error) => return callback(Err(error)),
        };

        self.send_script(&session, name, &operation, Attempt::default(), |origin| {
            Callback::other(move |outcome| callback(origin.decode(outcome, decoder).map(|(value, _)| value)))
        });
    }

    /// Sends an operation on a lock, either on its own or in a batch.
    fn send_script(
        self: &Arc<Self>,
        session: &Arc<Session>,
        name: &LockName,
        operation: &Operation,
        attempt: Attempt,
        callback: impl FnOnce(Origin) -> Callback,
    ) {
        let origin = Origin {
            node: Arc::clone(self),
            session: Arc::clone(session),
            script: operation.script(),
            give_up_at: attempt.give_up_at.unwrap_or(NEVER),
            repeats: attempt.repeats,
        };
        let request =
            Request { hashes: &session.hashes, prefix: &self.state.config.server.prefix, name, operation };
        session.connection.request(request, attempt.give_up_at, callback(origin));
    }

    /// Calls a script that is never part of a batch.
    pub(crate) async fn call_script<T>(
        &self,
        session: &Arc<Session>,
        script: Script,
        call: ScriptCall,
        decoder: Decoder<T>,
    ) -> Decoded<T> {
        self.retry_on_noscript(session, || self.call_script_once(session, script, &call, decoder)).await
    }

    async fn call_script_once<T>(
        &self,
        session: &Session,
        script: Script,
        call: &ScriptCall,
        decoder: Decoder<T>,
    ) -> Decoded<T> {
        let sent = self.state.env.now();
        let outcome = session.connection.call_script(call.clone()).await;
        let (value, clock) = self.decode_reply(session, script, outcome, decoder)?;

        // Use the clock reading only while connected, because the node may have moved to another
        // server.
        let is_connected = session.connection.end().is_none();
        if is_connected && let Some(clock) = clock {
            self.state.sample(clock, sent);
        }
        Ok((value, clock))
    }

    fn encode_acquire(&self, session: &Session, request: &AcquireRequest) -> Result<Operation, NodeError> {
        let &AcquireRequest { owner, ttl, deadline, fence, .. } = request;
        let description = request.description.clone();

        let silence = self.state.ttls.validate_silence(ttl, || session.connection.replies());
        silence.map_err(|failure| failure.to_error(&self.state.address))?;

        let terms = self.terms(owner, ttl, deadline)?;
        if request.mode == LockMode::Shared {
            let fence = fence.map(|fence| min_counter(ttl, &Raise::new(fence.hint, fence.retention)));
            let ticket = request.place.as_ref().map(|place| place.ticket);
            return Ok(Operation::Shared { action: Action::Acquire, terms, fence, description, ticket });
        }

        let fence = fence.map(|fence| {
            let span = fence.span.max(1);
            let last = fence.hint.min(FencingToken::MAX).saturating_add(span - 1);
            TokenSpan { keep: counter_ttl(ttl, fence.retention), last, span, description }
        });
        let queue = self.encode_place(session, request);
        Ok(Operation::Acquire { terms, fence, queue })
    }

    fn encode_extend(&self, request: &ExtendRequest) -> Result<Operation, NodeError> {
        let &ExtendRequest { owner, ttl, deadline, fence, restore, .. } = request;
        let description = request.description.clone();
        let terms = self.terms(owner, ttl, deadline)?;
        if request.mode == LockMode::Shared {
            let action = if restore { Action::Restore } else { Action::Extend };
            let fence = fence.map(|fence| min_counter(ttl, &fence));
            return Ok(Operation::Shared { action, terms, fence, description, ticket: None });
        }
        let fence = fence.map(|fence| MinCounter { description, ..min_counter(ttl, &fence) });
        Ok(Operation::Extend { terms, fence, restore })
    }

    fn encode_raise(&self, request: &RaiseRequest) -> Result<Operation, NodeError> {
        let terms = self.terms(request.owner, request.ttl, request.deadline)?;
        let fence = min_counter(request.ttl, &request.fence);

        let operation = match request.mode {
            LockMode::Exclusive => Operation::Raise { terms, fence },
            LockMode::Shared => Operation::Shared {
                action: Action::Raise,
                terms,
                fence: Some(fence),
                description: None,
                ticket: None,
            },
        };
        Ok(operation)
    }

    /// Replaces an owner by its tombstone.
    pub(crate) async fn revoke_owner(&self, request: RevokeRequest) -> Result<Reply, NodeError> {
        let RevokeRequest { name, owner, mode, ttl, deadline, retention, description } = request;
        let session = self.session()?;
        let hashes = &session.hashes;
        let terms = self.terms(owner.tombstone(), ttl, deadline)?;

        if mode == LockMode::Shared {
            let revoke =
                Operation::Shared { action: Action::Revoke, terms, fence: None, description, ticket: None };
            let script = revoke.script();
            let call = revoke.alone(hashes.of(script), &self.key(&name), hashes.guard_keys(script));
            let (reply, _) = self.call_script(&session, script, call, Returned::vote).await?;
            return Ok(reply);
        }

        // Few clients ever revoke a lock, so this script is loaded on demand.
        let text = Script::Revoke.render(&session.server.run_id, &session.marker, &self.state.protections);
        let hash = script_loading::load(&session.connection, session.server.bind(text)).await;
        let hash = hash.map_err(|failure| failure.to_error(&self.state.address))?;

        // The script takes the same arguments as a raise, so encode it as one.
        let fence = MinCounter { description, ..min_counter(ttl, &Raise::new(0, retention)) };
        let revoke = Operation::Raise { terms, fence };
        let call = revoke.alone(&hash, &self.key(&name), hashes.guard_keys(Script::Revoke));
        let (reply, _) = self.call_script(&session, Script::Revoke, call, Returned::fenced_vote).await?;
        Ok(reply)
    }

    pub(crate) fn key(&self, name: &LockName) -> Vec<u8> {
        keys::main(&self.state.config.server.prefix, name)
    }

    /// Builds the terms of a vote, with the deadline converted to the server's clock.
    #[inline]
    fn terms(&self, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Result<Terms, NodeError> {
        self.state.ttls.note(ttl);
        Ok(Terms { owner, ttl: ttl.as_millis_up(), deadline: self.deadline(deadline)? })
    }

    /// Converts `at` to the server's clock, in microseconds.
    #[inline]
    fn deadline(&self, at: Instant) -> Result<u64, NodeError> {
        // Every connection reads the clock before it is used, so this only fails without a
        // connection.
        let deadline = self.node_clock().deadline(at);
        deadline.ok_or_else(|| self.not_connected("the server's clock is not known yet"))
    }
}

#[cold]
fn fail(request: NodeRequest, error: NodeError) {
    match request {
        NodeRequest::Acquire(_, reply_to)
        | NodeRequest::Extend(_, reply_to)
        | NodeRequest::Raise(_, reply_to) => reply_to(Err(error)),
        NodeRequest::Release(_, reply_to) => reply_to(Err(error)),
    }
}

fn min_counter(ttl: Ttl, raise: &Raise) -> MinCounter {
    MinCounter {
        keep: counter_ttl(ttl, raise.retention),
        to: raise.to.min(FencingToken::MAX),
        description: None,
    }
}

/// How long to keep a fencing counter, in milliseconds. The allowance covers a counter that is up
/// to a second ahead of the server's clock, plus hints that are a second behind it. The result is
/// capped, because servers reject excessive TTLs.
fn counter_ttl(ttl: Ttl, retention: Duration) -> u64 {
    const MAX_TTL: Duration = Duration::from_secs(100 * 365 * 86_400);
    const SKEW_ALLOWANCE: Duration = Duration::from_secs(2);
    millis_up(ttl.get().saturating_add(retention).saturating_add(SKEW_ALLOWANCE).min(MAX_TTL))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::backend::redis::tests::server::*;
    use crate::node::Fence;

    #[tokio::test]
    async fn acquire_reserves_its_span_and_keeps_the_counter_beyond_the_retention() {
        let server = FakeRedis::start().await;
        let node = connect(server.config()).await;
        let mut request = AcquireRequest::new(name(), OWNER, TTL, START);

        for (span, last) in [(0, 100), (10, 109)] {
            request.fence = Some(Fence::new(100, span, 60 * SECOND));
            let operation = node.encode_acquire(&node.session().unwrap(), &request).unwrap();

            let terms = Terms { owner: OWNER, ttl: 10_000, deadline: START_MICROS };
            let fence = Some(TokenSpan { keep: 72_000, last, span: span.max(1), description: None });
            assert_eq!(operation, Operation::Acquire { terms, fence, queue: None });
        }
    }
}
