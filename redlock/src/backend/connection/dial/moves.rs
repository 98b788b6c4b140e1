//! Detects that a host name has moved to another server.
//!
//! An open connection outlives its DNS record. A holder that stayed connected to the old servers
//! would keep renewing there forever, while new clients acquire the same lock on the new servers.

use std::future::pending;
use std::net::SocketAddr;

use super::Dialer;
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::NodeErrorKind;

/// The maximum number of addresses to remember for one server.
const MAX_KNOWN_ADDRESSES: usize = 32;

impl Dialer {
    /// Completes when the host name of `server` resolves to a different server than the one at the
    /// `known` addresses. Failed lookups are ignored.
    ///
    /// If the name has only new addresses, `is_same` checks whether they lead to the same server. A
    /// check that fails counts as a move, because other clients may reach a server there.
    pub(crate) async fn until_moved<F: Future<Output = Result<bool, Fault>> + Send>(
        &self,
        server: &Endpoint,
        mut known: Vec<SocketAddr>,
        is_same: impl Fn(Vec<SocketAddr>) -> F,
    ) -> Fault {
        if !server.is_name() {
            return pending().await;
        }

        // If we connected to a remembered address that DNS has not confirmed, it may already be
        // outdated, so check it immediately.
        let mut is_due = known.iter().any(|&address| self.names.is_unconfirmed(server, address));
        loop {
            if !is_due {
                sleep(&*self.env, self.access.resolve_interval).await;
            }
            is_due = false;

            let Ok(addresses) = self.resolve_fresh(server).await else { continue };
            if addresses.iter().any(|address| known.contains(address)) {
                continue;
            }

            let timeout = self.access.connect_timeout.saturating_mul(2);
            let check = within(&*self.env, timeout, is_same(addresses.clone())).await;
            let is_confirmed = check == Some(Ok(true));
            if !is_confirmed {
                let ips: Vec<_> = addresses.iter().map(|address| address.ip().to_string()).collect();
                let detail = format!("the host {} has moved to {}", server.host, ips.join(", "));
                return Fault::not_applied(NodeErrorKind::Unreachable, detail);
            }

            // The newest addresses go first, so that the limit drops the oldest.
            known.splice(..0, addresses);
            known.truncate(MAX_KNOWN_ADDRESSES);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::backend::access::Access;
    use crate::backend::connection::fixture::*;
    use crate::env::lock;

    #[tokio::test]
    async fn watch_outlasts_failed_lookups_and_other_addresses_of_the_same_server() {
        let [old, alias, moved] = [1, 2, 3].map(|port| socket_address(&local(port)));
        let access = Access { resolve_interval: Duration::ZERO, ..Access::default() };
        let server = Endpoint { host: "server.test".to_owned(), port: 1 };

        for of_moved in [Ok(false), Err(Fault::not_applied(NodeErrorKind::Timeout, "no reply"))] {
            let env = ManualEnv::new();
            *lock(&env.lookups) = vec![vec![old], vec![], vec![alias], vec![moved], vec![]];
            let dialer = Dialer::new(&access, Default::default(), &(env.clone() as _)).unwrap();

            in_time(dialer.until_moved(&server, vec![old], |addresses| {
                std::future::ready(if addresses == [alias] { Ok(true) } else { of_moved.clone() })
            }))
            .await;
            assert_eq!(lock(&env.lookups).len(), 1);
        }
    }
}
