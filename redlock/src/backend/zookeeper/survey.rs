//! A *survey* opens a session at every address in parallel, and chooses one of them once the
//! addresses agree on an ensemble.
//!
//! A majority of the addresses is enough, so a dead member causes no delay. Replies that arrive
//! later are still compared.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::candidate::{Candidate, Opener};
use super::connect::{self, ConnectError};
use super::diagnosis::diagnose;
use super::four_letter_words;
use super::identity::{EnsembleIdentity, WORDING};
use super::opening::activate;
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::connection::task::{sleep, until};
use crate::backend::fault::Fault;
use crate::compact::join_all;
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::protocol::safety::addresses::history::Ensemble;
use crate::protocol::safety::addresses::{Agreement, Evidence, group_by_store};

/// How long to wait after the first reply for an address that looks like a member of the same
/// ensemble. It could still belong to a second ensemble on the same hosts.
const LISTED_WAIT: Duration = Duration::from_millis(500);
/// The pause between attempts at a failed address, while there is no agreement yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The average pause before a starting node retries members that may be at their connection limit.
const FULL_PAUSE: Duration = Duration::from_millis(250);
/// The pause between attempts at a failed address, once a session has been chosen without a
/// majority.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The index of an address, and the result of an attempt there.
type Outcome = (usize, Result<Candidate, ConnectError>);

pub(super) struct Survey<'a> {
    shared: &'a ZooKeeperState,
    opener: Arc<Opener>,
    attempts: FuturesUnordered<BoxFuture<'a, Outcome>>,
    /// The latest evidence from each address.
    replies: Vec<Evidence<EnsembleIdentity>>,
    /// For each address, the error of its latest attempt.
    errors: Vec<Option<ConnectError>>,
    /// The open candidates, the fastest first.
    candidates: Vec<Candidate>,
    /// The time at which [`LISTED_WAIT`] ends. `None` before the first reply.
    listed_from: Option<Instant>,
    /// When to stop retrying members that may be at their connection limit. `None` until all
    /// addresses have failed.
    retry_until: Option<Instant>,
}

impl<'a> Survey<'a> {
    pub(super) async fn start(shared: &'a ZooKeeperState) -> Result<Self, Fault> {
        let credentials = connect::credentials(shared).await?;
        let count = shared.config.server.endpoints.len();
        let mut survey = Self {
            shared,
            opener: Arc::new(Opener::new(credentials)),
            attempts: FuturesUnordered::new(),
            replies: vec![Evidence::Pending; count],
            errors: vec![None; count],
            candidates: Vec::new(),
            listed_from: None,
            retry_until: None,
        };

        // Start at a random member, to spread the clients over members that are equally fast.
        let first = (shared.env.jitter() % count as u64) as usize;
        for member in (first..count).chain(0..first) {
            survey.attempt(member, Duration::ZERO);
        }
        Ok(survey)
    }

    /// Chooses a session, makes it ready for requests, and closes the others. Also returns the IP
    /// addresses of its member.
    pub(super) async fn choose(&mut self) -> Result<(Session, Vec<SocketAddr>), Fault> {
        let members = self.until_agreed().await?;
        let mut candidates = std::mem::take(&mut self.candidates).into_iter();
        let Some(chosen) = candidates.find(|candidate| members.contains(&candidate.session.member)) else {
            return Err(self.conflict(members[0], self.replying()[0]));
        };
        drop(candidates);

        self.validate_standalone(&chosen).await?;
        activate(self.shared, &chosen, self.opener.credentials.as_ref()).await?;

        // Update the recorded id, because the first client of a prefix has only just created it in
        // `activate`.
        if let Evidence::Store(identity) = &mut self.replies[chosen.session.member] {
            identity.id = self.shared.identity().instance;
        }
        self.shared.history().record(&self.replies);
        Ok((chosen.session, chosen.resolved))
    }

    /// Completes if a later reply suggests that the chosen `member` is not in the agreed ensemble.
    pub(super) async fn until_contradicted(&mut self, member: usize) -> Fault {
        loop {
            let outcome = self.next_outcome().await;
            self.record(outcome, RECHECK_INTERVAL);
            self.candidates.clear();

            // Report only a disconnect, and let the next survey decide. This one is no longer
            // reliable, because most of its markers are gone.
            if !matches!(self.compare(), Agreement::Agreed { members, .. } if members.contains(&member)) {
                let detail = format!("its addresses may lead to different {}", WORDING.stores);
                return Fault::not_applied(NodeErrorKind::Disconnected, detail);
            }
        }
    }

    /// The addresses that have granted a session.
    pub(super) fn replying(&self) -> Vec<usize> {
        group_by_store(&self.replies).concat()
    }

    /// Returns the addresses that the node may use.
    async fn until_agreed(&mut self) -> Result<Vec<usize>, Fault> {
        loop {
            let now = self.shared.env.now();
            let listed_from = self.listed_from.filter(|&time| time > now);
            if listed_from.is_none() {
                self.mark_listed();
            }

            match self.compare() {
                Agreement::Agreed { members, .. } => return Ok(members),
                Agreement::Conflict { first, second } => return Err(self.conflict(first, second)),
                Agreement::Unknown => self.retry_or_fail().await?,
                Agreement::Undecided => self.await_outcome(listed_from).await,
            }
        }
    }

    /// Handles the failure of all addresses. Tries them again if the node is starting and a member
    /// may just be at its connection limit. Otherwise fails with each member's reason.
    async fn retry_or_fail(&mut self) -> Result<(), Fault> {
        self.attempts.clear();

        // The diagnosis opens connections too, so run it only after the first and the last round.
        let shared = self.shared;
        if self.retry_until.is_none_or(|end| shared.env.now() >= end) {
            let diagnosis = diagnose(shared, self.errors.iter().flatten().cloned().collect()).await;

            // Retry here only at startup. After that, the reconnect loop repeats the whole survey.
            let is_starting = !shared.state.now().is_down();
            if !diagnosis.may_be_full || !is_starting || self.retry_until.is_some() {
                return Err(diagnosis.failure);
            }
            self.retry_until =
                Some(shared.env.now().saturating_add(shared.config.server.access.connect_timeout));
        }

        self.errors.fill(None);
        let percent = 50 + (shared.env.jitter() % 100) as u32;
        self.ask_again(FULL_PAUSE * percent / 100);
        Ok(())
    }

    async fn await_outcome(&mut self, deadline: Option<Instant>) {
        let env = &*self.shared.env;
        let deadline = deadline.unwrap_or(Instant::from_nanos(u64::MAX));
        let Some(outcome) = until(env, deadline, self.next_outcome()).await else { return };

        // If an address succeeds after failing, an outage may have ended. The other addresses may
        // be back too, so ask them again.
        let (member, result) = &outcome;
        let has_returned = result.is_ok() && self.errors[*member].is_some() && self.candidates.is_empty();
        self.record(outcome, RETRY_INTERVAL);
        if has_returned {
            self.ask_again(Duration::ZERO);
        }
    }

    /// Starts a new attempt at each address that has not replied.
    fn ask_again(&mut self, pause: Duration) {
        self.attempts.clear();
        for member in 0..self.replies.len() {
            if !matches!(self.replies[member], Evidence::Store(_)) {
                self.replies[member] = Evidence::Pending;
                self.attempt(member, pause);
            }
        }
    }

    async fn next_outcome(&mut self) -> Outcome {
        match self.attempts.next().await {
            Some(outcome) => outcome,
            None => std::future::pending().await,
        }
    }

    fn attempt(&mut self, member: usize, pause: Duration) {
        let shared = self.shared;
        let opener = Arc::clone(&self.opener);
        self.attempts.push(Box::pin(async move {
            if !pause.is_zero() {
                sleep(&*shared.env, pause).await;
            }
            (member, opener.open(shared, member).await)
        }));
    }

    /// Records an outcome. A failed attempt is repeated after `pause`, unless an ensemble already
    /// has a majority.
    fn record(&mut self, (member, result): Outcome, pause: Duration) {
        match result {
            Ok(candidate) => {
                self.replies[member] = Evidence::Store(candidate.identity.clone());
                self.candidates.push(candidate);
                self.listed_from.get_or_insert(self.shared.env.now().saturating_add(LISTED_WAIT));
                self.shared.history().record(&self.replies);
            }
            Err(error) => {
                self.replies[member] = Evidence::Missing;
                self.errors[member] = Some(error);
                if !self.has_majority() {
                    self.attempt(member, pause);
                }
            }
        }
    }

    fn has_majority(&self) -> bool {
        group_by_store(&self.replies).iter().any(|group| group.len() > self.replies.len() / 2)
    }

    /// Stops waiting for the outstanding addresses that look like members.
    fn mark_listed(&mut self) {
        for member in 0..self.replies.len() {
            if self.replies[member] == Evidence::Pending && self.looks_like_member(member) {
                self.replies[member] = Evidence::Listed;
            }
        }
    }

    fn looks_like_member(&self, member: usize) -> bool {
        if let Some(ensemble) = self.shared.history().recall(member, &self.replies) {
            return ensemble != Ensemble::Silent;
        }

        let configured = &self.shared.config.server.endpoints;
        let host = &configured[member].host;
        self.candidates.iter().any(|candidate| candidate.identity.layout.accounts_for(host, configured))
    }

    /// Determines which ensemble the addresses agree on, and logs a warning for stray addresses.
    fn compare(&self) -> Agreement {
        let shared = self.shared;
        let evidence = shared.history().complete(&self.replies);
        let mut agreement = Agreement::of(&evidence, shared.protections);

        // Only an address that has replied counts as a stray. Otherwise a dead member of a restored
        // ensemble would be reported as one.
        if let Agreement::Agreed { strays, .. } = &mut agreement {
            strays.retain(|&stray| matches!(self.replies[stray], Evidence::Store(_)));
        }
        shared.strays.record(&shared.address, &WORDING, &shared.config.server.endpoints, &agreement);
        agreement
    }

    /// Rejects a standalone server that was chosen without a majority, if another address reports
    /// that it has no leader. Such an address grants no session, but it must belong to an ensemble,
    /// and so cannot lead to the standalone server.
    async fn validate_standalone(&mut self, chosen: &Candidate) -> Result<(), Fault> {
        let shared = self.shared;
        if !chosen.identity.layout.is_standalone() || self.has_majority() || !shared.protections.one_store() {
            return Ok(());
        }

        let failed: Vec<_> =
            (0..self.replies.len()).filter(|&member| self.replies[member] == Evidence::Missing).collect();
        let queries: Vec<_> =
            failed.iter().map(|&member| four_letter_words::lacks_leader(shared, member)).collect();

        match join_all(queries).await.into_iter().position(|lacks_leader| lacks_leader) {
            Some(position) => Err(self.conflict(failed[position], chosen.session.member)),
            None => Ok(()),
        }
    }

    fn conflict(&self, first: usize, second: usize) -> Fault {
        let members = &self.shared.config.server.endpoints;
        let conflict = WORDING.conflict(&members[first], &members[second]);
        let Some(failed) = [first, second].into_iter().find(|member| !self.replying().contains(member))
        else {
            return conflict;
        };

        // Report a transient error, so that callers keep waiting. There may be a majority once the
        // failed address is back.
        let detail = format!("{} grants no session, and {}", members[failed], conflict);
        Fault::not_applied(NodeErrorKind::Unreachable, detail)
    }
}
