//! Sends all requests outside of rounds: probes, inspections, lists, revocations and changes of
//! markers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use crate::compact::boxed;
use crate::engine::dispatch::{Rank, reply_within};
use crate::engine::fleet::{Driver, IndexedReply};
use crate::id::LockName;
use crate::node::{
    Identity, Inspection, MarkRequest, NamePage, NodeError, NodeErrorKind, NodeFuture, ReleaseRequest,
    Released, Reply, RevokeRequest,
};
use crate::protocol::RequestKind;

/// The most pages that are read for one list, in case a server's cursor never ends. This is enough
/// for a billion Redis keys.
pub(super) const MAX_PAGES: usize = 1_000_000;
/// The minimum time that a node gets for one page of a list.
const MIN_PAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum timeout for the requests of administrative operations, such as `init`.
const MIN_ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The content of all pages of one node's list.
pub(crate) struct NameList {
    pub(crate) names: BTreeSet<LockName>,
    /// The node's own key prefix, if it tells.
    pub(crate) prefix: Option<Arc<str>>,
}

impl Driver {
    /// The timeout for each request of an administrative operation, such as `init`.
    pub(crate) fn admin_timeout(&self) -> Duration {
        self.node_timeout.max(MIN_ADMIN_TIMEOUT)
    }

    /// The timeout of a background check: four times the slowest round trip, capped at the node
    /// timeout but at least `min`. It is kept short because a hung node delays the other checks,
    /// and a failed check is repeated anyway.
    pub(crate) fn check_timeout(&self, min: Duration) -> Duration {
        // A clock reading is uncertain by half a round trip, so doubling its `error` gives the
        // round trip.
        let round_trips = self.nodes.iter().filter_map(|node| Some(node.clock()?.error().saturating_mul(2)));
        let slowest = round_trips.max().unwrap_or_default();

        slowest.saturating_mul(4).min(self.node_timeout).max(min)
    }

    /// Probes these nodes, and reports their failures to flow control. The replies are in order of
    /// arrival.
    pub(crate) async fn probe_each(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        timeout: Duration,
    ) -> Vec<IndexedReply<Identity>> {
        self.probe_listed(nodes.into_iter().collect(), timeout).await
    }

    /// This is not generic, so that it is compiled only once.
    fn probe_listed(
        &self,
        nodes: Vec<usize>,
        timeout: Duration,
    ) -> BoxFuture<'_, Vec<IndexedReply<Identity>>> {
        Box::pin(async move {
            let probes: Vec<_> = nodes.into_iter().map(|node| (node, self.probe(node).boxed())).collect();
            let sent = self.env.now();
            let replies = self.request_each(probes.into_iter(), timeout).await;

            for (node, reply) in &replies {
                // Skip this in a forked child, because one of the parent's threads may have held
                // the dispatcher's mutex during the fork.
                if reply.is_err() && !self.is_forked() {
                    self.dispatcher.note_failed_probe(*node, sent);
                }
            }
            replies
        })
    }

    /// Inspects a lock on every node, and returns once `is_enough` accepts the replies. They are in
    /// no particular order.
    pub(crate) async fn inspect(
        &self,
        name: &LockName,
        timeout: Duration,
        is_enough: impl Fn(&[IndexedReply<Inspection>]) -> bool,
    ) -> Vec<IndexedReply<Inspection>> {
        let calls = self.nodes.iter().map(|node| Arc::clone(node).inspect(name.clone())).enumerate();
        let replies = self.dispatch_until(name, RequestKind::Query, calls, timeout, is_enough).await;

        // During an outage, reconnect early so that the next query has a better chance.
        let failures = replies.iter().filter(|(_, reply)| reply.is_err()).count();
        if self.quorum.blocked_by(failures) {
            self.hasten_connections();
        }
        replies
    }

    /// Lists the names that somebody may hold on a node.
    pub(crate) async fn list(&self, node: usize) -> Result<BTreeSet<LockName>, NodeError> {
        Ok(self.collect_pages(node, Arc::clone(&self.nodes[node]).list()).await?.names)
    }

    /// Collects all names of a paged listing from one node. `request` fetches the first page.
    pub(crate) fn collect_pages(
        &self,
        node: usize,
        mut request: NodeFuture<NamePage>,
    ) -> BoxFuture<'_, Result<NameList, NodeError>> {
        Box::pin(async move {
            if self.is_forked() {
                return Err(self.fork_error(node));
            }

            let address = &self.addresses[node];
            let timeout = self.node_timeout.max(MIN_PAGE_TIMEOUT);
            let mut names = BTreeSet::new();
            for _ in 0..MAX_PAGES {
                let page = reply_within(&*self.env, address, timeout, request).await?;
                names.extend(page.names);
                let Some(next) = page.next else { return Ok(NameList { names, prefix: page.prefix }) };
                request = next;
            }

            let detail = format!("its listing was still incomplete after {MAX_PAGES} pages");
            Err(NodeError::not_applied(address, NodeErrorKind::Protocol, detail))
        })
    }

    /// Revokes an owner on these nodes.
    pub(crate) async fn revoke(
        &self,
        nodes: Vec<usize>,
        request: &RevokeRequest,
        timeout: Duration,
    ) -> Vec<IndexedReply<Reply>> {
        let calls =
            nodes.into_iter().map(|node| (node, Arc::clone(&self.nodes[node]).revoke(request.clone())));
        self.request_each(calls, timeout).await
    }

    /// Releases another client's key or tombstone on these nodes.
    pub(crate) async fn release(
        &self,
        nodes: Vec<usize>,
        request: &ReleaseRequest,
        timeout: Duration,
    ) -> Vec<IndexedReply<Released>> {
        let calls =
            nodes.into_iter().map(|node| (node, Arc::clone(&self.nodes[node]).release(request.clone())));
        self.request_each(calls, timeout).await
    }

    /// Changes markers, each with its own request. Returns the errors.
    pub(crate) async fn mark(
        &self,
        requests: impl IntoIterator<Item = (usize, MarkRequest)>,
        timeout: Duration,
    ) -> Vec<NodeError> {
        let marks = requests
            .into_iter()
            .map(|(index, request)| (index, Arc::clone(&self.nodes[index]).mark(request)));
        self.request_each(marks, timeout).await.into_iter().filter_map(|(_, reply)| reply.err()).collect()
    }

    /// The error that every request fails with in a forked child process.
    pub(crate) fn fork_error(&self, node: usize) -> NodeError {
        let detail =
            "its connection belongs to the parent of this forked process: build Locks after the fork";
        NodeError::not_applied(&self.addresses[node], NodeErrorKind::Unreachable, detail)
    }

    /// Sends the calls and returns all results in order of arrival. A call that exceeds `timeout`
    /// yields an error.
    async fn request_each<T: Send, F: Future<Output = Result<T, NodeError>> + Send + Unpin>(
        &self,
        calls: impl Iterator<Item = (usize, F)>,
        timeout: Duration,
    ) -> Vec<IndexedReply<T>> {
        self.request_until(calls, timeout, |_| false).await
    }

    /// Sends the calls at once, without flow control. Returns when all have ended, or when
    /// `is_enough` accepts the replies so far.
    pub(crate) async fn request_until<T: Send, F: Future<Output = Result<T, NodeError>> + Send + Unpin>(
        &self,
        calls: impl Iterator<Item = (usize, F)>,
        timeout: Duration,
        is_enough: impl Fn(&[IndexedReply<T>]) -> bool,
    ) -> Vec<IndexedReply<T>> {
        if self.is_forked() {
            return calls.map(|(node, _)| (node, Err(self.fork_error(node)))).collect();
        }

        let requests = calls.map(|(node, call)| {
            boxed(async move { (node, reply_within(&*self.env, &self.addresses[node], timeout, call).await) })
        });
        collect(requests.collect(), is_enough).await
    }

    /// Like [`request_until`](Self::request_until), for requests about a name. These go through
    /// flow control.
    pub(crate) async fn dispatch_until<T: Send + 'static>(
        &self,
        name: &LockName,
        kind: RequestKind,
        calls: impl Iterator<Item = (usize, NodeFuture<T>)>,
        timeout: Duration,
        is_enough: impl Fn(&[IndexedReply<T>]) -> bool,
    ) -> Vec<IndexedReply<T>> {
        if self.is_forked() {
            return calls.map(|(node, _)| (node, Err(self.fork_error(node)))).collect();
        }

        let requests = FuturesUnordered::new();
        for (node, call) in calls {
            let reply = self.dispatcher.request_reply(node, name, kind, timeout, call);
            requests.push(boxed(async move { (node, reply.await) }));
        }
        collect(requests, is_enough).await
    }

    /// Runs a query when a quorum of nodes has capacity for it.
    pub(crate) async fn with_capacity<T>(&self, rank: Rank, query: BoxFuture<'_, T>) -> T {
        if self.is_forked() {
            // Bypass flow control in a forked child, because the dispatcher belongs to the parent.
            // The requests fail anyway.
            return query.await;
        }

        self.dispatcher.when_open(rank, query).await
    }
}

/// Collects replies in order of arrival, until `is_enough` accepts them. Drops the other futures.
async fn collect<T>(
    mut requests: FuturesUnordered<BoxFuture<'_, IndexedReply<T>>>,
    is_enough: impl Fn(&[IndexedReply<T>]) -> bool,
) -> Vec<IndexedReply<T>> {
    let mut replies = Vec::new();
    while let Some(reply) = requests.next().await {
        replies.push(reply);
        if is_enough(&replies) {
            break;
        }
    }
    replies
}
