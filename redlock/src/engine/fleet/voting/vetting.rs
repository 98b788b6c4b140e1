//! Vets each server before its votes count: probes its marker for a verdict, and runs the preflight checks on its process.
//!
//! Each node has a task, so that a node that hangs delays no other. The task sleeps until a reply shows an unknown
//! marker or process. The start passes its own replies to [`conclude`], which decides for all servers alike.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::deadline::before;
use crate::engine::fleet::start::only_costs_a_vote;
use crate::engine::fleet::voting::preflight::{self, Criteria, OneLine, Report};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::{CheckState, Driver, Probed};
use crate::node::{FindingKind, Identity, MemoryStatus, NodeError, NodeErrorKind};
use crate::protocol::safety::membership::same_server;
use crate::telemetry::events;

/// The interval between attempts, and the minimum timeout of their probes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The bounds of the pause between attempts on a node that replies. Each of its grants asks for another one.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(250));

/// Starts the tasks. Without `criteria` no process is examined. `strict` refuses warnings too.
pub(crate) fn start(driver: &Arc<Driver>, criteria: Option<Criteria>, strict: bool) {
    for node in 0..driver.nodes().len() {
        let (shared, mut closed) = (Arc::clone(driver), driver.checks.closed.subscribe());
        driver.spawn_service(async move {
            tokio::select! {
                biased;
                _ = closed.wait_for(|&closed| closed) => {}
                () = keep_vetted(&shared, node, criteria, strict) => {}
            }
        });
    }
}

/// Logs each problem once.
async fn keep_vetted(driver: &Driver, node: usize, criteria: Option<Criteria>, strict: bool) {
    let (env, checks) = (&*driver.env, &driver.checks);
    let (mut logged, mut pause) = (None, Duration::ZERO);
    loop {
        if driver.is_vetted(node) {
            (logged, pause) = (None, Duration::ZERO);
            checks.requested(node).await;
            driver.judge_promptly();
            checks.attempted.notify_waiters();
            continue;
        }
        let result = vet(driver, node, criteria, strict).await;
        pause = (pause * 2).clamp(PAUSES.0, PAUSES.1);
        match &result {
            CheckState::Away(_) => pause = PAUSES.0,
            CheckState::Unfit(error) if logged.as_ref() != Some(error) => {
                // A round may have reported a server with two addresses already.
                let duplicate =
                    driver.nodes()[node].incarnation().filter(|_| error.kind == NodeErrorKind::Foreign);
                if duplicate.is_none_or(|server| driver.is_new_duplicate(server)) {
                    events::node_foreign(&error.node, &error.detail);
                }
                logged = Some(error.clone());
            }
            _ => {}
        }
        if result != CheckState::Passed {
            checks.fail(node, result);
        }
        checks.attempted.notify_waiters();
        if !driver.is_vetted(node) {
            env.sleep_until(env.now().saturating_add(pause)).await;
            before(env, Some(env.now().saturating_add(RETRY_INTERVAL)), checks.requested(node)).await;
        }
    }
}

/// Makes one attempt. The probe itself leads to the verdict on the marker.
async fn vet(driver: &Driver, node: usize, criteria: Option<Criteria>, strict: bool) -> CheckState {
    let server = match driver.probe_each([node], driver.node_timeout.max(RETRY_INTERVAL)).await.pop() {
        Some((_, Ok(identity))) => Probed { identity, memory: driver.nodes()[node].incarnation() },
        Some((_, Err(error))) => {
            if error.kind.is_transient()
                && error.is_of_member
                && let Some((criteria, server)) = criteria.zip(driver.checks.passed(node))
            {
                // The other servers of this node serve their own names, so they must not wait for that member.
                let report =
                    preflight::run_on_one(&driver.env, driver.nodes(), node, &server.identity, criteria)
                        .await;
                return conclude(driver, node, server, Some(&report), strict);
            }
            let is_unfit = !error.kind.is_transient() || only_costs_a_vote(&error);
            // A grant from this node is newer than the failed probe, so it must not end a wait.
            let error = NodeError { kind: NodeErrorKind::NotReady, ..error };
            return if is_unfit { CheckState::Unfit(error) } else { CheckState::Away(error) };
        }
        None => return CheckState::Due,
    };
    let (is_new, is_first) =
        (!driver.checks.observe(node, server.processes()), !driver.checks.has_ever_passed(node));
    let report = match criteria.filter(|_| is_new) {
        Some(criteria) => {
            Some(preflight::run_on_one(&driver.env, driver.nodes(), node, &server.identity, criteria).await)
        }
        None => None,
    };
    let result = conclude(driver, node, server, report.as_ref(), strict);
    match result {
        CheckState::Passed if is_first => report.iter().for_each(Report::log_warnings),
        CheckState::Passed if is_new => driver.restore_leases(),
        _ => {}
    }
    result
}

/// Lets the votes of a server count if it was examined without a refusal, and no other node leads to it.
pub(crate) fn conclude(
    driver: &Driver,
    node: usize,
    mut server: Probed,
    report: Option<&Report>,
    strict: bool,
) -> CheckState {
    let nodes = driver.nodes();
    let error = |kind, why| NodeError::without_effect(&nodes[node].address().into(), kind, why);
    if let Some(report) = report.map(|report| report.clone().about(nodes[node].address())) {
        if let Some(examined) = report.processes(nodes[node].address()) {
            server.identity.processes = examined.to_vec();
        }
        let refused = report.refused(strict);
        if !refused.is_empty() {
            driver.checks.refuse(node, server);
            return CheckState::Unfit(error(NodeErrorKind::Unsupported, OneLine(&refused).to_string()));
        }
        for finding in report.findings() {
            if let FindingKind::Unreachable { error: cause } = &finding.kind {
                return CheckState::Away(error(NodeErrorKind::NotReady, cause.detail.clone()));
            }
        }
    }
    let is_connected: Vec<_> = nodes.iter().map(|node| node.standing() != MemoryStatus::Unknown).collect();
    let own = server.identity.instance.clone().filter(|_| driver.protections.distinct_servers());
    let is_duplicate = |other: usize, theirs: &Identity| {
        is_connected[other]
            && same_server(&[(own.as_deref(), None), (theirs.instance.as_deref(), None)]).is_some()
    };
    match driver.checks.pass(node, server, is_duplicate) {
        Ok(()) => CheckState::Passed,
        Err(duplicate) => CheckState::Unfit(error(
            NodeErrorKind::Foreign,
            rejection::same_server(nodes[duplicate].address()),
        )),
    }
}
