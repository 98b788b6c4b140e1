//! Connects the client library to one member. It never gets a list, because it would choose any address of it, and its
//! pauses between attempts grow without a limit.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{FutureExt as _, join_all};
use futures::stream::FuturesUnordered;
use zookeeper_client::{Client, Error};

use super::state::ZooKeeperState;
use crate::backend::common::credentials::Credentials;
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::{Failure, permanent_kind};
use crate::backend::common::task::{sleep, within};
use crate::env::lock;
use crate::id::Instant;
use crate::node::{Cause, NodeErrorKind};

/// The time between two attempts at one address, while some attempt hangs.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt that hangs gets this many others beside it.
const MAX_RETRIES: u32 = 2;
/// The head start of one address of a name before the next one is tried as well.
const TARGET_DELAY: Duration = Duration::from_millis(250);

/// The reason why a member has given no session.
#[derive(Debug, Clone)]
pub(super) enum ConnectError {
    /// The client library does not report the reason. [`diagnose`] finds it.
    Unexplained,
    Failed(Failure),
}

impl From<Failure> for ConnectError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Falls back on the last credentials if their provider fails or times out. Each broken connection needs a new login, and
/// the password of existing znodes does not expire.
pub(super) async fn credentials(shared: &ZooKeeperState) -> Result<Option<Credentials>, Failure> {
    let fetched = shared.dialer.credentials(&shared.config.access.login, &shared.address).await;

    let mut last = lock(&shared.last_credentials);
    match fetched {
        Ok(credentials) => *last = credentials,
        Err(failure) if last.is_none() => return Err(failure),
        Err(_) => {}
    }
    Ok(last.clone())
}

/// The silence after which the client leaves a member. Without another one to turn to, the member gets the node timeout.
fn silence_limit(shared: &ZooKeeperState, targets: usize) -> Duration {
    let access = &shared.config.access;
    let Some(node_timeout) = access.node_timeout else { return access.connect_timeout };
    if targets != 1 || shared.config.members.len() != 1 {
        return access.connect_timeout;
    }

    // Up to half of the limit passes between two pings.
    let wanted = node_timeout.saturating_mul(2);

    // The client ignores a limit above 3/5 of the session timeout.
    let max_limit = shared.config.requested() / 5 * 3;
    wanted.min(max_limit).max(access.connect_timeout)
}

/// Opens a session at one of the `resolved` addresses of a member. Also returns a time before its request.
pub(super) async fn connect(
    shared: &ZooKeeperState,
    member: &Endpoint,
    resolved: &[SocketAddr],
    credentials: Option<&Credentials>,
) -> Result<(Client, Instant), ConnectError> {
    let targets = targets(shared, member, resolved);
    let limit = silence_limit(shared, targets.len());
    greet(shared, member).await?;

    let mut untried = targets.iter();
    let mut attempts = FuturesUnordered::new();
    let mut error = ConnectError::Unexplained;
    loop {
        if let Some(target) = untried.next() {
            attempts.push(connect_repeatedly(shared, target, limit, credentials));
        }

        let Some(finished) = within(&*shared.env, TARGET_DELAY, attempts.next()).await else { continue };
        match finished {
            Some(Ok(connected)) => return Ok(connected),
            Some(Err(ConnectError::Unexplained)) => {}
            Some(Err(failed)) => error = failed,
            None => return Err(error),
        }
    }
}

/// Makes a single attempt at one address of a member. With TLS, the client library chooses the address.
pub(super) async fn connect_at(
    shared: &ZooKeeperState,
    member: &Endpoint,
    address: SocketAddr,
    credentials: Option<&Credentials>,
) -> Result<Client, ConnectError> {
    greet(shared, member).await?;

    let access = &shared.config.access;
    let target =
        if access.tls.is_some() { format!("tcp+tls://{member}") } else { format!("tcp://{address}") };
    let (client, _) = connect_once(shared, &target, access.connect_timeout, credentials).await?;
    Ok(client)
}

/// Fails unless the member may get the password. The client library sends it before any reply.
async fn greet(shared: &ZooKeeperState, member: &Endpoint) -> Result<(), Failure> {
    // The dialer checks the greeting of each connection that it opens.
    if shared.config.access.greeting.is_some() {
        shared.dialer.open(member).await?;
    }
    Ok(())
}

/// The client library resolves a name itself, but never gets past an address that drops packets. So several addresses
/// of a name are tried one by one, unless TLS needs the name.
fn targets(shared: &ZooKeeperState, member: &Endpoint, resolved: &[SocketAddr]) -> Vec<String> {
    if shared.config.access.tls.is_some() {
        return vec![format!("tcp+tls://{member}")];
    }
    if resolved.len() <= 1 {
        return vec![format!("tcp://{member}")];
    }

    // A random start spreads the clients.
    let mut targets: Vec<_> = resolved.iter().map(|address| format!("tcp://{address}")).collect();
    targets.rotate_left((shared.env.jitter() % resolved.len() as u64) as usize);
    targets
}

/// An attempt that began during an outage may hang beyond its end. It still goes on, because its server may only be
/// distant.
async fn connect_repeatedly(
    shared: &ZooKeeperState,
    target: &str,
    limit: Duration,
    credentials: Option<&Credentials>,
) -> Result<(Client, Instant), ConnectError> {
    let retry = |number| async move {
        sleep(&*shared.env, RETRY_INTERVAL * number).await;
        connect_once(shared, target, limit, credentials).await
    };
    let mut retries: FuturesUnordered<_> = (1..=MAX_RETRIES).map(retry).collect();
    let mut first = Box::pin(connect_once(shared, target, limit, credentials));

    loop {
        tokio::select! {
            biased;
            result = &mut first => return result,
            Some(result) = retries.next() => {
                if result.is_ok() {
                    return result;
                }
            }
        }
    }
}

async fn connect_once(
    shared: &ZooKeeperState,
    target: &str,
    silence_limit: Duration,
    credentials: Option<&Credentials>,
) -> Result<(Client, Instant), ConnectError> {
    /// The connection, the session and the login each get one timeout.
    const STEPS: u32 = 3;

    let mut connector = Client::connector()
        .with_session_timeout(shared.config.requested())
        .with_connection_timeout(silence_limit)
        .with_fail_eagerly();
    if let Some(credentials) = credentials {
        let digest = format!("{}:{}", credentials.user(), credentials.password);
        connector = connector.with_auth("digest", digest.as_bytes());
    }
    #[cfg(feature = "_tls")]
    if let Some(options) = super::tls::options(&shared.dialer).await? {
        connector = connector.with_tls(options);
    }

    // The session's life counts from here, before anything is sent.
    let opened = shared.env.now();
    let timeout = shared.config.access.connect_timeout.saturating_mul(STEPS);

    // The first client of a process starts a reactor, and panics if that lacks a thread or a descriptor.
    let connecting = AssertUnwindSafe(connector.connect(target)).catch_unwind();
    let connected = match within(&*shared.env, timeout, connecting).await {
        Some(Ok(connected)) => connected,
        Some(Err(_panic)) => {
            let detail = "the client cannot start; does the process lack threads or file descriptors?";
            return Err(Failure::new(NodeErrorKind::NotReady, detail).into());
        }
        None => Err(Error::Timeout),
    };

    match connected {
        Ok(client) => Ok((client, opened)),
        Err(Error::NoHosts | Error::Timeout | Error::ConnectionLoss | Error::Custom(_)) => {
            Err(ConnectError::Unexplained)
        }
        Err(error) => Err(Failure::from(error).into()),
    }
}

/// The failure of a node whose members have all failed with these errors.
pub(super) async fn diagnose(shared: &ZooKeeperState, errors: Vec<ConnectError>) -> Failure {
    let mut failures = Vec::new();
    for error in errors {
        if let ConnectError::Failed(failure) = error {
            failures.push(failure);
        }
    }

    // A refused login says more than a dead member.
    match failures.into_iter().min_by_key(|failure| failure.kind.is_transient()) {
        Some(failure) => failure,
        None => find_reasons(shared).await,
    }
}

/// Finds out why no member could be reached, since the client library does not report it.
async fn find_reasons(shared: &ZooKeeperState) -> Failure {
    let no_session = match shared.config.access.tls {
        Some(_) => "TLS works, but no session was granted; does the ensemble have a leader?",
        None if shared.dialer.was_accepted() => {
            "it accepts connections but grants no session; does the ensemble have a leader?"
        }
        None => {
            "it accepts connections but grants no session; does the ensemble have a leader, and is it \
             ZooKeeper without TLS? With TLS, write zookeepers://"
        }
    };

    let may_need_tls = shared.config.access.tls.is_none() && !shared.dialer.was_accepted();
    let cause = if may_need_tls { Cause::SchemeInDoubt } else { Cause::CannotServe };

    let attempts = shared.config.members.iter().map(|member| async move {
        let failure = match reach(&shared.dialer, member).await {
            Ok(()) => Failure::new(NodeErrorKind::NotReady, no_session).with_cause(cause),
            Err(failure) => failure,
        };
        failure.about(&member.to_string())
    });
    let failures = join_all(attempts).await;

    // The members' own failures are more precise than the error of the client library.
    let reported = Failure::from(Error::NoHosts);
    let is_any_not_ready = failures.iter().any(|failure| failure.kind == NodeErrorKind::NotReady);
    let kind = match permanent_kind(failures.iter().map(|failure| failure.kind)) {
        Some(permanent) => permanent,
        None if is_any_not_ready => NodeErrorKind::NotReady,
        None => reported.kind,
    };

    let cause = Cause::of_members(failures.iter().map(|failure| failure.cause));
    let reasons: Vec<_> = failures.into_iter().map(|failure| failure.detail).collect();
    Failure::new(kind, format!("{} ({})", reported.detail, reasons.join("; "))).with_cause(cause)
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
