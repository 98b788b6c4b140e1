//! Repeats a request if the server has lost its scripts, as after `SCRIPT FLUSH`.
//!
//! `NOSCRIPT` proves that the request had no effect, and triggers a new session setup that reloads
//! the scripts. A repeated request may run after one that was sent later, so requests that create a
//! lock are never repeated here. The engine starts a new round for those instead.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::callback::Origin;
use super::request::{Attempt, NEVER};
use crate::backend::connection::reconnect::ConnectionState;
use crate::backend::connection::task::until;
use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::session::state::Session;
use crate::id::Instant;
use crate::node::{Cause, NodeError, NodeRequest, ReplyTo};

/// One repeat may not be enough, because another flush can remove the scripts that were just
/// reloaded.
const MAX_REPEATS: u8 = 3;

impl RedisNode {
    /// Calls `send`, and retries after the scripts have been reloaded if it fails with `NOSCRIPT`.
    pub(crate) async fn retry_on_noscript<T, F: Future<Output = Result<T, NodeError>>>(
        &self,
        session: &Arc<Session>,
        send: impl Fn() -> F,
    ) -> Result<T, NodeError> {
        let mut repeats = 0;
        loop {
            let current = self.session_like(session);
            let error = match send().await {
                Err(error) if lacks_script(&error) && repeats < MAX_REPEATS => error,
                result => return result,
            };

            // The request was built for one server process and marker, so it must not be retried if
            // either has changed.
            let Some(current) = current else { return Err(error) };
            if !self.has_reloaded(&current, NEVER).await {
                return Err(error);
            }
            repeats += 1;
        }
    }

    /// Returns the session for a probe. If the scripts are about to be reloaded, waits for the next
    /// session.
    ///
    /// The engine begins its new round as soon as a probe succeeds, and that round must not
    /// overtake the reload.
    pub(crate) async fn session_with_scripts(&self) -> Result<Arc<Session>, Fault> {
        let session = self.state.connectivity.first().await?;
        if !session.connection.lacks_script() {
            return Ok(session);
        }

        self.session_after(&session).await
    }

    /// Waits until the session `old` is replaced. This needs no deadline, because each step of the
    /// setup has its own timeout.
    async fn session_after(&self, old: &Arc<Session>) -> Result<Arc<Session>, Fault> {
        self.state.connectivity.wait_for(|state| !has_session(state, old)).await
    }

    /// The current session, if it has the same scripts as `original`.
    fn session_like(&self, original: &Session) -> Option<Arc<Session>> {
        let current = self.session().ok()?;
        has_same_scripts(&current, original).then_some(current)
    }

    /// Waits for the next session. Returns whether it has the same scripts.
    fn has_reloaded<'a>(&'a self, old: &'a Arc<Session>, deadline: Instant) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            match until(&*self.state.env, deadline, self.session_after(old)).await {
                Some(Ok(next)) => has_same_scripts(&next, old),
                Some(Err(_)) | None => false,
            }
        })
    }
}

impl Origin {
    /// Sends `request` again if the error was `NOSCRIPT` and the scripts can be reloaded. Otherwise
    /// passes the error to `reply_to`.
    #[cold]
    pub(crate) fn repeat_or_fail<T: 'static>(
        self,
        error: NodeError,
        reply_to: ReplyTo<T>,
        request: impl FnOnce(ReplyTo<T>) -> NodeRequest + Send + 'static,
    ) {
        let Self { node, session, give_up_at, repeats, .. } = self;
        if repeats == MAX_REPEATS || !lacks_script(&error) {
            return reply_to(Err(error));
        }

        let attempt =
            Attempt { give_up_at: (give_up_at != NEVER).then_some(give_up_at), repeats: repeats + 1 };
        Arc::clone(&node.state.env).spawn(Box::pin(async move {
            if !node.has_reloaded(&session, give_up_at).await {
                return reply_to(Err(error));
            }
            node.submit_attempt(request(reply_to), attempt);
        }));
    }
}

fn has_same_scripts(one: &Session, other: &Session) -> bool {
    Arc::ptr_eq(&one.connection, &other.connection)
        && one.server.is_same(&other.server)
        && one.marker == other.marker
}

fn lacks_script(error: &NodeError) -> bool {
    error.cause == Cause::NoScript
}

fn has_session(state: &ConnectionState<Session>, session: &Arc<Session>) -> bool {
    state.session().is_some_and(|current| Arc::ptr_eq(current, session))
}
