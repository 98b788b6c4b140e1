//! Collects the evidence about replies, and applies the decision of `protocol::safety::validation`.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::engine::fleet::voting::restart_guard::{RestartGuardState, known_states};
use crate::engine::fleet::{Driver, IndexedReply, vote_of};
use crate::id::{Incarnation, Instant, MemoryStatus};
use crate::node::{Grant, NodeError, NodeErrorKind, Refusal, RefusalReason, Reply};
use crate::protocol::safety::eviction::Eviction;
use crate::protocol::safety::process::Processes;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::protocol::safety::validation::{
    self, Evidence, Facts, GrantFacts, Membership, Purpose, QueryFacts, Rejection, Servers, Validated,
};
use crate::protocol::{Trust, Vote};

/// The pauses between retries, which give a node time to reread a changed marker.
const REREAD_PAUSES: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(100), Duration::from_millis(500)];

impl Driver {
    /// Returns the proof that a reply counts, or the error that replaces it. The callback `admit`
    /// makes that decision. Also reports the vote to the monitor, flow control and the metrics.
    #[inline]
    pub(crate) fn validate_vote(
        &self,
        node: usize,
        reply: &Result<Reply, NodeError>,
        is_extension: bool,
        admit: impl FnOnce(&Evidence) -> Result<Validated, Rejection>,
    ) -> Result<Validated, NodeError> {
        let facts = match reply {
            Ok(Reply::Granted(grant)) => Facts::Grant(self.grant_facts(node, grant, is_extension)),
            // Only a grant can make a lock valid. So other replies do not need any facts about the
            // process, marker or clock.
            Ok(Reply::Refused(_)) | Err(_) => Facts::NoValidity,
        };
        let evidence = Evidence { server: self.sender(node, reply), facts };
        let decision = admit(&evidence);
        let rejection = decision.err();

        if let Some(restart_guard) = &self.restart_guard {
            restart_guard.notify_of_vote(node, reply, rejection);
        }
        if let Some(server) = evidence.server {
            self.detect_duplicate(node, server);
        }

        // Tell flow control if this node cannot vote, so that new calls do not rely on its
        // capacity.
        let is_quarantined =
            matches!(reply, Ok(Reply::Refused(Refusal { reason: RefusalReason::Quarantined, .. })));
        if rejection.is_some() || is_quarantined {
            self.dispatcher.note_abstention(node);

            // Report the clock instead of the quarantine, if waiting will not end it.
            if is_quarantined && let Some(lead) = self.lead_if_far_ahead(node) {
                return Err(self.reject_vote(node, &evidence, Rejection::ClockTooFar(lead)));
            }
        }

        let proof = decision.map_err(|rejection| self.reject_vote(node, &evidence, rejection))?;
        if reply.is_ok() {
            self.outages.end(node);
        } else if self.dispatcher.must_restore(node) {
            // This node has failed, so our locks may now depend on a slow node whose requests were
            // skipped. Renew them now, which writes any missing keys there.
            self.restore_leases();
        }

        self.meters.voted(node, reply);
        Ok(proof)
    }

    #[cold]
    fn lead_if_far_ahead(&self, node: usize) -> Option<i64> {
        let status = self.nodes[node].memory_status();
        self.restart_guard.as_ref()?.lead_if_far_ahead(node, status, &*self.env)
    }

    /// Collects the known state of the process, the marker and the clock behind a grant.
    fn grant_facts(&self, node: usize, grant: &Grant, is_extension: bool) -> GrantFacts {
        let store = &*self.nodes[node];
        let processes = Processes { ids: grant.process.as_slice(), incarnation: store.incarnation() };
        let (is_checked, eviction) = self.checks.observe_grant(node, processes);

        // Read the clock only if it matters, because this runs for every vote.
        let eviction = if eviction == Eviction::Off { None } else { eviction.risk(self.env.now()) };

        let (membership, clock, clock_too_far) = match &self.restart_guard {
            Some(restart_guard) => restart_guard.examine_grant(node, store, grant, self.env.now()),
            // Without the restart guard, neither markers nor clocks are judged.
            None => (Membership::Unguarded, Trust::Trusted, None),
        };

        GrantFacts {
            membership,
            is_checked,
            eviction,
            is_extension,
            counter: grant.counter,
            clock,
            clock_too_far,
        }
    }

    /// Identifies the server that sent a reply. Returns `None` if the reply says nothing about the
    /// lock.
    pub(crate) fn sender(&self, node: usize, reply: &Result<Reply, NodeError>) -> Option<Incarnation> {
        let reply = reply.as_ref().ok()?;

        // Prefer the incarnation in the grant, because the node may have reconnected since.
        if let Reply::Granted(grant) = reply
            && grant.incarnation.is_some()
        {
            return grant.incarnation;
        }
        if vote_of(reply) == Vote::Unknown {
            return None;
        }

        self.nodes[node].incarnation()
    }

    /// Checks that the cached markers are still current. This is for queries whose own replies
    /// would not reveal a change.
    ///
    /// Returns as soon as a quorum is confirmed, and fails if the markers keep changing. Other
    /// failures are left for the query to report, so `Ok` does not guarantee a quorum.
    pub(crate) fn confirm_markers(&self, timeout: Duration) -> BoxFuture<'_, Result<(), Vec<NodeError>>> {
        Box::pin(async move {
            let mut pauses = REREAD_PAUSES.into_iter();
            loop {
                let validator = self.query_validator(Purpose::Record);
                if !validator.has_markers() {
                    return Ok(());
                }

                let probes: Vec<_> =
                    (0..self.nodes.len()).map(|node| (node, self.confirm_marker(node).boxed())).collect();
                let replies = self
                    .request_until(probes.into_iter(), timeout, |replies| validator.has_quorum(replies))
                    .await;
                if validator.has_quorum(&replies) {
                    return Ok(());
                }

                // Only a changed marker is worth another attempt. The query itself reports any
                // other failure.
                let mut errors = replies.iter().filter_map(|(_, reply)| reply.as_ref().err());
                if !errors.any(|error| error.kind == NodeErrorKind::NotReady) {
                    return Ok(());
                }

                let Some(pause) = pauses.next() else {
                    let replies = validator.validate(replies);
                    return Err(replies.into_iter().filter_map(|(_, reply)| reply.err()).collect());
                };
                self.env.sleep_until(self.env.now().saturating_add(pause)).await;
            }
        })
    }

    /// Probes a node, and fails if its marker has changed. In that case the probe lacks a counter
    /// bound, and the backend rereads the marker in the background.
    async fn confirm_marker(&self, node: usize) -> Result<(), NodeError> {
        let identity = self.probe(node).await?;
        if identity.ceiling.is_some() {
            return Ok(());
        }

        let detail = "its marker has changed; checking it again";
        Err(NodeError::not_applied(&self.addresses[node], NodeErrorKind::NotReady, detail))
    }

    /// Creates the validator for a query's replies. Call this before sending the requests, because
    /// it records the current time and which server is behind each address.
    pub(crate) fn query_validator(&self, purpose: Purpose) -> QueryValidator<'_> {
        // A forked child gets no replies, and must not lock its parent's mutexes.
        if self.is_forked() {
            let servers = vec![None; self.nodes.len()];
            return QueryValidator {
                driver: self,
                restart_guard: None,
                purpose,
                sent_at: self.env.now(),
                servers,
            };
        }

        let servers = self.nodes.iter().map(|node| node.incarnation()).collect();
        QueryValidator {
            driver: self,
            restart_guard: self.restart_guard.as_ref(),
            purpose,
            sent_at: self.env.now(),
            servers,
        }
    }
}

/// Validates the replies to one query.
pub(crate) struct QueryValidator<'a> {
    driver: &'a Driver,
    /// If this is `None`, markers are not checked and the node set is assumed never to change.
    restart_guard: Option<&'a RestartGuardState>,
    purpose: Purpose,
    sent_at: Instant,
    /// The server of each node before the requests were sent.
    servers: Vec<Option<Incarnation>>,
}

/// A reply to a query that does not count: the reason, and the error that replaces it.
#[derive(Debug, Clone)]
pub(crate) struct RejectedReply {
    pub(crate) rejection: Rejection,
    pub(crate) error: NodeError,
}

/// The result of validating one node's reply to a query.
#[derive(Debug, Clone)]
pub(crate) enum ReplyStatus {
    /// The request has failed, or its reply has not arrived.
    Missing,
    Rejected(RejectedReply),
    Accepted(Validated),
}

impl ReplyStatus {
    pub(crate) fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted(_))
    }
}

impl QueryValidator<'_> {
    /// Validates the replies, and returns the status of each node in order.
    pub(crate) fn statuses<T>(&self, replies: &[IndexedReply<T>]) -> Vec<ReplyStatus> {
        let driver = self.driver;
        let mut statuses = vec![ReplyStatus::Missing; driver.nodes.len()];
        if driver.is_forked() {
            return statuses;
        }

        let evidence = self.evidence();

        // If two addresses lead to the same server, only the first reply counts.
        let mut counted = Servers::default();
        for node in succeeded(replies) {
            let decision =
                validation::validate_reply(node, &evidence[node], &mut counted, &driver.protections);
            statuses[node] = match decision {
                Ok(proof) => ReplyStatus::Accepted(proof),
                Err(rejection) => {
                    driver.dispatcher.note_abstention(node);
                    let error = driver.reject(node, &evidence[node], rejection);
                    ReplyStatus::Rejected(RejectedReply { rejection, error })
                }
            };
        }
        statuses
    }

    /// Judges the known markers, and returns the evidence about each node's server.
    fn evidence(&self) -> Vec<Evidence> {
        let driver = self.driver;
        let seen = known_states(&driver.nodes);
        driver.judge(&seen);
        let verdicts = match self.restart_guard {
            Some(restart_guard) => {
                restart_guard.examine_replies(&driver.nodes, &seen, self.sent_at, driver.env.now())
            }
            None => vec![(Membership::Unguarded, Trust::Trusted); seen.len()],
        };

        let mut evidence = Vec::with_capacity(seen.len());
        for (index, (membership, clock)) in verdicts.into_iter().enumerate() {
            let node = &driver.nodes[index];
            // Pass on the server that was known before the query, so that validation can detect a
            // restart or a replacement.
            let earlier_server = self.servers[index];

            // Judge the quarantine as of when the query was sent, which is the earliest that the
            // node could have run it.
            let time = node.clock().map(|clock| clock.at(self.sent_at));
            let may_have_forgotten = validation::may_have_forgotten(seen[index].status, time);
            let eviction = driver.checks.eviction(index).risk(self.sent_at);

            let query = QueryFacts { membership, earlier_server, clock, may_have_forgotten, eviction };
            let facts =
                if self.purpose == Purpose::Record { Facts::Record(query) } else { Facts::Query(query) };
            evidence.push(Evidence { server: node.incarnation().or(earlier_server), facts });
        }
        evidence
    }

    /// Whether the valid replies form a quorum.
    pub(crate) fn has_quorum<T>(&self, replies: &[IndexedReply<T>]) -> bool {
        self.count(replies) >= self.driver.quorum.size()
    }

    /// The number of these replies that count.
    pub(crate) fn count<T>(&self, replies: &[IndexedReply<T>]) -> usize {
        self.statuses(replies).iter().filter(|status| status.is_accepted()).count()
    }

    /// Whether a query must keep waiting for a listed node that belongs to another fleet. Only that
    /// node can show the other fleet's locks, because the nodes of our fleet do not know about
    /// them.
    pub(crate) fn awaits_second_fleet<T>(&self, replies: &[IndexedReply<T>]) -> bool {
        let Some(restart_guard) = self.restart_guard else { return false };

        for (node, mismatch) in restart_guard.exclusions(&self.driver.nodes).into_iter().enumerate() {
            let has_replied = replies.iter().any(|(sender, _)| *sender == node);
            if !has_replied && mismatch.is_some_and(ConfigMismatch::hides_holders) {
                return true;
            }
        }
        false
    }

    /// Replaces the replies that do not count with errors.
    pub(crate) fn validate<T>(&self, replies: Vec<IndexedReply<T>>) -> Vec<IndexedReply<Validated<T>>> {
        let statuses = self.statuses(&replies);

        let mut validated = Vec::with_capacity(replies.len());
        for (node, reply) in replies {
            let reply = reply.and_then(|reply| match &statuses[node] {
                ReplyStatus::Accepted(proof) => Ok(proof.with(reply)),
                ReplyStatus::Rejected(rejected) => Err(rejected.error.clone()),
                // This only happens in a forked child.
                ReplyStatus::Missing => Err(self.driver.fork_error(node)),
            });
            validated.push((node, reply));
        }
        validated
    }

    /// How many valid replies are needed to rule out a holder, including one that uses the previous
    /// or the next node set.
    pub(crate) fn witnesses(&self) -> usize {
        validation::witnesses(self.driver.quorum, self.has_markers(), &self.driver.protections)
    }

    /// Whether the restart guard covers every node.
    fn has_markers(&self) -> bool {
        self.restart_guard.is_some()
            && self.driver.nodes.iter().all(|node| node.memory_status() != MemoryStatus::Unguarded)
    }
}

/// The number of replies that have passed the validation.
pub(crate) fn count_validated<T>(replies: &[IndexedReply<Validated<T>>]) -> usize {
    succeeded(replies).count()
}

/// The nodes whose replies are not errors.
fn succeeded<T>(replies: &[IndexedReply<T>]) -> impl Iterator<Item = usize> {
    replies.iter().filter(|(_, reply)| reply.is_ok()).map(|&(node, _)| node)
}
