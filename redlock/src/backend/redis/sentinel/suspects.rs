//! Collects evidence about replicas that have left their master, by querying those replicas and the
//! sentinels.

use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, join, pending};
use futures::stream::{FuturesUnordered, StreamExt};

use super::listing::read_info;
use super::roster::MAX_OTHERS;
use super::warnings::{Risk, warn_until_resolved};
use super::{Query, SentinelReply, SentinelState, poll_pause, query_timeout};
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::server_info::{field, has_replicated};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::{boxed, join_all};
use crate::node::Cause;
use crate::protocol::safety::failover::Gap;
use crate::protocol::safety::failover::suspect::{Inquiry, SentinelReport};

/// How often the failover rule is told how long we have been waiting for the sentinels.
const TICK: Duration = Duration::from_millis(10);
/// The most waiting time that one tick can add. A longer tick means that this process was paused,
/// so a reply may have arrived without being read yet.
const MAX_TICK: Duration = Duration::from_millis(30);

/// Queries each new suspect immediately, and then periodically, because a failover can be abandoned
/// and a silent replica can reply later.
pub(super) async fn investigate(state: &SentinelState, master: &Endpoint) -> ! {
    loop {
        // A new suspect starts a new round, because earlier replies of the sentinels say nothing
        // about it.
        tokio::select! {
            biased;
            () = state.failover.inquiry_due.notified() => {}
            () = boxed(run_round(state, master)) => {}
        }
    }
}

/// Queries the suspects and the sentinels once, and then waits until the next round is due.
async fn run_round(state: &SentinelState, master: &Endpoint) {
    let suspects = state.failover.master().replicas.suspects();
    if suspects.is_empty() {
        state.failover.master().other_sentinels.clear();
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

        query_sentinels(state, master, &suspects).await;
    };
    join(join_all(inquiries), sentinels).await;

    sleep(&*state.node.env, poll_pause(state)).await;
}

/// Asks every sentinel whether it is failing this master over. Records replies as they arrive, so a
/// hung sentinel does not delay the others.
pub(super) fn query_sentinels<'a>(
    state: &'a SentinelState,
    master: &'a Endpoint,
    suspects: &'a [Endpoint],
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let sentinels = with_other_sentinels(state);
        let round_at = state.node.env.now();
        let mut queries = FuturesUnordered::new();
        for (index, sentinel) in sentinels.iter().enumerate() {
            let query = Query { state, sentinel, with_details: true, round_at }.run();
            let query = within_running_time(state, query);
            queries.push(async move { (index, query.await) });
        }

        let mut reports_by_suspect = vec![vec![SentinelReport::Pending; sentinels.len()]; suspects.len()];
        let mut waited = Duration::ZERO;
        while !queries.is_empty() {
            let tick_start = state.node.env.now();
            let ended = within(&*state.node.env, TICK, queries.next()).await.flatten();
            waited += state.node.env.now().saturating_since(tick_start).min(MAX_TICK);

            for (suspect, reports) in suspects.iter().zip(&mut reports_by_suspect) {
                if let Some((index, result)) = &ended {
                    reports[*index] = report_of_query(result.as_ref(), master, suspect);
                }
                state.failover.master().replicas.record_sentinels(suspect, reports, waited);
            }
        }
    })
}

/// Appends the unlisted sentinels to the listed ones, because any of them may lead a failover.
fn with_other_sentinels(state: &SentinelState) -> Vec<Endpoint> {
    let listed = state.sentinels();
    let others = state.failover.succession().other_sentinels(listed);

    let known = &mut state.failover.master().other_sentinels;
    for other in others {
        if known.len() < MAX_OTHERS && !known.contains(&other) {
            known.push(other);
        }
    }
    [listed, known].concat()
}

/// Converts the result of a query to a sentinel into a report. `result` is `None` after a timeout.
fn report_of_query(
    result: Option<&Result<SentinelReply, Fault>>,
    master: &Endpoint,
    suspect: &Endpoint,
) -> SentinelReport {
    match result {
        Some(Ok(reply)) => report(reply, master, suspect),
        Some(Err(failure)) if failure.cause == Cause::Refused => SentinelReport::Stopped,
        Some(Err(_)) | None => SentinelReport::Unknown,
    }
}

fn report(reply: &SentinelReply, master: &Endpoint, suspect: &Endpoint) -> SentinelReport {
    // A sentinel that does not know the master cannot replace it.
    let Some(named) = &reply.master else {
        return SentinelReport::NoFailover;
    };
    if named == suspect {
        return SentinelReport::Failover;
    }

    // If the sentinel refuses to list the replicas, we cannot tell whether it is promoting one.
    let Some(replicas) = &reply.replicas else {
        return SentinelReport::Unknown;
    };

    // Ignore the `promoted` flag on our own master, which keeps it until the failover that promoted
    // it has ended.
    if replicas.iter().any(|replica| replica.is_promoted && replica.address != *master) {
        return SentinelReport::Failover;
    }

    if named == master { SentinelReport::NoFailover } else { SentinelReport::Unknown }
}

/// Asks a suspect whether it has been promoted to replace its master.
async fn inquire(state: &SentinelState, replica: &Endpoint) -> Inquiry {
    let connect = async { state.node.dialer.open_tcp(state.node.dialer.resolve_fresh(replica).await?).await };
    let address = match within_running_time(state, connect).await {
        Some(Ok((_, address))) => address,
        Some(Err(failure)) if failure.cause == Cause::Refused => return Inquiry::Stopped,
        Some(Err(_)) | None => return Inquiry::Unreachable,
    };

    let query = async {
        let opened =
            ConnectionGuard::open_at(&state.node.dialer, &state.node.config.at(replica), vec![address])
                .await?;
        read_info(&opened.connection, vec!["all".into()]).await
    };
    let info = match within(&*state.node.env, evidence_timeout(state), query).await {
        Some(Ok(info)) => info,
        Some(Err(_)) => return Inquiry::Unreachable,
        None => return Inquiry::Silent,
    };

    if is_successor(&info, &state.failover.master().replication_id) {
        return Inquiry::Promoted;
    }

    // Do not mistake the former master for a restarted replica. After a failover, the sentinels
    // list it as a replica before it has become one.
    let is_predecessor = field(&info, "master_replid") == Some(&state.failover.master().predecessor_id);
    if field(&info, "role") == Some("master") && !is_predecessor {
        return Inquiry::Restarted;
    }

    // Sentinels may still choose a replica whose link is down.
    if field(&info, "master_link_status") == Some("down") {
        warn_until_resolved(state, Risk::Replica(Gap::NotReplicating(replica.clone())));
    }
    Inquiry::NotPromoted
}

/// Returns the replication id of the master that this server replaced, which a promotion stores in
/// `master_replid2`. From Redis 7.0 on, a restart from a snapshot sets that field too, so it is
/// ignored if the process has never received data from a master.
pub(super) fn predecessor_id(info: &str) -> Option<&str> {
    if has_replicated(info) == Some(false) {
        return None;
    }
    field(info, "master_replid2")
}

pub(super) fn is_successor(info: &str, replication_id: &str) -> bool {
    predecessor_id(info) == Some(replication_id)
}

/// The timeout for collecting evidence. It is shorter than the timeout of any connection step, so
/// that silence is not mistaken for a failed login.
pub(super) fn evidence_timeout(state: &SentinelState) -> Duration {
    query_timeout(state).min(state.node.config.server.access.connect_timeout / 2)
}

/// Runs `work` with the evidence timeout. The timeout is split into slices, so that a pause of this
/// process uses up only one of them. Otherwise it could expire during the pause, although the reply
/// had arrived.
async fn within_running_time<T>(state: &SentinelState, work: impl Future<Output = T> + Send) -> Option<T> {
    const SLICES: u32 = 4;

    let mut work = pin!(work);
    for _ in 0..SLICES {
        if let Some(output) = within(&*state.node.env, evidence_timeout(state) / SLICES, &mut work).await {
            return Some(output);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::sentinel::listing::MonitoredReplica;
    use crate::backend::redis::tests::server::*;
    use crate::node::NodeErrorKind;
    use crate::protocol::safety::failover::{Decision, Listing, PendingGrant};

    #[test]
    fn denied_list_does_not_exclude_a_failover() {
        let master = Endpoint { host: "h".to_owned(), port: 1 };
        let suspect = Endpoint { host: "h".to_owned(), port: 2 };
        let listed = SentinelReply {
            master: Some(master.clone()),
            replicas: Some(Vec::new()),
            ..SentinelReply::default()
        };
        assert_eq!(report(&listed, &master, &suspect), SentinelReport::NoFailover);

        let denied = SentinelReply { replicas: None, ..listed };
        assert_eq!(report(&denied, &master, &suspect), SentinelReport::Unknown);
    }

    #[test]
    fn only_a_promoted_replica_is_a_successor() {
        for (info, expected) in [
            ("role:master\r\nmaster_replid2:old", true),
            ("role:master\r\nmaster_replid:older\r\nmaster_replid2:000", false),
            ("role:slave\r\nmaster_replid:old\r\nmaster_replid2:older", false),
            ("role:master\r\nmaster_replid2:old\r\ntotal_net_repl_input_bytes:0", false),
            ("master_replid2:old\r\ntotal_net_repl_input_bytes:0\r\ncmdstat_config|resetstat:calls=1,", true),
        ] {
            assert_eq!(is_successor(info, "old"), expected, "{info}");
        }
    }

    #[test]
    fn sentinel_excludes_a_failover_only_with_our_master_and_no_promotion() {
        // Our master has the port 1, and the suspect the port 2.
        for (named, promoted, expected) in [
            (1, 1, SentinelReport::NoFailover),
            (1, 2, SentinelReport::Failover),
            (1, 3, SentinelReport::Failover),
            (2, 1, SentinelReport::Failover),
            (3, 1, SentinelReport::Unknown),
        ] {
            let replicas = [1, 2, 3].map(|port| MonitoredReplica {
                address: local(port),
                is_promoted: port == promoted,
                is_eligible: true,
                silence: Duration::ZERO,
                down_after: None,
                replica_for: None,
            });

            let reply = SentinelReply {
                master: Some(local(named)),
                replicas: Some(replicas.into()),
                ..SentinelReply::default()
            };
            assert_eq!(report(&reply, &local(1), &local(2)), expected, "{named} {promoted}");
        }
    }

    #[test]
    fn timeout_shows_no_stopped_sentinel() {
        let timeout = Err(Fault::not_applied(NodeErrorKind::Timeout, "no reply"));
        assert_eq!(report_of_query(Some(&timeout), &local(1), &local(2)), SentinelReport::Unknown);
    }

    #[tokio::test]
    async fn only_a_replica_or_our_predecessor_clears_itself() {
        for (fact, expected) in [
            (("role", "slave"), Inquiry::NotPromoted),
            (("master_replid", "earlier"), Inquiry::NotPromoted),
            (("master_replid", "other"), Inquiry::Restarted),
            (("master_replid2", "ours"), Inquiry::Promoted),
        ] {
            let replica = FakeRedis::start().await;
            replica.set(&[("total_net_repl_input_bytes", "1"), fact]);
            let state = idle_state(replica.config());
            state.failover.master().replication_id = "ours".to_owned();
            state.failover.master().predecessor_id = "earlier".to_owned();

            assert_eq!(inquire(&state, &replica.address).await, expected, "{fact:?}");
        }
    }

    #[tokio::test]
    async fn pause_of_this_process_is_no_wait_for_a_sentinel() {
        let (master, _socket) = refusing().await;
        let sentinel = FakeRedis::sentinel_of(&master).await;
        sentinel.state().is_stalled = true;
        let env = ManualEnv::new();
        let state = sentinel_state(&start_node(behind([&sentinel]), env.clone()));

        let suspects = [local(2)];
        state.failover.master().replicas.announce(local(2), Duration::ZERO);
        state.failover.master().replicas.update(Listing { requested_at: START, replicas: Vec::new() }, START);
        state.failover.master().replicas.record_inquiry(&local(2), Inquiry::Stopped);

        let mut query = Box::pin(query_sentinels(&state, &master, &suspects));
        assert!(futures::poll!(&mut query).is_pending());
        env.advance(MAX_TTL);
        sleep(&*env, 2 * TICK).await;
        assert!(futures::poll!(&mut query).is_pending());

        let grant = PendingGrant { ttl: MAX_TTL, node_timeout: SECOND, position: None };
        assert_eq!(
            state.failover.master().replicas.decide(&grant, &state.node.protections, START),
            Decision::Wait
        );
    }

    #[test]
    fn sentinel_has_stopped_only_if_all_its_addresses_refuse() {
        for (cause, expected) in [
            (Cause::Refused, SentinelReport::Stopped),
            (Cause::MemberRefused, SentinelReport::Unknown),
            (Cause::CannotServe, SentinelReport::Unknown),
        ] {
            let failure =
                Fault::not_applied(NodeErrorKind::Unreachable, "connection refused").with_cause(cause);
            assert_eq!(report_of_query(Some(&Err(failure)), &local(1), &local(2)), expected);
        }
    }
}
