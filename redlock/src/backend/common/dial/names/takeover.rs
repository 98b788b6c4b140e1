//! Handles the signs that another server has taken over a remembered address, as happens with the addresses of pods.
//!
//! After such a sign, the client waits for DNS. Otherwise an empty server could grant the locks that are held at the
//! name's new address, and one with another password would end all waiters with a permanent error.
//! A quarantine would not be enough, because DNS can be down for longer.

use std::net::SocketAddr;

use super::{MAX_SHARED_AGE, Name};
use crate::backend::common::dial::{Dialer, no_contact};
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::env::lock;
#[cfg(any(feature = "redis", feature = "memcached"))]
use crate::id::Incarnation;
use crate::id::Instant;
use crate::node::NodeErrorKind;

impl Name {
    /// Returns the answer that has just ruled out an address, once. A second slow lookup could cost holders their locks.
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
    /// Waits for DNS if any of these addresses is only remembered, and fails unless the name still has it. Call this
    /// before believing a reply that shows an unknown store.
    pub(crate) async fn confirm(&self, server: &Endpoint, addresses: &[SocketAddr]) -> Result<(), Failure> {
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
        Err(no_contact(Failure::new(NodeErrorKind::Unreachable, detail)))
    }

    /// Accepts an unknown server process only at an address that DNS confirms. Call it for each connection.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) async fn verify_process(
        &self,
        server: &Endpoint,
        peer: SocketAddr,
        process: Incarnation,
    ) -> Result<(), Failure> {
        let name = self.names.entry(server);
        let is_known = lock(&name).process == Some(process);

        if !is_known && self.names.is_unconfirmed(server, peer) {
            lock(&name).suspects_takeover = true;
            self.confirm(server, &[peer]).await?;
        }

        lock(&name).process = Some(process);
        Ok(())
    }

    /// Ends a fallback, if there is one, because a reply has shown an unknown ensemble.
    ///
    /// etcd reconnects by itself, and any request can reveal the change. So its connections are open by then.
    #[cfg(feature = "etcd")]
    pub(crate) fn distrust_fallback(&self) {
        // An answer that lacks the address, such as "no such name", does not make its connection trustworthy.
        let names = self.names.all();
        if names.iter().all(|(_, name)| lock(name).unconfirmed.is_empty()) {
            return;
        }

        // The addresses of the other members may lead to that ensemble too.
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

    /// Makes a permanent failure transient if it may come from another server. The next attempt will tell.
    pub(in super::super) fn allow_for_takeover(&self, failure: Failure) -> Failure {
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

            // Nothing else would resolve the name of a former master again, so the suspicion would never end.
            self.finish_in_background(&self.join_lookup(&server));
        }
        if !is_suspected {
            return failure;
        }

        let detail = format!("DNS has not answered, so this error may come from another server: {failure}");
        no_contact(Failure { kind: NodeErrorKind::Unreachable, detail, ..failure })
    }

    pub(in super::super) fn resume_fallback(&self) {
        for (_, name) in self.names.all() {
            lock(&name).suspects_takeover = false;
        }
    }
}
