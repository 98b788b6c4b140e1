//! Diagnostic checks for problems that stay hidden while the master is healthy: whether this client
//! can reach the servers involved in a failover, and whether an isolated master would stop granting
//! locks in time.
//!
//! None of these findings is an error, because locks work until a failover happens. The same
//! replies of the sentinels also show the master's [`identity`].

use std::time::Duration;

use futures::future::join;

use super::claims::query_info;
use super::isolation::{FailoverTiming, WriteLimit};
use super::listing::{MasterInfo, MonitoredReplica, read_info};
use super::{Replies, SentinelState, WaitFor, count_processes, identity, query_all, succession};
use crate::backend::connection::task::within;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::node::{Code, Finding, LockDurations, NodeErrorKind};
use crate::protocol::safety::failover::MAX_REPLICAS;

/// A replica that has left the pings of all sentinels unanswered for this long is unlikely to
/// answer this client.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// The timeout for querying such a replica. It is short, so that the replica's outage does not
/// delay `redlock wait` by a whole connect timeout.
const SILENT_TIMEOUT: Duration = Duration::from_millis(250);

const ALLOW_ACCESS: &str = "if it is running, let every client connect and log in; \
    until then, a planned failover may give a lock a second holder";

pub(super) async fn check_failover(state: &SentinelState, locks: LockDurations) -> Vec<Finding> {
    let master_name = &state.master_name;
    let sentinels = state.sentinels();

    // With the restart guard, the client stops an isolated master by itself. But that needs the
    // number of sentinels, because a single address may lead to whichever is on the same side.
    let is_uncounted = sentinels.len() == 1 && state.failover.succession().evidence.reported_sentinels() == 0;
    let needs_limit = locks.quarantine.is_zero() || is_uncounted;
    let (replies, master) =
        join(query_all(state, true, WaitFor::All(None)), read_master(state, needs_limit)).await;

    let mut findings = Vec::from_iter(identity::diagnose(state, &replies));
    for (sentinel, failure) in &replies.rest.failed {
        findings.push(
            Code::SentinelDown
                .warning(format!("cannot query the sentinel {sentinel}: {failure}"))
                .with_advice(ALLOW_ACCESS),
        );
    }
    findings.extend(missing_sentinels(state, &replies));

    // Combine both lists of replicas. Sentinels take some seconds to discover a new replica, and
    // the master forgets one that has disconnected.
    let monitored: Vec<_> = replies.namings.into_iter().flat_map(|naming| naming.replicas).collect();
    let mut replicas: Vec<_> = monitored.iter().map(|replica| replica.address.clone()).collect();
    if let Some((master, limit)) = master {
        let down_after = monitored.iter().filter_map(|replica| replica.down_after).min();
        if let Some(limit) = limit {
            findings.extend(FailoverTiming { master_name, down_after, locks }.check(&limit));
        }
        replicas.extend(master.replicas.into_iter().map(|replica| replica.address));
    }

    findings.extend(check_replicas(state, replicas, &monitored).await);
    findings
}

/// The finding for sentinels that the client does not reach, beyond the listed ones that have
/// findings of their own.
fn missing_sentinels(state: &SentinelState, replies: &Replies) -> Option<Finding> {
    let reached = count_processes(replies.ballots.iter());
    let size = replies.group_size;
    if reached + replies.rest.failed.len() + replies.rest.unknown.len() >= size {
        return None;
    }

    let mut what = format!("can tell only {reached} of the {size} sentinels apart");
    for (sentinel, failure) in &replies.others.failed {
        what += &format!("; {sentinel}: {failure}");
    }
    Some(Code::SentinelDown.warning(what).with_advice(succession::how_to_reach_sentinels(state)))
}

/// Reads the master's replicas and its write limit if that is needed. Returns `None` if the master
/// does not reply, which the diagnosis reports separately.
async fn read_master(state: &SentinelState, needs_limit: bool) -> Option<(MasterInfo, Option<WriteLimit>)> {
    let session = state.node.session()?;
    let read = read_info(&session.connection, vec!["replication".into()]);
    let info = state.node.dialer.timed("INFO", read).await.ok()?;
    let master = MasterInfo::parse(&info).ok()?;
    if !needs_limit {
        return Some((master, None));
    }

    let limit = WriteLimit::read(state, &session, &info, master.replicas.len()).await;
    Some((master, Some(limit)))
}

async fn check_replicas(
    state: &SentinelState,
    listed: Vec<Endpoint>,
    monitored: &[MonitoredReplica],
) -> Vec<Finding> {
    let mut replicas = Vec::new();
    for replica in listed {
        if replicas.len() < MAX_REPLICAS && !replicas.contains(&replica) {
            replicas.push(replica);
        }
    }

    let checks = replicas.iter().map(|replica| async move {
        let failure = query_replica(state, replica, monitored).await.err()?;
        Some(unreachable_replica(&state.master_name, replica, &failure))
    });
    join_all(checks).await.into_iter().flatten().collect()
}

async fn query_replica(
    state: &SentinelState,
    replica: &Endpoint,
    monitored: &[MonitoredReplica],
) -> Result<String, Fault> {
    let entries = monitored.iter().filter(|entry| entry.address == *replica);
    let silence = entries.map(|entry| entry.silence).min().unwrap_or_default();

    let query = query_info(state, replica);
    if silence < MIN_SILENCE {
        return query.await;
    }

    match within(&*state.node.env, SILENT_TIMEOUT, query).await {
        Some(result) => result,
        None => Err(Fault::not_applied(NodeErrorKind::Timeout, "it does not answer the sentinels either")),
    }
}

fn unreachable_replica(master_name: &str, replica: &Endpoint, failure: &Fault) -> Finding {
    // Sentinels never forget a replica on their own. After a reset, a sentinel needs some time to
    // rediscover the other servers.
    let advice = format!(
        "{ALLOW_ACCESS}. If it was removed permanently, run `SENTINEL RESET {master_name}` on each sentinel, \
         30 s apart and only while the master is healthy"
    );
    Code::ReplicaDown.warning(format!("cannot query the replica {replica}: {failure}")).with_advice(advice)
}
