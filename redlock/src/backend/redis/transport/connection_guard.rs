//! A connection together with the task that reads its replies.

use std::net::SocketAddr;
use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;

use super::connection::{self, Connection, Outcome, Peer, Reader};
use super::login;
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::task::Task;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::is_final;
use crate::backend::redis::config::RedisConfig;
use crate::backend::settings::endpoint::Endpoint;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// Closes the connection when it is dropped.
pub(crate) struct ConnectionGuard {
    pub(crate) connection: Arc<Connection>,
    _reader: Task,
}

/// A no-op clock callback, because only a node's main connection samples the server's clock.
fn ignore_clock(_micros: u64, _sent: Instant) {}

impl ConnectionGuard {
    pub(crate) fn start(
        dialer: &Dialer,
        connection: Arc<Connection>,
        reader: Reader,
        on_clock: impl Fn(u64, Instant) + Send + 'static,
    ) -> Self {
        Self { connection, _reader: Task::start(&*dialer.env, reader.run(on_clock)) }
    }

    /// Opens an additional connection to the server of `config`, and logs in.
    pub(crate) async fn open(dialer: &Dialer, config: &RedisConfig) -> Result<Self, Fault> {
        let credentials = login::credentials(dialer, config).await?;
        Self::open_as(dialer, config, credentials.as_ref()).await
    }

    /// Like [`open`](Self::open), but connects to one of these addresses of the server.
    pub(crate) async fn open_at(
        dialer: &Dialer,
        config: &RedisConfig,
        addresses: Vec<SocketAddr>,
    ) -> Result<Self, Fault> {
        let credentials = login::credentials(dialer, config).await?;
        let (opened, _) = Self::connect(dialer, &config.endpoint(), addresses, credentials.as_ref()).await?;
        Ok(opened)
    }

    /// Like [`open`](Self::open), but logs in with these credentials.
    pub(crate) fn open_as<'a>(
        dialer: &'a Dialer,
        config: &'a RedisConfig,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, Result<Self, Fault>> {
        Box::pin(async move {
            let (connection, reader) = connection::open(config, dialer).await?;
            let opened = Self::start(dialer, connection, reader, ignore_clock);
            opened.verify_protocol(dialer, credentials).await?;
            opened.log_in(dialer, credentials).await?;
            Ok(opened)
        })
    }

    /// Connects to one of the addresses of `server`, and logs in. Also returns the address that was
    /// reached.
    pub(crate) fn connect<'a>(
        dialer: &'a Dialer,
        server: &'a Endpoint,
        addresses: Vec<SocketAddr>,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, Result<(Self, SocketAddr), Fault>> {
        Box::pin(async move {
            let (opened, address) = Self::dial(dialer, server, addresses, credentials).await?;
            opened.log_in(dialer, credentials).await?;
            Ok((opened, address))
        })
    }

    /// Like [`connect`](Self::connect), but leaves the login to the caller.
    pub(crate) fn dial<'a>(
        dialer: &'a Dialer,
        server: &'a Endpoint,
        addresses: Vec<SocketAddr>,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, Result<(Self, SocketAddr), Fault>> {
        Box::pin(async move {
            let (stream, address) = dialer.open_at(server, addresses).await?;
            let (connection, reader) = Connection::new(dialer, stream, Peer::Tcp(address));
            let opened = Self::start(dialer, connection, reader, ignore_clock);

            if let Err(failure) = opened.verify_protocol(dialer, credentials).await {
                // If the server never replied, the URL may have the wrong scheme.
                if opened.connection.replies() == 0 {
                    return Err(dialer.access.advise_scheme(failure));
                }
                return Err(failure);
            }

            Ok((opened, address))
        })
    }

    /// Checks that the server speaks Redis's protocol in plain text, if it would otherwise get a
    /// password without TLS, or if the URL's scheme is in doubt. An address is checked again only
    /// after it has refused a connection. Call this before logging in.
    pub(crate) async fn verify_protocol(
        &self,
        dialer: &Dialer,
        credentials: Option<&Credentials>,
    ) -> Result<(), Fault> {
        #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
        let Peer::Tcp(address) = self.connection.peer else { return Ok(()) };

        let has_password = credentials.is_some_and(|credentials| !credentials.password.is_empty());
        let exposes_password = has_password && dialer.access.tls.is_none();
        let needs_reply = exposes_password || dialer.access.likely_scheme.is_some();
        if !needs_reply || dialer.plain_addresses.contains(address) {
            return Ok(());
        }

        dialer.timed("the first command (PING)", self.ping()).await?;
        dialer.plain_addresses.insert(address);
        Ok(())
    }

    /// Sends AUTH at the first poll, so other commands can follow it in one pipeline.
    pub(crate) fn log_in<'a>(
        &'a self,
        dialer: &'a Dialer,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let Some(credentials) = credentials else { return Ok(()) };
            login::log_in(dialer, credentials, |arguments| self.send_auth(arguments)).await
        })
    }

    async fn send_auth(&self, arguments: Vec<Value>) -> Result<Resp3Frame, Fault> {
        let outcome = self.connection.call_first("AUTH", arguments).await;
        outcome.of_command("AUTH", self.connection.replies() == 0)
    }

    /// Succeeds if the server speaks Redis's protocol. An error reply such as NOAUTH shows that
    /// too.
    async fn ping(&self) -> Result<(), Fault> {
        let outcome = self.connection.call_first("PING", Vec::new()).await;
        let has_replied = matches!(outcome, Outcome::Replied(_));
        // Report an error after which the server closes the connection, because the login would
        // fail without learning the reason.
        match outcome.of_command("PING", true) {
            Err(failure) if !has_replied || is_final(failure.cause) => Err(failure),
            _ => Ok(()),
        }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.connection.close(Fault::not_applied(NodeErrorKind::Disconnected, "the node was dropped"));
    }
}
