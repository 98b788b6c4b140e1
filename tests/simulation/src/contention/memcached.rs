//! Gives a link the timing of memcached.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::channel::oneshot;
use redlock::LockName;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{
    Abilities, AcquireRequest, Inspection, Node, NodeFuture, OwnerId, ReleaseRequest, Released, Reply, Watch,
};

use super::unwatchable::refuse_watch;

#[derive(Debug)]
pub(super) struct LikeMemcached {
    link: Arc<dyn Node>,
    /// The end of the latest request for each name.
    latest: Mutex<BTreeMap<LockName, oneshot::Receiver<()>>>,
}

impl LikeMemcached {
    pub(super) fn new(link: Arc<dyn Node>) -> Self {
        Self { link, latest: Mutex::default() }
    }

    /// Waits for the earlier requests for this name. Dropping the result lets the next one run.
    async fn turn(&self, name: &LockName) -> oneshot::Sender<()> {
        let (turn, ended) = oneshot::channel();
        let earlier = self.latest.lock().unwrap().insert(name.clone(), ended);
        if let Some(earlier) = earlier {
            let _ = earlier.await;
        }
        turn
    }
}

impl NodeWrapper for LikeMemcached {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.link
    }

    fn abilities(&self) -> Abilities {
        let mut abilities = self.link.abilities();
        abilities.notification = false;
        abilities.round_trips = 3;
        abilities
    }

    /// A grant needs a second round trip for its fencing counter.
    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            let _turn = self.turn(&request.name).await;
            let name = request.name.clone();
            let reply = Arc::clone(&self.link).acquire(request).await?;
            if matches!(reply, Reply::Granted(_)) {
                Arc::clone(&self.link).inspect(name).await?;
            }
            Ok(reply)
        })
    }

    /// A release reads the owner first.
    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        Box::pin(async move {
            let _turn = self.turn(&request.name).await;
            let found = Arc::clone(&self.link).inspect(request.name.clone()).await?;
            if found.owner != Some(OwnerId::from(&request.owner)) {
                return Ok(Released::new(false, true));
            }
            Arc::clone(&self.link).release(request).await
        })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(async move {
            let _turn = self.turn(&name).await;
            Arc::clone(&self.link).inspect(name).await
        })
    }

    fn watch(self: Arc<Self>, _name: LockName) -> NodeFuture<Watch> {
        refuse_watch(&*self.link)
    }
}
