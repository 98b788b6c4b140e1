//! Validates the nodes that had not replied at the start, and lets their votes count.

use std::sync::Arc;
use std::time::Duration;

use super::{not_yet, only_costs_a_vote, same_server, same_server_text};
use crate::engine::driver::Driver;
use crate::engine::preflight::{self, Criteria, OneLine};
use crate::node::{FindingKind, NodeErrorKind};
use crate::telemetry::events;

/// The interval at which an unreachable node is probed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for the probes of the other nodes.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of validating a latecomer.
enum Verdict {
    Fit,
    /// The node does not reply.
    Away,
    /// Somebody must change a setting. Contains the reason.
    Unfit(String),
}

/// Validates each latecomer in the background, as soon as it replies. `strict` refuses warnings too.
pub(crate) fn validate_latecomers(driver: &Arc<Driver>, criteria: Criteria, strict: bool) {
    for node in (0..driver.nodes().len()).filter(|&node| driver.latecomers.contains(node)) {
        let shared = Arc::clone(driver);
        driver.spawn_service(async move {
            tokio::select! {
                biased;
                () = shared.latecomers.closed() => {}
                () = validate_until_fit(&shared, node, criteria, strict) => {}
            }
        });
    }
}

/// Logs each problem once.
async fn validate_until_fit(driver: &Driver, node: usize, criteria: Criteria, strict: bool) {
    let mut logged = None;
    loop {
        match validate(driver, node, criteria, strict).await {
            Verdict::Fit => return,
            Verdict::Away => {}
            Verdict::Unfit(why) if logged.as_ref() == Some(&why) => {}
            Verdict::Unfit(why) => {
                events::node_foreign(driver.nodes()[node].address(), &why);
                driver.latecomers.reject(node);
                logged = Some(why);
            }
        }
        let pause = driver.env.sleep_until(driver.env.now().saturating_add(RETRY_INTERVAL));
        driver.latecomers.wait(pause).await;
    }
}

/// Validates a latecomer alone and together with the nodes in use, as a start does. Lets it in if it is fit.
async fn validate(driver: &Driver, node: usize, criteria: Criteria, strict: bool) -> Verdict {
    let nodes = driver.nodes();
    let unfit = |kind, why: String| {
        driver.latecomers.set_cause(node, kind, &why);
        Verdict::Unfit(why)
    };
    // The timeout matters: a lost reply must not keep the node out for ever.
    let own = match driver.survey([node], RETRY_INTERVAL).await.pop() {
        Some((_, Ok(identity))) => identity,
        Some((_, Err(error))) => {
            // A grant from this node is newer than the failed probe, so it must not end a wait.
            driver.latecomers.set_cause(node, NodeErrorKind::NotReady, &error.detail);
            let is_unfit = !error.kind.is_transient() || only_costs_a_vote(&error);
            return if is_unfit { Verdict::Unfit(error.detail) } else { Verdict::Away };
        }
        None => return Verdict::Away,
    };
    let _turn = driver.latecomers.turn().await;
    let others = (0..nodes.len()).filter(|&other| !driver.latecomers.contains(other));
    let mut probes: Vec<_> = nodes.iter().map(|node| Err(not_yet(&**node))).collect();
    let known = driver.survey(others, PROBE_TIMEOUT).await.into_iter().chain([(node, Ok(own))]);
    // Failures of the other nodes are reported elsewhere.
    for (index, reply) in known.filter(|(_, reply)| reply.is_ok()) {
        probes[index] = reply;
    }
    if let Some([first, second]) = same_server(nodes, &probes) {
        return unfit(NodeErrorKind::Foreign, same_server_text(&first, &second));
    }
    if driver.protections.preflight() {
        let report = preflight::run_on_probed(&driver.env, nodes, probes, criteria).await;
        let report = report.about(nodes[node].address());
        let findings = report.refused(strict);
        if !findings.is_empty() {
            return unfit(NodeErrorKind::Unsupported, OneLine(&findings).to_string());
        }
        if report.findings().iter().any(|found| matches!(found.kind, FindingKind::Unreachable { .. })) {
            return Verdict::Away;
        }
        report.log_warnings();
    }
    driver.latecomers.let_in(node);
    Verdict::Fit
}
