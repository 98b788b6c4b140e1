//! Records which cluster each address last reported, and which cluster the addresses agree on.

use std::sync::Arc;

use super::failure::Failure;
use super::identity::{Cluster, Membership};
use super::member::Member;
use super::session::Session;
use super::socket::Socket;
use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::addresses::last_seen::{LastSeen, Retention};
use crate::protocol::safety::addresses::{Agreement, Evidence};

pub(super) struct Survey {
    pub(super) addresses: Vec<Address>,
    pub(super) agreement: Agreement,
    /// [`Cluster::twin`] of the latest agreement.
    pub(super) agreed_twin: i64,
    last_seen: LastSeen<Cluster>,
}

#[derive(Clone)]
pub(super) struct Address {
    pub(super) member: Arc<Member>,
    pub(super) query: Query,
    /// The latest reply. It is kept even if the server fails, so that later replies can be compared
    /// with it.
    pub(super) reply: Option<Identified>,
    /// The socket for which the reply is valid.
    pub(super) socket: Option<Arc<Socket>>,
}

#[derive(Clone)]
pub(super) struct Identified {
    pub(super) cluster: Cluster,
    pub(super) membership: Membership,
}

/// The state of the latest query of an address.
#[derive(Clone)]
pub(super) enum Query {
    Unsent,
    /// The query is running, and the earlier result still counts in the meantime.
    Running,
    /// The query is running, and the earlier result does not count because it may be outdated.
    Awaited,
    Replied,
    Failed(Failure, Instant),
}

impl Query {
    pub(super) fn is_running(&self) -> bool {
        matches!(self, Self::Running | Self::Awaited)
    }
}

/// A session, and the cluster to which its socket leads.
pub(super) struct Route {
    pub(super) session: Arc<Session>,
    pub(super) socket: Arc<Socket>,
    pub(super) cluster: Cluster,
}

impl Address {
    /// The route for the next request. `None` unless that request would use the same socket on
    /// which the cluster was identified.
    pub(super) fn route(&self) -> Option<Route> {
        let session = self.member.ready_session()?;
        let socket = self.socket.clone()?;
        if !socket.is_open() || !session.is_on(&socket) {
            return None;
        }

        Some(Route { session, socket, cluster: self.reply.as_ref()?.cluster })
    }

    /// Whether the address may have switched clusters unnoticed before `time`. That is the case if
    /// it has no identified socket, unless a query has failed since `time`.
    pub(super) fn is_outdated_at(&self, time: Instant) -> bool {
        let has_failed_since = matches!(self.query, Query::Failed(_, at) if at >= time);
        !has_failed_since && self.route().is_none()
    }
}

impl Survey {
    pub(super) fn new(members: &[Arc<Member>]) -> Self {
        let unknown = |member| Address { member, query: Query::Unsent, reply: None, socket: None };
        Self {
            addresses: members.iter().cloned().map(unknown).collect(),
            agreement: Agreement::Unknown,
            agreed_twin: 0,
            last_seen: LastSeen::new(members.len(), Retention::Always),
        }
    }

    /// Updates the agreement after a change of the addresses.
    pub(super) fn decide(&mut self, protections: Protections) {
        let evidence: Vec<_> = self.addresses.iter().map(|address| self.evidence(address)).collect();
        self.agreement = Agreement::of(&self.last_seen.complete(evidence), protections);

        if let Some(&member) = self.members().first()
            && let Some(reply) = &self.addresses[member].reply
        {
            self.agreed_twin = reply.cluster.twin;
        }
    }

    fn evidence(&self, address: &Address) -> Evidence<Cluster> {
        match (&address.query, &address.reply) {
            (Query::Awaited, _) if self.is_listed(&address.member) => Evidence::Listed,
            (Query::Awaited, _) => Evidence::Pending,
            (Query::Failed(..), _) | (_, None) => Evidence::Missing,
            (_, Some(reply)) => Evidence::Store(reply.cluster),
        }
    }

    /// Whether this address appears in the member list of a reply that currently counts. Comparing
    /// the number of members would not be enough, because a stray can belong to another cluster of
    /// the same size.
    fn is_listed(&self, member: &Member) -> bool {
        let counting = self.addresses.iter().filter(|address| !matches!(address.query, Query::Awaited));
        counting.flat_map(|address| &address.reply).any(|reply| reply.membership.lists(&member.address))
    }

    pub(super) fn is_decided(&self) -> bool {
        self.agreement != Agreement::Undecided
    }

    /// The addresses that may be used.
    pub(super) fn members(&self) -> &[usize] {
        match &self.agreement {
            Agreement::Agreed { members, .. } => members,
            Agreement::Undecided | Agreement::Unknown | Agreement::Conflict { .. } => &[],
        }
    }
}
