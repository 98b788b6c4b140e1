//! The result of preflight, and how it is printed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{ExaminedNode, Finding, RestartCost, RestartEffect, Severity};
use crate::engine::fleet::readiness::{FleetSnapshot, Obstacle, ObstacleKind, Readiness};
use crate::engine::fleet::start;
use crate::engine::fleet::voting::examine::is_outage;
use crate::node::{Code, Detail, Effect, IdStatus, NodeError, NodeErrorKind};
use crate::protocol::Quorum;
use crate::telemetry::events;

/// The width of the column that shows the severity.
const COLUMN: usize = 9;

/// The findings of preflight. `Display` formats it for a terminal: the worst findings first, the
/// good ones last, and identical findings on several nodes in one paragraph. The description of
/// each problem or note ends with its [code](Finding::code) in square brackets. The text never
/// contains passwords or control characters.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Report {
    quorum: Quorum,
    nodes: Vec<Arc<str>>,
    findings: Vec<Finding>,
    /// Other obstacles to granting, such as quarantines.
    obstacles: Vec<Obstacle>,
    snapshot: Option<Arc<FleetSnapshot>>,
    /// Why a new client would refuse to start.
    start_error: Option<String>,
    restart_costs: Vec<RestartCost>,
    absent_members: Vec<NodeError>,
}

impl Report {
    pub(super) fn new(quorum: Quorum, examined: &[ExaminedNode], findings: Vec<Finding>) -> Self {
        let mut absent_members = Vec::new();
        let mut obstacles = Vec::new();
        for ExaminedNode { address, reply, .. } in examined {
            let Ok((identity, examination)) = reply else { continue };

            if identity.id_status == Some(IdStatus::Missing) {
                let kind = ObstacleKind::Unmarked { forgot: false };
                obstacles.push(Obstacle { node: Arc::clone(address), kind });
            } else if let Some(left) = examination.quarantine {
                let kind = ObstacleKind::Quarantined { left, alone: Some(left) };
                obstacles.push(Obstacle { node: Arc::clone(address), kind });
            }
            for reason in &examination.absent_members {
                let error = NodeError::new(address, NodeErrorKind::NotReady, Effect::None, reason.clone());
                absent_members.push(error);
            }
        }

        Self {
            quorum,
            nodes: examined.iter().map(|node| Arc::clone(&node.address)).collect(),
            findings,
            obstacles,
            snapshot: None,
            start_error: None,
            restart_costs: Vec::new(),
            absent_members,
        }
    }

    /// Adds the restart costs, and adapts the advice about restarts to them.
    pub(super) fn with_restart_costs(mut self, restart_costs: Vec<RestartCost>) -> Self {
        for finding in &mut self.findings {
            if !matches!(finding.detail, Detail::Forgets { .. }) {
                continue;
            }

            let cost = restart_costs.iter().find(|cost| finding.node.as_ref() == Some(&cost.node));
            if let Some(advice) = cost.and_then(advice_without_guard) {
                *finding = finding.clone().with_advice(advice);
            }
        }

        Self { restart_costs, ..self }
    }

    /// The impact of restarting each node, in the order of the nodes.
    pub fn restart_costs(&self) -> &[RestartCost] {
        &self.restart_costs
    }

    /// An error for each configured member that is out of service in an otherwise working etcd or
    /// ZooKeeper ensemble. ZooKeeper's members are only checked on the nodes of
    /// [`LocksBuilder::look`](crate::LocksBuilder::look).
    pub fn absent_members(&self) -> &[NodeError] {
        &self.absent_members
    }

    /// Whether this node has reported its settings.
    pub(crate) fn is_examined(&self, address: &str) -> bool {
        !self.of_node(address).any(|finding| matches!(finding.detail, Detail::Failure(_)))
    }

    /// The findings about this node.
    pub(crate) fn of_node(&self, address: &str) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(move |finding| finding.node.as_deref() == Some(address))
    }

    /// Adds a finding from elsewhere, about one of these nodes or all of them together.
    pub fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Adds the obstacles that the nodes' markers and clocks show.
    pub(crate) fn hindered_by(mut self, (obstacles, snapshot): (Vec<Obstacle>, Arc<FleetSnapshot>)) -> Self {
        // Do not list a clock as passed if voting distrusts it. The two can disagree, because they
        // use different readings.
        for obstacle in obstacles.iter().filter(|obstacle| obstacle.is_clock()) {
            self.findings.retain(|finding| !is_passed_clock(finding, &obstacle.node));
        }

        Self { obstacles: [obstacles, self.obstacles].concat(), snapshot: Some(snapshot), ..self }
    }

    /// Adds a node whose process failed a running client's checks.
    pub(crate) fn add_unfit(&mut self, error: &NodeError) {
        self.obstacles.push(Obstacle::failed(error));
    }

    pub(crate) fn with_start_error(self, start_error: Option<String>) -> Self {
        Self { start_error, ..self }
    }

    /// Keeps only the findings about this node.
    pub(crate) fn about(mut self, node: &str) -> Self {
        self.findings.retain(|finding| finding.node.as_deref() == Some(node));
        self
    }

    /// Whether a quorum of these nodes would grant a lock now. Considers the findings, the markers
    /// of the nodes and their clocks.
    pub fn readiness(&self) -> Readiness {
        // Only a node's first obstacle is shown. Put unsafe settings first, because they outlast a
        // quarantine.
        let unfit =
            self.obstacles.iter().filter(|one| one.kind.failure() == Some(NodeErrorKind::Unsupported));
        let found = self.findings.iter().filter_map(Finding::error).map(|error| Obstacle::failed(&error));
        let obstacles = unfit.cloned().chain(found).chain(self.obstacles.iter().cloned());

        let readiness = Readiness::new(self.quorum, obstacles).with_snapshot(self.snapshot.clone());
        Readiness { start_error: self.start_error.clone(), ..readiness }
    }

    /// How many nodes were checked, and how many must grant.
    pub fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// All findings, the good ones included. Those about all nodes together come first, then each
    /// node's.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The findings with this severity.
    pub fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(move |finding| finding.severity() == severity)
    }

    /// The severity of the worst finding.
    pub fn worst(&self) -> Severity {
        self.findings.iter().map(Finding::severity).max().unwrap_or(Severity::Good)
    }

    /// The findings that keep servers from voting, the worst first. In strict mode, these are all
    /// errors and warnings that call for a change of settings.
    pub(crate) fn refused(&self, strict: bool) -> Vec<Finding> {
        let problems = self.of(Severity::Error).chain(self.of(Severity::Warning));
        let is_refused =
            |found: &&Finding| found.costs_the_vote || (strict && !is_outage(found) && !found.is_tolerated);
        problems.filter(is_refused).cloned().collect()
    }

    /// The [`refused`](Self::refused) findings about one node, on one line.
    pub(crate) fn objection(&self, node: &str, strict: bool) -> Option<String> {
        let mut refused = self.refused(strict);
        refused.retain(|finding| finding.node.as_deref() == Some(node));
        (!refused.is_empty()).then(|| OneLine(&refused).to_string())
    }

    /// Adds an obstacle for each node whose settings cost it its vote with a new client.
    pub(crate) fn without_refused_votes(mut self) -> Self {
        for finding in self.refused(false) {
            let Some(node) = &finding.node else { continue };
            if finding.error().is_none() {
                let detail = finding.to_string_without_node();
                self.add_unfit(&NodeError::not_applied(node, NodeErrorKind::Unsupported, detail));
            }
        }
        self
    }

    /// Logs each warning once, with the nodes that it concerns. Also logs errors that did not make
    /// the build fail.
    pub(crate) fn log_warnings(&self) {
        let problems =
            self.of(Severity::Error).chain(self.of(Severity::Warning)).filter(|found| !found.is_tolerated);
        let warnings = problems.filter(|found| !is_outage(found) || refuses_writes(found));
        let (faults, warnings): (Vec<_>, Vec<_>) = warnings.partition(|found| is_misconfigured_node(found));

        for fault in faults {
            let node = fault.node.as_deref().unwrap_or_default();
            events::preflight_fault(node, fault.code(), fault.text(), fault.advice().unwrap_or_default());
        }
        for Paragraph { code, text, advice, nodes } in paragraphs(warnings.into_iter()) {
            events::preflight_warning(&join(&nodes), code, text, advice.unwrap_or_default());
        }
    }

    /// The good findings, grouped by the nodes that have them. Each group shows the worst value
    /// that was measured.
    fn passed(&self) -> Vec<(String, Vec<String>)> {
        let good = self.of(Severity::Good).filter(|found| found.node.is_some());
        let good: Vec<_> = good.map(|found| self.with_worst_value(found)).collect();

        let mut groups: Vec<(String, Vec<String>)> = Vec::new();
        for Paragraph { text, nodes, .. } in paragraphs(good.iter()) {
            let nodes = join(&nodes);

            match groups.iter_mut().find(|(known, _)| *known == nodes) {
                Some((_, texts)) => texts.push(text.to_owned()),
                None => groups.push((nodes, vec![text.to_owned()])),
            }
        }
        groups
    }

    /// Replaces a passed check's measurement with the worst one among the nodes that passed, so
    /// that they can be printed as one group.
    fn with_worst_value(&self, finding: &Finding) -> Finding {
        if measured_time(finding).is_none() {
            return finding.clone();
        }

        let same_check = self.of(Severity::Good).filter(|other| other.code() == finding.code());
        let worst = same_check.max_by_key(|other| measured_time(other)).unwrap_or(finding);

        let mut shown = worst.clone();
        shown.node.clone_from(&finding.node);
        shown
    }

    /// The nodes that a paragraph is about; `None` if it is about all of them together.
    fn subject(&self, nodes: &[&Arc<str>]) -> Option<String> {
        match nodes {
            [] => None,
            [one] => Some(one.to_string()),
            all if all.len() == self.nodes.len() => Some(format!("each of the {} nodes", all.len())),
            some => Some(format!("each of {}", join(some))),
        }
    }
}

/// The advice for a Redis that forgets its locks when it restarts. `None` unless a restart can lead
/// to a second holder, which the restart guard prevents.
fn advice_without_guard(cost: &RestartCost) -> Option<String> {
    if cost.effect != RestartEffect::LostLocks {
        return None;
    }

    Some(format!(
        "{}, so a restart can give a lock a second holder: {}; or set appendonly yes and appendfsync always there, with io-threads 1",
        cost.reason,
        cost.advice.as_ref()?
    ))
}

/// The value in a good finding, if its check measures one.
fn measured_time(finding: &Finding) -> Option<Duration> {
    match finding.detail {
        Detail::Measured(time) => Some(time),
        _ => None,
    }
}

fn is_passed_clock(finding: &Finding, node: &str) -> bool {
    finding.is(Code::ClockAgrees) && finding.node.as_deref() == Some(node)
}

/// Whether a node has no vote because of its settings, its kind or a missing permission.
fn is_misconfigured_node(finding: &Finding) -> bool {
    if finding.node.is_none() || finding.severity() != Severity::Error {
        return false;
    }

    finding.is(Code::NotPermitted) || finding.error().as_ref().is_none_or(start::is_misconfiguration)
}

fn refuses_writes(finding: &Finding) -> bool {
    matches!(finding.detail, Detail::RefusesWrites { .. })
}

/// Prints findings on one line. Equal findings on several nodes are grouped.
pub(crate) struct OneLine<'a>(pub(crate) &'a [Finding]);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Paragraph { text, advice, nodes, .. }) in
            paragraphs(self.0.iter()).into_iter().enumerate()
        {
            f.write_str(if index == 0 { "" } else { "; " })?;
            if !nodes.is_empty() {
                write!(f, "{}: ", join(&nodes))?;
            }
            f.write_str(text)?;
            if let Some(advice) = advice {
                write!(f, " -> {advice}")?;
            }
        }
        Ok(())
    }
}

/// One finding, with the nodes that have it. No nodes if it concerns all of them together.
struct Paragraph<'a> {
    code: &'static str,
    text: &'a str,
    advice: Option<&'a str>,
    nodes: Vec<&'a Arc<str>>,
}

/// Merges the findings of single nodes that have the same code, text and advice.
fn paragraphs<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<Paragraph<'a>> {
    let mut paragraphs: Vec<Paragraph<'a>> = Vec::new();
    for finding in findings {
        let code = finding.code();
        let text = finding.text();
        let advice = finding.advice();

        let mut of_nodes = paragraphs.iter_mut().filter(|known| !known.nodes.is_empty());
        match of_nodes.find(|known| known.code == code && known.text == text && known.advice == advice) {
            Some(known) => {
                known.nodes.extend(&finding.node);
                // Name each node only once, even if several of its servers have the same finding.
                known.nodes.dedup();
            }
            None => {
                let nodes = finding.node.iter().collect();
                paragraphs.push(Paragraph { code, text, advice, nodes });
            }
        }
    }
    paragraphs
}

fn join(nodes: &[&Arc<str>]) -> String {
    nodes.iter().map(|node| &***node).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_summary(f)?;

        for severity in Severity::WORST_FIRST.into_iter().filter(|&severity| severity > Severity::Good) {
            self.write_findings(f, severity)?;
        }

        let mut lead = "\n";
        for (nodes, texts) in self.passed() {
            writeln!(f, "{lead}{:COLUMN$}{nodes}\n{:COLUMN$}{}", "passed", "", texts.join(", "))?;
            lead = "";
        }
        Ok(())
    }
}

impl Report {
    /// Writes the summary line, which counts the findings that are more severe than a note.
    /// Identical findings on several nodes count once.
    fn write_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes.len();
        let size = self.quorum.size();
        let s = if nodes == 1 { "" } else { "s" };
        write!(f, "Checked {nodes} node{s}, of which {size} must grant: ")?;

        let mut problems = Vec::new();
        for severity in Severity::WORST_FIRST {
            let count = paragraphs(self.of(severity)).len();
            if severity > Severity::Note && count > 0 {
                problems.push(counted(severity, count));
            }
        }

        if problems.is_empty() {
            return writeln!(f, "all good");
        }
        writeln!(f, "{}", problems.join(", "))
    }

    /// Writes the paragraphs of one severity. Each alternative in the advice gets its own line.
    fn write_findings(&self, f: &mut fmt::Formatter<'_>, severity: Severity) -> fmt::Result {
        for Paragraph { code, text, advice, nodes } in paragraphs(self.of(severity)) {
            match self.subject(&nodes) {
                Some(subject) => writeln!(f, "\n{severity:COLUMN$}{subject}\n{:COLUMN$}{text} [{code}]", "")?,
                None => writeln!(f, "\n{severity:COLUMN$}{text} [{code}]")?,
            }

            if let Some(advice) = advice {
                let alternative = format!("\n{:COLUMN$}-> or ", "");
                writeln!(f, "{:COLUMN$}-> {}", "", advice.replace("; or ", &alternative))?;
            }
        }
        Ok(())
    }
}

fn counted(severity: Severity, count: usize) -> String {
    // "unknown" is an adjective and has no plural: "2 unknown".
    let s = if count == 1 || severity == Severity::Unknown { "" } else { "s" };
    format!("{count} {severity}{s}")
}
