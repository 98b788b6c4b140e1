//! Collects the evidence on replicas that have left their master, from those replicas and from the sentinels.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures::future::{join, pending};

use super::listing::read_info;
use super::warnings::{Cause, warn};
use super::{SentinelReply, poll_pause, query_one, query_timeout};
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::task::{sleep, within};
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::redis::transport::login;
use crate::compact::join_all;
use crate::protocol::safety::failover::Gap;
use crate::protocol::safety::failover::suspect::{Inquiry, SentinelEvidence, SentinelReport};

/// Queries each new suspect at once. It repeats the queries, because a failover can be abandoned, and a silent
/// replica can reply later.
pub(super) async fn investigate(state: &NodeState, master: &Endpoint) -> Infallible {
    loop {
        // A new suspect starts a new round, because earlier replies of the sentinels say nothing about it.
        tokio::select! {
            biased;
            () = state.failover.inquiry_due.notified() => {}
            () = Box::pin(run_round(state, master)) => {}
        }
    }
}

/// Completes when the next round is due.
async fn run_round(state: &NodeState, master: &Endpoint) {
    let suspects = state.failover.master().replicas.suspects();
    if suspects.is_empty() {
        return pending().await;
    }

    let inquiries = suspects.iter().map(|replica| async move {
        let inquiry = inquire(state, replica).await;
        state.failover.master().replicas.record_inquiry(replica, inquiry);
    });
    let sentinels = async {
        if !state.failover.master().replicas.needs_sentinels() {
            return;
        }

        let evidence = query_sentinels(state, master, &suspects).await;
        state.failover.master().replicas.record_sentinels(&suspects, evidence);
    };
    join(join_all(inquiries), sentinels).await;

    sleep(&*state.env, poll_pause(state)).await;
}

/// Asks every sentinel whether it replaces this master.
pub(super) async fn query_sentinels(
    state: &NodeState,
    master: &Endpoint,
    suspects: &[Endpoint],
) -> SentinelEvidence {
    let Topology::Sentinel { master_name, sentinels } = &state.config.topology else {
        return SentinelEvidence::Inconclusive;
    };

    let reports = sentinels.iter().map(|sentinel| async move {
        match within_running_time(state, query_one(state, master_name, sentinel, true)).await {
            Some(Ok(reply)) => report(&reply, master, suspects),
            Some(Err(failure)) if failure.is_connection_refused() => SentinelReport::Stopped,
            Some(Err(_)) | None => SentinelReport::Unknown,
        }
    });
    SentinelEvidence::of(&join_all(reports).await)
}

fn report(reply: &SentinelReply, master: &Endpoint, suspects: &[Endpoint]) -> SentinelReport {
    // A sentinel that does not know the master cannot replace it.
    let Some(named) = &reply.master else {
        return SentinelReport::NoFailover;
    };
    if suspects.contains(named) {
        return SentinelReport::Failover;
    }

    // A sentinel that denies the list may be promoting a replica.
    let Some(replicas) = &reply.replicas else {
        return SentinelReport::Unknown;
    };

    // Our master keeps the flag until the end of the failover that has promoted it.
    if replicas.iter().any(|replica| replica.is_promoted && replica.address != *master) {
        return SentinelReport::Failover;
    }

    if named == master { SentinelReport::NoFailover } else { SentinelReport::Unknown }
}

/// Asks a suspect whether it has succeeded its master.
async fn inquire(state: &NodeState, replica: &Endpoint) -> Inquiry {
    let connect = async { state.dialer.open_tcp(state.dialer.resolve(replica).await?).await };
    let address = match within_running_time(state, connect).await {
        Some(Ok((_, address))) => address,
        Some(Err(failure)) if failure.is_connection_refused() => return Inquiry::Stopped,
        Some(Err(_)) | None => return Inquiry::Unreachable,
    };

    let query = async {
        let credentials = login::credentials(&state.dialer, &state.config.at(replica)).await?;
        let (opened, _) =
            ConnectionGuard::connect(&state.dialer, replica, vec![address], credentials.as_ref()).await?;
        read_info(&opened.connection, Vec::new()).await
    };
    let info = match within(&*state.env, evidence_timeout(state), query).await {
        Some(Ok(info)) => info,
        Some(Err(_)) => return Inquiry::Unreachable,
        None => return Inquiry::Silent,
    };

    if is_successor(&info, &state.failover.master().replication_id) {
        return Inquiry::Promoted;
    }

    // Sentinels may still choose a replica whose link is down.
    if field(&info, "master_link_status") == Some("down") {
        warn(state, Cause::Replica(Gap::NotReplicating(replica.clone())));
    }
    Inquiry::NotPromoted
}

/// A promotion keeps the old master's id as the second one. From Redis 7.0 a restart from a snapshot does that too,
/// but such a process has received nothing from a master.
fn is_successor(info: &str, replication_id: &str) -> bool {
    field(info, "master_replid2") == Some(replication_id)
        && field(info, "total_net_repl_input_bytes") != Some("0")
}

/// Ends before the timeout of any step of a connection, so that silence is not taken for a failed login.
fn evidence_timeout(state: &NodeState) -> Duration {
    query_timeout(state).min(state.config.access.connect_timeout / 2)
}

/// Runs `work` within the timeout for evidence. It counts slices and not time: after a pause of this process the
/// reply may be there, unnoticed.
async fn within_running_time<T>(state: &NodeState, work: impl Future<Output = T> + Send) -> Option<T> {
    const SLICES: u32 = 4;

    let mut work = pin!(work);
    for _ in 0..SLICES {
        if let Some(output) = within(&*state.env, evidence_timeout(state) / SLICES, &mut work).await {
            return Some(output);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_list_does_not_exclude_a_failover() {
        let master = Endpoint { host: "h".to_owned(), port: 1 };
        let listed = SentinelReply { master: Some(master.clone()), replicas: Some(Vec::new()) };
        assert_eq!(report(&listed, &master, &[]), SentinelReport::NoFailover);

        let denied = SentinelReply { replicas: None, ..listed };
        assert_eq!(report(&denied, &master, &[]), SentinelReport::Unknown);
    }

    #[test]
    fn only_a_promoted_replica_is_a_successor() {
        for (info, expected) in [
            ("role:master\r\nmaster_replid2:old", true),
            ("role:master\r\nmaster_replid:older\r\nmaster_replid2:000", false),
            ("role:slave\r\nmaster_replid:old\r\nmaster_replid2:older", false),
            ("role:master\r\nmaster_replid2:old\r\ntotal_net_repl_input_bytes:0", false),
        ] {
            assert_eq!(is_successor(info, "old"), expected, "{info}");
        }
    }
}
