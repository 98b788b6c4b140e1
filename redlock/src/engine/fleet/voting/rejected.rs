//! Reports a reply that does not count, and a server that has no vote: as an error, in the log and in
//! the metrics. The decisions were made elsewhere.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::engine::fleet::start::is_misconfiguration;
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::{CheckState, Driver};
use crate::env::lock;
use crate::id::Incarnation;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::safety::eviction::EvictionRisk;
use crate::protocol::safety::validation::{Evidence, Purpose, Rejection};
use crate::telemetry::events;
use crate::telemetry::log::Route;

/// Tracks servers that appear under two addresses, so that each is reported only once.
#[derive(Debug)]
pub(crate) struct Duplicates {
    /// For each node, the incarnation of the server that sent its latest vote.
    latest: Box<[AtomicU64]>,
    reported: Mutex<HashSet<Incarnation>>,
}

impl Duplicates {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { latest: (0..nodes).map(|_| AtomicU64::new(0)).collect(), reported: Mutex::default() }
    }

    /// Records which server sent a node's vote. Returns whether that differs from the server
    /// recorded before.
    fn record_server(&self, node: usize, server: Incarnation) -> bool {
        // Write only if the server has changed, because this runs for every vote and a read is
        // cheaper.
        let is_new = self.latest[node].load(Ordering::Relaxed) != server.get();
        if is_new {
            self.latest[node].store(server.get(), Ordering::Relaxed);
        }
        is_new
    }
}

impl Driver {
    /// Returns the error for a vote that does not count, and records it in the metrics.
    #[cold]
    pub(super) fn reject_vote(&self, node: usize, evidence: &Evidence, rejection: Rejection) -> NodeError {
        let error = self.reject(node, evidence, rejection);

        // Too few other clocks are known for a comparison, so do not trigger an alert about this
        // node's clock.
        if rejection == Rejection::ClockUnwatched(None) {
            self.meters.voted_too_early(node);
        } else {
            self.meters.voted(node, &Err(error.clone()));
        }
        error
    }

    /// When a node votes from a new server, checks whether another address leads to the same
    /// server, and logs that. A round alone can miss the duplicate, because it may end before both
    /// addresses have replied.
    #[inline]
    pub(super) fn detect_duplicate(&self, node: usize, server: Incarnation) {
        let is_new = self.duplicates.record_server(node, server);
        if is_new && let Some(duplicate) = self.duplicate_of(node) {
            self.report_duplicate(server, node, duplicate);
        }
    }

    /// Another node that is connected to the same server now.
    pub(crate) fn duplicate_of(&self, node: usize) -> Option<usize> {
        let server = self.nodes[node].incarnation()?;
        (0..self.nodes.len()).find(|&other| other != node && self.nodes[other].incarnation() == Some(server))
    }

    /// Returns the error for a reply that does not count, and reports its cause.
    #[cold]
    pub(crate) fn reject(&self, node: usize, evidence: &Evidence, rejection: Rejection) -> NodeError {
        if let Rejection::SameServer(first) = rejection
            && let Some(server) = evidence.server
        {
            self.report_duplicate(server, node, first);
        }
        if let Rejection::Eviction(risk) = rejection {
            return self.explain_eviction(node, risk);
        }

        let error =
            rejection::error(rejection, evidence.purpose(), node, &self.nodes, self.restart_guard.as_ref());
        if !rejection::awaits_vetting(&error) {
            return error;
        }

        // Ask for the server to be vetted. If an earlier attempt to vet it failed, add the reason
        // to the error.
        self.checks.request(node);
        match self.checks.state(node) {
            CheckState::Away(cause) | CheckState::Unfit(cause) => {
                let detail = format!("{} (last result: {})", error.detail, cause.detail);
                NodeError { kind: cause.kind, detail, ..error }
            }
            // Report a duplicate server now, because the pending checks would find it too.
            CheckState::Due => match self.duplicate_of(node) {
                Some(duplicate) => self.reject(node, evidence, Rejection::SameServer(duplicate)),
                None => error,
            },
            CheckState::Passed => error,
        }
    }

    /// Logs that `node` and `first` lead to the same server, unless that server was already
    /// reported.
    #[cold]
    fn report_duplicate(&self, server: Incarnation, node: usize, first: usize) {
        if self.is_new_duplicate(server) {
            events::node_foreign(
                Route::Queued,
                &self.addresses[node],
                rejection::same_server(&self.addresses[first]),
            );
        }
    }

    /// Records that `server` was seen under two addresses. Returns `true` the first time, so that
    /// it is logged only once.
    pub(crate) fn is_new_duplicate(&self, server: Incarnation) -> bool {
        lock(&self.duplicates.reported).insert(server)
    }

    /// Logs why a server may not vote. `probe` is the error of its probe, if that has failed.
    pub(super) fn log_unfit(&self, node: usize, error: &NodeError, probe: Option<NodeError>) {
        if is_misconfiguration(error) || probe.as_ref().is_some_and(is_misconfiguration) {
            return events::node_unfit(&error.node, &error.detail);
        }

        // Do not log a server with two addresses again if a round has already reported it.
        if let Some(server) = self.nodes[node].incarnation()
            && error.kind == NodeErrorKind::Foreign
        {
            let is_unreported = self.is_new_duplicate(server);
            if !is_unreported {
                return;
            }
        }

        events::node_foreign(Route::Queued, &error.node, &error.detail);
    }

    /// The error that a new lock would get from this node because of eviction, if any.
    pub(crate) fn eviction_error(&self, node: usize) -> Option<NodeError> {
        let risk = self.checks.eviction(node).risk(self.env.now())?;
        Some(self.explain_eviction(node, risk))
    }

    /// The error for a grant that does not count. While the server evicts, it has the same words as
    /// the error that keeps a new client from starting.
    fn explain_eviction(&self, node: usize, risk: EvictionRisk) -> NodeError {
        let error = rejection::error(Rejection::Eviction(risk), Purpose::Vote, node, &self.nodes, None);

        match self.checks.eviction_finding(node) {
            Some(detail) if risk == EvictionRisk::Current => NodeError { detail, ..error },
            _ => error,
        }
    }
}
