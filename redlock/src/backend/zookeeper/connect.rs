//! Connects the client library to an ensemble, and detects that the members' names have moved to another one.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::future::{FutureExt as _, join_all, select_all};
use zookeeper_client::{Client, Error};

use super::session::found;
use super::state::ZooKeeperState;
use crate::backend::common::credentials::Credentials;
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::{Failure, permanent_kind};
use crate::backend::common::task::within;
use crate::node::NodeErrorKind;

/// The addresses of each member. A member whose name does not resolve has none.
pub(super) type Addresses = Vec<Vec<SocketAddr>>;

pub(super) async fn resolve(shared: &ZooKeeperState) -> Addresses {
    let lookups = join_all(shared.config.members.iter().map(|member| shared.dialer.resolve(member))).await;
    lookups.into_iter().map(Result::unwrap_or_default).collect()
}

pub(super) async fn credentials(shared: &ZooKeeperState) -> Result<Option<Credentials>, Failure> {
    shared.dialer.credentials(&shared.config.access.login, &shared.address).await
}

/// The silence after which the client leaves a member. Without another one to turn to, the member gets the node timeout.
fn silence_limit(shared: &ZooKeeperState, targets: usize) -> Duration {
    let access = &shared.config.access;
    let Some(node_timeout) = access.node_timeout else { return access.connect_timeout };
    if targets != 1 {
        return access.connect_timeout;
    }

    // Up to half of the limit passes between two pings.
    let wanted = node_timeout.saturating_mul(2);

    // The client ignores a limit above 3/5 of the session timeout.
    let max_limit = shared.config.requested() / 5 * 3;
    wanted.min(max_limit).max(access.connect_timeout)
}

pub(super) async fn connect(
    shared: &ZooKeeperState,
    addresses: &Addresses,
    credentials: Option<&Credentials>,
) -> Result<Client, Failure> {
    let trusted = trusted_members(shared, addresses).await?;
    let targets = targets(shared, trusted);

    let mut connector = Client::connector()
        .with_session_timeout(shared.config.requested())
        .with_connection_timeout(silence_limit(shared, targets.len()))
        .with_fail_eagerly();
    if let Some(credentials) = credentials {
        let digest = format!("{}:{}", credentials.user(), credentials.password);
        connector = connector.with_auth("digest", digest.as_bytes());
    }
    #[cfg(feature = "_tls")]
    if let Some(options) = shared.certificates.refresh(&shared.dialer).await? {
        connector = connector.with_tls(options);
    }

    // Each target is tried once, with one timeout to connect and one to reply.
    let steps = u32::try_from(targets.len() * 2 + 1).unwrap_or(u32::MAX);
    let timeout = shared.config.access.connect_timeout.saturating_mul(steps);

    // The first client of a process starts a reactor, and panics if that lacks a thread or a descriptor.
    let cluster = targets.join(",");
    let connecting = AssertUnwindSafe(connector.connect(&cluster)).catch_unwind();
    let connected = match within(&*shared.env, timeout, connecting).await {
        Some(Ok(connected)) => connected,
        Some(Err(_panic)) => {
            let detail = "the client cannot start; does the process lack threads or file descriptors?";
            return Err(Failure::new(NodeErrorKind::NotReady, detail));
        }
        None => Err(Error::Timeout),
    };

    match connected {
        Ok(client) => Ok(client),
        Err(error @ (Error::NoHosts | Error::Timeout | Error::ConnectionLoss | Error::Custom(_))) => {
            Err(diagnose(shared, error).await)
        }
        Err(error) => Err(error.into()),
    }
}

/// The members that may get the password, with their addresses. The client library sends it before any reply.
async fn trusted_members<'a>(
    shared: &'a ZooKeeperState,
    addresses: &'a Addresses,
) -> Result<Vec<(&'a Endpoint, &'a Vec<SocketAddr>)>, Failure> {
    let members = shared.config.members.iter().zip(addresses);
    if shared.config.access.greeting.is_none() {
        return Ok(members.collect());
    }

    // The dialer checks the greeting of each connection that it opens.
    let attempts =
        members.map(|member| shared.dialer.open(member.0).map(move |opened| opened.map(|_| member)));
    let greeted = join_all(attempts).await;

    let have_all_failed = greeted.iter().all(Result::is_err);
    if have_all_failed && let Some(Err(failure)) = greeted.first() {
        return Err(failure.clone());
    }

    Ok(greeted.into_iter().flatten().collect())
}

/// The client library resolves a name at each attempt, but never gets past an address that drops packets. So
/// several addresses of a name are also listed one by one, unless TLS needs the name.
fn targets(shared: &ZooKeeperState, trusted: Vec<(&Endpoint, &Vec<SocketAddr>)>) -> Vec<String> {
    let members = trusted.iter().map(|&(member, _)| member);
    if shared.config.access.tls.is_some() {
        return members.map(|member| format!("tcp+tls://{member}")).collect();
    }

    let mut targets: Vec<_> = members.map(|member| format!("tcp://{member}")).collect();
    for (_, addresses) in trusted {
        if addresses.len() > 1 {
            targets.extend(addresses.iter().map(|address| format!("tcp://{address}")));
        }
    }
    targets
}

/// Finds out why no member could be reached, since the client library does not report it.
async fn diagnose(shared: &ZooKeeperState, error: Error) -> Failure {
    let no_session = match shared.config.access.tls {
        Some(_) => "TLS works, but no session was granted; does the ensemble have a leader?",
        None if shared.dialer.was_accepted() => {
            "it accepts connections but grants no session; does the ensemble have a leader?"
        }
        None => {
            "it accepts connections but grants no session; does the ensemble have a leader, and is it \
             ZooKeeper without TLS?"
        }
    };

    let attempts = shared.config.members.iter().map(|member| async move {
        let failure = match reach(&shared.dialer, member).await {
            Ok(()) => Failure::new(NodeErrorKind::NotReady, no_session),
            Err(failure) => failure,
        };
        failure.about(&member.to_string())
    });
    let failures = join_all(attempts).await;

    // The members' own failures are more precise than the error of the client library.
    let reported = Failure::from(error);
    let is_any_not_ready = failures.iter().any(|failure| failure.kind == NodeErrorKind::NotReady);
    let kind = match permanent_kind(failures.iter().map(|failure| failure.kind)) {
        Some(permanent) => permanent,
        None if is_any_not_ready => NodeErrorKind::NotReady,
        None => reported.kind,
    };

    let reasons: Vec<_> = failures.into_iter().map(|failure| failure.detail).collect();
    Failure::new(kind, format!("{} ({})", reported.detail, reasons.join("; ")))
}

/// Opens a connection and closes it. A ZooKeeper without TLS ends a handshake by closing the connection. So does
/// one at its connection limit, so that counts as an error of TLS only until a session has worked.
async fn reach(dialer: &Dialer, member: &Endpoint) -> Result<(), Failure> {
    let addresses = dialer.resolve(member).await?;
    let (_stream, _) = dialer.open_tcp(addresses).await?;

    #[cfg(feature = "_tls")]
    if let Some(tls) = dialer.current_tls().await {
        let handshake = crate::backend::common::tls::handshake(tls.config.clone(), &member.host, _stream);
        let classified = async {
            match handshake.await {
                Err(failure) if !dialer.was_accepted() => {
                    Err(Failure { kind: NodeErrorKind::Tls, ..failure })
                }
                result => result,
            }
        };
        dialer.step("the TLS handshake", classified).await?;
    }
    Ok(())
}

/// Completes when a member has new addresses, and a new client would not reach the current ensemble.
pub(super) async fn until_moved(shared: &ZooKeeperState, addresses: Addresses) -> Failure {
    let members = shared.config.members.iter().zip(addresses);
    let moves = members.map(|(member, known)| {
        shared.dialer.until_moved(member, known, |_| is_same_ensemble(shared)).boxed()
    });
    select_all(moves).await.0
}

async fn is_same_ensemble(shared: &ZooKeeperState) -> Result<bool, Failure> {
    let addresses = resolve(shared).await;
    let credentials = credentials(shared).await?;
    let client = connect(shared, &addresses, credentials.as_ref()).await?;

    // The session's own marker is the proof. A copy of the ensemble's data would have its id too.
    let Some(marker) = shared.state.now().session().map(|session| shared.tree.session(&session.id)) else {
        return Ok(false);
    };
    client.sync(&marker).await?;
    Ok(found(client.get_data(&marker).await)?.is_some())
}
