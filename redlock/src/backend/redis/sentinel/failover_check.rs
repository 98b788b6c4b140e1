//! Checks for an operator what a healthy master hides: whether this client reaches the servers that a failover involves,
//! and whether an isolated master would stop granting.
//!
//! All findings are warnings, because locks work until that failover.

use std::time::Duration;

use futures::future::join;

use super::claims::query_info;
use super::diagnosis::warning;
use super::listing::{MasterInfo, MonitoredReplica, read_info};
use super::{Wait, query_all};
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::common::task::within;
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::session::state::NodeState;
use crate::compact::join_all;
use crate::node::{FindingKind, NodeErrorKind, Severity};
use crate::protocol::safety::failover::MAX_REPLICAS;

/// A replica that has left the pings of all sentinels unanswered for this long is unlikely to answer this client.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// Such a replica only gets this time, so that its outage does not delay `redlock wait` by a whole connect timeout.
const SILENT_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) async fn check_failover(state: &NodeState) -> Vec<FindingKind> {
    let Topology::Sentinel { master_name, sentinels } = &state.config.topology else { return Vec::new() };
    let (replies, info) =
        join(query_all(state, master_name, sentinels, true, Wait::ForAll), read_replication(state)).await;

    let mut findings = Vec::new();
    for (sentinel, failure) in &replies.rest.failed {
        findings.push(out_of_reach("sentinel", sentinel, failure));
    }

    // Sentinels find a new replica only after some seconds, and the master forgets one that has lost its link.
    let monitored: Vec<_> = replies.namings.into_iter().flat_map(|naming| naming.replicas).collect();
    let mut replicas: Vec<_> = monitored.iter().map(|replica| replica.address.clone()).collect();
    if let Some(info) = info
        && let Ok(master) = MasterInfo::parse(&info)
    {
        findings.extend(check_write_limit(&info, master.replicas.len()));
        replicas.extend(master.replicas.into_iter().map(|replica| replica.address));
    }

    findings.extend(check_replicas(state, replicas, &monitored).await);
    findings
}

/// Returns `None` if the master does not reply, which the diagnosis reports.
async fn read_replication(state: &NodeState) -> Option<String> {
    let session = state.connectivity.now().session().cloned()?;
    state.dialer.step("INFO", read_info(&session.connection, vec!["replication".into()])).await.ok()
}

async fn check_replicas(
    state: &NodeState,
    listed: Vec<Endpoint>,
    monitored: &[MonitoredReplica],
) -> Vec<FindingKind> {
    let mut replicas = Vec::new();
    for replica in listed {
        if replicas.len() < MAX_REPLICAS && !replicas.contains(&replica) {
            replicas.push(replica);
        }
    }

    let checks = replicas.iter().map(|replica| async move {
        let failure = query_replica(state, replica, monitored).await.err()?;
        Some(out_of_reach("replica", replica, &failure))
    });
    join_all(checks).await.into_iter().flatten().collect()
}

async fn query_replica(
    state: &NodeState,
    replica: &Endpoint,
    monitored: &[MonitoredReplica],
) -> Result<String, Failure> {
    let entries = monitored.iter().filter(|entry| entry.address == *replica);
    let silence = entries.map(|entry| entry.silence).min().unwrap_or_default();

    let query = query_info(state, replica);
    if silence < MIN_SILENCE {
        return query.await;
    }

    match within(&*state.env, SILENT_TIMEOUT, query).await {
        Some(result) => result,
        None => Err(Failure::new(NodeErrorKind::Timeout, "it does not answer the sentinels either")),
    }
}

fn out_of_reach(role: &str, server: &Endpoint, failure: &Failure) -> FindingKind {
    let advice = "if it is running, let every client connect and log in; \
        until then, a planned failover may give a lock a second holder";
    warning(format!("cannot query the {role} {server}: {failure}"), advice)
}

fn check_write_limit(info: &str, replicas: usize) -> Option<FindingKind> {
    // INFO has this line only while both settings are in force.
    if field(info, "min_slaves_good_slaves").is_some() {
        return None;
    }

    // With a single replica, the setting would stop all locks whenever either server is down.
    let first_step = if replicas < 2 { "run at least two replicas, and then " } else { "" };

    // A new master then grants nothing until a replica has copied its data, which Redis delays by 5 s by default.
    Some(FindingKind::Other {
        severity: Severity::Warning,
        what:
            "has no min-replicas-to-write, so an isolated master keeps granting locks alongside its successor"
                .to_owned(),
        advice: Some(format!(
            "{first_step}set `min-replicas-to-write 1`, `min-replicas-max-lag 10` and \
             `repl-diskless-sync-delay 0` on the master and every replica; from then on, plan a failover only \
             while two replicas are in sync"
        )),
    })
}
