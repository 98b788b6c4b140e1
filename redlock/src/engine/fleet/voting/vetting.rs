//! Vets each server before its votes count. A probe of its marker shows whether it belongs to our
//! fleet, and the preflight checks show whether its settings are safe.
//!
//! Each node has its own task, so that a hung node cannot delay the others. The task sleeps until a
//! reply reveals an unknown marker or process. Startup passes its own replies to [`conclude`], so
//! all servers are judged by the same code.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::deadline::before;
use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode, examine, is_away};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::{CheckState, Driver, Probed};
use crate::node::{Identity, MemoryStatus, NodeError, NodeErrorKind};
use crate::protocol::safety::assess::Fitness;
use crate::protocol::safety::membership::same_server;

/// The interval between attempts, and the minimum timeout of their probes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The initial pause between attempts to vet a node. The pause doubles while the node replies but
/// does not pass. Without it, every grant from that node would trigger another attempt right away.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// The longest pause between attempts.
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Reports on the examinations. It can withhold a vote, but never give one.
pub(crate) trait Reviewer: Send + Sync {
    /// Describes why a server is unfit. For a strict client, a warning is such a reason too.
    fn objection(&self, driver: &Driver, examined: &ExaminedNode) -> Option<String>;

    /// Logs the warnings about the first server that has passed at its address.
    fn log_warnings(&self, driver: &Driver, examined: &ExaminedNode);
}

/// How a client examines its servers.
#[derive(Clone)]
pub(crate) struct Preflight {
    pub(crate) criteria: Criteria,
    pub(crate) reviewer: Arc<dyn Reviewer>,
}

/// Starts the tasks. Without `preflight`, the servers are only probed.
pub(crate) fn start(driver: &Arc<Driver>, preflight: Option<&Preflight>) {
    for node in 0..driver.nodes().len() {
        let vetted = Arc::clone(driver);
        let preflight = preflight.cloned();
        driver.spawn_until_closed(Box::pin(
            async move { keep_vetted(&vetted, node, preflight.as_ref()).await },
        ));
    }
}

impl Driver {
    /// Runs a task until the client is dropped.
    pub(super) fn spawn_until_closed(&self, task: BoxFuture<'static, ()>) {
        let mut closed = self.checks.closed.subscribe();

        self.spawn_service(async move {
            tokio::select! {
                biased;
                _ = closed.wait_for(|&closed| closed) => {}
                () = task => {}
            }
        });
    }

    pub(super) async fn examine_one(
        &self,
        node: usize,
        identity: Identity,
        criteria: Criteria,
    ) -> ExaminedNode {
        examine(&*self.env, &self.nodes[node..=node], vec![Ok(identity)], criteria).await.swap_remove(0)
    }
}

/// Vets each new server of one node, and repeats that until it passes. Logs each problem once.
/// Never returns.
async fn keep_vetted(driver: &Driver, node: usize, preflight: Option<&Preflight>) {
    let criteria = preflight.map(|preflight| preflight.criteria);
    let env = &*driver.env;
    let checks = &driver.checks;
    let mut logged = None;
    let mut pause = Duration::ZERO;

    loop {
        if driver.is_vetted(node) {
            logged = None;
            pause = Duration::ZERO;
            tokio::select! {
                biased;
                () = checks.requested(node) => {}
                never = driver.watch_eviction(node, criteria) => never,
            }

            // Judge the markers now. We may have been woken for a marker that has been probed but
            // not judged yet, and `vet` does not run in that case.
            driver.judge_promptly();
            checks.attempted.notify_waiters();
            continue;
        }

        let timeout = driver.node_timeout.max(RETRY_INTERVAL);
        let reply = driver.probe_each([node], timeout).await.pop().map(|(_, reply)| reply);
        let result = match &reply {
            Some(Ok(identity)) => vet(driver, node, identity.clone(), preflight).await,
            Some(Err(error)) => vet_after_failed_probe(driver, node, error.clone(), preflight).await,
            None => CheckState::Due,
        };
        pause = match result {
            CheckState::Away(_) => MIN_PAUSE,
            _ => (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE),
        };

        if let CheckState::Unfit(error) = &result
            && logged.as_ref() != Some(error)
        {
            driver.log_unfit(node, error, reply.and_then(Result::err));
            logged = Some(error.clone());
        }
        if result != CheckState::Passed {
            checks.fail(node, result);
        }
        checks.attempted.notify_waiters();

        if !driver.is_vetted(node) {
            // Always wait for `pause`. After that, a request for vetting ends the wait early.
            env.sleep_until(env.now().saturating_add(pause)).await;
            before(env, Some(env.now().saturating_add(RETRY_INTERVAL)), checks.requested(node)).await;
        }
    }
}

/// Tries once to vet a server that has replied to a probe. Its marker was judged as a side effect
/// of that probe.
async fn vet(driver: &Driver, node: usize, identity: Identity, preflight: Option<&Preflight>) -> CheckState {
    let server = Probed { identity, incarnation: driver.nodes()[node].incarnation() };
    let is_new = !driver.checks.observe(node, server.processes());
    let is_first = !driver.checks.has_ever_passed(node);

    // A process that has passed before is not examined again.
    let result = match preflight {
        Some(preflight) if is_new => vet_new_process(driver, node, server, preflight, is_first).await,
        _ => pass_if_distinct(driver, node, server),
    };

    // Renew all leases now, because the new process may lack their keys.
    if result == CheckState::Passed && is_new && !is_first {
        driver.restore_leases();
    }
    result
}

/// `is_first` says that no process at this address has passed yet.
async fn vet_new_process(
    driver: &Driver,
    node: usize,
    server: Probed,
    preflight: &Preflight,
    is_first: bool,
) -> CheckState {
    let examined = driver.examine_one(node, server.identity.clone(), preflight.criteria).await;

    let result = conclude(driver, node, server, &examined, preflight.reviewer.objection(driver, &examined));
    if result != CheckState::Passed {
        return result;
    }

    // The new process may have replaced one that evicted keys.
    driver.note_eviction(node, &examined, preflight.criteria);
    if is_first {
        preflight.reviewer.log_warnings(driver, &examined);
    }
    CheckState::Passed
}

/// Decides after a failed probe whether the node is `Away` or `Unfit`. A node that consists of
/// several servers, such as a Cluster, can still pass if one of them is down.
async fn vet_after_failed_probe(
    driver: &Driver,
    node: usize,
    error: NodeError,
    preflight: Option<&Preflight>,
) -> CheckState {
    let is_member_away = error.kind.is_transient() && error.is_of_member;
    if is_member_away
        && let Some(server) = driver.checks.passed(node)
        && let Some(preflight) = preflight
    {
        // The node's other servers hold different locks, so vet them without waiting for the failed
        // member.
        let examined = driver.examine_one(node, server.identity.clone(), preflight.criteria).await;
        return conclude(driver, node, server, &examined, preflight.reviewer.objection(driver, &examined));
    }

    // Callers do not wait for an unfit node.
    let is_unfit = !is_away(&error);

    // Change the error's kind to the transient `NotReady`. If the node grants a lock before it is
    // vetted, the grant is rejected with this kind. The node is evidently working again by then, so
    // the caller should keep waiting rather than give up.
    let error = NodeError { kind: NodeErrorKind::NotReady, ..error };
    if is_unfit { CheckState::Unfit(error) } else { CheckState::Away(error) }
}

/// Lets a server vote if its examination allows that, and nobody has an `objection`.
pub(crate) fn conclude(
    driver: &Driver,
    node: usize,
    mut server: Probed,
    examined: &ExaminedNode,
    objection: Option<String>,
) -> CheckState {
    // Record the result for the processes that were actually examined. A server may have restarted
    // between the probe and the examination.
    if let Some(examination) = examined.examination()
        && !examination.processes.is_empty()
    {
        server.identity.processes.clone_from(&examination.processes);
    }

    match (&examined.fitness, &examined.reply, objection) {
        (Fitness::Votes, _, None) => pass_if_distinct(driver, node, server),
        (Fitness::Away, Err(error), _) => {
            let away = NodeError::not_applied(&examined.address, NodeErrorKind::NotReady, &error.detail);
            CheckState::Away(away.with_cause(error.cause))
        }
        (_, _, objection) => {
            driver.checks.refuse(node, server);
            let detail = objection.unwrap_or_default();
            CheckState::Unfit(NodeError::not_applied(&examined.address, NodeErrorKind::Unsupported, detail))
        }
    }
}

/// Lets a server pass, unless it has already passed under another address that is still connected.
/// That would give it two votes.
pub(crate) fn pass_if_distinct(driver: &Driver, node: usize, server: Probed) -> CheckState {
    let statuses = driver.statuses();
    // Only tests switch this protection off. A server without an id is never treated as a
    // duplicate.
    let own = if driver.protections.distinct_servers() { server.identity.instance.clone() } else { None };

    let result = driver.checks.pass(node, server, |other, theirs| {
        let is_connected = statuses[other] != MemoryStatus::Unknown;
        is_connected && is_same_instance(own.as_deref(), theirs)
    });
    let Err(duplicate) = result else { return CheckState::Passed };

    let address = driver.nodes()[node].address().into();
    let detail = rejection::same_server(driver.nodes()[duplicate].address());
    CheckState::Unfit(NodeError::not_applied(&address, NodeErrorKind::Foreign, detail))
}

fn is_same_instance(instance: Option<&str>, other: &Identity) -> bool {
    same_server(&[(instance, None), (other.instance.as_deref(), None)]).is_some()
}
