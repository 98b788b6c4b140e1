//! Finds the locks of a server, for [`Node::list`](crate::node::Node::list).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::{TryFutureExt as _, try_join};

use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::server_info::is_at_least;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::session::preflight::{self, May, OptionalCommand};
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Connection;
use crate::id::LockName;
use crate::node::{Cause, NamePage, NodeError, NodeErrorKind, NodeFuture, PeriodScope};

/// The number of keys per `SCAN` step. A step then blocks the server for about as long as a full
/// batch of acquires does.
const SCAN_COUNT: i64 = 1_000;

/// The kind of names in a list.
#[derive(Clone, Copy)]
pub(crate) enum Listed {
    /// The locks of this client's prefix.
    Locks,
    /// The period records.
    Periods(PeriodScope),
}

pub(crate) fn first_page(node: Arc<RedisNode>, listed: Listed) -> NodeFuture<NamePage> {
    Box::pin(async move {
        let session = node.session()?;

        if let Some(refusal) = expected_refusal(&node, &session, listed).await {
            return Err(with_scan_hint(refusal, listed).to_error(&node.state.address));
        }
        page(node, session, listed, Value::from("0")).await
    })
}

/// The reason why the server would certainly refuse `SCAN`. Asking first keeps a refusal out of the
/// `ACL LOG`.
///
/// The check before a periodic job sees only the refusals of the first round trip, so this test must
/// find every kind.
async fn expected_refusal(node: &RedisNode, session: &Session, listed: Listed) -> Option<Fault> {
    if !can_test_permissions(session) {
        return None;
    }

    // Periods are listed without an operator's request, and maybe long after the last test. The
    // permission may have been revoked since.
    let trusts_last_test =
        matches!(listed, Listed::Locks) || OptionalCommand::Scan.is_expected(&node.state.config);
    if trusts_last_test && session.may_scan.load(Ordering::Relaxed) {
        return None;
    }

    // Never wait for another caller's test, because its future may not be polled meanwhile.
    let refusal = match preflight::may_run(&node.state, session, OptionalCommand::Scan.words()).await {
        Some(May::Yes) | None => None,
        Some(May::No) => Some(
            Fault::not_applied(NodeErrorKind::Denied, "the user may not run SCAN")
                .with_cause(Cause::NoPermission),
        ),
        Some(May::NoSuchCommand) => Some(Fault::not_applied(
            NodeErrorKind::Unsupported,
            "the server lacks the command SCAN; remove its rename-command line",
        )),
    };
    session.may_scan.store(refusal.is_none(), Ordering::Relaxed);
    refusal
}

/// Whether only an attempt can show if the user may list keys.
pub(super) fn may_log_refusal(node: &RedisNode, session: &Session) -> bool {
    !can_test_permissions(session) && !OptionalCommand::Scan.is_expected(&node.state.config)
}

fn can_test_permissions(session: &Session) -> bool {
    is_at_least(&session.server.compatible, (7, 0))
}

/// Fetches the page at `cursor`. All pages use the same session, because a cursor is only valid in
/// one server process.
fn page(node: Arc<RedisNode>, session: Arc<Session>, listed: Listed, cursor: Value) -> NodeFuture<NamePage> {
    Box::pin(async move {
        let scanned = scan(&node.state.config, &session.connection, listed, cursor)
            .map_err(|failure| failure.to_error(&node.state.address));

        // SCAN would not reveal a flush, so the last step needs a probe after it. Any step may be
        // the last, so each is followed by one in the same pipeline.
        let ((names, cursor), ()) = try_join(scanned, confirm_marker(&node, &session)).await?;

        let prefix = Some(node.state.config.server.prefix.as_str().into());
        let next = cursor.map(|cursor| page(node, session, listed, cursor));
        Ok(NamePage { names, next, prefix })
    })
}

/// Fails if the marker has changed, in which case a probe returns no counter bound.
async fn confirm_marker(node: &RedisNode, session: &Arc<Session>) -> Result<(), NodeError> {
    if session.marker.stored().is_none() {
        return Ok(());
    }

    let identity = node.probe_session(session).await?;
    if identity.ceiling.is_none() {
        return Err(node.unmarked());
    }
    Ok(())
}

/// Runs one `SCAN` step, and returns the names found and the next cursor. With an empty prefix, any
/// key could be a lock, so this scans for fencing counters instead and only finds the locks that
/// have one.
async fn scan(
    config: &RedisConfig,
    connection: &Connection,
    listed: Listed,
    cursor: Value,
) -> Result<(Vec<LockName>, Option<Value>), Fault> {
    let pattern = match listed {
        Listed::Periods(_) => format!("{}*", keys::PERIOD),
        Listed::Locks if config.server.prefix.is_empty() => acl::auxiliary_keys(),
        Listed::Locks => acl::main_keys(&config.server.prefix),
    };
    let arguments = vec![
        cursor,
        "MATCH".into(),
        (&*pattern).into(),
        "COUNT".into(),
        SCAN_COUNT.into(),
        "TYPE".into(),
        "string".into(),
    ];

    let reply =
        connection.command("SCAN", arguments).await.map_err(|failure| with_scan_hint(failure, listed))?;
    let (next, keys) = parse_scan(&reply).ok_or_else(|| not_redis("its reply to SCAN is malformed"))?;

    let names = keys.filter_map(|key| name_of(key, &config.server.prefix, listed)).collect();
    let next = if next == b"0" { None } else { Some(Value::from(next)) };
    Ok((names, next))
}

/// The name that a scanned key belongs to, or `None` if it is not for this list.
fn name_of(key: &[u8], prefix: &str, listed: Listed) -> Option<LockName> {
    match listed {
        Listed::Locks if prefix.is_empty() => keys::name_of(prefix, keys::main_of(key)?),
        Listed::Locks => keys::name_of(prefix, key),
        Listed::Periods(PeriodScope::OwnPrefix) => keys::name_of(prefix, keys::main_of_period(key)?),
        Listed::Periods(PeriodScope::AllPrefixes) => {
            let plain = keys::unescaped(keys::main_of_period(key)?);
            LockName::with_prefix(plain, RedisConfig::MAX_PREFIX)
        }
    }
}

/// The next cursor, and the keys that were found.
fn parse_scan(reply: &Resp3Frame) -> Option<(&[u8], impl Iterator<Item = &[u8]>)> {
    let Resp3Frame::Array { data, .. } = reply else { return None };
    let [Resp3Frame::BlobString { data: next, .. }, Resp3Frame::Array { data: keys, .. }] = data.as_slice()
    else {
        return None;
    };
    let keys = keys.iter().filter_map(|key| match key {
        Resp3Frame::BlobString { data, .. } => Some(&data[..]),
        _ => None,
    });
    Some((&next[..], keys))
}

/// Adds a hint to a permission error. Only listing needs `+scan`, so it is not part of the usual
/// ACL rule.
fn with_scan_hint(failure: Fault, listed: Listed) -> Fault {
    match (failure.kind, listed) {
        (NodeErrorKind::Denied, Listed::Locks) => {
            failure.about("listing locks needs the ACL permission +scan")
        }
        (NodeErrorKind::Denied, _) => failure.about("listing periods needs the ACL permission +scan"),
        _ => failure,
    }
}
