//! Lets requests reach only the cluster on which the addresses agree.
//!
//! All addresses are queried at the start, and each new socket before its first request. A proxy can change servers
//! on an open socket, so each reply must name the cluster too. A single address needs none of this.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::ResponseHeader;
use tokio::sync::watch;

use super::evidence::{Identified, Query, Route, Survey};
use super::failure::{Failure, Result, reply_within};
use super::identity::{Membership, WORDING};
use super::member::Member;
use super::session::{Session, Transport};
use super::twins::Comparison;
use crate::backend::common::addresses::StrayLog;
use crate::backend::common::endpoint::Endpoint;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::protections::Protections;
use crate::protocol::safety::addresses::Agreement;

/// While the node gets requests, absent and refused addresses are queried at this interval.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// A request fails after this many queries whose sockets have ended at once.
const MAX_QUERIES: usize = 3;

pub(super) struct Admission {
    node: Arc<str>,
    env: Arc<dyn Env>,
    protections: Protections,
    /// The timeout of each step of a query.
    timeout: Duration,
    members: Vec<Arc<Member>>,
    pub(super) endpoints: Vec<Endpoint>,
    survey: watch::Sender<Survey>,
    /// Each reply must be compared with all earlier ones, so comparisons take turns.
    comparing: tokio::sync::Mutex<()>,
    next_refresh: Mutex<Instant>,
    stray_log: StrayLog,
}

/// The permission to send one request.
pub(super) enum Admitted {
    OnlyAddress(Arc<Session>),
    Member(Route),
}

impl Admitted {
    pub(super) fn session(&self) -> &Session {
        match self {
            Self::OnlyAddress(session) | Self::Member(Route { session, .. }) => session,
        }
    }
}

impl Admission {
    /// Begins to query all addresses.
    pub(super) fn start(
        node: &Arc<str>,
        members: &[Arc<Member>],
        transport: &Transport,
        protections: Protections,
    ) -> Arc<Self> {
        let env = &transport.dialer.env;
        let access = &transport.dialer.access;
        let admission = Arc::new(Self {
            node: Arc::clone(node),
            env: Arc::clone(env),
            protections,
            timeout: access.reply_timeout(access.connect_timeout),
            members: members.to_vec(),
            endpoints: members.iter().map(|member| member.server.clone()).collect(),
            survey: watch::Sender::new(Survey::new(members)),
            comparing: tokio::sync::Mutex::default(),
            next_refresh: Mutex::new(env.now().saturating_add(REFRESH_INTERVAL)),
            stray_log: StrayLog::default(),
        });

        if members.len() > 1 {
            admission.update(|survey| admission.await_outdated(survey, env.now()));
        }
        admission
    }

    /// Waits while the agreement depends on an outstanding reply.
    pub(super) async fn until_decided(&self) {
        self.until(Survey::is_decided).await;
    }

    /// The number that tells the agreed cluster from others with its id.
    pub(super) fn agreed_twin(&self) -> i64 {
        self.survey.borrow().agreed_twin
    }

    /// The reason why an address is left out. `None` if it is no stray.
    pub(super) fn stray_reason(&self, index: usize) -> Option<String> {
        let survey = self.survey.borrow();
        let Agreement::Agreed { members, strays } = &survey.agreement else { return None };
        strays.contains(&index).then(|| self.left_out(index, members[0]).detail)
    }

    /// Connects to an address. Fails unless it leads to the agreed cluster.
    pub(super) async fn admit(self: &Arc<Self>, index: usize) -> Result<Admitted> {
        let admitted = if let [only] = &self.members[..] {
            Admitted::OnlyAddress(only.session().await?)
        } else {
            self.refresh_if_due();
            Admitted::Member(self.agreed_route(index).await?)
        };

        self.members[index].confirm_address(admitted.session()).await?;
        Ok(admitted)
    }

    /// Fails unless a reply with this header has come from the cluster for which its request was admitted.
    pub(super) async fn validate_reply(
        self: &Arc<Self>,
        index: usize,
        admitted: &Admitted,
        header: Option<&ResponseHeader>,
    ) -> Result<()> {
        let Admitted::Member(route) = admitted else { return Ok(()) };

        if header.is_some_and(|header| header.cluster_id() != route.cluster.id) {
            self.update(|survey| {
                survey.addresses[index].socket = None;
                self.query(survey, index);
            });
            return Err(self.changed_cluster(index));
        }

        if route.session.is_on(&route.socket) && self.survey.borrow().members().contains(&index) {
            return Ok(());
        }

        // The channel has reconnected during the request, or the agreement has changed.
        if self.agreed_route(index).await?.cluster != route.cluster {
            return Err(self.changed_cluster(index));
        }
        Ok(())
    }

    async fn agreed_route(self: &Arc<Self>, index: usize) -> Result<Route> {
        for _ in 0..MAX_QUERIES {
            let is_identified = self.survey.borrow().addresses[index].route().is_some();
            if !is_identified {
                self.update(|survey| self.query(survey, index));
                self.until(|survey| !survey.addresses[index].query.is_running()).await;
            }

            self.until_decided().await;
            if let Some(verdict) = self.verdict(index) {
                return verdict;
            }
        }

        Err(Failure::unreachable(NodeErrorKind::Disconnected, "each connection ends after its first reply"))
    }

    /// `None`: the address needs another query.
    fn verdict(&self, index: usize) -> Option<Result<Route>> {
        let survey = self.survey.borrow();
        if let Agreement::Conflict { first, second } = survey.agreement {
            let conflict = WORDING.conflict(&self.endpoints[first], &self.endpoints[second]);
            return Some(Err(Failure::new(conflict.kind, conflict.detail)));
        }

        let address = &survey.addresses[index];
        let other_member = survey.members().iter().find(|&&member| member != index);
        match (address.route(), &address.query) {
            (Some(route), _) if survey.members().contains(&index) => Some(Ok(route)),
            (Some(_), _) => Some(Err(self.left_out(index, *other_member?))),
            // A stray has other users, so its refusal of the login says nothing about the cluster.
            (None, Query::Failed(failure, _)) if other_member.is_some() => {
                Some(Err(failure.clone().try_elsewhere()))
            }
            (None, Query::Failed(failure, _)) => Some(Err(failure.clone())),
            (None, _) => None,
        }
    }

    fn left_out(&self, stray: usize, member: usize) -> Failure {
        let detail = WORDING.describe_stray(&self.endpoints[stray], &self.endpoints[member]);
        Failure::unreachable(NodeErrorKind::NotReady, detail)
    }

    fn changed_cluster(&self, index: usize) -> Failure {
        let detail = format!("{} switched to another cluster during the request", self.endpoints[index]);
        Failure::unreachable(NodeErrorKind::NotReady, detail)
    }

    /// Queries the addresses that cannot be used. Otherwise a client that has only reached a stray would stay there.
    fn refresh_if_due(self: &Arc<Self>) {
        let now = self.env.now();
        let mut next_refresh = lock(&self.next_refresh);
        if now < *next_refresh {
            return;
        }
        *next_refresh = now.saturating_add(REFRESH_INTERVAL);
        drop(next_refresh);

        self.update(|survey| {
            for index in 0..self.members.len() {
                if !survey.members().contains(&index) || survey.addresses[index].route().is_none() {
                    self.query(survey, index);
                }
            }
        });
    }

    /// Queries the addresses whose evidence is older than this time, and suspends that evidence.
    fn await_outdated(self: &Arc<Self>, survey: &mut Survey, time: Instant) {
        for index in 0..self.members.len() {
            if survey.addresses[index].is_outdated_at(time) {
                self.query(survey, index);
                survey.addresses[index].query = Query::Awaited;
            }
        }
    }

    /// Starts a query unless one runs. It goes on when nobody waits for it any more.
    fn query(self: &Arc<Self>, survey: &mut Survey, index: usize) {
        let query = &mut survey.addresses[index].query;
        if query.is_running() {
            return;
        }
        *query = Query::Running;

        let admission = Arc::clone(self);
        let started = self.env.now();
        self.env.spawn(Box::pin(async move {
            let Err(failure) = admission.identify(index, started).await else { return };

            let failed = Query::Failed(failure.harmless(), admission.env.now());
            admission.update(|survey| survey.addresses[index].query = failed);
        }));
    }

    /// Reads and records the cluster of an address.
    async fn identify(self: &Arc<Self>, index: usize, started: Instant) -> Result<()> {
        let session = self.members[index].session().await?;
        let open_socket = session.socket().filter(|socket| socket.is_open());
        let membership = reply_within(&*self.env, self.timeout, session.call(Membership::read)).await?;

        // Without an open socket, the request itself has opened one.
        let socket = open_socket.or_else(|| session.socket());

        let _turn = self.comparing.lock().await;
        let addresses = self.survey.borrow().addresses.clone();
        let comparison = Comparison { addresses: &addresses, index, membership: &membership };
        let placement = comparison.place(&session, &*self.env, self.timeout).await?;

        let earlier = addresses[index].reply.as_ref();
        let is_unchanged = earlier.is_some_and(|earlier| earlier.membership.has_same_members(&membership));
        self.update(|survey| {
            // The other addresses may have changed too, as when a whole cluster is started or restored.
            if !is_unchanged {
                self.await_outdated(survey, started);
            }
            for untested in placement.untested {
                survey.addresses[untested].socket = None;
            }

            let address = &mut survey.addresses[index];
            address.query = Query::Replied;
            address.reply = Some(Identified { cluster: placement.cluster, membership });
            address.socket = socket;
        });
        Ok(())
    }

    /// Changes the evidence and the agreement in one step.
    fn update(&self, change: impl FnOnce(&mut Survey)) {
        self.survey.send_modify(|survey| {
            change(survey);
            survey.decide(self.protections);
        });

        let agreement = self.survey.borrow().agreement.clone();
        self.stray_log.record(&self.node, &WORDING, &self.endpoints, &agreement);
    }

    async fn until(&self, is_reached: impl FnMut(&Survey) -> bool) {
        // The sender lives in `self`, so that this cannot fail.
        let _ = self.survey.subscribe().wait_for(is_reached).await;
    }
}
