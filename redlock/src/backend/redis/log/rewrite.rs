//! Signs the log again as soon as the server starts to rewrite it.
//!
//! The new log begins with a snapshot of the memory, which lacks the signature. The signature cannot stay in memory,
//! because replicas and backups would get it. But the new log keeps every write that follows the fork.
//!
//! Redis sends no notification of a fork, so a client polls. The server starts an automatic rewrite, switches to the new
//! log, and acts on SIGTERM in its periodic task, every 100 ms by default. Polling at twice that rate signs the new log
//! before the server stops. One client polls for all, so the load does not grow with their number.
//!
//! Safety does not depend on this module: a missed rewrite costs a quarantine.

use std::convert::Infallible;
use std::time::Duration;

use super::{is_signed, sign};
use crate::backend::common::failure::Failure;
use crate::backend::redis::identity::field;
use crate::backend::redis::link::{Core, Session};
use crate::backend::redis::{keys, reply};
use crate::env::random_number;
use crate::id::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Every client checks this often whether the server needs a watcher.
const CLAIM_INTERVAL: Duration = Duration::from_secs(1);
const CLAIM_TTL_MILLIS: i64 = 3_000;

/// Watches for rewrites whenever no other client does.
pub(super) async fn watch(core: &Core) -> Infallible {
    let env = &*core.env;
    let client = random_number(env);
    // The last fork before this watcher's latest signature.
    let mut signed_after = None;
    loop {
        let session =
            core.state.wait_for(|state| state.session().is_some_and(|session| is_signed(session))).await;
        let next_claim = next_multiple(env.now(), CLAIM_INTERVAL);
        match session {
            Ok(session) if claim(&session, client).await == Ok(true) => {
                while env.now() < next_claim {
                    let fork = latest_fork(&session).await;
                    if fork.is_some() && fork != signed_after {
                        sign(&session.connection, &session.server).await;
                        signed_after = fork;
                    }
                    env.sleep_until(next_multiple(env.now(), POLL_INTERVAL)).await;
                }
            }
            _ => env.sleep_until(next_claim).await,
        }
    }
}

/// All connections of a process use the same moments, so that its threads wake up once.
fn next_multiple(now: Instant, interval: Duration) -> Instant {
    let step = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
    Instant::from_nanos((now.as_nanos() + 1).next_multiple_of(step))
}

/// Makes this client the watcher, unless another one is. Two that claim at once both watch until their next claim.
async fn claim(session: &Session, client: u64) -> Result<bool, Failure> {
    let process = &session.server.run_id;
    let own = format!("{process} {client:016x}");
    let stored = session.connection.command("GET", vec![keys::WATCHER.into()]).await?;
    // The watcher of an earlier process may be gone.
    if reply::text(&stored).is_some_and(|watcher| watcher.starts_with(process) && watcher != own) {
        return Ok(false);
    }
    let arguments = vec![keys::WATCHER.into(), own.into(), "PX".into(), CLAIM_TTL_MILLIS.into()];
    session.connection.command("SET", arguments).await.map(|_| true)
}

/// A number that changes with each fork. Snapshots count too, because Redis 6 has no counter for rewrites alone.
/// Redis 6.0 counts no forks, but two rarely take the same number of microseconds.
async fn latest_fork(session: &Session) -> Option<u64> {
    let stats = session.connection.command("INFO", vec!["stats".into()]).await.ok()?;
    let stats = reply::text(&stats)?;
    field(stats, "total_forks").or(field(stats, "latest_fork_usec"))?.parse().ok()
}
