//! Queries to sentinels and Cluster members, each on a connection of its own.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Mutex;

use fred::interfaces::Resp3Frame;
use fred::types::{RespVersion, Value};
use futures::future::{BoxFuture, join};

use super::connection::Peer;
use super::connection_guard::ConnectionGuard;
use super::fred_client::ClientGuard;
use super::login;
use crate::backend::common::credentials::Credentials;
use crate::backend::common::dial::Dialer;
use crate::backend::common::failure::Failure;
use crate::backend::redis::config::RedisConfig;
use crate::env::lock;

/// The most logins that are remembered. Servers that have moved are never asked again.
const MAX_LOGINS: usize = 64;

/// Sends queries.
///
/// fred logs the reply to a refused login, which may repeat the password. So a login is first tried on our own
/// connection, unless the latest query to that server has succeeded with it.
#[derive(Default)]
pub(crate) struct TopologyQueries {
    /// The logins of those queries, oldest first.
    accepted: Mutex<VecDeque<(SocketAddr, Credentials)>>,
}

impl TopologyQueries {
    /// Connects, logs in, sends the command and closes. An error reply is a failure.
    pub(crate) async fn send(
        &self,
        config: &RedisConfig,
        dialer: &Dialer,
        name: &'static str,
        arguments: Vec<Value>,
    ) -> Result<Resp3Frame, Failure> {
        Ok(self.send_after(config, dialer, name, None, arguments).await?.1)
    }

    /// As [`send`](Self::send), after the same command with the arguments `optional`, whose failure is ignored.
    pub(crate) fn send_after<'a>(
        &'a self,
        config: &'a RedisConfig,
        dialer: &'a Dialer,
        name: &'static str,
        optional: Option<Vec<Value>>,
        arguments: Vec<Value>,
    ) -> BoxFuture<'a, Result<(Option<Resp3Frame>, Resp3Frame), Failure>> {
        Box::pin(async move {
            let server = config.endpoint();
            let addresses = dialer.resolve(&server).await?;
            let credentials = login::credentials(dialer, config).await?;
            // With several addresses, fred would never get past one that drops packets.
            let address = match (&credentials, &addresses[..]) {
                (None, _) if dialer.access.likely_scheme.is_some() => {
                    ConnectionGuard::connect(dialer, &server, addresses, None).await?.1
                }
                (None, &[only]) => only,
                (None, _) => dialer.open_tcp(addresses).await?.1,
                (Some(credentials), &[only]) if self.take_login(only, credentials) => only,
                (Some(credentials), _) => {
                    ConnectionGuard::connect(dialer, &server, addresses, Some(credentials)).await?.1
                }
            };
            let peer = Peer::Tcp(address);
            let running =
                ClientGuard::connect_as(config, dialer, &peer, RespVersion::RESP2, credentials.clone())
                    .await?;
            let send = |arguments| dialer.step(name, running.client.command(name, arguments));
            let (first, reply) = join(async { send(optional?).await.ok() }, send(arguments)).await;
            let reply = (first, reply?);
            if let Some(credentials) = credentials {
                self.store_login(address, credentials);
            }
            Ok(reply)
        })
    }

    /// Forgets the login at this address, and says whether it had these credentials.
    fn take_login(&self, address: SocketAddr, credentials: &Credentials) -> bool {
        let mut accepted = lock(&self.accepted);
        let index = accepted.iter().position(|(known, _)| *known == address);
        index.and_then(|index| accepted.remove(index)).is_some_and(|(_, known)| {
            known.username == credentials.username && known.password == credentials.password
        })
    }

    fn store_login(&self, address: SocketAddr, credentials: Credentials) {
        let mut accepted = lock(&self.accepted);
        accepted.retain(|(known, _)| *known != address);
        if accepted.len() == MAX_LOGINS {
            accepted.pop_front();
        }
        accepted.push_back((address, credentials));
    }
}
