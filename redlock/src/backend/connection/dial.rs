//! Opens connections for every kind of server: name lookup, TCP and TLS, each with its own timeout.

#[cfg(feature = "_tls")]
mod certificates;
mod moves;
mod names;
#[cfg(any(feature = "redis", feature = "memcached"))]
mod other_addresses;
mod plain_text;
mod secrets;
mod stream;
#[cfg(any(feature = "redis", feature = "memcached"))]
pub(crate) mod switches;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryFutureExt as _};
use tokio::net::TcpStream;

use super::task::{Connect, Timed, within};
use crate::backend::access::Access;
#[cfg(feature = "_tls")]
use crate::backend::access::tls::Tls;
use crate::backend::access::tls_files::{TlsProblem, TlsProfile};
use crate::backend::fault::{Fault, io_cause, io_message};
use crate::backend::settings::endpoint::Endpoint;
use crate::env::Env;
use crate::node::{Cause, Expiring, NodeErrorKind};
use names::Names;
#[cfg(any(feature = "redis", feature = "memcached"))]
pub(crate) use other_addresses::shared_name;
use plain_text::PlainAddresses;
use secrets::{Rotation, SecretThreads};
pub(crate) use stream::{ReadHalf, Stream, WriteHalf};

/// The head start of one address before the next one is tried as well (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Name lookups and credential fetches may take this multiple of the connect timeout. They need
/// longer because a resolver waits 5 s for an unresponsive name server before it tries the next
/// one.
const LOOKUP_FACTOR: u32 = 3;

/// Connects to the servers of one node.
pub(crate) struct Dialer {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) access: Access,
    #[cfg(feature = "_tls")]
    pub(crate) tls: Option<Arc<Tls>>,
    /// The number of steps that have timed out. Each timeout makes the next attempt start with a
    /// different address, because a frozen server still accepts connections and would be picked
    /// again.
    timeouts: AtomicUsize,
    /// Whether any attempt to connect has failed.
    has_failed: AtomicBool,
    names: Names,
    pub(crate) plain_addresses: PlainAddresses,
    rotation: Mutex<Rotation>,
    threads: SecretThreads,
}

impl Dialer {
    /// Validates the TLS files. Blocks the thread while it reads them.
    pub(crate) fn new(
        access: &Access,
        #[cfg_attr(not(feature = "_tls"), expect(unused_variables, reason = "no TLS"))] profile: TlsProfile,
        env: &Arc<dyn Env>,
    ) -> Result<Arc<Self>, TlsProblem> {
        if cfg!(not(feature = "_tls")) && access.tls.is_some() {
            return Err(TlsProblem::NotBuilt);
        }
        Ok(Arc::new(Self {
            env: Arc::clone(env),
            access: access.clone(),
            #[cfg(feature = "_tls")]
            tls: access.tls.as_ref().map(|files| Tls::load(files, profile).map(Arc::new)).transpose()?,
            timeouts: AtomicUsize::new(0),
            has_failed: AtomicBool::new(false),
            names: Names::default(),
            plain_addresses: PlainAddresses::default(),
            rotation: Mutex::default(),
            threads: SecretThreads::default(),
        }))
    }

    /// Returns warnings about certificates that expire soon, both this client's and those that
    /// servers have presented.
    pub(crate) fn expiring_certificates(self: &Arc<Self>) -> Expiring {
        #[cfg(feature = "_tls")]
        if let Some(tls) = &self.tls {
            return certificates::expiring(self, tls);
        }
        Expiring::default()
    }

    /// Runs one step of connecting within the connect timeout. `name` describes the step in the
    /// timeout's error message.
    pub(crate) fn timed<'a, T, E: From<Fault>>(
        &'a self,
        name: &str,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> impl Future<Output = Result<T, E>> {
        self.timed_long(1, name, work)
    }

    /// Like [`timed`](Self::timed), but allows `factor` times the connect timeout.
    pub(crate) fn timed_long<'a, T, E: From<Fault>>(
        &'a self,
        factor: u32,
        name: &str,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> impl Future<Output = Result<T, E>> {
        self.timed_or(factor, name, work, |timeout| timeout)
    }

    /// Like [`timed_long`](Self::timed_long), for steps that can time out for reasons other than an
    /// unresponsive server. `explain` adjusts the timeout error accordingly.
    pub(crate) fn timed_or<'a, T, E: From<Fault>>(
        &'a self,
        factor: u32,
        name: &str,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
        explain: fn(Fault) -> Fault,
    ) -> impl Future<Output = Result<T, E>> {
        let timeout = self.access.connect_timeout.saturating_mul(factor);
        let work: Timed<'a, _> = within(&*self.env, timeout, work);
        async move { work.await.unwrap_or_else(|| Err(explain(self.on_timeout(timeout, factor, name)).into())) }
    }

    fn on_timeout(&self, timeout: Duration, factor: u32, step: &str) -> Fault {
        self.timeouts.fetch_add(1, Ordering::Relaxed);
        let times = if factor == 1 { String::new() } else { format!("{factor} x ") };
        let detail = format!("no reply within {timeout:?} ({times}connectTimeout) during {step}");
        Fault::not_applied(NodeErrorKind::Unreachable, detail).with_cause(Cause::Silent)
    }

    /// Connects, with TLS if that is configured. Also returns the address that was reached.
    pub(crate) async fn open(&self, server: &Endpoint) -> Result<(Stream, SocketAddr), Fault> {
        self.open_at(server, self.resolve(server).await?).await
    }

    /// Like [`open`](Self::open), for a host name that has already been resolved.
    pub(crate) fn open_at<'a>(
        &'a self,
        server: &'a Endpoint,
        addresses: Vec<SocketAddr>,
    ) -> BoxFuture<'a, Result<(Stream, SocketAddr), Fault>> {
        Box::pin(
            async move { self.retry_without_resumption(&|| self.open_once(server, addresses.clone())).await },
        )
    }

    /// Runs `connect`, and repeats it once if the server has rejected a resumed TLS session.
    pub(crate) async fn retry_without_resumption<T>(&self, connect: Connect<'_, T>) -> Result<T, Fault> {
        #[cfg(feature = "_tls")]
        if let Some(tls) = &self.tls {
            return tls.retry_without_resumption(connect).await;
        }

        connect().await
    }

    fn open_once<'a>(
        &'a self,
        #[cfg_attr(not(feature = "_tls"), expect(unused_variables, reason = "no TLS"))] server: &'a Endpoint,
        addresses: Vec<SocketAddr>,
    ) -> BoxFuture<'a, Result<(Stream, SocketAddr), Fault>> {
        Box::pin(async move {
            let (stream, peer) = self.open_tcp(addresses).await?;

            #[cfg(feature = "_tls")]
            if let Some(config) = self.tls_config(server).await {
                let handshake = crate::backend::access::tls::handshake(config, &server.host, stream);
                // A server without TLS mistakes the handshake for an incomplete command and waits
                // for the rest, so the step times out.
                let stream = self
                    .timed_or(
                        1,
                        "the TLS handshake",
                        handshake,
                        crate::backend::access::handshake::may_lack_tls,
                    )
                    .await?;
                return Ok((Stream::Tls(Box::new(stream)), peer));
            }

            // The port may expect TLS, so do not send a password until the server has replied in
            // plain text.
            if let Some(greeting) = self.greeting_for(peer) {
                self.greet(stream, peer, greeting).await?;

                // `greet` has consumed the connection, so open a new one.
                let (stream, _) = self.open_tcp(vec![peer]).await?;
                return Ok((Stream::Tcp(stream), peer));
            }

            Ok((Stream::Tcp(stream), peer))
        })
    }

    /// Connects to the addresses concurrently, with staggered starts. The first connection wins.
    pub(crate) fn open_tcp(
        &self,
        mut addresses: Vec<SocketAddr>,
    ) -> BoxFuture<'_, Result<(TcpStream, SocketAddr), Fault>> {
        Box::pin(async move {
            let count = addresses.len().max(1);
            addresses.rotate_left(self.timeouts.load(Ordering::Relaxed) % count);

            // Shorten the delay if necessary, so that every address is tried before the timeout.
            let share = self.access.connect_timeout / u32::try_from(count).unwrap_or(u32::MAX);
            self.timed_or(1, "the TCP connect", self.race(addresses, ATTEMPT_DELAY.min(share)), no_contact)
                .await
        })
    }

    /// Starts the next attempt after `delay`, or as soon as one fails. Returns the first
    /// connection.
    async fn race(
        &self,
        addresses: Vec<SocketAddr>,
        delay: Duration,
    ) -> Result<(TcpStream, SocketAddr), Fault> {
        let mut untried = addresses.into_iter();
        let mut attempts = FuturesUnordered::new();
        let mut errors = Vec::new();

        loop {
            if let Some(address) = untried.next() {
                attempts
                    .push(connect(address).inspect_err(move |error| self.on_connect_error(address, error)));
            }

            // The last attempt gets no timer. A tiny delay has always passed already, so the loop
            // would never yield.
            let finished = if untried.as_slice().is_empty() {
                attempts.next().await
            } else {
                let Some(finished) = within(&*self.env, delay, attempts.next()).await else { continue };
                finished
            };

            match finished {
                Some(Ok(connected)) => return Ok(connected),
                Some(Err(error)) => errors.push(error),
                // All addresses have failed.
                None => break,
            }
        }

        Err(connect_failure(&errors))
    }

    fn on_connect_error(&self, address: SocketAddr, error: &io::Error) {
        // The server has stopped, and may return with TLS.
        if error.kind() == io::ErrorKind::ConnectionRefused {
            self.plain_addresses.remove(address);
        }
    }

    #[cfg(unix)]
    pub(crate) async fn open_unix(&self, path: &std::path::Path) -> Result<Stream, Fault> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::PermissionDenied => Fault::not_applied(
                NodeErrorKind::Denied,
                "permission denied; this user must be able to write to the socket",
            ),
            _ => Fault::of_io(&error),
        };
        let connecting =
            async { tokio::net::UnixStream::connect(path).await.map(Stream::Unix).map_err(failed) };
        self.timed("the connection to the socket", connecting).await
    }
}

/// Whether the server reacts to a new connection, either by replying to `request` or by refusing or
/// closing the connection. A server that is merely slow does not react.
#[cfg(any(feature = "redis", feature = "memcached"))]
pub(crate) async fn gets_reaction(opened: Result<Stream, Fault>, request: &[u8]) -> bool {
    match opened {
        Ok(stream) => {
            let _ = plain_text::expect_reply(stream, request).await;
            true
        }
        Err(failure) => failure.cause.is_reaction(),
    }
}

async fn connect(address: SocketAddr) -> io::Result<(TcpStream, SocketAddr)> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok((stream, address))
}

/// Combines the connection errors of all addresses into one failure.
fn connect_failure(errors: &[io::Error]) -> Fault {
    let mut reasons: Vec<_> = errors.iter().map(io_message).collect();
    reasons.dedup();
    let detail = reasons.join(", ");

    let causes: Vec<_> = errors.iter().map(connect_cause).collect();
    Fault::not_applied(NodeErrorKind::Unreachable, detail).with_cause(Cause::of_addresses(&causes))
}

fn connect_cause(error: &io::Error) -> Cause {
    match error.kind() {
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => Cause::Reset,
        _ => io_cause(error),
    }
}

fn no_contact(failure: Fault) -> Fault {
    failure.with_cause(Cause::NoContact)
}

#[cfg(all(unix, feature = "redis"))]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_and_reset_are_reactions_but_a_local_shortage_is_not() {
        const EMFILE: i32 = 24;

        for (error, is_reaction) in [
            (io::ErrorKind::ConnectionRefused.into(), true),
            (io::ErrorKind::ConnectionReset.into(), true),
            (io::Error::from_raw_os_error(EMFILE), false),
        ] {
            let opened = Err(connect_failure(&[error]));
            assert_eq!(futures::executor::block_on(gets_reaction(opened, b"")), is_reaction);
        }
    }

    #[test]
    fn name_is_refused_only_if_all_its_addresses_refuse() {
        use io::ErrorKind::{ConnectionRefused, HostUnreachable};
        let cause = |kinds: [io::ErrorKind; 2]| connect_failure(&kinds.map(io::Error::from)).cause;

        assert_eq!(cause([ConnectionRefused, ConnectionRefused]), Cause::Refused);
        assert_eq!(cause([ConnectionRefused, HostUnreachable]), Cause::MemberRefused);
        assert_eq!(cause([HostUnreachable, ConnectionRefused]), Cause::MemberRefused);
        assert_eq!(connect_failure(&[]).cause, Cause::Other);
    }
}
