//! Lets a grant count only while no replica of its master has been promoted.
//!
//! In a planned failover the old master accepts writes for about 10 s more, and the sentinels name it for about 1 s
//! more. So their replies cannot make a grant safe. But a promoted replica leaves its master at once:
//!
//! 1. After a grant, the master lists its replicas (`INFO`). Concurrent grants share one check.
//! 2. A replica that has left is asked for its history. If it was promoted, grants fail until the sentinels name it.
//! 3. A renewal also waits until the replicas have it (`WAIT`). Otherwise a renewal at the moment of the promotion would
//!    move the validity beyond the end of the key on the new master.
//!
//! A replica that lags or does not reply fails no grant, because a replica is no reason for an outage.

use std::convert::Infallible;
use std::mem::take;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::join_all;
use tokio::sync::Notify;

use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::common::task::within;
use crate::backend::redis::connection::{Connection, Outcome};
use crate::backend::redis::failure::not_redis;
use crate::backend::redis::identity::field;
use crate::backend::redis::link::{Core, Session};
use crate::backend::redis::opened::Opened;
use crate::backend::redis::topology::Topology;
use crate::backend::redis::{RedisNode, login, reply};
use crate::env::lock;
use crate::id::Instant;
use crate::node::{Effect, NodeErrorKind, Reply, ReplyTo};

/// The timeout of `WAIT` in milliseconds. It delays all later requests, and the server may add 100 ms.
const WAIT_MILLIS: u32 = 25;
/// Renewals do not wait for a slow replica again within this time.
const SKIP_SLOW_FOR: Duration = Duration::from_secs(10);
/// A replica that the sentinels do not name within this time was detached by hand. Sentinels can pause for 30 s (TILT).
const LONGEST_FAILOVER: Duration = Duration::from_secs(60);
/// The most replicas that are tracked.
const MAX_REPLICAS: usize = 64;

/// The replicas of the current master, and the grants that wait for a check.
#[derive(Default)]
pub(in super::super) struct Replicas {
    known: Mutex<Known>,
    grants: Mutex<Vec<Unconfirmed>>,
    check_due: Notify,
    /// Notifies of a replica that has left, and may be the next master.
    pub(super) suspected: Notify,
}

struct Unconfirmed {
    session: Arc<Session>,
    is_renewal: bool,
    grant: Reply,
    callback: ReplyTo<Reply>,
}

/// Outlasts a connection, so that a reconnect to the old master forgets no promotion.
#[derive(Debug, Default)]
struct Known {
    master: Option<Endpoint>,
    /// The master's replication id.
    history: String,
    /// The replicas that the master or the sentinels have listed last.
    attached: Vec<Endpoint>,
    suspects: Vec<Suspect>,
    /// The number of replicas that confirmed a renewal when others did not, and the time until which it is enough.
    prompt: Option<(usize, Instant)>,
}

/// A replica that has left, and was promoted or has not replied.
#[derive(Debug)]
struct Suspect {
    replica: Endpoint,
    since: Instant,
    is_promoted: bool,
}

/// A master's `INFO replication`.
#[derive(Debug, PartialEq, Eq)]
struct Listing {
    history: String,
    replicas: Vec<Endpoint>,
    /// The number of replicas that have finished their first copy.
    online: usize,
}

impl RedisNode {
    /// Wraps the callback of a vote, so that a grant behind sentinels is checked first.
    pub(in super::super) fn confirming(
        &self,
        session: &Arc<Session>,
        is_renewal: bool,
        callback: ReplyTo<Reply>,
    ) -> ReplyTo<Reply> {
        if !matches!(self.core.config.topology, Topology::Sentinel { .. }) {
            return callback;
        }
        let (core, session) = (Arc::clone(&self.core), Arc::clone(session));
        Box::new(move |reply| match reply {
            Ok(grant @ Reply::Granted(_)) => {
                lock(&core.replicas.grants).push(Unconfirmed { session, is_renewal, grant, callback });
                core.replicas.request_check();
            }
            other => callback(other),
        })
    }
}

impl Replicas {
    /// Adds the replicas that the sentinels list. A new client must know of one that has left already.
    pub(super) fn expect(&self, master: &Endpoint, listed: Vec<Endpoint>) {
        let mut known = lock(&self.known);
        if known.master.as_ref() != Some(master) {
            *known = Known { master: Some(master.clone()), ..Known::default() };
        }
        for replica in listed {
            if replica != *master && !known.attached.contains(&replica) && known.attached.len() < MAX_REPLICAS
            {
                known.attached.push(replica);
            }
        }
    }

    pub(super) fn request_check(&self) {
        self.check_due.notify_one();
    }

    /// The time since the latest suspect has left, if there is one.
    pub(super) fn suspected_for(&self, now: Instant) -> Option<Duration> {
        let mut known = lock(&self.known);
        known.expire(now);
        known.suspects.iter().map(|suspect| now.saturating_since(suspect.since)).min()
    }
}

impl Known {
    /// Records a listing, and returns the new suspects.
    fn update(&mut self, listing: Listing, now: Instant) -> Vec<Endpoint> {
        self.expire(now);
        self.suspects.retain(|suspect| !listing.replicas.contains(&suspect.replica));
        let mut left = take(&mut self.attached);
        left.retain(|replica| !listing.replicas.contains(replica));
        left.retain(|replica| self.suspects.iter().all(|suspect| suspect.replica != *replica));
        let suspect =
            |replica: &Endpoint| Suspect { replica: replica.clone(), since: now, is_promoted: false };
        self.suspects.extend(left.iter().map(suspect));
        (self.history, self.attached) = (listing.history, listing.replicas);
        left
    }

    fn expire(&mut self, now: Instant) {
        self.suspects.retain(|suspect| now.saturating_since(suspect.since) < LONGEST_FAILOVER);
    }

    /// Records a suspect's reply to `INFO replication`. A promotion keeps the old master's id as the second one.
    fn judge(&mut self, replica: &Endpoint, reply: &Result<String, Failure>) {
        self.suspects.retain_mut(|suspect| match reply {
            _ if suspect.replica != *replica => true,
            Ok(info) => {
                suspect.is_promoted = field(info, "master_replid2") == Some(&self.history);
                suspect.is_promoted
            }
            Err(failure) => suspect.is_promoted || !failure.is_connection_refused(),
        });
    }

    fn promoted(&self) -> Option<&Endpoint> {
        self.suspects.iter().find(|suspect| suspect.is_promoted).map(|suspect| &suspect.replica)
    }
}

impl Listing {
    fn read(info: &str) -> Result<Self, Failure> {
        if field(info, "role") != Some("master") {
            return Err(Failure::new(NodeErrorKind::NotReady, "the server is no master any more"));
        }
        let history = field(info, "master_replid").unwrap_or_default().to_owned();
        let mut listing = Self { history, replicas: Vec::new(), online: 0 };
        for line in (0..MAX_REPLICAS).map_while(|number| field(info, &format!("slave{number}"))) {
            let value = |name| line.split(',').find_map(|pair| pair.strip_prefix(name));
            // A backup appears as a replica with port 0.
            if let Some(replica) = super::endpoint(value("ip="), value("port=")) {
                listing.replicas.push(replica);
                listing.online += usize::from(value("state=") == Some("online"));
            }
        }
        Ok(listing)
    }
}

/// Checks the grants, and runs their callbacks.
pub(in super::super) async fn confirm_grants(core: &Core) -> Infallible {
    let address: Arc<str> = core.config.address().into();
    loop {
        core.replicas.check_due.notified().await;
        let grants = take(&mut *lock(&core.replicas.grants));
        let session = core.state.now().session().cloned();
        let is_current = |grant: &Unconfirmed| {
            session.as_ref().is_some_and(|now| Arc::ptr_eq(&now.connection, &grant.session.connection))
        };
        let has_renewal = grants.iter().any(|grant| grant.is_renewal);
        let checked = match &session {
            Some(session) => Box::pin(check(core, session, has_renewal)).await,
            None => Err(ended()),
        };
        for one in grants {
            let result = if is_current(&one) { checked.clone() } else { Err(ended()) };
            let error = |why: Failure| why.with_effect(Effect::Unknown).to_error(&address);
            (one.callback)(result.map(|()| one.grant).map_err(error));
        }
    }
}

fn ended() -> Failure {
    Failure::new(NodeErrorKind::Disconnected, "the connection ended before the grant was confirmed")
}

async fn check(core: &Core, session: &Session, has_renewal: bool) -> Result<(), Failure> {
    let online = check_listing(core, session).await?;
    let prompt = lock(&core.replicas.known).prompt.filter(|&(_, until)| core.env.now() < until);
    let expected = prompt.map_or(online, |(prompt, _)| prompt.min(online));
    if !has_renewal || expected == 0 {
        return Ok(());
    }
    let arguments = vec![Value::from(expected.to_string()), Value::from(WAIT_MILLIS.to_string())];
    let (confirmed, pause) = match in_time(core, "WAIT", session.connection.call_unbounded("WAIT", arguments))
        .await?
    {
        Outcome::Replied(Resp3Frame::Number { data, .. }) => {
            (usize::try_from(data).unwrap_or(0), SKIP_SLOW_FOR)
        }
        // The user lacks the permission. Each further attempt would leave an entry in the `ACL LOG`.
        Outcome::Replied(frame) if reply::error(&frame).is_some_and(|text| text.starts_with("NOPERM")) => {
            (0, Duration::MAX)
        }
        Outcome::Replied(_) => (0, SKIP_SLOW_FOR),
        _ => return Err(ended()),
    };
    if confirmed < expected {
        check_listing(core, session).await?;
        lock(&core.replicas.known).prompt = Some((confirmed, core.env.now().saturating_add(pause)));
    }
    Ok(())
}

/// Fails if a replica was promoted. Otherwise returns the number of replicas that are online.
async fn check_listing(core: &Core, session: &Session) -> Result<usize, Failure> {
    let listing = Listing::read(&in_time(core, "INFO", replication(&session.connection)).await??)?;
    let online = listing.online;
    // The next connection may have another master, whose replicas are known by now.
    let ensure_open = || session.connection.end().map_or(Ok(()), |_| Err(ended()));
    ensure_open()?;
    let left = lock(&core.replicas.known).update(listing, core.env.now());
    if !left.is_empty() {
        ask(core, left).await;
        if core.replicas.suspected_for(core.env.now()).is_some() {
            core.replicas.suspected.notify_one();
        }
        ensure_open()?;
    }
    lock(&core.replicas.known).promoted().map_or(Ok(online), |replica| {
        let old = session.config.endpoint();
        let detail =
            format!("a failover is under way: {replica} was promoted, and the sentinels still name {old}");
        Err(Failure::new(NodeErrorKind::NotReady, detail))
    })
}

/// Asks all suspects again. A failover can be abandoned, and a silent replica can reply later.
pub(super) async fn ask_suspects(core: &Core) {
    let suspects = lock(&core.replicas.known).suspects.iter().map(|one| one.replica.clone()).collect();
    ask(core, suspects).await;
}

async fn ask(core: &Core, replicas: Vec<Endpoint>) {
    let ask_one = |replica: Endpoint| async move {
        let query = async {
            let addresses = core.dialer.resolve(&replica).await?;
            let credentials = login::credentials(&core.dialer, &core.config.at(&replica)).await?;
            let (opened, _) =
                Opened::connect(&core.dialer, &replica, addresses, credentials.as_ref()).await?;
            replication(&opened.connection).await
        };
        if let Some(reply) = within(&*core.env, patience(core), query).await {
            lock(&core.replicas.known).judge(&replica, &reply);
        }
    };
    join_all(replicas.into_iter().map(ask_one)).await;
}

/// The timeout of a query: one node timeout each for the connect, TLS, the login and the command.
pub(super) fn patience(core: &Core) -> Duration {
    core.config.access.reply_timeout(Duration::from_millis(125)).saturating_mul(4)
}

async fn in_time<T>(core: &Core, name: &str, reply: impl Future<Output = T>) -> Result<T, Failure> {
    let limit = core.config.access.reply_timeout(Duration::from_millis(250));
    let late = || Failure::new(NodeErrorKind::Timeout, format!("no reply to {name} within {limit:?}"));
    within(&*core.env, limit, reply).await.ok_or_else(late)
}

async fn replication(connection: &Connection) -> Result<String, Failure> {
    let frame =
        connection.call_unbounded("INFO", vec!["replication".into()]).await.of_command("INFO", false)?;
    reply::text(&frame).map(str::to_owned).ok_or_else(|| not_redis("its reply to INFO is not text"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_nanos(0);

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "h".to_owned(), port }
    }

    fn listing(ports: &[u16]) -> Listing {
        let replicas = ports.iter().copied().map(address).collect();
        Listing { history: "old".to_owned(), replicas, online: ports.len() }
    }

    /// Replica 2 has left, and given this reply.
    fn after(reply: Result<&str, &str>) -> Known {
        let mut known = Known::default();
        assert_eq!(known.update(listing(&[1, 2]), START), []);
        assert_eq!(known.update(listing(&[1]), START), [address(2)]);
        let reply = reply.map(str::to_owned).map_err(|why| Failure::new(NodeErrorKind::Unreachable, why));
        known.judge(&address(2), &reply);
        known
    }

    #[test]
    fn only_a_successor_counts_as_promoted() {
        assert_eq!(after(Ok("role:master\r\nmaster_replid2:old")).promoted(), Some(&address(2)));
        for harmless in [
            Ok("role:master\r\nmaster_replid:older\r\nmaster_replid2:000"),
            Ok("role:slave\r\nmaster_replid:old\r\nmaster_replid2:older"),
            Err("connection refused"),
        ] {
            assert!(after(harmless).suspects.is_empty(), "{harmless:?}");
        }
        let silent = after(Err("no route to host"));
        assert_eq!((silent.promoted(), silent.suspects.len()), (None, 1));
    }

    #[test]
    fn promotion_ends_when_the_replica_returns_or_is_never_named() {
        for (ports, later, is_promoted) in [
            (&[1][..], LONGEST_FAILOVER / 2, true),
            (&[1], LONGEST_FAILOVER, false),
            (&[1, 2], Duration::ZERO, false),
        ] {
            let mut known = after(Ok("master_replid2:old"));
            known.update(listing(ports), START.saturating_add(later));
            assert_eq!(known.promoted().is_some(), is_promoted, "{ports:?} after {later:?}");
        }
    }

    #[test]
    fn listing_skips_backups_and_counts_online_replicas() {
        let info = "role:master\r\nslave0:ip=h,port=1,state=online,lag=0\r\nslave1:ip=h,port=0,state=online\r\n\
                    slave2:ip=h,port=2,state=wait_bgsave\r\nmaster_replid:old\r\n";
        assert_eq!(Listing::read(info), Ok(Listing { online: 1, ..listing(&[1, 2]) }));
        assert!(Listing::read("role:slave\r\n").is_err());
    }
}
