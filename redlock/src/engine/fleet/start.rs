//! Lets a client start as soon as a quorum of nodes has replied. `vetting` handles the nodes that
//! reply later.

mod held;
#[cfg(test)]
mod tests;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, pending};
use futures::stream::{FuturesUnordered, StreamExt};

use crate::compact::join_all;
use crate::engine::deadline::before;
use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode, examine};
use crate::env::Env;
use crate::id::{Instant, MemoryStatus, Roster};
use crate::node::{Cause, Identity, Node, NodeError, NodeErrorKind};
use crate::protocol::Quorum;
use crate::protocol::safety::assess::count_votes;
use crate::protocol::safety::membership;
pub(crate) use held::held_locks;

/// The minimum extra wait for the remaining nodes once a quorum has replied. The extra wait
/// normally equals the time that the quorum took, because healthy nodes reply at about the same
/// time.
const MIN_GRACE: Duration = Duration::from_millis(5);
/// How long startup waits for nodes if it does not need a quorum, or if the remaining nodes cannot
/// complete one.
const SHORT_WAIT: Duration = Duration::from_secs(2);
/// How long startup waits for a slow node whose reply matters. Such a node could complete a quorum
/// of admitted nodes, or reveal that the list mixes two fleets. Its connect timeout usually expires
/// first.
const QUORUM_WAIT: Duration = Duration::from_secs(15);

/// The reply of each node.
type Probes = Vec<Result<Identity, NodeError>>;

/// Probes every node, and waits for all of them.
pub(crate) async fn probe_all(nodes: &[Arc<dyn Node>]) -> Probes {
    join_all(nodes.iter().map(|node| Arc::clone(node).probe())).await
}

/// Probes every node. Returns when all have replied or failed, or shortly after a quorum of
/// admitted (not quarantined) nodes has replied. If a quorum has replied but too few of them are
/// admitted, it waits longer. With `needs_no_quorum`, the limit is two seconds. In every case it
/// also waits for [suspect](membership::is_suspect) addresses, and with `reads_max_ttl` for a node
/// that may be the only one to store `maxExpiration`.
///
/// Also returns the status that each node had when it replied, because its server may be replaced
/// while startup waits for the other nodes.
pub(crate) fn probe_quorum<'a>(
    env: &'a dyn Env,
    nodes: &'a [Arc<dyn Node>],
    quorum: Quorum,
    needs_no_quorum: bool,
    reads_max_ttl: bool,
) -> BoxFuture<'a, (Probes, Vec<MemoryStatus>)> {
    Box::pin(async move {
        let started = env.now();
        let mut probes = FuturesUnordered::new();
        for (index, node) in nodes.iter().enumerate() {
            probes.push(Arc::clone(node).probe().map(move |reply| (index, reply)).boxed());
        }

        let mut replies: Vec<_> = nodes.iter().map(|node| Err(no_reply_yet(&**node))).collect();
        let mut statuses = vec![MemoryStatus::Unknown; nodes.len()];
        let mut wait = StartWait { quorum, needs_no_quorum, started, replied: Vec::new() };
        let mut limit = if needs_no_quorum {
            env.sleep_until(started.saturating_add(SHORT_WAIT))
        } else {
            pending().boxed()
        };

        loop {
            let next = tokio::select! {
                biased;
                next = probes.next() => next,
                () = &mut limit => None,
            };
            let Some((index, reply)) = next else { break };

            // Once a quorum of admitted nodes has replied, the deadline is final. Later replies
            // must not extend it.
            if reply.is_ok() && !wait.has_admitted_quorum() {
                wait.replied.push(nodes[index].memory_status());
                if let Some(deadline) = wait.new_deadline(probes.len(), env.now()) {
                    limit = env.sleep_until(deadline);
                }
            }
            statuses[index] = nodes[index].memory_status();
            replies[index] = reply;
        }

        // Wait for addresses that the roster does not list. One of them may belong to another
        // fleet, in which case the client must not start.
        let deadline = started.saturating_add(QUORUM_WAIT);
        while awaits_suspect(nodes, &replies) || (reads_max_ttl && awaits_marker(nodes, &replies)) {
            let Some((index, reply)) = before(env, Some(deadline), probes.next()).await.flatten() else {
                break;
            };
            statuses[index] = nodes[index].memory_status();
            replies[index] = reply;
        }

        (replies, statuses)
    })
}

/// Waits for the nodes that have neither replied nor failed, until a quorum of all nodes can grant
/// locks. Returns whether that quorum exists. The late nodes get their votes only from `vetting`.
///
/// [`probe_quorum`] counts a node before its examination. If that node turns out to be unfit, the
/// quorum may need a healthy one that is merely further away.
pub(crate) fn await_fit_quorum<'a>(
    env: &'a dyn Env,
    nodes: &'a [Arc<dyn Node>],
    examined: &'a [ExaminedNode],
    criteria: Criteria,
) -> BoxFuture<'a, bool> {
    Box::pin(async move {
        let mut late = FuturesUnordered::new();
        for (index, node) in nodes.iter().enumerate() {
            if examined[index].reply.as_ref().err() == Some(&no_reply_yet(&**node)) {
                late.push(async move {
                    let probe = Arc::clone(node).probe().await;
                    (index, examine(env, slice::from_ref(node), vec![probe], criteria).await[0].facts())
                });
            }
        }

        let mut facts: Vec<_> = examined.iter().map(ExaminedNode::facts).collect();
        let deadline = env.now().saturating_add(QUORUM_WAIT);
        while count_votes(&facts, criteria.rules()) < criteria.quorum.size() {
            let Some((index, found)) = before(env, Some(deadline), late.next()).await.flatten() else {
                return false;
            };
            facts[index] = found;
        }
        true
    })
}

/// Decides how long startup waits for further nodes.
struct StartWait {
    quorum: Quorum,
    needs_no_quorum: bool,
    started: Instant,
    /// The status of each node that has replied.
    replied: Vec<MemoryStatus>,
}

impl StartWait {
    fn has_admitted_quorum(&self) -> bool {
        admitted_together(&self.replied) >= self.quorum.size()
    }

    /// Returns a new deadline for the `pending` probes, or `None` to leave the deadline as it is.
    /// It can change twice: when any quorum has replied, and when a quorum of admitted nodes has
    /// replied.
    fn new_deadline(&self, pending: usize, now: Instant) -> Option<Instant> {
        let grace = now.saturating_since(self.started).max(MIN_GRACE);
        if self.has_admitted_quorum() {
            return Some(now.saturating_add(grace));
        }
        // Only the reply that completes the quorum sets this deadline. With `needs_no_quorum`, a
        // deadline is already set.
        if self.needs_no_quorum || self.replied.len() != self.quorum.size() {
            return None;
        }

        // Wait longer if the pending nodes could complete a quorum of admitted nodes. Otherwise
        // still wait briefly, because they may have settings that the others have lost.
        let may_complete = admitted_together(&self.replied) + pending >= self.quorum.size();
        let wait = if may_complete { QUORUM_WAIT } else { SHORT_WAIT };
        Some(now.saturating_add(grace.max(wait)))
    }
}

/// Whether a suspect address has neither replied nor failed. An address is suspect if a roster
/// lists some of our addresses, but not this one.
fn awaits_suspect(nodes: &[Arc<dyn Node>], replies: &[Result<Identity, NodeError>]) -> bool {
    let list: Vec<_> = nodes.iter().map(|node| node.address()).collect();

    for (node, reply) in nodes.iter().zip(replies) {
        let is_suspect = |roster| membership::is_suspect(node.address(), &list, &roster);
        if is_pending(&**node, reply) && rosters(replies).any(is_suspect) {
            return true;
        }
    }
    false
}

/// Whether a pending node may have the only marker, in a list with nodes that keep none.
///
/// Such nodes can form a quorum without it. The client would then time their quarantine by the
/// default `maxExpiration`, while holders rely on the longer one in that marker.
fn awaits_marker(nodes: &[Arc<dyn Node>], replies: &[Result<Identity, NodeError>]) -> bool {
    let mut has_unguarded = false;
    let mut has_pending = false;
    for (node, reply) in nodes.iter().zip(replies) {
        match node.memory_status() {
            MemoryStatus::Marked(_) => return false,
            MemoryStatus::Unguarded => has_unguarded = true,
            MemoryStatus::Unknown | MemoryStatus::Unmarked(_) => has_pending |= is_pending(&**node, reply),
        }
    }

    has_unguarded && has_pending
}

fn is_pending(node: &dyn Node, reply: &Result<Identity, NodeError>) -> bool {
    *reply == Err(no_reply_yet(node))
}

/// The valid rosters in these replies.
fn rosters(replies: &[Result<Identity, NodeError>]) -> impl Iterator<Item = Roster> {
    replies.iter().flatten().filter_map(|identity| Roster::parse(identity.roster.as_ref()?))
}

/// The size of the largest group of these nodes that could vote together, according to their
/// markers.
fn admitted_together(nodes: &[MemoryStatus]) -> usize {
    let mut largest_group = 0;
    for config in nodes.iter().filter_map(|node| node.admitted()) {
        let group = nodes.iter().filter(|other| other.admitted() == Some(config)).count();
        largest_group = largest_group.max(group);
    }

    // A node that does not keep a marker grants to every client.
    let unguarded = nodes.iter().filter(|&&node| node == MemoryStatus::Unguarded).count();
    largest_group + unguarded
}

/// The addresses of two nodes whose probes show the same server.
pub(crate) fn same_server(
    nodes: &[Arc<dyn Node>],
    probes: &[Result<Identity, NodeError>],
) -> Option<[String; 2]> {
    // Compare only the servers' own ids. Passing `None` leaves out the incarnations from their
    // markers.
    let ids: Vec<_> = probes
        .iter()
        .map(|probe| (probe.as_ref().ok().and_then(|id| id.instance.as_deref()), None))
        .collect();
    let (first, second) = membership::same_server(&ids)?;
    Some([first, second].map(|node| nodes[node].address().to_owned()))
}

pub(crate) fn same_server_text(first: &str, second: &str) -> String {
    format!(
        "{first} and {second} are the same server; every node must be a separate server, and the members of one ensemble \
         share one URL: etcd://A,B,C or zookeeper://A,B,C/PATH"
    )
}

/// Whether a client would store its list on these nodes: some have no marker, and none shows a
/// trace of one. Nodes that have all restarted empty look the same, because they have lost their
/// rosters too.
///
/// A mistake in that list outlasts its correction, so a sign of one must stop the start.
pub(crate) fn would_found_fleet(nodes: &[Arc<dyn Node>]) -> bool {
    let mut has_new_node = false;
    for node in nodes {
        match node.memory_status() {
            MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)) => return false,
            MemoryStatus::Unmarked(None) => has_new_node = true,
            MemoryStatus::Unknown | MemoryStatus::Unguarded => {}
        }
    }
    has_new_node
}

/// Whether the node refuses the login or the TLS handshake. That is no sign of a wrong address,
/// because it can happen to one node during a change of credentials.
pub(crate) fn refuses_access(error: &NodeError) -> bool {
    matches!(error.kind, NodeErrorKind::Denied | NodeErrorKind::Tls)
}

/// Whether the error shows a server of the wrong kind or version, or a missing permission. Unlike
/// an outage, a failover or a change of credentials, these are no part of normal operation.
pub(crate) fn is_misconfiguration(error: &NodeError) -> bool {
    matches!(error.kind, NodeErrorKind::Unsupported | NodeErrorKind::Protocol)
        || matches!(error.cause, Cause::NoPermission | Cause::LaterMarker)
}

/// The placeholder for a probe that is still pending.
fn no_reply_yet(node: &dyn Node) -> NodeError {
    let detail = "no reply yet";
    NodeError::not_applied(&node.address().into(), NodeErrorKind::Timeout, detail)
}
