//! One query to one sentinel. Each reply also adds to the evidence about the sentinels and their
//! master.

use std::net::SocketAddr;

use fred::interfaces::Resp3Frame;
use futures::future::BoxFuture;

use super::SentinelState;
use super::identity::{Description, is_of_another_machine};
use super::listing::{self, MonitoredReplica};
use super::read;
use super::roster::Peer;
use super::warnings::{Risk, warn_until_resolved};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::reply::{self, value_of};
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::transport::topology_query::Command;
use crate::backend::settings::endpoint::{Endpoint, MAX_LISTED};
use crate::id::Instant;
use crate::node::{NodeErrorKind, is_this_machine};
use crate::protocol::safety::failover::succession::Naming;

/// The reply of one sentinel.
#[derive(Default)]
pub(super) struct SentinelReply {
    /// The id of the sentinel's process.
    pub(super) process: String,
    /// `None` if the sentinel does not know a master of that name.
    pub(super) master: Option<Endpoint>,
    /// `None` if the replicas were not requested, or the sentinel refused to list them.
    pub(super) replicas: Option<Vec<MonitoredReplica>>,
    /// `None` if it was not requested, or the sentinel refused to describe the master.
    pub(super) description: Option<Description>,
}

impl SentinelReply {
    pub(super) fn names_other_than(&self, current: &Endpoint) -> bool {
        self.master.as_ref().is_some_and(|master| master != current)
    }
}

/// The replies to the commands of a query. Each is `None` if it was not requested, or refused.
struct Frames {
    info: Option<Resp3Frame>,
    own_id: Option<Resp3Frame>,
    peers: Option<Resp3Frame>,
    replicas: Option<Resp3Frame>,
    description: Option<Resp3Frame>,
    master: Resp3Frame,
}

pub(super) struct Query<'a> {
    pub(super) state: &'a SentinelState,
    pub(super) sentinel: &'a Endpoint,
    /// Whether to ask for the master's replicas and description.
    pub(super) with_details: bool,
    /// When the round of queries began. Sentinels that reply in one round count as different
    /// ones if their ids differ.
    pub(super) round_at: Instant,
}

pub(super) fn query_one<'a>(
    state: &'a SentinelState,
    sentinel: &'a Endpoint,
    with_details: bool,
) -> BoxFuture<'a, Result<SentinelReply, Fault>> {
    Query { state, sentinel, with_details, round_at: state.node.env.now() }.run()
}

impl<'a> Query<'a> {
    pub(super) fn run(self) -> BoxFuture<'a, Result<SentinelReply, Fault>> {
        Box::pin(async move {
            let result = self.ask().await;
            if result.is_err() && self.is_listed() {
                self.state.failover.succession().roster.record_failure(self.sentinel);
            }
            result
        })
    }

    fn listed(&self) -> &[Endpoint] {
        self.state.sentinels()
    }

    fn is_listed(&self) -> bool {
        self.listed().contains(self.sentinel)
    }

    async fn ask(&self) -> Result<SentinelReply, Fault> {
        let Self { state, sentinel, .. } = *self;
        let addresses = state.node.dialer.resolve(sentinel).await?;
        if self.is_listed() {
            state.failover.succession().roster.record_lookup(sentinel, &addresses);
        }

        let asked_at = state.node.env.now();
        let frames = self.send(addresses.clone()).await?;
        self.check_id(&frames)?;

        let master = read(&frames.master)?;
        let is_known = master.as_ref().is_none_or(|master| state.failover.knows(master));
        if !is_known {
            state.node.dialer.confirm(sentinel, &addresses).await?;
        }

        let process = self.process(&frames);
        if self.is_listed() {
            state.failover.succession().record_reply(self.listed(), sentinel, process.clone());
        }
        let Some(master) = master else { return Ok(SentinelReply { process, ..SentinelReply::default() }) };

        let replicas = frames.replicas.as_ref().map(MonitoredReplica::parse_all);
        state.failover.succession().evidence.record_naming(Naming {
            sentinel: process.clone(),
            is_listed: self.is_listed(),
            group_size: self.group_size(&frames).unwrap_or(0).min(MAX_LISTED),
            quorum: frames.description.as_ref().and_then(quorum_in),
            master: master.clone(),
            replicas: replicas.as_deref().and_then(|replicas| complete_list(replicas, &frames)),
            asked_at: self.round_at,
        });
        self.report_denied_list(&frames);

        // A sentinel that names an unknown master may belong to another group.
        if is_known || state.failover.current().is_none() {
            self.learn_peers(&frames, &addresses);
        }

        let describe =
            |frame| Description::parse(frame, &master, &addresses, asked_at, is_of_another_machine);
        let description = frames.description.as_ref().and_then(describe);
        Ok(SentinelReply { process, master: Some(master), replicas, description })
    }

    async fn send(&self, addresses: Vec<SocketAddr>) -> Result<Frames, Fault> {
        let state = self.state;
        let with_peers = !self.is_listed() || state.failover.succession().wants_peers(self.listed());
        let about_master =
            |subcommand: &'static str| vec![subcommand.into(), state.master_name.as_str().into()];

        // Ask for the master last. Otherwise a sentinel that switches masters between two commands
        // would name the old master, and leave the new one out of its replicas.
        let mut optional: Vec<Command> = vec![("INFO", Vec::new())];
        if with_peers {
            optional.extend([("SENTINEL", vec!["myid".into()]), ("SENTINEL", about_master("sentinels"))]);
        }
        if self.with_details {
            optional.extend([("SENTINEL", about_master("replicas")), ("SENTINEL", about_master("master"))]);
        }

        let config = state.node.config.at_sentinel(self.sentinel);
        let get_master = about_master("get-master-addr-by-name");
        let query =
            state.queries.send_to(&config, &state.node.dialer, addresses, "SENTINEL", optional, get_master);
        let (optional, master) = query.await.map_err(with_login_hint)?;

        let mut optional = optional.into_iter();
        let mut next_if = |was_sent: bool| if was_sent { optional.next().flatten() } else { None };
        Ok(Frames {
            info: next_if(true),
            own_id: next_if(with_peers),
            peers: next_if(with_peers),
            replicas: next_if(self.with_details),
            description: next_if(self.with_details),
            master,
        })
    }

    /// Fails if an announced address leads this client to another sentinel than the announced one.
    fn check_id(&self, frames: &Frames) -> Result<(), Fault> {
        let Some(id) = frames.own_id.as_ref().and_then(reply::text) else { return Ok(()) };
        if self.is_listed() || !self.state.failover.succession().roster.expects_other(self.sentinel, id) {
            return Ok(());
        }
        Err(Fault::not_applied(
            NodeErrorKind::Unreachable,
            "another sentinel replies than the one that was announced",
        ))
    }

    /// The id by which this sentinel is counted. The `run_id` needs no further permission, unlike
    /// `SENTINEL MYID`, and a copied configuration file cannot repeat it.
    fn process(&self, frames: &Frames) -> String {
        let info = frames.info.as_ref().and_then(reply::text).unwrap_or_default();
        if let Some(run_id) = field(info, "run_id") {
            return run_id.to_owned();
        }

        // Without ids, only a list with an address for each sentinel tells them apart. In any other
        // case, all such sentinels count as one.
        let reported = self.state.failover.succession().evidence.reported_sentinels();
        let size = reported.max(self.group_size(frames).unwrap_or(0));
        if self.is_listed() && self.listed().len() >= size {
            self.sentinel.to_string()
        } else {
            String::new()
        }
    }

    /// The number of sentinels that this one knows, including itself.
    fn group_size(&self, frames: &Frames) -> Option<usize> {
        let info = frames.info.as_ref().and_then(reply::text);
        if let Some(size) = info.and_then(|info| group_size_in(info, &self.state.master_name)) {
            return Some(size);
        }

        let fields = reply::texts(frames.description.as_ref()?)?;
        let others: usize = value_of(&fields, "num-other-sentinels")?.parse().ok()?;
        others.checked_add(1)
    }

    fn report_denied_list(&self, frames: &Frames) {
        let denied = Risk::ListDenied(self.sentinel.clone());
        if frames.replicas.is_some() {
            self.state.failover.warnings.resolve(|cause| *cause == denied);
        } else if self.with_details && self.is_listed() {
            warn_until_resolved(self.state, denied);
        }
    }

    fn learn_peers(&self, frames: &Frames, addresses: &[SocketAddr]) {
        let Some(mut peers) = frames.peers.as_ref().map(Peer::parse_all) else { return };

        // Another machine's loopback address would lead the password to a stranger on this one.
        let is_remote = || addresses.iter().all(|address| is_of_another_machine(address.ip()));
        peers.retain(|peer| !(is_this_machine(&peer.address.host) && is_remote()));

        let announcer = frames.own_id.as_ref().and_then(reply::text);
        let mut succession = self.state.failover.succession();
        let size = succession.evidence.sentinels();
        succession.roster.record_peers(announcer, peers, size);
    }
}

/// Reads the number of sentinels from a line such as `master0:name=NAME,status=ok,...,sentinels=3`.
fn group_size_in(info: &str, master_name: &str) -> Option<usize> {
    let (_, rest) = info.split_once(&format!(":name={master_name},status="))?;
    let (_, size) = rest.lines().next()?.split_once(",sentinels=")?;
    size.split(',').next()?.parse().ok()
}

/// Reads a sentinel's quorum from its description of the master.
fn quorum_in(description: &Resp3Frame) -> Option<usize> {
    value_of(&reply::texts(description)?, "quorum")?.parse().ok()
}

/// The addresses of the replicas, if the sentinel has listed all that it knows. It hides a replica
/// with `replica-announced no`, but may promote it.
fn complete_list(replicas: &[MonitoredReplica], frames: &Frames) -> Option<Vec<Endpoint>> {
    let known = listing::count_of_replicas(frames.description.as_ref()?)?;
    let backups = listing::count_of_backups(frames.replicas.as_ref()?);
    if replicas.len() + backups < known {
        return None;
    }
    Some(replicas.iter().map(|replica| replica.address.clone()).collect())
}

fn with_login_hint(mut failure: Fault) -> Fault {
    if failure.kind == NodeErrorKind::Denied {
        failure.remark(" (sentinels have their own login: sentinelPassword or sentinelPasswordFile)");
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_size_is_that_of_our_master() {
        let info = "master0:name=a.b,status=ok,address=h:1,slaves=2,sentinels=5\r\n\
                    master1:name=a,status=sdown,address=h:2,slaves=0,sentinels=3\r\n";
        assert_eq!(["a.b", "a", "b"].map(|name| group_size_in(info, name)), [Some(5), Some(3), None]);
    }
}
