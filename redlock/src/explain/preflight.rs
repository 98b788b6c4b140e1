//! Turns the examinations of the nodes into a report for people.

mod findings;
mod offsets;
mod outlook;
mod report;
mod restart;

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};

use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode};
use crate::engine::fleet::voting::vetting::{Preflight, Reviewer};
use crate::engine::fleet::{CheckState, Driver};
use crate::node::{Code, Examination, Finding, Identity, Node, NodeError, NodeErrorKind, Severity};

pub(crate) use findings::roster_findings;
pub(crate) use outlook::Outlook;
pub(crate) use report::OneLine;
pub use report::Report;
pub use restart::{RestartCost, RestartEffect};

/// Which checks to run for an operator's report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only the checks that decide whether a node votes.
    Readiness,
    /// Also the checks that wait for other servers, such as replicas.
    Diagnosis,
}

/// The report on these nodes.
pub(crate) fn report(examined: &[ExaminedNode], criteria: Criteria) -> Report {
    let findings = findings::judge(examined, criteria);
    Report::new(criteria.quorum, examined, findings).with_restart_costs(restart_costs(examined, criteria))
}

fn restart_costs(examined: &[ExaminedNode], criteria: Criteria) -> Vec<RestartCost> {
    examined.iter().map(|node| restart::cost(node, criteria)).collect()
}

/// The checks of a running client. With `is_strict`, a warning also costs a server its vote.
pub(crate) fn for_vetting(criteria: Criteria, is_strict: bool) -> Preflight {
    Preflight { criteria, reviewer: Arc::new(Review { criteria, is_strict }) }
}

struct Review {
    criteria: Criteria,
    is_strict: bool,
}

impl Review {
    /// The report on one node. Its clock is compared with the known clocks of the others.
    fn report(&self, driver: &Driver, node: &ExaminedNode) -> Report {
        let mut examined = vec![node.clone()];

        // The other nodes are not contacted. Their entries only supply their clocks.
        for other in driver.nodes().iter().filter(|other| *other.address() != *node.address) {
            let clock = if other.abilities().settable_clock { other.clock() } else { None };
            let reply = Ok((Identity::default(), Examination { clock, ..Examination::default() }));
            examined.push(ExaminedNode::new(&**other, other.memory_status(), reply));
        }

        report(&examined, self.criteria).about(&node.address)
    }
}

impl Reviewer for Review {
    fn objection(&self, driver: &Driver, examined: &ExaminedNode) -> Option<String> {
        self.report(driver, examined).objection(&examined.address, self.is_strict)
    }

    fn log_warnings(&self, driver: &Driver, examined: &ExaminedNode) {
        self.report(driver, examined).log_warnings();
    }
}

/// The report for an operator. Read-only connections skip the `trust_aof` checks when they connect.
/// If a normal client would fail those checks on a node, the report shows that error.
pub(crate) async fn for_operator(
    mut examined: Vec<ExaminedNode>,
    criteria: Criteria,
    depth: Depth,
) -> Report {
    let costs = restart_costs(&examined, criteria);
    let unproven = match depth {
        Depth::Diagnosis => join_all(examined.iter_mut().map(|node| diagnose(node, criteria))).await.concat(),
        Depth::Readiness => Vec::new(),
    };

    for (node, cost) in examined.iter_mut().zip(&costs) {
        if let Ok((_, examination)) = &mut node.reply {
            // Add the warnings about expiring certificates. They only appear in reports for
            // operators, so that they cannot keep a strict client from starting.
            examination.findings.append(&mut examination.expiring.findings);
        }
        if cost.effect == RestartEffect::Unusable {
            let detail = cost.reason.clone();
            node.reply = Err(NodeError::not_applied(&node.address, NodeErrorKind::Denied, detail));
        }
    }

    // Remove the passed checks that `diagnose` has put in doubt. Do so only after `judge` has run,
    // because it derives fleet-wide findings from them.
    let mut findings = findings::judge(&examined, criteria);
    findings.retain(|finding| !unproven.iter().any(|check| is_result_of(check, finding)));
    Report::new(criteria.quorum, &examined, findings).with_restart_costs(costs)
}

/// Runs the extra checks of a node's addresses and failover setup, and adds their findings to the
/// node. Returns the passed checks that the report should no longer claim, such as
/// "independent master", each with the node's address.
async fn diagnose(node: &mut ExaminedNode, criteria: Criteria) -> Vec<(Arc<str>, Code)> {
    let locks = criteria.lock_durations();

    let Ok((_, examination)) = &mut node.reply else { return Vec::new() };
    if let Some(check) = examination.address_check.take() {
        examination.findings.extend(check.run(locks).await);
    }

    let Some(diagnosis) = examination.diagnosis.take() else { return Vec::new() };
    let problems = diagnosis.run(locks).await;

    // Withdraw the finding "independent master". Only nodes behind Sentinel get here, and a replica
    // can replace their master.
    let mut unproven = vec![Code::IndependentMaster];
    if !problems.is_empty() {
        // The permission check does not cover the commands used for failover protection. A denied
        // command may have caused this problem, so the report must not claim that all commands are
        // allowed.
        unproven.push(Code::Permitted);
    }

    examination.findings.extend(problems);
    unproven.into_iter().map(|code| (Arc::clone(&node.address), code)).collect()
}

fn is_result_of((node, code): &(Arc<str>, Code), finding: &Finding) -> bool {
    finding.node.as_ref() == Some(node) && finding.is(*code)
}

/// The report of a running client, which also has the known state of the nodes.
pub(crate) fn for_client<'a>(
    driver: &'a Driver,
    examined: &'a [ExaminedNode],
    criteria: Criteria,
) -> BoxFuture<'a, Report> {
    Box::pin(async move {
        let mut report = report(examined, criteria);

        // A forked child must not lock its parent's mutexes.
        if driver.is_forked() {
            return report;
        }

        let env = &driver.env;
        let nodes = driver.nodes();

        // The probes may have revealed new servers. Wait until they are vetted, unless they could
        // not grant anyway.
        let readiness = report.readiness();
        let healthy: Vec<_> =
            (0..nodes.len()).filter(|&node| !readiness.has_obstacle(nodes[node].address())).collect();
        let deadline = env.now().saturating_add(criteria.timeout());
        for &node in &healthy {
            driver.checks.request(node);
            driver.await_vetting(&[node], 1, deadline).await;
        }

        if let Some(restart_guard) = &driver.restart_guard {
            report = report.hindered_by(restart_guard.predict(&**env, nodes).await);
        }

        // A server that failed vetting or evicts keys cannot grant, even after its quarantine.
        for (index, node) in nodes.iter().enumerate() {
            let seems_usable = healthy.contains(&index) || is_quarantined(&**node);
            if seems_usable && let CheckState::Unfit(error) = driver.checks.state(index) {
                report.add_unfit(&error);
            }
            if seems_usable && let Some(error) = driver.eviction_error(index) {
                report.add_unfit(&error);
            }
        }
        report
    })
}

/// Whether the node is in quarantine, which is the case until its marker has a floor.
fn is_quarantined(node: &dyn Node) -> bool {
    node.memory_status().marker().is_some_and(|marker| marker.floor.is_none())
}
