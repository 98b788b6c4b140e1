//! Handles signs that another server has taken over a remembered address, which happens when a
//! pod's IP address is reused.
//!
//! After such a sign, the client waits for DNS. Otherwise an empty server at the old address could
//! grant locks that are still held at the new address, and a server with a different password would
//! fail all waiters with a permanent error. A quarantine would not be enough, because a DNS outage
//! can outlast it.

use std::net::SocketAddr;

use super::{MAX_SHARED_AGE, Name};
use crate::backend::connection::dial::{Dialer, no_contact};
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
#[cfg(any(feature = "redis", feature = "memcached"))]
use crate::id::Incarnation;
use crate::id::Instant;
use crate::node::NodeErrorKind;

impl Name {
    /// Takes the DNS answer that just invalidated an address. Reusing it avoids a second lookup,
    /// during which locks could expire.
    pub(super) fn take_correction(&mut self, now: Instant) -> Option<Vec<SocketAddr>> {
        let corrected_at = self.corrected_at.take()?;
        if self.addresses.is_empty() || now.saturating_since(corrected_at) > MAX_SHARED_AGE {
            return None;
        }
        Some(self.addresses.clone())
    }

    /// Whether DNS has not answered since the latest fallback.
    fn awaits_answer(&self) -> bool {
        self.unconfirmed.iter().any(|address| self.addresses.contains(address))
    }
}

impl Dialer {
    /// Confirms those of `addresses` that came from a fallback and are still unconfirmed: waits for
    /// DNS, and fails unless the host name still resolves to them. Other addresses are not checked.
    /// Call this before trusting a reply from an unknown store.
    pub(crate) async fn confirm(&self, server: &Endpoint, addresses: &[SocketAddr]) -> Result<(), Fault> {
        let mut remembered = addresses.to_vec();
        remembered.retain(|&address| self.names.is_unconfirmed(server, address));
        if remembered.is_empty() {
            return Ok(());
        }

        let current = self.await_lookup(server, &self.join_lookup(server)).await?;
        let Some(former) = remembered.iter().find(|address| !current.contains(address)) else {
            return Ok(());
        };

        lock(&self.names.entry(server)).corrected_at = Some(self.env.now());
        let detail = format!("the host {} is no longer at {}", server.host, former.ip());
        Err(no_contact(Fault::not_applied(NodeErrorKind::Unreachable, detail)))
    }

    /// Checks the server process that a new connection has reached. An unknown process is only
    /// accepted at an address that DNS has confirmed. Call this for every connection.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) async fn verify_process(
        &self,
        server: &Endpoint,
        peer: SocketAddr,
        process: Incarnation,
    ) -> Result<(), Fault> {
        let name = self.names.entry(server);
        let is_known = lock(&name).process == Some(process);

        if !is_known && self.names.is_unconfirmed(server, peer) {
            lock(&name).suspects_takeover = true;
            self.confirm(server, &[peer]).await?;
        }

        lock(&name).process = Some(process);
        Ok(())
    }

    /// Stops trusting the remembered addresses if a fallback is in use, because a reply came from
    /// an unknown ensemble.
    ///
    /// The etcd client reconnects by itself, so we may only notice the change in the reply to some
    /// request, when its connections are already open.
    #[cfg(feature = "etcd")]
    pub(crate) fn distrust_fallback(&self) {
        // An address stays unconfirmed, and its connection suspect, if DNS has since answered
        // without it, for example with "no such name".
        let names = self.names.all();
        if names.iter().all(|(_, name)| lock(name).unconfirmed.is_empty()) {
            return;
        }

        // Distrust all names, because the other members' addresses may lead to the unknown ensemble
        // too.
        for (_, name) in names {
            let mut name = lock(&name);
            name.addresses.clear();
            name.distrusted = name.unconfirmed.clone();
        }
    }

    /// Whether a connection must be [confirmed](Self::confirm) before its next request.
    #[cfg(feature = "etcd")]
    pub(crate) fn is_distrusted(&self, server: &Endpoint, peer: SocketAddr) -> bool {
        lock(&self.names.entry(server)).distrusted.contains(&peer)
    }

    /// Makes a permanent failure transient if it may come from another server that has taken over a
    /// remembered address. The next attempt waits for DNS, which settles the question.
    pub(in super::super) fn allow_for_takeover(&self, failure: Fault) -> Fault {
        if failure.kind.is_transient() {
            return failure;
        }

        // One attempt can involve several names, such as those of the sentinels and their master.
        let mut is_suspected = false;
        for (server, name) in self.names.all() {
            if !lock(&name).awaits_answer() {
                continue;
            }
            lock(&name).suspects_takeover = true;
            is_suspected = true;

            // Start a lookup now. The name may belong to a former master that nothing else resolves
            // again, and then the suspicion would never be cleared.
            self.finish_in_background(&self.join_lookup(&server));
        }
        if !is_suspected {
            return failure;
        }

        let failure = failure.about("DNS has not answered, so this error may come from another server");
        no_contact(failure.with_kind(NodeErrorKind::Unreachable))
    }

    pub(in super::super) fn resume_fallback(&self) {
        for (_, name) in self.names.all() {
            lock(&name).suspects_takeover = false;
        }
    }
}
