//! Collects the evidence about replies, and applies the verdict of `protocol::safety::admit`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{Driver, IndexedReply, vote_of};
use crate::engine::health::NodeHealth;
use crate::engine::objection;
use crate::env::lock;
use crate::id::{Incarnation, Instant, MemoryStatus};
use crate::node::{Node, NodeError, NodeErrorKind, NodeFuture, Reply};
use crate::protocol::Vote;
use crate::protocol::safety::admit::{self, Evidence, Objection, Purpose, Servers};
use crate::protocol::safety::restart::ConfigMismatch;
use crate::telemetry::events;

/// The pauses in which a node can read a changed marker.
const REREAD_PAUSES: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(100), Duration::from_millis(500)];

/// The state for reporting each server with two addresses once.
#[derive(Debug)]
pub(super) struct Duplicates {
    /// For each node, the server of its latest vote.
    latest: Box<[AtomicU64]>,
    reported: Mutex<BTreeSet<Incarnation>>,
}

impl Duplicates {
    pub(super) fn new(nodes: usize) -> Self {
        Self { latest: (0..nodes).map(|_| AtomicU64::new(0)).collect(), reported: Mutex::default() }
    }

    /// Records the server of a vote. Returns whether the node's previous vote came from another one.
    fn is_new(&self, node: usize, server: Incarnation) -> bool {
        // This runs for every vote, and a read is cheaper than a write.
        let is_new = self.latest[node].load(Ordering::Relaxed) != server.get();
        if is_new {
            self.latest[node].store(server.get(), Ordering::Relaxed);
        }
        is_new
    }
}

impl Driver {
    /// Replaces a vote that does not count with an error. `admit` gives the verdict of its round.
    pub(crate) fn validate_vote(
        &self,
        node: usize,
        reply: &mut Result<Reply, NodeError>,
        admit: impl FnOnce(&Evidence) -> Result<(), Objection>,
    ) {
        let mut evidence = self.identify(node, reply);
        if let Ok(Reply::Granted(grant)) = reply {
            evidence.is_unchecked = self.latecomers.contains(node);
            if let Some(health) = &self.health {
                health.examine_grant(node, grant, self.nodes[node].clock(), self.env.now(), &mut evidence);
            }
        }
        let objection = admit(&evidence).err();
        if let Some(health) = &self.health {
            health.notify_of_vote(reply, &evidence, objection);
        }
        // A round may be over before the second address replies.
        if let Some(server) = evidence.server
            && self.duplicates.is_new(node, server)
            && let Some(twin) = self.twin_of(node)
        {
            self.report_duplicate(server, node, twin);
        }
        match objection {
            Some(objection) => *reply = Err(self.reject(node, &evidence, objection)),
            None if reply.is_ok() => self.outages.end(node),
            None => {}
        }
        self.meters.voted(node, reply);
    }

    /// The evidence of a reply in a round. A reply that says nothing about the lock stands for no server.
    pub(crate) fn identify(&self, node: usize, reply: &Result<Reply, NodeError>) -> Evidence {
        let server = match reply {
            Ok(Reply::Granted(grant)) if grant.incarnation.is_some() => grant.incarnation,
            _ if vote_of(reply) == Vote::Unknown => None,
            _ => self.nodes[node].incarnation(),
        };
        Evidence::new(Purpose::Vote, server)
    }

    /// Another node that is connected to the same server now.
    pub(crate) fn twin_of(&self, node: usize) -> Option<usize> {
        let server = self.nodes[node].incarnation()?;
        (0..self.nodes.len()).find(|&other| other != node && self.nodes[other].incarnation() == Some(server))
    }

    /// Returns the error for a reply that does not count, and reports its cause.
    #[cold]
    pub(crate) fn reject(&self, node: usize, evidence: &Evidence, objection: Objection) -> NodeError {
        if let (Objection::SameServer(first), Some(server)) = (objection, evidence.server) {
            self.report_duplicate(server, node, first);
        }
        let error = objection::error(objection, evidence.purpose, node, &self.nodes, self.health.as_ref());
        if objection != Objection::Unchecked {
            return error;
        }
        self.latecomers.knock();
        self.latecomers.with_cause(node, error)
    }

    #[cold]
    fn report_duplicate(&self, server: Incarnation, node: usize, first: usize) {
        // The preflight checks of a latecomer report it.
        if self.latecomers.contains(node) || self.latecomers.contains(first) {
            return;
        }
        let is_first = lock(&self.duplicates.reported).insert(server);
        if is_first {
            events::node_foreign(&self.addresses[node], objection::same_server(&self.addresses[first]));
        }
    }

    /// Confirms the known markers, for a query whose replies do not show a changed one. Returns as soon as a quorum
    /// serves this client. Fails if that depends on markers that keep changing.
    pub(crate) async fn confirm_markers(&self, timeout: Duration) -> Result<(), Vec<NodeError>> {
        let mut pauses = REREAD_PAUSES.into_iter();
        loop {
            let inquiry = self.inquiry(Purpose::Record);
            if !inquiry.has_markers() {
                return Ok(());
            }
            let is_enough = |replies: &[IndexedReply<()>]| inquiry.count(replies) >= self.quorum.size();
            let probes = self.nodes.iter().map(confirm_marker).enumerate();
            let mut replies = self.ask_until(probes, timeout, is_enough).await;
            let is_outdated = |(_, reply): &IndexedReply<()>| {
                reply.as_ref().is_err_and(|error| error.kind == NodeErrorKind::NotReady)
            };
            if is_enough(&replies) || !replies.iter().any(is_outdated) {
                return Ok(());
            }
            let Some(pause) = pauses.next() else {
                inquiry.validate(&mut replies);
                return Err(replies.into_iter().filter_map(|(_, reply)| reply.err()).collect());
            };
            self.env.sleep_until(self.env.now().saturating_add(pause)).await;
        }
    }

    /// Begins a query. Call it before the requests are sent.
    pub(crate) fn inquiry(&self, purpose: Purpose) -> Inquiry<'_> {
        let servers = self.nodes.iter().map(|node| node.incarnation()).collect();
        Inquiry { driver: self, health: self.health.as_ref(), purpose, asked: self.env.now(), servers }
    }
}

/// Validates the replies to one query.
pub(crate) struct Inquiry<'a> {
    driver: &'a Driver,
    /// Without it, no marker is compared with the client's configuration, and no other node set is expected.
    health: Option<&'a NodeHealth>,
    purpose: Purpose,
    asked: Instant,
    /// The server of each node before the requests were sent.
    servers: Vec<Option<Incarnation>>,
}

/// The reason why the reply to a query does not count.
#[derive(Debug, Clone)]
pub(crate) struct Doubt {
    pub(crate) objection: Objection,
    pub(crate) error: NodeError,
}

impl Inquiry<'_> {
    /// For each node, the doubt about its reply. `None` if the reply counts, has failed or is missing.
    pub(crate) fn doubts<T>(&self, replies: &[IndexedReply<T>]) -> Vec<Option<Doubt>> {
        let driver = self.driver;
        let mut evidence = Vec::with_capacity(self.servers.len());
        for (node, &earlier_server) in driver.nodes.iter().zip(&self.servers) {
            let clock = node.clock().map(|clock| clock.at(self.asked));
            evidence.push(Evidence {
                earlier_server,
                may_have_forgotten: admit::may_have_forgotten(node.standing(), clock),
                ..Evidence::new(self.purpose, node.incarnation().or(earlier_server))
            });
        }
        if let Some(health) = self.health {
            health.examine_replies(&driver.nodes, driver.env.now(), &mut evidence);
        }
        let (mut counted, mut doubts) = (Servers::default(), vec![None; evidence.len()]);
        for node in succeeded(replies) {
            if let Err(objection) = admit::admit(node, &evidence[node], &mut counted, &driver.protections) {
                doubts[node] =
                    Some(Doubt { objection, error: driver.reject(node, &evidence[node], objection) });
            }
        }
        doubts
    }

    /// The number of these replies that count.
    pub(crate) fn count<T>(&self, replies: &[IndexedReply<T>]) -> usize {
        succeeded(replies).count() - self.doubts(replies).iter().flatten().count()
    }

    /// Whether a node of a second fleet has yet to reply. Only it can show the holders of that fleet.
    pub(crate) fn awaits_second_fleet<T>(&self, replies: &[IndexedReply<T>]) -> bool {
        let exclusions = self.health.map(|health| health.exclusions(&self.driver.nodes)).unwrap_or_default();
        exclusions.iter().enumerate().any(|(node, mismatch)| {
            matches!(mismatch, Some(ConfigMismatch::SecondFleet { .. }))
                && replies.iter().all(|reply| reply.0 != node)
        })
    }

    /// Replaces the replies that do not count with errors.
    pub(crate) fn validate<T>(&self, replies: &mut [IndexedReply<T>]) {
        let mut doubts = self.doubts(replies);
        for (node, reply) in replies {
            if let Some(doubt) = doubts[*node].take() {
                *reply = Err(doubt.error);
            }
        }
    }

    /// The number of replies that rule out a holder, whichever node set it has.
    pub(crate) fn witnesses(&self) -> usize {
        admit::witnesses(self.driver.quorum, self.has_markers(), &self.driver.protections)
    }

    fn has_markers(&self) -> bool {
        self.health.is_some()
            && self.driver.nodes.iter().all(|node| node.standing() != MemoryStatus::Unguarded)
    }
}

/// Probes a node, which reports no ceiling if its marker has changed. It then reads the new one in the background.
fn confirm_marker(node: &Arc<dyn Node>) -> NodeFuture<()> {
    let node = Arc::clone(node);
    Box::pin(async move {
        let identity = Arc::clone(&node).probe().await?;
        identity.ceiling.map(drop).ok_or_else(|| {
            let detail = "its marker has changed; checking it again";
            NodeError::without_effect(&node.address().into(), NodeErrorKind::NotReady, detail)
        })
    })
}

fn succeeded<T>(replies: &[IndexedReply<T>]) -> impl Iterator<Item = usize> {
    replies.iter().filter(|(_, reply)| reply.is_ok()).map(|&(node, _)| node)
}
