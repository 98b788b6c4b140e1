//! Asks all seeds for the slots, and checks that they belong to one Cluster.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::identity;
use super::map::Slots;
use super::members::Members;
use super::state::ClusterState;
use crate::backend::connection::addresses::{self, StrayLog, Wording};
use crate::backend::connection::forming::Forming;
use crate::backend::examine::diagnosis;
use crate::backend::fault::{Fault, permanent_kind};
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Cause, Diagnosis, Finding, NodeErrorKind};
use crate::protocol::safety::addresses::last_seen::{LastSeen, Retention};
use crate::protocol::safety::addresses::{Agreement, Evidence, group_by_store};
use crate::protocol::safety::shared_name::StoreIdentity as _;

const WORDING: Wording = Wording { stores: "Redis Clusters", remedy: "list only members of one Cluster" };

/// The result of a query for the slots.
pub(super) enum Verdict {
    Slots(Slots),
    /// No member reported a slot map.
    Unknown(Fault),
    /// The seeds belong to different Clusters, or to parts of a new Cluster that have not joined
    /// yet. No slot map may be used.
    Conflict(Fault),
}

/// The progress of the query to one seed.
enum Query {
    Resolving,
    /// The seed resolved to these addresses, and the query was sent to one of them.
    Sent(Vec<SocketAddr>),
    Failed(Fault),
    Replied(Slots),
}

/// The state of the latest comparison of the seeds, and what is remembered from earlier ones.
pub(super) struct Seeds<'a> {
    state: &'a ClusterState,
    queries: Vec<Query>,
    /// Each future returns the index of a seed, and the next state of its query.
    running: FuturesUnordered<BoxFuture<'a, (usize, Query)>>,
    last_seen: LastSeen<Members>,
    forming: Forming,
    log: StrayLog,
}

impl<'a> Seeds<'a> {
    pub(super) fn new(state: &'a ClusterState) -> Self {
        Self {
            state,
            queries: Vec::new(),
            running: FuturesUnordered::new(),
            last_seen: LastSeen::new(state.seeds.len(), Retention::WhileDivided),
            forming: Forming::default(),
            log: StrayLog::default(),
        }
    }

    /// Drops the queries that are still running.
    pub(super) fn cancel(&mut self) {
        self.running.clear();
    }

    /// Queries all seeds concurrently, and returns as soon as the replies are enough for a verdict.
    pub(super) async fn compare(&mut self) -> Verdict {
        let state = self.state;
        self.queries = state.seeds.iter().map(|_| Query::Resolving).collect();
        self.running = (0..state.seeds.len()).map(|seed| resolve(state, seed)).collect();

        match self.next_verdict().await {
            Some(verdict) => verdict,
            None => Verdict::Unknown(no_map(&self.failures())),
        }
    }

    /// Waits for more replies until there is a verdict. Returns `None` once all queries have ended.
    /// Cancel safe.
    pub(super) async fn next_verdict(&mut self) -> Option<Verdict> {
        loop {
            let (seed, query) = self.running.next().await?;
            if let Query::Sent(addresses) = &query {
                self.running.push(send(self.state, seed, addresses.clone()));
            }
            self.queries[seed] = query;

            if let Some(verdict) = self.decide() {
                return Some(verdict);
            }
        }
    }

    fn decide(&mut self) -> Option<Verdict> {
        let seeds = &self.state.seeds;
        let evidence: Vec<_> = (0..seeds.len()).map(|seed| self.evidence(seed)).collect();
        let evidence = self.last_seen.complete(evidence);

        let agreement = Agreement::of(&evidence, self.state.protections);
        let has_rivals = has_rivals(&evidence);
        // Do not log a master as a stray just because it has not yet joined a Cluster that is being
        // created.
        if has_rivals || group_by_store(&evidence).len() == 1 {
            self.log.record(&self.state.config.address(), &WORDING, seeds, &agreement);
        }

        match agreement {
            Agreement::Undecided | Agreement::Unknown => None,
            Agreement::Conflict { first, second } if !has_rivals => {
                let detail = format!(
                    "{} and {} have different slots, and do not know each other; finish creating the \
                     Cluster, or {}",
                    seeds[first], seeds[second], WORDING.remedy
                );
                Some(Verdict::Conflict(self.forming.failure(detail, self.state.env.now())))
            }
            Agreement::Conflict { first, second } => {
                Some(Verdict::Conflict(WORDING.conflict(&seeds[first], &seeds[second])))
            }
            Agreement::Agreed { members, .. } => {
                let slots = members.iter().find_map(|&seed| self.queries[seed].slots())?;
                self.forming.end();
                Some(Verdict::Slots(slots.clone()))
            }
        }
    }

    fn evidence(&self, seed: usize) -> Evidence<Members> {
        let resolved = match &self.queries[seed] {
            Query::Replied(slots) => return Evidence::Store(slots.members.clone()),
            Query::Failed(_) => return Evidence::Missing,
            Query::Resolving => &[][..],
            Query::Sent(addresses) => addresses,
        };

        let mut replies = self.queries.iter().filter_map(Query::slots);
        let is_listed = replies.any(|slots| slots.members.includes(&self.state.seeds[seed], resolved));
        if is_listed { Evidence::Listed } else { Evidence::Pending }
    }

    fn failures(&self) -> Vec<(Endpoint, Fault)> {
        let mut failures = Vec::new();
        for (seed, query) in self.state.seeds.iter().zip(&self.queries) {
            if let Query::Failed(failure) = query {
                failures.push((seed.clone(), failure.clone()));
            }
        }
        failures
    }
}

impl Query {
    fn slots(&self) -> Option<&Slots> {
        match self {
            Self::Replied(slots) => Some(slots),
            _ => None,
        }
    }
}

/// Whether two different Clusters serve the same slot. Such a conflict is permanent: it does not
/// end when their members meet.
fn has_rivals(evidence: &[Evidence<Members>]) -> bool {
    let are_rivals = |one: &Evidence<Members>, other: &Evidence<Members>| match (one, other) {
        (Evidence::Store(one), Evidence::Store(other)) => {
            !one.is_same_store(other) && one.shares_slot_with(other)
        }
        _ => false,
    };
    evidence.iter().any(|one| evidence.iter().any(|other| are_rivals(one, other)))
}

fn resolve(state: &ClusterState, seed: usize) -> BoxFuture<'_, (usize, Query)> {
    Box::pin(async move {
        let resolved = state.dialer.resolve(&state.seeds[seed]).await;
        (seed, resolved.map_or_else(Query::Failed, Query::Sent))
    })
}

fn send(state: &ClusterState, seed: usize, addresses: Vec<SocketAddr>) -> BoxFuture<'_, (usize, Query)> {
    Box::pin(async move {
        let reply = state.read_slots_in_turn(&state.seeds[seed], addresses).await;
        (seed, reply.map_or_else(Query::Failed, Query::Replied))
    })
}

/// The diagnostic check that all seeds, and the addresses of all masters, lead to the same Cluster.
pub(super) fn address_check(state: &Arc<ClusterState>) -> Diagnosis {
    diagnosis::on_io_thread(&state.env, state, |state, _| Box::pin(async move { compare_all(&state).await }))
}

async fn compare_all(state: &ClusterState) -> Vec<Finding> {
    let mut findings = addresses::compare_all(&state.dialer, &WORDING, &state.seeds, |seed, address| {
        Box::pin(async move { Some(state.read_slots_at(seed, vec![address]).await.ok()?.members) })
    })
    .await;

    findings.extend(identity::diagnose(state));
    findings
}

/// Builds the error for when no seed could report a slot map.
fn no_map(failed: &[(Endpoint, Fault)]) -> Fault {
    let alone = failed.iter().find(|(_, failure)| failure.cause == Cause::NoCluster);
    if let Some((member, _)) = alone {
        let detail = format!(
            "{member} is not a member of a Redis Cluster (cluster_enabled:0), which cluster = true or \
             several addrs require; independent masters belong in [lock.redlock]: nodes = [...], or \
             LocksBuilder::nodes"
        );
        return Fault::not_applied(NodeErrorKind::Unsupported, detail);
    }
    let kind = permanent_kind(failed.iter().map(|(_, failure)| failure.kind));
    let detail = format!("no member of the Cluster reports the slot map: {}", Fault::list(failed));
    Fault::of_addresses(kind.unwrap_or(NodeErrorKind::Unreachable), detail, failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::connection::fixture::local;
    use crate::backend::redis::codec::failure::refused_command;

    fn failed(kind: NodeErrorKind, detail: &str) -> (Endpoint, Fault) {
        (Endpoint { host: "h".to_owned(), port: 1 }, Fault::not_applied(kind, detail))
    }

    #[test]
    fn server_without_cluster_support_gets_advice() {
        let refused = refused_command("CLUSTER", "ERR This instance has cluster support disabled");
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let failure = no_map(&[unreachable, (local(1), refused)]);
        assert_eq!(failure.kind, NodeErrorKind::Unsupported);
        assert!(failure.to_string().contains("[lock.redlock]"), "{}", failure.to_string());
    }

    #[test]
    fn permanent_error_outranks_a_transient_one() {
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let denied = failed(NodeErrorKind::Denied, "NOAUTH");
        assert_eq!(no_map(&[unreachable.clone(), denied]).kind, NodeErrorKind::Denied);
        let failure = no_map(&[unreachable]);
        assert_eq!(failure.kind, NodeErrorKind::Unreachable);
        assert_eq!(
            failure.to_string(),
            "no member of the Cluster reports the slot map: h:1: connection refused"
        );
    }
}
