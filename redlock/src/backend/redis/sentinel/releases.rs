//! Repeats a release on the next master, if a failover may have kept it from being replicated.
//!
//! The caller gets the old master's reply immediately, and a [check](super::confirm) is pipelined
//! after the release. If the check reveals a promotion, the release is sent directly to the
//! promoted replica. That does not have to wait for the sentinels, and works whether they complete
//! or abandon the failover. A release only affects its own owner's lock, so it is safe to repeat on
//! any server.
//!
//! Period records are repeated in the same way, so they reach the new master before the release of
//! their lock does. Repeating a record is also safe, because it never replaces a newer one.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, join, select_ok};
use tokio::sync::Notify;

use super::SentinelState;
use super::confirm::confirm_writes;
use super::listing::read_info;
use super::suspects::is_successor;
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::{has_reason, not_redis, server_error};
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::{Hashes, Script};
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::session::marker::Marker;
use crate::backend::redis::session::script_loading::Bundle;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::{Connection, Outcome};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::{boxed, join_all};
use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::node::{
    Cause, NodeErrorKind, NodeRequest, PeriodWrite, ReleaseRequest, Released, ReplyTo, ShutdownHold,
};

/// A master can still list a replica that was just promoted. So a release gets a second check after
/// this time.
const SECOND_CHECK: Duration = Duration::from_secs(1);
/// The pause between two checks, so that the releases of a busy client share them.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// During a failover or an outage, the pause between attempts is a quarter of the oldest release's
/// age, within these bounds.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(100);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The longest time for which a release delays a shutdown.
const MAX_HOLD: Duration = Duration::from_secs(5);
/// A release is given up once it is older than `MAX_AGE`, or if more than `MAX_RELEASES` are
/// pending. Its lock then expires through its TTL.
const MAX_AGE: Duration = Duration::from_secs(60);
const MAX_RELEASES: usize = 16_384;
/// The maximum number of repeated releases in flight.
const WINDOW: usize = 256;

/// The releases that are waiting for their first check.
#[derive(Default)]
pub(super) struct NewReleases {
    queue: Mutex<VecDeque<SentWrite>>,
    due: Notify,
}

enum Write {
    Release { name: LockName, operation: Operation },
    Period(ScriptCall),
}

struct SentWrite {
    write: Write,
    session: Arc<Session>,
    sent_at: Instant,
    hold: Option<Arc<dyn ShutdownHold>>,
}

/// Sends a release with `send`. Tracks it if its caller has asked for that.
pub(super) fn send_tracked(
    state: &SentinelState,
    session: &Arc<Session>,
    request: ReleaseRequest,
    callback: ReplyTo<Released>,
    send: &dyn Fn(NodeRequest),
) {
    // Upgrade the shutdown hold before sending, because the reply may arrive immediately and drop
    // the caller's reference.
    let hold = request.hold.as_ref().and_then(Weak::upgrade);
    let write = Write::Release { name: request.name.clone(), operation: Operation::release(&request) };

    send(NodeRequest::Release(request, callback));
    if let Some(hold) = hold {
        track(state, session, write, hold);
    }
}

/// Tracks the write of a period record that the master has accepted, and confirms it if needed.
pub(super) async fn confirm_period(
    state: &SentinelState,
    session: &Arc<Session>,
    write: &PeriodWrite,
    call: ScriptCall,
) -> Result<(), Fault> {
    if let Some(hold) = write.hold.as_ref().and_then(Weak::upgrade) {
        track(state, session, Write::Period(call), hold);
    }

    // Only confirm a write that ends the period, or follows its job. Recording a start must not
    // fail here: the new master gets the record anyway, so the job would be skipped for a whole
    // period.
    let ends_period = write.record.due == 0;
    if ends_period || write.is_success {
        return confirm_writes(state, session).await;
    }
    Ok(())
}

fn track(state: &SentinelState, session: &Arc<Session>, write: Write, hold: Arc<dyn ShutdownHold>) {
    let sent =
        SentWrite { write, session: Arc::clone(session), sent_at: state.node.env.now(), hold: Some(hold) };

    let releases = &state.failover.releases;
    let mut queue = lock(&releases.queue);
    if queue.len() < MAX_RELEASES {
        queue.push_back(sent);
    }
    drop(queue);

    releases.due.notify_one();
}

/// Checks the releases, and repeats those that the next master may lack.
pub(super) async fn follow_releases(state: &SentinelState) -> ! {
    let new = &state.failover.releases;
    let mut open: VecDeque<SentWrite> = VecDeque::new();

    loop {
        open.extend(take(&mut *lock(&new.queue)));
        give_up_old(&mut open, state.node.env.now());
        let Some(oldest) = open.front().map(|release| release.sent_at) else {
            new.due.notified().await;
            continue;
        };

        let is_stable = boxed(settle(state, &mut open)).await;
        if !is_stable {
            let age = state.node.env.now().saturating_since(oldest);
            sleep(&*state.node.env, (age / 4).clamp(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE)).await;
            continue;
        }

        sleep(&*state.node.env, MIN_PAUSE).await;
        within(&*state.node.env, SECOND_CHECK, new.due.notified()).await;
    }
}

fn give_up_old(open: &mut VecDeque<SentWrite>, now: Instant) {
    open.drain(..count_older(open, MAX_AGE, now).max(open.len().saturating_sub(MAX_RELEASES)));

    for release in open.range_mut(..count_older(open, MAX_HOLD, now)) {
        release.hold = None;
    }
}

fn count_older(open: &VecDeque<SentWrite>, age: Duration, now: Instant) -> usize {
    open.partition_point(|release| now.saturating_since(release.sent_at) >= age)
}

/// Checks the pending releases once, repeats them where needed, and removes those that are done.
/// Returns `true` if there was no sign of a failover.
async fn settle(state: &SentinelState, open: &mut VecDeque<SentWrite>) -> bool {
    let Some(session) = state.node.session() else { return false };

    // If the client has already switched to a new master, repeat the releases that went to the old
    // one.
    let moved = open.iter().take_while(|release| !release.session.server.is_same(&session.server)).count();
    let repeated = repeat(state, &session.connection, &session.hashes, open, moved).await;
    if repeated.is_err() {
        return false;
    }

    let checked_at = state.node.env.now();
    if let Err(failure) = confirm_writes(state, &session).await {
        // A silent replica could not accept the releases anyway, so do not delay a shutdown for it.
        if failure.cause == Cause::SilentReplica {
            end_holds(open);
            return false;
        }

        // Ignore a failure, because the releases stay pending for the next attempt.
        let _ = repeat_on_successor(state, open).await;
        return false;
    }

    open.drain(..count_older(open, SECOND_CHECK, checked_at));
    end_holds(open);
    true
}

fn end_holds(open: &mut VecDeque<SentWrite>) {
    for release in open {
        release.hold = None;
    }
}

async fn repeat_on_successor(state: &SentinelState, open: &mut VecDeque<SentWrite>) -> Result<(), Fault> {
    let suspects = state.failover.master().replicas.suspects();
    if suspects.is_empty() {
        return Ok(());
    }

    let attempts = suspects.iter().map(|replica| connect_if_promoted(state, replica).boxed());
    let ((guard, hashes), _) = select_ok(attempts).await?;
    repeat(state, &guard.connection, &hashes, open, open.len()).await
}

/// Connects to a replica, and fails unless it has been promoted. Releases do not depend on the
/// marker, so no full session is needed.
async fn connect_if_promoted(
    state: &SentinelState,
    replica: &Endpoint,
) -> Result<(ConnectionGuard, Hashes), Fault> {
    let guard = ConnectionGuard::open(&state.node.dialer, &state.node.config.at(replica)).await?;
    let hashes = state.node.dialer.timed("the set-up for releases", set_up(state, &guard.connection)).await?;
    Ok((guard, hashes))
}

async fn set_up(state: &SentinelState, connection: &Arc<Connection>) -> Result<Hashes, Fault> {
    let (info, selected) = join(read_info(connection, Vec::new()), select_database(state, connection)).await;
    let info = info?;
    selected?;

    if !is_successor(&info, &state.failover.master().replication_id) {
        return Err(Fault::not_applied(NodeErrorKind::NotReady, "it was not promoted"));
    }

    let bundle = Bundle::new(&state.node, &Server::from_info(&info, &info)?, &Marker::Unguarded);
    if let Some(hashes) = bundle.run(connection, bundle.prepare_test()).await? {
        return Ok(hashes);
    }

    let hashes = bundle.run(connection, bundle.prepare_load()).await?;
    hashes.ok_or_else(|| not_redis("it has lost a script"))
}

async fn select_database(state: &SentinelState, connection: &Connection) -> Result<(), Fault> {
    match state.node.config.database() {
        0 => Ok(()),
        database => connection.command("SELECT", vec![i64::from(database).into()]).await.map(drop),
    }
}

/// Sends the oldest `count` releases on this connection, and removes those that have run.
fn repeat<'a>(
    state: &'a SentinelState,
    connection: &'a Connection,
    hashes: &'a Hashes,
    open: &'a mut VecDeque<SentWrite>,
    mut count: usize,
) -> BoxFuture<'a, Result<(), Fault>> {
    Box::pin(async move {
        while count > 0 {
            let window = count.min(WINDOW);
            let mut calls = Vec::new();
            for sent in open.range(..window) {
                calls.push(send(state, connection, hashes, &sent.write));
            }

            let are_final =
                state.node.dialer.timed("the releases", join_all(calls).map(Ok::<_, Fault>)).await?;
            if are_final.contains(&false) {
                return Err(Fault::not_applied(
                    NodeErrorKind::NotReady,
                    "the server has not run all releases",
                ));
            }

            open.drain(..window);
            count -= window;
        }
        Ok(())
    })
}

/// Repeats a write, sending it when first polled. Returns `true` if it has run or was refused
/// permanently, so that it needs no further attempt.
async fn send(state: &SentinelState, connection: &Connection, hashes: &Hashes, write: &Write) -> bool {
    match write {
        Write::Release { name, operation } => {
            let key = keys::main(&state.node.config.server.prefix, name);
            send_release(connection, operation.alone(hashes.of(operation.script()), &key, &[])).await
        }
        Write::Period(call) => {
            send_period(connection, ScriptCall { hash: hashes.of(Script::Period).clone(), ..call.clone() })
                .await
        }
    }
}

async fn send_release(connection: &Connection, call: ScriptCall) -> bool {
    match connection.call_script(call).await {
        Outcome::Replied(ScriptReply::Returned(_)) => true,
        Outcome::Replied(ScriptReply::Refused(text)) => is_permanent(&text),
        _ => false,
    }
}

async fn send_period(connection: &Connection, call: ScriptCall) -> bool {
    let Outcome::Replied(frame) = connection.call_numbered(call).await else { return false };
    let Some(text) = reply::error(&frame) else { return true };

    if has_reason(&text, "NOSCRIPT") {
        connection.on_missing_script();
    }
    is_permanent(&text)
}

/// Whether repeating a refused write is pointless. For example, a key of the wrong type must not
/// hold up the other writes.
fn is_permanent(refusal: &str) -> bool {
    server_error(refusal).is_some_and(|kind| !kind.is_transient())
}
