//! Collects the evidence for [the rule](crate::protocol::safety::announced) that the server at a
//! master's address must belong to the Cluster that announces it.
//!
//! The ids come from `CLUSTER SLOTS`. Unlike `CLUSTER MYID`, it needs no further permission.

use std::sync::{Arc, Mutex, Weak};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::map::Slots;
use super::members::Members;
use super::state::ClusterState;
use crate::backend::connection::dial::Dialer;
use crate::backend::fault::Fault;
use crate::backend::redis::session::failover::{Failover, Identification};
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Connection;
use crate::backend::settings::endpoint::{Endpoint, join};
use crate::env::lock;
use crate::node::{Cause, Code, Finding, NodeErrorKind, is_this_machine};
use crate::protocol::safety::announced::{AddressHistory, ClusterMode, ReachedMember, Recognition};

const UNKNOWN_ADVICE: &str = "allow +cluster|slots on every member, or make sure that the announced addresses \
    lead to the members from every client";

/// The most ranges in a slot map that each master is asked for. Each range repeats the names of its
/// members, so a fragmented map can exceed the size limit of a reply.
const MAX_RANGES: usize = 256;

/// Checks the servers at one master's address.
pub(super) struct MemberIdentity {
    /// The Cluster owns its masters, so they must not own it in turn.
    cluster: Weak<ClusterState>,
    history: Mutex<AddressHistory>,
}

impl MemberIdentity {
    pub(super) fn new(cluster: &Arc<ClusterState>) -> Self {
        Self { cluster: Arc::downgrade(cluster), history: Mutex::default() }
    }

    /// Returns `None` if a new connection should not ask for the slots.
    fn dialer_for_slots(&self) -> Option<Arc<Dialer>> {
        let cluster = self.cluster.upgrade()?;
        (cluster.known_members().range_count() <= MAX_RANGES).then(|| Arc::clone(&cluster.dialer))
    }
}

impl Failover for MemberIdentity {
    fn identify<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Identification> {
        Box::pin(async move {
            let dialer = self.dialer_for_slots()?;
            Some(dialer.timed("CLUSTER SLOTS", connection.command("CLUSTER", vec!["SLOTS".into()])).await)
        })
    }

    fn verify<'a>(&'a self, session: &'a Session, slots: Identification) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let Some(cluster) = self.cluster.upgrade() else {
                return Err(Fault::not_applied(NodeErrorKind::Unreachable, "the Cluster's node was dropped"));
            };

            // Only tests switch this off. The check would otherwise stand in for the comparison of
            // the seeds, because it also notices a second Cluster.
            if !cluster.protections.one_store() {
                return Ok(());
            }

            let address = session.config.endpoint();
            let announced = cluster.known_members();

            // Redis 6.2 and 7.0 refuse the command while they load their data, which can end before
            // the rest of the handshake. The next connection gets a reply.
            if let Some(Err(failure)) = &slots
                && failure.kind == NodeErrorKind::NotReady
            {
                return Err(failure.clone());
            }

            // A server can refuse the command in many ways, so its `INFO` decides in that case.
            let server = &session.server;
            let has_slots = matches!(slots, Some(Ok(_)));
            let slots = slots.map(|reply| Slots::read(&reply?, &address));
            let mode = match &slots {
                Some(Err(failure)) if failure.cause == Cause::NoCluster => ClusterMode::Disabled,
                Some(Ok(slots)) if server.is_member && slots.is_complete() => ClusterMode::Enabled,
                _ if !has_slots && !server.is_member && server.missing_id().is_none() => {
                    ClusterMode::Disabled
                }
                _ => ClusterMode::Unclear,
            };
            let own = slots.and_then(Result::ok).map(|slots| slots.members).unwrap_or_default();

            let now = cluster.env.now();
            let refused_for = lock(&self.history).refused_for(now);
            let member = ReachedMember {
                mode,
                ids: own.ids(),
                was_confirmed: self.has_confirmed_member(),
                is_loopback: is_this_machine(&address.host),
                refused_for,
            };

            let mut recognition = member.recognize(announced.ids(), None);
            if recognition == Recognition::AskAgain {
                recognition = match ask_seeds(&cluster, &address).await {
                    Some(latest) => member.recognize(announced.ids(), Some(latest.ids())),
                    None => member.without_seeds(),
                };
            }
            lock(&self.history).record(&server.run_id, recognition, now);

            let kind = match recognition {
                Recognition::Confirmed | Recognition::Unconfirmed | Recognition::AskAgain => return Ok(()),
                Recognition::RefusedForNow => NodeErrorKind::NotReady,
                Recognition::RefusedPermanently => NodeErrorKind::Foreign,
            };
            Err(Fault::not_applied(kind, mismatch(session, &own, &announced)))
        })
    }

    fn has_confirmed_member(&self) -> bool {
        lock(&self.history).confirmed().is_some()
    }
}

/// The finding for masters that are in use without having been confirmed.
pub(super) fn diagnose(cluster: &ClusterState) -> Option<Finding> {
    let mut unknown = Vec::new();
    for master in cluster.masters() {
        let is_confirmed = master.failover.as_ref().is_some_and(|failover| failover.has_confirmed_member());
        if !is_confirmed && master.session().is_ok() {
            unknown.push(master.server());
        }
    }
    if unknown.is_empty() {
        return None;
    }

    // The client has chosen not to ask, and no setting changes that.
    if cluster.known_members().range_count() > MAX_RANGES {
        let what = format!(
            "the members' node ids are not compared, because the slot map has more than {MAX_RANGES} ranges"
        );
        return Some(Code::ServerUnconfirmed.note(what));
    }

    let what = format!(
        "it is unknown whether {} leads to the announced member, because its node ids cannot be compared",
        join(&unknown)
    );
    Some(Code::ServerUnconfirmed.unknown(what).with_advice(UNKNOWN_ADVICE))
}

/// The members in the first reply of any seed, other than the server that is in doubt.
async fn ask_seeds(cluster: &ClusterState, doubted: &Endpoint) -> Option<Members> {
    let others = cluster.seeds.iter().filter(|seed| *seed != doubted);
    let mut queries: FuturesUnordered<_> = others.map(|seed| cluster.read_slots(seed)).collect();

    while let Some(reply) = queries.next().await {
        if let Ok(slots) = reply {
            return Some(slots.members);
        }
    }
    None
}

fn mismatch(session: &Session, own: &Members, announced: &Members) -> String {
    let address = session.config.endpoint();
    let run_id = &session.server.run_id;
    let found = match own.id_at(&address) {
        Some(id) => format!("the node {id} of another Cluster"),
        None if own.ids().is_empty() => format!("a server outside any Cluster (run id {run_id})"),
        None => format!("a member of another Cluster (run id {run_id})"),
    };
    let expected = announced.id_at(&address).map_or("a member".to_owned(), |id| format!("the node {id}"));

    format!(
        "the Cluster announces {expected} at this address, but here it leads to {found}; set \
         cluster-announce-ip and cluster-announce-port to an address that leads to that member from every client"
    )
}
