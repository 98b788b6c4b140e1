//! Waits behind a full wait queue.
//!
//! Clients of version 0.2.0 take a queue of more than 64 entries for an empty one. So further tickets are in a
//! list of their own, which only tells each waiter whom to watch.

use std::sync::Arc;

use fred::types::Value;

use super::RedisNode;
use super::keys::Siblings;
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
        let arguments = vec![
            session.hashes.of(Script::Overflow).clone().into(),
            Value::Integer(2),
            Value::from(&keys.queue().concat()[..]),
            Value::from(&keys.overflow().concat()[..]),
            Value::from(place.ticket.as_bytes()),
        ];
        match self.call_script(&session, Script::Overflow, arguments, Returned::ahead).await?.0 {
            Some(ahead) => self.wakeups.watch(&self.address, keys.left(&ahead), Until::Set).await,
            None => Ok(Box::pin(std::future::ready(Ok(())))),
        }
    }
}
