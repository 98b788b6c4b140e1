//! Detects that a proxy has switched to another server.
//!
//! An open connection outlives the route of a proxy or a Kubernetes Service, so clients of one
//! address can reach two servers. A client that notices this uses neither of them. The new one may
//! have clients that connected later, and the old one may have clients that have not noticed.

use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};

use super::Dialer;
use crate::backend::connection::reconnect::{ConnectionState, Connectivity};
use crate::backend::connection::silence::Ttls;
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::telemetry::Link;

const SWITCHED: &str = "new connections to this address lead to another server, while the old one still runs and \
                        may grant locks to other clients; stop the old server, or make it a replica";

/// A planned failover demotes the old master soon after the switch. Holders that learn of that in
/// time keep their locks.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// Compares the server of an open connection with the one that a new connection reaches.
pub(crate) trait Route: Sync {
    /// Whether another server replies at the connection's address, while the old one still does.
    fn is_switched(&self) -> BoxFuture<'_, Result<bool, Fault>>;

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
    /// stopped.
    pub(crate) async fn serve(
        self,
        route: Option<&dyn Route>,
        mut serve: impl Future<Output = Fault> + Unpin,
    ) -> Fault {
        let Some((route, interval)) = route.zip(self.dialer.access.identify_interval) else {
            let _up = self.telemetry.up();
            return serve.await;
        };

        let mut sightings = Sightings::new(interval, self.dialer.access.max_validity);
        loop {
            let up = self.telemetry.up();
            if let Either::Left((failure, _)) =
                select(&mut serve, pin!(self.until_switched(route, interval))).await
            {
                return failure;
            }
            drop(up);

            let session = self.state.now().session().cloned();
            let failure = Fault::not_applied(NodeErrorKind::Unreachable, SWITCHED);
            self.state.set(ConnectionState::Disconnected(failure.clone()));
            self.telemetry.failed(SWITCHED);

            // Go on with the open connection. A proxy that leads to both servers in turn could give a
            // new one to the other server.
            match session {
                Some(session) if self.has_switched_back(route, &mut sightings).await => {
                    self.state.set(ConnectionState::Connected(session));
                }
                _ => return failure,
            }
        }
    }

    /// Waits until the address leads to the old server again, or that server has stopped.
    async fn has_switched_back(&self, route: &dyn Route, sightings: &mut Sightings) -> bool {
        let env = &*self.dialer.env;
        sightings.record(env.now());

        let mut pause = FIRST_PAUSE.min(sightings.interval);
        while route.is_old_server_running().await {
            if route.is_switched().await != Ok(false) {
                sightings.record(env.now());
            } else if sightings.rule_out_holders(env.now()) {
                return true;
            }

            sleep(env, pause).await;
            pause = (2 * pause).min(sightings.interval);
        }
        false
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

/// The period in which new connections may have reached the other server.
struct Sightings {
    interval: Duration,
    /// The time in which a holder on that server notices a switch back, and its lock ends.
    stop_time: Duration,
    first_and_latest: Option<(Instant, Instant)>,
}

impl Sightings {
    fn new(interval: Duration, max_validity: Duration) -> Self {
        Self { interval, stop_time: max_validity.saturating_add(interval), first_and_latest: None }
    }

    fn record(&mut self, now: Instant) {
        let current =
            self.first_and_latest.filter(|&(_, latest)| now.saturating_since(latest) < self.stop_time);
        self.first_and_latest = Some((current.map_or(now, |(first, _)| first), now));
    }

    /// Whether the other server is still early in its quarantine, or its holders have stopped.
    fn rule_out_holders(&self, now: Instant) -> bool {
        self.first_and_latest.is_none_or(|(first, latest)| {
            now.saturating_since(first) < 2 * self.interval || now.saturating_since(latest) >= self.stop_time
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_server_is_used_again_after_a_brief_switch_or_a_long_calm() {
        let at = |seconds| Instant::default().saturating_add(Duration::from_secs(seconds));
        let mut sightings = Sightings::new(Duration::from_secs(5), Duration::from_secs(30));
        [0, 5].into_iter().for_each(|seconds| sightings.record(at(seconds)));
        assert_eq!(
            [9, 10, 39, 40].map(|now| sightings.rule_out_holders(at(now))),
            [true, false, false, true]
        );

        sightings.record(at(40));
        assert!(sightings.rule_out_holders(at(49)));
    }
}
