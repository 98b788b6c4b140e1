//! Detects a host name that leads to several servers.
//!
//! A connection uses one address of its host name, and another client may pick a different one. If
//! independent servers reply there, each grants the same lock. So before a node first uses a
//! server, it asks the name's other addresses who they are. A reconnect skips this, because a wait
//! for a silent address could cost a holder its lock.
//!
//! Any of these addresses could have got the main connection. They are opened in the same way, with
//! the same TLS checks before the login.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::Dialer;
use crate::backend::connection::addresses::Wording;
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::protocol::safety::shared_name::Others;

/// The remedy for such a name. Clients that reach different servers do not exclude each other, and
/// the correction moves some of them to another server.
const REMEDY: &str = "stop every client that uses this name first, and then make it resolve to only one of \
                      them, or replace it with that server's own address";

impl Dialer {
    /// Identifies the servers at the addresses that the host name has besides `peer`. Leaves out
    /// those for which `identify` returns `None`, and those that are still silent one node timeout
    /// after `set_up` has completed.
    pub(crate) async fn identify_others<'a, T>(
        &self,
        server: &Endpoint,
        peer: SocketAddr,
        set_up: impl Future,
        identify: impl Fn(SocketAddr) -> BoxFuture<'a, Option<(SocketAddr, T)>>,
    ) -> Others<SocketAddr, T> {
        let mut addresses = self.names.addresses(server);
        addresses.retain(|&address| address != peer);
        if addresses.is_empty() {
            return Others(Vec::new());
        }

        let timeout = async {
            set_up.await;
            sleep(&*self.env, self.access.reply_timeout(Duration::ZERO)).await;
        };
        let queries: FuturesUnordered<_> = addresses.into_iter().map(identify).collect();
        Others(queries.take_until(timeout).filter_map(ready).collect().await)
    }
}

/// The failure for a host name with different `stores` at these two addresses.
pub(crate) fn shared_name(stores: &'static str, server: &Endpoint, mut addresses: [SocketAddr; 2]) -> Fault {
    // Every client reports the same text, whichever address it has tried first.
    addresses.sort_unstable();
    let [first, second] = addresses;

    let first = format!("the host name {} has several addresses, and {first}", server.host);
    Wording { stores, remedy: REMEDY }.conflict(&first, &second)
}
