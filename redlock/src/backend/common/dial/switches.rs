//! Detects that a proxy has switched to another server.
//!
//! An open connection outlives the route of a proxy or a Kubernetes Service, so clients of one
//! address can reach two servers. A client that notices this uses neither of them. The new one may
//! have clients that connected later, and the old one may have clients that have not noticed.

use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};

use super::Dialer;
use crate::backend::common::failure::Failure;
use crate::backend::common::reconnect::{ConnectionState, Connectivity};
use crate::backend::common::silence::Ttls;
use crate::backend::common::task::sleep;
use crate::node::NodeErrorKind;
use crate::telemetry::Link;

const SWITCHED: &str = "new connections to this address lead to another server, while the old one still runs and \
                        may grant locks to other clients; stop the old server, or make it a replica";

/// Compares the server of an open connection with the one that a new connection reaches.
pub(crate) trait Route: Sync {
    /// Whether another server replies at the connection's address, while the old one still does.
    fn is_switched(&self) -> BoxFuture<'_, Result<bool, Failure>>;

    /// Whether the open connection still leads to a server that can grant locks.
    fn is_old_server_running(&self) -> BoxFuture<'_, bool>;
}

/// The parts of a node that a switch affects.
pub(crate) struct Watched<'a, S> {
    pub(crate) dialer: &'a Dialer,
    pub(crate) ttls: &'a Ttls,
    pub(crate) telemetry: &'a Link,
    pub(crate) state: &'a Connectivity<S>,
}

impl<S> Watched<'_, S> {
    /// Runs `serve` until the connection must end, and returns the reason. Without a `route`, no
    /// switch is detected.
    ///
    /// After a switch the node is disconnected, but this returns only once the old server has
    /// stopped, or the address leads to it again.
    pub(crate) async fn serve(
        self,
        route: Option<&dyn Route>,
        serve: impl Future<Output = Failure> + Unpin,
    ) -> Failure {
        let up = self.telemetry.up();
        let Some((route, interval)) = route.zip(self.dialer.access.identify_interval) else {
            return serve.await;
        };
        if let Either::Left((failure, _)) = select(serve, pin!(self.until_switched(route, interval))).await {
            return failure;
        }

        let failure = Failure::new(NodeErrorKind::Unreachable, SWITCHED);
        drop(up);
        self.state.set(ConnectionState::Disconnected(failure.clone()));
        self.telemetry.failed(SWITCHED);

        while route.is_old_server_running().await && route.is_switched().await != Ok(false) {
            sleep(&*self.dialer.env, interval).await;
        }
        failure
    }

    /// Only asks while the server may have a lock of this client.
    ///
    /// A check that fails proves nothing. The server may be at its connection limit, or the password
    /// may have changed, and then the open connection is the only way to renew.
    async fn until_switched(&self, route: &dyn Route, interval: Duration) {
        let env = &*self.dialer.env;
        loop {
            sleep(env, interval).await;
            self.ttls.until_in_use(env).await;

            if route.is_switched().await == Ok(true) {
                return;
            }
        }
    }
}
