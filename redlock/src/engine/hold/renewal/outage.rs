//! Watches the nodes while failed renewals wait for their retry. One watch serves all locks of a
//! client.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;

use crate::engine::fleet::Driver;
use crate::id::Instant;
use crate::protocol::NodeMask;

#[derive(Default)]
pub(super) struct OutageWatch(Option<Outage>);

struct Outage {
    /// The nodes to which a failed renewal had no connection.
    absent: NodeMask,
    /// When the last of those renewals is retried anyway. There is no point in watching beyond
    /// that.
    until: Instant,
    reconnected: BoxFuture<'static, ()>,
}

impl OutageWatch {
    /// Watches for the return of this node too, at least until `retry_at`.
    pub(super) fn add(&mut self, driver: &Arc<Driver>, node: usize, retry_at: Instant) {
        let mut absent = NodeMask::default();
        let mut until = retry_at;
        if let Some(outage) = &mut self.0 {
            outage.until = outage.until.max(retry_at);
            if outage.absent.contains(node) {
                return;
            }

            absent = outage.absent;
            until = outage.until;
        }

        // Restart the watch with this node included. The old watch may have counted a reply that
        // the node sent before it failed.
        absent.insert(node);
        let reconnected = Box::pin(Arc::clone(driver).await_return(absent));
        self.0 = Some(Outage { absent, until, reconnected });
    }

    /// The time at which [`expire`](Self::expire) is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.as_ref().map(|outage| outage.until)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.take_if(|outage| outage.until <= now);
    }

    /// Returns `Ready` once when the outage ends. Stays pending if there is no outage.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(outage) = &mut self.0 else { return Poll::Pending };
        std::task::ready!(outage.reconnected.as_mut().poll(context));

        self.0 = None;
        Poll::Ready(())
    }
}
