//! Watches for the kinds of [`Blocker`] that need more than a simple watch on one key.

use std::sync::Arc;

use futures::FutureExt as _;

use super::wakeups::{Until, completed};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::keys::Siblings;
use crate::backend::redis::codec::packed::Packed;
use crate::backend::redis::codec::reply::Returned;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::scripts::Script;
use crate::id::LockName;
use crate::node::{Blocker, Node, NodeError, OwnerId, QueuePlace, Watch};

impl RedisNode {
    /// Watches for [`Blocker::Writer`].
    pub(crate) async fn watch_writer(self: Arc<Self>, name: LockName) -> Result<Watch, NodeError> {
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
    pub(crate) async fn watch_full_queue(self: Arc<Self>, place: QueuePlace) -> Result<Watch, NodeError> {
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
