//! Waits behind a full wait queue.
//!
//! Clients of version 0.2.0 take a queue of more than 64 entries for an empty one. So further tickets are in a
//! list of their own, which only tells each waiter whom to watch.

use std::sync::Arc;

use super::RedisNode;
use super::connection::ScriptCall;
use super::keys::Siblings;
use super::packed::Packed;
use super::reply::Returned;
use super::scripts::Script;
use super::wake::Until;
use crate::node::{NodeError, QueuePlace, Watch};

impl RedisNode {
    /// Watches for [`Blocker::FullQueue`](crate::node::Blocker::FullQueue).
    pub(super) async fn watch_room(self: Arc<Self>, place: QueuePlace) -> Result<Watch, NodeError> {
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
        match self.call_script(&session, Script::Overflow, call, Returned::ahead).await?.0 {
            Some(ahead) => self.wakeups.watch(&self.address, keys.left(&ahead), Until::Set).await,
            None => Ok(Box::pin(std::future::ready(Ok(())))),
        }
    }
}
