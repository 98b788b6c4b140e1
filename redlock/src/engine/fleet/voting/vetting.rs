//! Vets each server before its votes count. A probe of its marker shows whether it belongs to our
//! fleet, and the preflight checks show whether its settings are safe.
//!
//! Each node has its own task, so that a hung node cannot delay the others. The task sleeps until a
//! reply reveals an unknown marker or process. Startup passes its own replies to [`conclude`], so
//! all servers are judged by the same code.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::deadline::before;
use crate::engine::fleet::start::is_misconfiguration;
use crate::engine::fleet::voting::preflight::{self, Criteria, OneLine, Report};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::{CheckState, Driver, Probed};
use crate::node::{Code, Identity, MemoryStatus, NodeError, NodeErrorKind};
use crate::protocol::safety::membership::same_server;
use crate::telemetry::events;
use crate::telemetry::log::Route;

/// The interval between attempts, and the minimum timeout of their probes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The initial pause between attempts to vet a node. The pause doubles while the node replies but
/// does not pass. Without it, every grant from that node would trigger another attempt right away.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// The longest pause between attempts.
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Starts the tasks. If `criteria` is `None`, the preflight checks are skipped. With `strict`,
/// warnings also fail a server.
pub(crate) fn start(driver: &Arc<Driver>, criteria: Option<Criteria>, strict: bool) {
    for node in 0..driver.nodes().len() {
        let shared = Arc::clone(driver);
        let mut closed = driver.checks.closed.subscribe();

        driver.spawn_service(async move {
            tokio::select! {
                biased;
                _ = closed.wait_for(|&closed| closed) => {}
                () = keep_vetted(&shared, node, criteria, strict) => {}
            }
        });
    }
}

/// Vets each new server of one node, and repeats that until it passes. Logs each problem once.
/// Never returns.
async fn keep_vetted(driver: &Driver, node: usize, criteria: Option<Criteria>, strict: bool) {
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
        let is_misconfigured = matches!(&reply, Some(Err(error)) if is_misconfiguration(error));
        let result = match reply {
            Some(Ok(identity)) => vet(driver, node, identity, criteria, strict).await,
            Some(Err(error)) => vet_after_failed_probe(driver, node, error, criteria, strict).await,
            None => CheckState::Due,
        };
        pause = match result {
            CheckState::Away(_) => MIN_PAUSE,
            _ => (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE),
        };

        if let CheckState::Unfit(error) = &result
            && logged.as_ref() != Some(error)
        {
            if is_misconfigured || is_misconfiguration(error) {
                events::node_unfit(&error.node, &error.detail);
            } else {
                log_unfit(driver, node, error);
            }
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

/// Logs why a server may not vote.
fn log_unfit(driver: &Driver, node: usize, error: &NodeError) {
    if let Some(server) = driver.nodes()[node].incarnation()
        && error.kind == NodeErrorKind::Foreign
    {
        // Do not log a server with two addresses again if a round has already reported it.
        let is_unreported = driver.is_new_duplicate(server);
        if !is_unreported {
            return;
        }
    }

    events::node_foreign(Route::Queued, &error.node, &error.detail);
}

/// Tries once to vet a server that has replied to a probe. Its marker was judged as a side effect
/// of that probe.
async fn vet(
    driver: &Driver,
    node: usize,
    identity: Identity,
    criteria: Option<Criteria>,
    strict: bool,
) -> CheckState {
    let server = Probed { identity, incarnation: driver.nodes()[node].incarnation() };

    // A process that has passed before is not examined again.
    let is_new = !driver.checks.observe(node, server.processes());
    let is_first = !driver.checks.has_ever_passed(node);
    let report = match criteria {
        Some(criteria) if is_new => {
            Some(preflight::run_on_one(&driver.env, driver.nodes(), node, &server.identity, criteria).await)
        }
        _ => None,
    };

    let result = conclude(driver, node, server, report.as_ref(), strict);
    if result != CheckState::Passed {
        return result;
    }

    // The new process may have replaced one that evicted keys.
    if let Some((report, criteria)) = report.as_ref().zip(criteria) {
        driver.note_eviction(node, report, criteria);
    }

    if is_first {
        if let Some(report) = &report {
            report.log_warnings();
        }
    } else if is_new {
        // Renew all leases now, because the new process may lack their keys.
        driver.restore_leases();
    }
    CheckState::Passed
}

/// Decides after a failed probe whether the node is `Away` or `Unfit`. A node that consists of
/// several servers, such as a Cluster, can still pass if one of them is down.
async fn vet_after_failed_probe(
    driver: &Driver,
    node: usize,
    error: NodeError,
    criteria: Option<Criteria>,
    strict: bool,
) -> CheckState {
    let is_member_away = error.kind.is_transient() && error.is_of_member;
    if is_member_away
        && let Some(server) = driver.checks.passed(node)
        && let Some(criteria) = criteria
    {
        // The node's other servers hold different locks, so vet them without waiting for the failed
        // member.
        let report =
            preflight::run_on_one(&driver.env, driver.nodes(), node, &server.identity, criteria).await;
        return conclude(driver, node, server, Some(&report), strict);
    }

    // Mark the node as unfit if the error is permanent, or if it is a replica. Callers do not wait
    // for an unfit node.
    let is_unfit = !error.kind.is_transient() || error.kind == NodeErrorKind::ReadOnly;

    // Change the error's kind to the transient `NotReady`. If the node grants a lock before it is
    // vetted, the grant is rejected with this kind. The node is evidently working again by then, so
    // the caller should keep waiting rather than give up.
    let error = NodeError { kind: NodeErrorKind::NotReady, ..error };
    if is_unfit { CheckState::Unfit(error) } else { CheckState::Away(error) }
}

/// Lets a server vote if it passed the examination and is not a duplicate of another node. `report`
/// is `None` if the process does not need an examination: the checks are off, or it has passed them
/// before.
pub(crate) fn conclude(
    driver: &Driver,
    node: usize,
    mut server: Probed,
    report: Option<&Report>,
    strict: bool,
) -> CheckState {
    let Some(report) = report else { return pass_if_distinct(driver, node, server) };
    let address = driver.nodes()[node].address();
    let report = report.clone().about(address);

    // Record the result for the processes that were actually examined. A server may have restarted
    // between the probe and the examination.
    if let Some(examined) = report.processes(address) {
        server.identity.processes = examined.to_vec();
    }

    let refused = report.refused(strict);
    if !refused.is_empty() {
        driver.checks.refuse(node, server);
        let detail = OneLine(&refused).to_string();
        let error = NodeError::not_applied(&address.into(), NodeErrorKind::Unsupported, detail);
        return CheckState::Unfit(error);
    }

    // Do not pass a server that did not reply, even though nothing bad was found.
    for finding in report.findings() {
        if finding.is(Code::Unreachable)
            && let Some(error) = finding.error()
        {
            let away = NodeError::not_applied(&address.into(), NodeErrorKind::NotReady, error.detail);
            return CheckState::Away(away.with_cause(error.cause));
        }
    }

    pass_if_distinct(driver, node, server)
}

/// Lets a server pass, unless it has already passed under another address that is still connected.
/// That would give it two votes.
fn pass_if_distinct(driver: &Driver, node: usize, server: Probed) -> CheckState {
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
