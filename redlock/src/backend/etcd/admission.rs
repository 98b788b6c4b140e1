//! Ensures that requests go only to the cluster that the configured addresses agree on.
//!
//! Every address is asked for its cluster at startup, and again before the first request on each
//! new socket. A proxy can switch servers while a socket stays open, so the cluster id of each
//! reply is checked too. None of this is needed if there is only one address.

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
use crate::backend::connection::addresses::StrayLog;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::protections::Protections;
use crate::protocol::safety::addresses::Agreement;

/// How often unreachable and rejected addresses are queried again, while the node is in use.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How many times one request queries an address whose socket keeps closing right after the reply,
/// before the request fails.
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
    /// Serialises the comparisons, because each reply must be compared with all earlier ones.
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
    /// Creates the admission, and starts querying the addresses if there are several.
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

    /// Waits until there are enough results to decide which cluster to use, if any. A later reply
    /// can still change that decision.
    pub(super) async fn until_decided(&self) {
        self.until(Survey::is_decided).await;
    }

    /// The [twin number](super::identity::Cluster::twin) of the agreed cluster, which distinguishes
    /// it from other clusters with the same id.
    pub(super) fn agreed_twin(&self) -> i64 {
        self.survey.borrow().agreed_twin
    }

    /// Explains why an address is ignored as a stray. Returns `None` if it is not a stray.
    pub(super) fn stray_reason(&self, index: usize) -> Option<String> {
        let survey = self.survey.borrow();
        let Agreement::Agreed { members, strays } = &survey.agreement else { return None };
        strays.contains(&index).then(|| self.left_out(index, members[0]).fault.to_string())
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

    /// Checks that a reply came from the cluster for which its request was admitted.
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

    /// Decides whether the address may be used. Returns `None` if it must be queried again.
    fn verdict(&self, index: usize) -> Option<Result<Route>> {
        let survey = self.survey.borrow();
        if let Agreement::Conflict { first, second } = survey.agreement {
            let conflict = WORDING.conflict(&self.endpoints[first], &self.endpoints[second]);
            return Some(Err(Failure::not_applied(conflict.kind, conflict.to_string())));
        }

        let address = &survey.addresses[index];
        let other_member = survey.members().iter().find(|&&member| member != index);
        match (address.route(), &address.query) {
            (Some(route), _) if survey.members().contains(&index) => Some(Ok(route)),
            (Some(_), _) => Some(Err(self.left_out(index, *other_member?))),
            // Another address works, and this one may be a stray with different user accounts. Even
            // a rejected login here says nothing about the agreed cluster.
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

    /// Periodically queries the addresses that cannot be used. Otherwise a client that has only
    /// reached a stray address would keep using it forever.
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

    /// Queries each address that may have changed its cluster before `time`. Its earlier reply does
    /// not count until the query has finished.
    fn await_outdated(self: &Arc<Self>, survey: &mut Survey, time: Instant) {
        for index in 0..self.members.len() {
            if survey.addresses[index].is_outdated_at(time) {
                self.query(survey, index);
                survey.addresses[index].query = Query::Awaited;
            }
        }
    }

    /// Starts a background query of an address, unless one is already running. The query continues
    /// even if the caller stops waiting.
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

        // If no socket was open before the request, the request itself has opened one.
        let socket = open_socket.or_else(|| session.socket());

        let _turn = self.comparing.lock().await;
        let addresses = self.survey.borrow().addresses.clone();
        let comparison = Comparison { addresses: &addresses, index, membership: &membership };
        let placement = comparison.place(&session, &*self.env, self.timeout).await?;

        let earlier = addresses[index].reply.as_ref();
        let is_unchanged = earlier.is_some_and(|earlier| earlier.membership.has_same_members(&membership));
        self.update(|survey| {
            // The other addresses may have changed too, as when a whole cluster is started or
            // restored.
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

    /// Applies `change` to the survey and recomputes the agreement, in one atomic step.
    fn update(&self, change: impl FnOnce(&mut Survey)) {
        self.survey.send_modify(|survey| {
            change(survey);
            survey.decide(self.protections);
        });

        let agreement = self.survey.borrow().agreement.clone();
        self.stray_log.record(&self.node, &WORDING, &self.endpoints, &agreement);
    }

    async fn until(&self, is_reached: impl FnMut(&Survey) -> bool) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.survey.subscribe().wait_for(is_reached).await;
    }
}
