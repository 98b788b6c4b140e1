//! Asks the servers how long a replica has followed its master, if the client has not watched that
//! itself and too few sentinels confirm the master.
//!
//! Redis 8.2 and later report the age of the link. On other servers, a replica's uptime reveals a
//! restart, and the sentinels report when they last saw it as a master.

use std::time::Duration;

use futures::future::join;

use super::claims::query_info;
use super::{Replies, SentinelState, WaitFor, brief_timeout, query_all, query_timeout, succession};
use crate::backend::connection::task::sleep;
use crate::backend::redis::codec::server_info::field;
use crate::compact::join_all;
use crate::protocol::safety::failover::succession::Tenure;

/// The pause between two rounds of queries.
const PAUSE: Duration = Duration::from_secs(1);
/// A server subtracts whole seconds, so an age can be too great by this much.
const ROUNDING: Duration = Duration::from_secs(1);

pub(super) async fn ask_on_demand(state: &SentinelState) -> ! {
    loop {
        state.failover.tenure_due.notified().await;
        let Some(session) = state.node.session() else { continue };
        let replicas = succession::unwatched_replicas(state, &session);
        if replicas.is_empty() {
            continue;
        }

        let asked_at = state.node.env.now();
        let infos = join_all(replicas.iter().map(|replica| query_info(state, replica)));
        let (infos, replies) = join(infos, hear_sentinels(state)).await;

        let at = state.node.env.now();
        let history = state.failover.master().replication_id.clone();
        for (replica, info) in replicas.iter().zip(infos) {
            let Ok(info) = info else { continue };
            let Some(age) = age(&info, &history, seen_as_replica_for(&replies)) else { continue };
            state.failover.succession().evidence.record_tenure(replica, Tenure { at, age }, asked_at);
        }
        sleep(&*state.node.env, PAUSE).await;
    }
}

/// Collects the replies of the sentinels that are in reach. A grant is waiting, and most sentinels
/// are probably down, so the first round is brief.
async fn hear_sentinels(state: &SentinelState) -> Replies {
    // The addresses of unlisted sentinels may drop this client's packets. Wait for them only if one
    // has ever replied.
    let reaches_unlisted = state.failover.succession().evidence.has_heard_unlisted_sentinel();
    let wait = if reaches_unlisted { WaitFor::All } else { WaitFor::Listed };

    let replies = query_all(state, true, wait(Some(brief_timeout(state)))).await;
    if !replies.ballots.is_empty() {
        return replies;
    }
    query_all(state, true, WaitFor::All(Some(query_timeout(state)))).await
}

/// The time since a sentinel last saw any of the replicas as a master. They are not told apart,
/// because the sentinels may know them by other addresses than the master does.
fn seen_as_replica_for(replies: &Replies) -> Option<Duration> {
    let replicas = replies.ballots.iter().flat_map(|ballot| &ballot.replicas);
    replicas.filter_map(|replica| replica.replica_for).min()
}

/// How long the server with this `INFO` has followed the master with the replication id `history`.
fn age(info: &str, history: &str, seen_as_replica_for: Option<Duration>) -> Option<Duration> {
    if field(info, "master_link_status") != Some("up") || field(info, "master_replid") != Some(history) {
        return None;
    }

    let seconds = |name| Some(Duration::from_secs(field(info, name)?.parse().ok()?).saturating_sub(ROUNDING));
    if let Some(link_age) = seconds("master_link_up_since_seconds") {
        return Some(link_age);
    }
    Some(seconds("uptime_in_seconds")?.min(seen_as_replica_for?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_ends_at_a_restart_a_demotion_or_a_new_link() {
        let replica = "master_link_status:up\r\nmaster_replid:ours\r\nuptime_in_seconds:61\r\n";
        let with_link = format!("{replica}master_link_up_since_seconds:6\r\n");

        for (info, seen_for, expected) in [
            (replica, Some(90), Some(60)),
            (replica, Some(7), Some(7)),
            (replica, None, None),
            (&with_link, None, Some(5)),
            (&replica.replace("ours", "other"), Some(90), None),
            (&replica.replace(":up", ":down"), Some(90), None),
        ] {
            let age = age(info, "ours", seen_for.map(Duration::from_secs));
            assert_eq!(age, expected.map(Duration::from_secs), "{info}");
        }
    }
}
