//! The requests of a waiter: its place in a wait queue, and its watch for a [`Blocker`].

use std::sync::Arc;

use futures::FutureExt as _;

use super::wakeups::{Until, completed};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::keys::Siblings;
use crate::backend::redis::codec::operation::{Operation, Queued};
use crate::backend::redis::codec::packed::Packed;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::script_reply::Returned;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::session::state::Session;
use crate::id::LockName;
use crate::node::{AcquireRequest, Blocker, Node, NodeError, NodeFuture, OwnerId, QueuePlace, Watch};

impl RedisNode {
    /// Encodes the request's place in a wait queue. Returns `None` if it has none, or if the script
    /// could not access the queue.
    #[inline]
    pub(super) fn encode_place(&self, session: &Session, request: &AcquireRequest) -> Option<Queued> {
        let place = request.place.as_ref()?;

        // A semaphore's queue and its permits are in different hash slots, so one script cannot
        // access both on a sharded server.
        if session.connection.is_sharded() && place.queue.permit().is_some() {
            return None;
        }

        let other_key = (place.queue != request.name).then(|| self.key(&place.queue));
        Some(Queued { other_key, ticket: place.ticket })
    }

    pub(super) async fn leave(self: Arc<Self>, place: QueuePlace) -> Result<(), NodeError> {
        let leave = || {
            let QueuePlace { queue, ticket, .. } = place.clone();
            let decoder = |returned: Returned| returned.was_held().map(drop);
            Arc::clone(&self).await_reply(move |node, callback| {
                node.send_untimed(&queue, Operation::Leave { ticket }, decoder, callback);
            })
        };
        self.retry_on_noscript(&self.session()?, leave).await
    }

    pub(super) fn watch_for(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        let key = self.key(blocker.name());
        match blocker {
            Blocker::Holder(_) => self.wakeups.watch(&self.state.address, key, Until::GoneOrChanged),
            Blocker::Writer(name) => Box::pin(self.watch_writer(name)),
            Blocker::FullQueue(place) => Box::pin(self.watch_full_queue(place)),
            Blocker::Waiter(place) => {
                self.wakeups.watch(&self.state.address, Siblings::of(&key).left(&place.ticket), Until::Set)
            }
        }
    }

    /// Watches for [`Blocker::Writer`].
    async fn watch_writer(self: Arc<Self>, name: LockName) -> Result<Watch, NodeError> {
        let mut changed = Arc::clone(&self).watch_blocker(Blocker::Holder(name.clone())).await?;
        if let Some(result) = changed.as_mut().now_or_never() {
            return result.map(|()| completed());
        }

        // The writer may have been replaced by readers before the watch became active, so check for
        // that.
        let inspection = self.inspect(name).await?;
        if inspection.owner == Some(OwnerId::SHARED) {
            return Ok(completed());
        }
        Ok(changed)
    }

    /// Watches for [`Blocker::FullQueue`].
    ///
    /// The scripts treat a queue of more than 64 entries as empty, so additional tickets go into a
    /// separate overflow list. That list is only used to tell each waiter which ticket to watch.
    async fn watch_full_queue(self: Arc<Self>, place: QueuePlace) -> Result<Watch, NodeError> {
        let session = self.session()?;
        let main = self.key(&place.queue);
        let keys = Siblings::of(&main);

        let mut ticket = Packed::default();
        ticket.short_text(place.ticket.as_bytes());
        let lists = [keys.queue().concat(), keys.overflow().concat()];
        let call = ScriptCall {
            packed: ticket.bytes().to_vec(),
            ..ScriptCall::new(session.hashes.of(Script::Overflow), lists)
        };

        let (ahead, _) = self.call_script(&session, Script::Overflow, call, Returned::ahead).await?;
        let Some(ahead) = ahead else { return Ok(completed()) };
        self.wakeups.watch(&self.state.address, keys.left(&ahead), Until::Set).await
    }
}
