//! Lets a start continue with a quorum of nodes. Nodes that answer later (latecomers) are judged in the
//! background before their votes count.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, pending};
use futures::stream::{FuturesUnordered, StreamExt};

use super::{BuildError, LocksBuilder};
use crate::api::preflight::{self, Criteria, FindingKind, OneLine};
use crate::engine::driver::Driver;
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::node::{Identity, Node, NodeError, NodeErrorKind};
use crate::protocol::Quorum;
use crate::protocol::safety::restart;
use crate::telemetry::events;

/// Once a quorum has answered, the other nodes get as much time again, and at least this long. Healthy nodes
/// answer at about the same time.
const LEAST: Duration = Duration::from_millis(5);
/// How long a start waits for nodes if it needs no quorum, or if they cannot complete one.
const WITHOUT_QUORUM: Duration = Duration::from_secs(2);
/// How long a start waits for nodes that could complete a quorum of admitted ones. Their own connect timeouts
/// usually end the wait before.
const FOR_QUORUM: Duration = Duration::from_secs(15);
/// How often an unreachable node is tried again.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// How long the other nodes may take to identify themselves when a latecomer is judged.
const PATIENCE: Duration = Duration::from_millis(500);

/// Asks every node who it is. Returns when all have answered or failed once, or soon after a quorum of
/// admitted nodes has answered. If no quorum is needed, returns after two seconds at the latest.
pub(super) async fn introductions(
    env: &dyn Env,
    nodes: &[Arc<dyn Node>],
    quorum: Quorum,
    needs_no_quorum: bool,
) -> Vec<Result<Identity, NodeError>> {
    let started = env.now();
    let ask =
        |(index, node): (usize, &Arc<dyn Node>)| Arc::clone(node).probe().map(move |answer| (index, answer));
    let mut asked: FuturesUnordered<_> = nodes.iter().enumerate().map(ask).collect();
    let mut answers: Vec<_> = nodes.iter().map(|node| Err(not_yet(&**node))).collect();
    let mut replied = Vec::new();
    let mut limit: BoxFuture<'static, ()> = match needs_no_quorum {
        true => env.sleep_until(started.saturating_add(WITHOUT_QUORUM)),
        false => pending().boxed(),
    };
    loop {
        let answered = tokio::select! {
            biased;
            answered = asked.next() => answered,
            () = &mut limit => None,
        };
        let Some((index, answer)) = answered else { return answers };
        if answer.is_ok() && restart::admitted_together(&replied) < quorum.size() {
            replied.push(nodes[index].standing());
            let now = env.now();
            let as_long_again = now.saturating_since(started).max(LEAST);
            if restart::admitted_together(&replied) >= quorum.size() {
                limit = env.sleep_until(now.saturating_add(as_long_again));
            } else if replied.len() == quorum.size() && !needs_no_quorum {
                // The other nodes may complete a quorum, or know the settings that these have forgotten.
                let may_complete = restart::admitted_together(&replied) + asked.len() >= quorum.size();
                let wait = if may_complete { FOR_QUORUM } else { WITHOUT_QUORUM };
                limit = env.sleep_until(now.saturating_add(as_long_again.max(wait)));
            }
        }
        if let Some(known) = answers.get_mut(index) {
            *known = answer;
        }
    }
}

/// Whether the node is a replica, or refuses the login or the TLS handshake. That happens to single nodes during
/// a failover or a change of credentials, so it must not stop a start while the others are enough.
fn only_costs_a_vote(error: &NodeError) -> bool {
    matches!(error.kind, NodeErrorKind::ReadOnly | NodeErrorKind::Denied | NodeErrorKind::Tls)
}

fn not_yet(node: &dyn Node) -> NodeError {
    let detail = "no reply yet";
    NodeError::without_effect(&node.address().into(), NodeErrorKind::Timeout, detail)
}

/// The result of judging a latecomer.
enum Verdict {
    Fit,
    /// It does not answer.
    Away,
    /// Somebody must change a setting. Contains the reason.
    Unfit(String),
}

impl LocksBuilder {
    /// Decides whether a start can continue without the nodes whose probes have failed.
    pub(super) fn tolerate(&self, quorum: Quorum, failed: Vec<NodeError>) -> Result<(), BuildError> {
        let lacks_quorum = quorum.blocked_by(failed.len()) && !self.start_without_quorum;
        let lasting: Vec<_> = failed.iter().filter(|error| !error.kind.is_transient()).cloned().collect();
        let are_outvoted = !self.strict && !lacks_quorum && !quorum.blocked_by(lasting.len());
        if lasting.iter().any(|error| !(are_outvoted && only_costs_a_vote(error))) {
            return Err(BuildError::Misconfigured { nodes: lasting });
        }
        if lacks_quorum { Err(BuildError::NoQuorum { quorum, nodes: failed }) } else { Ok(()) }
    }

    /// Judges a late node as soon as it answers, and lets its votes count.
    pub(super) async fn await_latecomer(self, driver: Arc<Driver>, node: usize, settings: Settings) {
        tokio::select! {
            biased;
            () = driver.latecomers.closed() => {}
            () = self.judge_until_fit(&driver, node, &settings) => {}
        }
    }

    /// Repeats the judgement until the node is fit. Each problem is logged once.
    async fn judge_until_fit(&self, driver: &Driver, node: usize, settings: &Settings) {
        let mut said = None;
        loop {
            match self.judge_latecomer(driver, node, settings).await {
                Verdict::Fit => return,
                Verdict::Away => {}
                Verdict::Unfit(why) if said.as_ref() == Some(&why) => {}
                Verdict::Unfit(why) => {
                    events::node_foreign(driver.nodes()[node].address(), &why);
                    driver.latecomers.reject(node);
                    said = Some(why);
                }
            }
            let pause = driver.env.sleep_until(driver.env.now().saturating_add(ASK_EVERY));
            driver.latecomers.wait(pause).await;
        }
    }

    /// Judges a latecomer alone and together with the nodes in use, as a start does. Admits it if it is fit.
    async fn judge_latecomer(&self, driver: &Driver, node: usize, settings: &Settings) -> Verdict {
        let nodes = driver.nodes();
        let set_cause = |kind, why: &str| driver.latecomers.set_cause(node, kind, why);
        // The limit matters: a lost answer must not keep the node out for ever.
        let own = match driver.survey(std::iter::once(node), ASK_EVERY).await.pop() {
            Some((_, Ok(identity))) => identity,
            Some((_, Err(error))) => {
                // A grant from this node is newer than the failed probe, so it must not end a wait.
                set_cause(NodeErrorKind::NotReady, &error.detail);
                let is_unfit = !error.kind.is_transient() || only_costs_a_vote(&error);
                return if is_unfit { Verdict::Unfit(error.detail) } else { Verdict::Away };
            }
            None => return Verdict::Away,
        };
        let _turn = driver.latecomers.turn().await;
        let others = (0..nodes.len()).filter(|&other| !driver.latecomers.contains(other));
        let mut answers: Vec<_> = nodes.iter().map(|node| Err(not_yet(&**node))).collect();
        let known = driver.survey(others, PATIENCE).await.into_iter().chain([(node, Ok(own))]);
        // Failures of the other nodes are reported elsewhere.
        for (index, answer) in known.filter(|(_, answer)| answer.is_ok()) {
            answers[index] = answer;
        }
        if let Err(error) = self.validate_probes(driver.quorum, nodes, &answers) {
            set_cause(NodeErrorKind::Foreign, &error.to_string());
            return Verdict::Unfit(error.to_string());
        }
        if !self.protections.preflight() {
            driver.latecomers.let_in(node);
            return Verdict::Fit;
        }
        let criteria = Criteria::new(driver.quorum, settings);
        let report = preflight::run_on_probed(&driver.env, nodes, answers, criteria).await;
        let report = report.about(nodes[node].address());
        let findings = report.refused(self.strict);
        if !findings.is_empty() {
            let why = OneLine(&findings).to_string();
            set_cause(NodeErrorKind::Unsupported, &why);
            return Verdict::Unfit(why);
        }
        if report.findings().iter().any(|found| matches!(found.kind, FindingKind::Unreachable { .. })) {
            return Verdict::Away;
        }
        report.log_warnings();
        driver.latecomers.let_in(node);
        Verdict::Fit
    }
}
