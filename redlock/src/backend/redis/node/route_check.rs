//! Checks that the address of an open connection still leads new clients to the same server. A host
//! name can move, and a proxy can switch.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::{BoxFuture, pending};

use crate::backend::connection::dial::switches::Route;
use crate::backend::fault::Fault;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::session::server_reads::read_server;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection::{Connection, Peer};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;

/// The connection for votes, and the configuration of its server.
pub(super) struct OpenRoute<'a> {
    pub(super) state: &'a NodeState,
    pub(super) config: &'a RedisConfig,
    pub(super) connection: &'a Arc<Connection>,
}

impl OpenRoute<'_> {
    /// Completes when the host name resolves to a different server than the one we are connected
    /// to.
    pub(super) async fn until_moved(&self) -> Fault {
        #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
        let Peer::Tcp(address) = self.connection.peer else { return pending().await };
        let is_same = |addresses| self.is_current_server(addresses);
        self.state.dialer.until_moved(&self.config.endpoint(), vec![address], is_same).await
    }

    /// Whether these addresses lead to the server of the current session.
    async fn is_current_server(&self, addresses: Vec<SocketAddr>) -> Result<bool, Fault> {
        let guard = ConnectionGuard::open_at(&self.state.dialer, self.config, addresses).await?;
        let server = read_server(&guard.connection).await?;

        // Servers without ids cannot be distinguished.
        if server.missing_id().is_some() {
            return Ok(false);
        }
        Ok(self.state.session().is_some_and(|session| session.server.is_same(&server)))
    }

    /// Fails unless the server is a master.
    async fn run_id(&self, connection: &Arc<Connection>) -> Result<String, Fault> {
        Ok(self.state.dialer.timed("INFO", read_server(connection)).await?.run_id)
    }
}

impl Route for OpenRoute<'_> {
    fn is_switched(&self) -> BoxFuture<'_, Result<bool, Fault>> {
        Box::pin(async {
            // Do not look the host name up again, because holders may follow a name that has moved.
            let dialer = &self.state.dialer;
            let guard = match self.connection.peer {
                Peer::Tcp(address) => ConnectionGuard::open_at(dialer, self.config, vec![address]).await?,
                #[cfg(unix)]
                Peer::Unix(_) => ConnectionGuard::open(dialer, self.config).await?,
            };
            let found = self.run_id(&guard.connection).await?;

            // Compare only the process, because a backup changes the replication id.
            if self.state.session().is_some_and(|session| session.server.run_id == found) {
                return Ok(false);
            }

            // If the old server has died or become a replica, it grants nothing more. That is a
            // restart or a failover, after which holders may keep their locks.
            Ok(self.run_id(self.connection).await? != found)
        })
    }

    fn is_old_server_running(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.run_id(self.connection).await.is_ok() })
    }
}
