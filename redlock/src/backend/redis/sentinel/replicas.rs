//! Lets a grant count only while no replica of its master has been promoted.
//!
//! In a planned failover the old master accepts writes for about 10 s more, and the sentinels name it for about 1 s
//! more. So their replies cannot make a grant safe. But a promoted replica leaves its master at once:
//!
//! 1. After a grant, the master lists its replicas (`INFO`). Concurrent grants share one check. The check of a renewal
//!    follows it in the same pipeline, so it costs no round trip.
//! 2. A replica that has left is asked for its history. If it was promoted, grants fail until the sentinels name it.
//! 3. A renewal also waits until the replicas have it (`WAIT`). Otherwise a renewal at the moment of the promotion would
//!    move the validity beyond the end of the key on the new master.
//!
//! A replica that lags, has stopped or is unreachable is no reason for an outage. It only delays some renewals.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::join;
use tokio::sync::Notify;

use super::known::{Inquiry, Known, Listing};
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::common::task::within;
use crate::backend::redis::connection::{Connection, Outcome};
use crate::backend::redis::failure::{is_for, not_redis};
use crate::backend::redis::link::{Core, Session};
use crate::backend::redis::opened::Opened;
use crate::backend::redis::topology::Topology;
use crate::backend::redis::{RedisNode, login, reply};
use crate::compact::join_all;
use crate::env::lock;
use crate::id::Instant;
use crate::node::{Effect, NodeErrorKind, Reply, ReplyTo};
use crate::telemetry::events;

/// The timeout of `WAIT` in milliseconds. It delays all later requests, and the server may add 100 ms.
const WAIT_MILLIS: u32 = 25;
/// A replica is slow if it misses this many.
const WAIT_ATTEMPTS: u32 = 4;
/// Renewals do not wait for a slow replica again within this time.
const SKIP_SLOW_FOR: Duration = Duration::from_secs(10);

/// The replicas of the current master, and the grants that wait for a check.
#[derive(Default)]
pub(in super::super) struct Replicas {
    known: Mutex<Known>,
    checks: Mutex<Checks>,
    check_due: Notify,
    /// Notifies of a replica that has left, and may be the next master.
    pub(super) suspected: Notify,
}

/// Checks run one at a time, and are numbered from 1.
#[derive(Default)]
struct Checks {
    started: u64,
    finished: u64,
    /// The needs of the next check, if one is due.
    next: Option<Needs>,
    grants: Vec<Unconfirmed>,
}

#[derive(Clone, Copy, Default)]
struct Needs {
    has_renewal: bool,
    /// The timeout of the request. That of a repeated renewal exceeds the node timeout.
    timeout: Duration,
}

struct Unconfirmed {
    session: Arc<Session>,
    /// The number of a check that is sent behind its request.
    check: u64,
    grant: Reply,
    callback: ReplyTo<Reply>,
}

impl RedisNode {
    /// Sends a vote with `send`. Behind sentinels, a grant is checked before it reaches `callback`.
    #[inline]
    pub(in super::super) fn send_confirmed(
        &self,
        session: &Arc<Session>,
        is_renewal: bool,
        give_up_at: Option<Instant>,
        callback: ReplyTo<Reply>,
        send: impl FnOnce(ReplyTo<Reply>),
    ) {
        if !matches!(self.core.config.topology, Topology::Sentinel { .. }) {
            return send(callback);
        }
        let (core, session) = (Arc::clone(&self.core), Arc::clone(session));
        let timeout = give_up_at.unwrap_or_default().saturating_since(core.env.now());
        let (needs, early) = (Needs { has_renewal: is_renewal, timeout }, Arc::new(OnceLock::new()));
        let known_check = Arc::clone(&early);
        send(Box::new(move |reply| match reply {
            Ok(grant @ Reply::Granted(_)) => {
                let mut checks = lock(&core.replicas.checks);
                let check = known_check.get().copied().filter(|&check| check > checks.finished);
                let check = check.unwrap_or_else(|| checks.request(needs));
                checks.grants.push(Unconfirmed { session, check, grant, callback });
                drop(checks);
                core.replicas.check_due.notify_one();
            }
            other => callback(other),
        }));
        if is_renewal {
            early.get_or_init(|| lock(&self.core.replicas.checks).request(needs));
            self.core.replicas.check_due.notify_one();
        }
    }
}

impl Checks {
    /// Returns the number of a check that has not started yet.
    fn request(&mut self, needs: Needs) -> u64 {
        let next = self.next.get_or_insert_default();
        next.has_renewal |= needs.has_renewal;
        next.timeout = next.timeout.max(needs.timeout);
        self.started + 1
    }

    fn start(&mut self) -> Option<Needs> {
        self.next.take().inspect(|_| self.started += 1)
    }

    /// Returns the grants that the running check covers.
    fn finish(&mut self) -> Vec<Unconfirmed> {
        self.finished = self.started;
        self.grants.extract_if(.., |grant| grant.check <= self.finished).collect()
    }
}

impl Replicas {
    pub(super) fn known(&self) -> MutexGuard<'_, Known> {
        lock(&self.known)
    }

    pub(super) fn request_check(&self) {
        lock(&self.checks).request(Needs::default());
        self.check_due.notify_one();
    }
}

/// Checks the grants, and runs their callbacks.
pub(in super::super) async fn confirm_grants(core: &Core) -> Infallible {
    let address: Arc<str> = core.config.address().into();
    loop {
        core.replicas.check_due.notified().await;
        let Some(needs) = lock(&core.replicas.checks).start() else { continue };
        let session = core.state.now().session().cloned();
        let checked = match &session {
            Some(session) => Box::pin(check(core, session, needs)).await,
            None => Err(ended()),
        };
        let grants = lock(&core.replicas.checks).finish();
        for one in grants {
            let is_current =
                session.as_ref().is_some_and(|now| Arc::ptr_eq(&now.connection, &one.session.connection));
            let result = if is_current { checked.clone() } else { Err(ended()) };
            let error = |why: Failure| why.with_effect(Effect::Unknown).to_error(&address);
            (one.callback)(result.map(|()| one.grant).map_err(error));
        }
    }
}

fn ended() -> Failure {
    Failure::new(NodeErrorKind::Disconnected, "the connection ended before the grant was confirmed")
}

async fn check(core: &Core, session: &Session, needs: Needs) -> Result<(), Failure> {
    let limit = core.config.access.reply_timeout(Duration::from_millis(250)).max(needs.timeout);
    let expected = || if needs.has_renewal { core.replicas.known().expected(core.env.now()) } else { 0 };
    // A command would overtake the renewals that wait for their batch.
    session.connection.send_collected();
    for attempt in 1..=WAIT_ATTEMPTS {
        let (waited, listed) =
            join(wait(core, session, expected(), limit), check_listing(core, session, limit)).await;
        let (confirmed, skip_for) = listed.and(waited)?;
        if confirmed >= expected() {
            break;
        }
        if let Some(time) = skip_for.or((attempt == WAIT_ATTEMPTS).then_some(SKIP_SLOW_FOR)) {
            core.replicas.known().prompt = Some((confirmed, core.env.now().saturating_add(time)));
            break;
        }
    }
    Ok(())
}

/// Returns the number of replicas that have confirmed all earlier writes. If the server refuses the command, also
/// returns the time for which it is not sent again.
async fn wait(
    core: &Core,
    session: &Session,
    expected: usize,
    limit: Duration,
) -> Result<(usize, Option<Duration>), Failure> {
    if expected == 0 {
        return Ok((0, None));
    }
    let arguments = vec![Value::from(expected.to_string()), Value::from(WAIT_MILLIS.to_string())];
    match in_time(core, "WAIT", limit, session.connection.call_unbounded("WAIT", arguments)).await? {
        Outcome::Replied(Resp3Frame::Number { data, .. }) => Ok((usize::try_from(data).unwrap_or(0), None)),
        // Each further attempt would leave an entry in the `ACL LOG`.
        Outcome::Replied(frame) if reply::error(&frame).is_some_and(|text| is_for(&text, "NOPERM")) => {
            let finding = "the user may not run WAIT, so a planned failover can lose a renewal";
            events::preflight_warning(
                &core.config.address(),
                finding,
                "add the permission +wait, and restart the client",
            );
            Ok((0, Some(Duration::MAX)))
        }
        Outcome::Replied(_) => Ok((0, Some(SKIP_SLOW_FOR))),
        _ => Err(ended()),
    }
}

/// Fails if a replica may have been promoted.
async fn check_listing(core: &Core, session: &Session, limit: Duration) -> Result<(), Failure> {
    let listing = Listing::read(
        &in_time(core, "INFO", limit, info(&session.connection, vec!["replication".into()])).await??,
    )?;
    // The next connection may have another master, whose replicas are known by now.
    let ensure_open = || session.connection.end().map_or(Ok(()), |_| Err(ended()));
    ensure_open()?;
    let left = core.replicas.known().update(listing, core.env.now());
    if !left.is_empty() {
        ask(core, left).await;
        if core.replicas.known().suspected_for(core.env.now()).is_some() {
            core.replicas.suspected.notify_one();
        }
        ensure_open()?;
    }
    let objection = core.replicas.known().objection(core.env.now());
    objection.map_or(Ok(()), |why| Err(Failure::new(NodeErrorKind::NotReady, why)))
}

/// Asks all suspects again. A failover can be abandoned, and a silent replica can reply later.
pub(super) async fn ask_suspects(core: &Core) {
    let suspects = core.replicas.known().suspects();
    ask(core, suspects).await;
}

async fn ask(core: &Core, replicas: Vec<Endpoint>) {
    let ask_one = |replica: Endpoint| async move {
        let inquiry = inquire(core, &replica).await;
        core.replicas.known().judge(&replica, &inquiry);
    };
    join_all(replicas.into_iter().map(ask_one)).await;
}

async fn inquire(core: &Core, replica: &Endpoint) -> Inquiry {
    const SLICES: u32 = 4;
    let limit = patience(core).min(core.config.access.connect_timeout / 2);
    let mut reach = pin!(async { core.dialer.open_tcp(core.dialer.resolve(replica).await?).await });
    // Slices are counted and not time: after a pause of this process the connection may be there, unnoticed.
    for _ in 0..SLICES {
        let address = match within(&*core.env, limit / SLICES, &mut reach).await {
            None => continue,
            Some(Ok((_, address))) => address,
            Some(Err(failure)) if failure.is_connection_refused() => return Inquiry::Stopped,
            Some(Err(_)) => break,
        };
        let query = async {
            let credentials = login::credentials(&core.dialer, &core.config.at(replica)).await?;
            let (opened, _) =
                Opened::connect(&core.dialer, replica, vec![address], credentials.as_ref()).await?;
            info(&opened.connection, Vec::new()).await
        };
        let reply = within(&*core.env, limit, query).await;
        return reply.map_or(Inquiry::Silent, |reply| reply.map_or(Inquiry::Unreachable, Inquiry::Replied));
    }
    Inquiry::Unreachable
}

/// The timeout of a query: one node timeout each for the connect, TLS, the login and the command.
pub(super) fn patience(core: &Core) -> Duration {
    core.config.access.reply_timeout(Duration::from_millis(125)).saturating_mul(4)
}

async fn in_time<T>(
    core: &Core,
    name: &str,
    limit: Duration,
    reply: impl Future<Output = T> + Send,
) -> Result<T, Failure> {
    let late = || Failure::new(NodeErrorKind::Timeout, format!("no reply to {name} within {limit:.1?}"));
    within(&*core.env, limit, reply).await.ok_or_else(late)
}

async fn info(connection: &Connection, sections: Vec<Value>) -> Result<String, Failure> {
    let frame = connection.call_unbounded("INFO", sections).await.of_command("INFO", false)?;
    reply::text(&frame).map(str::to_owned).ok_or_else(|| not_redis("its reply to INFO is not text"))
}
