//! Logs in, and logs in again before a token expires.

use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;

use super::connection_guard::ConnectionGuard;
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::redis::config::RedisConfig;
use crate::node::{Cause, NodeErrorKind};
use crate::telemetry::events;

/// The shortest pause between two logins. It is needed because a provider may keep returning its
/// cached token until that expires.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause after a failed renewal of the login.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The current credentials for the server of `config`.
pub(crate) fn credentials<'a>(
    dialer: &'a Dialer,
    config: &'a RedisConfig,
) -> BoxFuture<'a, Result<Option<Credentials>, Fault>> {
    Box::pin(async move {
        let mut login = config.server.access.login.clone();
        // Redis allows no white space in the name of a user.
        login.username = login.username.map(|name| name.trim_ascii().to_owned());
        dialer.credentials(&login, &config.server_address()).await
    })
}

/// Logs in. `auth` sends AUTH with the given arguments.
pub(crate) async fn log_in<F: Future<Output = Result<Resp3Frame, Fault>> + Send>(
    dialer: &Dialer,
    credentials: &Credentials,
    auth: impl Fn(Vec<Value>) -> F,
) -> Result<(), Fault> {
    let arguments = credentials.username.iter().chain([&credentials.password]).map(Value::from).collect();
    match dialer.timed("the login", auth(arguments)).await {
        // The server does not need a password. Carry on, because preflight warns about that.
        Err(failure) if failure.cause == Cause::UnusedPassword => Ok(()),
        Err(mut failure) if failure.kind == NodeErrorKind::Denied && has_only_user(credentials) => {
            failure.remark("; the login has a user but no password: to give only a password, put a colon \
                               before it, as in redis://:PASSWORD@host (with --nodes, use --password-file instead)");
            Err(failure)
        }
        Err(failure) => Err(failure.of_login(Some(credentials))),
        Ok(_) => Ok(()),
    }
}

/// Whether there is a user but no password. That is a likely mistake: if a URL has only one word
/// before the `@`, `redis-cli` treats it as the password, but we treat it as the user.
fn has_only_user(credentials: &Credentials) -> bool {
    credentials.username.is_some() && credentials.password.is_empty()
}

/// Logs in again whenever half of the token's lifetime has passed. A rejected `AUTH` leaves the
/// previous login in place, so failures are retried on the same connection.
pub(crate) async fn stay_logged_in<F: Future<Output = Result<Resp3Frame, Fault>> + Send>(
    dialer: &Dialer,
    config: &RedisConfig,
    valid_for: Option<Duration>,
    auth: impl Fn(Vec<Value>) -> F,
) -> ! {
    let mut next_pause = valid_for.map(|time| time / 2);
    while let Some(pause) = next_pause {
        sleep(&*dialer.env, pause.max(MIN_PAUSE)).await;
        let valid_for = loop {
            match log_in_again(dialer, config, &auth).await {
                Ok(valid_for) => break valid_for,
                Err(failure) => events::connection_attempt_failed(&config.address(), &failure.to_string()),
            }
            sleep(&*dialer.env, (pause / 4).clamp(MIN_PAUSE, MAX_RETRY_PAUSE)).await;
        };
        next_pause = valid_for.map(|time| time / 2);
    }
    std::future::pending().await
}

/// Logs in with fresh credentials, and returns how long the new token is valid.
async fn log_in_again<F: Future<Output = Result<Resp3Frame, Fault>> + Send>(
    dialer: &Dialer,
    config: &RedisConfig,
    auth: impl Fn(Vec<Value>) -> F,
) -> Result<Option<Duration>, Fault> {
    let Some(credentials) = credentials(dialer, config).await? else { return Ok(None) };
    // Try the token on a new connection first. From 7.2 on, Redis may not reply to a rejected AUTH
    // on a busy connection, and we would then have to close that connection.
    let trial = ConnectionGuard::open_as(dialer, config, Some(&credentials)).await.map(drop);

    // Carry on if the trial may have failed because the server is at its connection limit. The open
    // connection's login must not expire for that reason.
    if let Err(failure) = trial
        && !may_be_full(&failure)
    {
        return Err(failure);
    }

    log_in(dialer, &credentials, auth).await?;
    Ok(credentials.valid_for)
}

/// Whether the failure may be due to the server's connection limit. Such a server closes new
/// connections immediately, even before the TLS handshake, so its error message may be lost.
fn may_be_full(failure: &Fault) -> bool {
    matches!(failure.kind, NodeErrorKind::Unreachable | NodeErrorKind::Tls)
        || failure.cause == Cause::ConnectionLimit
}
