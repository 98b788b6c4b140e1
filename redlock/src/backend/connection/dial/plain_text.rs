//! Keeps a password away from a port that speaks only TLS.
//!
//! If a URL lacks the `s` of its scheme, the login would cross the network in plain text before the
//! server could refuse it. So without TLS, an address gets its first password only after it has
//! replied to a harmless request. Later connections to that address skip the check, until it
//! refuses one. So a port that turns to TLS still gets the password if it was never seen closed, as
//! behind a proxy.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Dialer, Stream};
use crate::backend::access::Greeting;
use crate::backend::fault::Fault;
use crate::env::lock;
use crate::node::{Cause, NodeErrorKind};

/// Host names, sentinels and Clusters can keep announcing new addresses, so only this many are
/// remembered.
const MAX_ADDRESSES: usize = 256;

/// The addresses that have replied in plain text, oldest first.
#[derive(Default)]
pub(crate) struct PlainAddresses(Mutex<VecDeque<SocketAddr>>);

impl PlainAddresses {
    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        lock(&self.0).contains(&address)
    }

    pub(crate) fn insert(&self, address: SocketAddr) {
        let mut addresses = lock(&self.0);
        addresses.retain(|&known| known != address);
        if addresses.len() == MAX_ADDRESSES {
            addresses.pop_front();
        }
        addresses.push_back(address);
    }

    pub(super) fn remove(&self, address: SocketAddr) {
        lock(&self.0).retain(|&known| known != address);
    }
}

impl Dialer {
    /// Fails unless this address may get the password. Only a backend that opens its own
    /// connections needs to call this.
    #[cfg(feature = "zookeeper")]
    pub(crate) async fn require_plain_text(&self, address: SocketAddr) -> Result<(), Fault> {
        let Some(greeting) = self.greeting_for(address) else { return Ok(()) };

        let (stream, _) = self.open_tcp(vec![address]).await?;
        self.greet(stream, address, greeting).await
    }

    /// The greeting to which this address has yet to reply.
    pub(super) fn greeting_for(&self, address: SocketAddr) -> Option<Greeting> {
        if !self.access.has_plain_password() || self.plain_addresses.contains(address) {
            return None;
        }
        self.access.greeting
    }

    /// Uses up a connection to check that its server replies in plain text.
    pub(super) async fn greet(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        greeting: Greeting,
    ) -> Result<(), Fault> {
        let reply = expect_reply(Stream::Tcp(stream), greeting.request);
        if let Err(mut failure) = self.timed("the check for plain text", reply).await {
            failure.remark(&format!(
                " (no password was sent; if this port has TLS, write {}:// or set caFile (REDLOCK_CA_FILE); \
                 otherwise the server may be restarting, or at its connection limit)",
                greeting.tls_scheme
            ));
            return Err(failure);
        }

        self.plain_addresses.insert(address);
        Ok(())
    }
}

/// Sends `request`, and succeeds if the server replies. A TLS port that gets plain text closes the
/// connection, or sends an alert or an HTTP error instead.
pub(super) async fn expect_reply(stream: Stream, request: &[u8]) -> Result<(), Fault> {
    /// The first byte of a TLS record with an alert.
    const TLS_ALERT: u8 = 0x15;
    /// The first byte of `HTTP/1.1 400`. No store begins its reply to a greeting with it.
    const HTTP_STATUS: u8 = b'H';

    let mut stream = stream.boxed();
    let written = stream.write_all(request).await;
    let flushed = stream.flush().await;
    let first_byte = stream.read_u8().await;

    match written.and(flushed).and(first_byte) {
        Ok(first) if first != TLS_ALERT && first != HTTP_STATUS => Ok(()),
        _ => Err(Fault::not_applied(NodeErrorKind::Unreachable, "the server does not reply in plain text")
            .with_cause(Cause::SchemeInDoubt)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::access::Access;
    use crate::backend::connection::fixture::{ManualEnv, in_time, listen, refusing, socket_address};

    #[tokio::test]
    async fn http_error_is_no_reply_in_plain_text() {
        for (reply, is_plain) in [("VERSION 1.6\r\n", true), ("HTTP/1.1 400 Bad Request\r\n", false)] {
            let server = listen(move |mut stream| async move {
                stream.read_u8().await.ok()?;
                stream.write_all(reply.as_bytes()).await.ok()
            })
            .await;

            let stream = TcpStream::connect(socket_address(&server)).await.unwrap();
            let outcome = in_time(expect_reply(Stream::Tcp(stream), b"?")).await;
            assert_eq!(outcome.is_ok(), is_plain, "{reply}");
        }
    }

    #[tokio::test]
    async fn address_is_forgotten_when_it_refuses_a_connection() {
        let (server, _reserved) = refusing().await;
        let address = socket_address(&server);
        let dialer = Dialer::new(&Access::default(), Default::default(), &(ManualEnv::new() as _)).unwrap();
        dialer.plain_addresses.insert(address);

        assert!(in_time(dialer.open_tcp(vec![address])).await.is_err());
        assert!(!dialer.plain_addresses.contains(address));
    }
}
