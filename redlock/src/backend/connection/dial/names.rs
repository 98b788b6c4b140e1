//! Resolves host names, and falls back on the last answer while DNS is slow or down.
//!
//! A resolver repeats a lost query only after 5 s, which is long enough to lose a lock. The
//! fallback is not a cache, though: the resolver is always asked first, and each answer replaces
//! the previous one, including "no such name".
//!
//! Remembered addresses are only used while one of them accepts connections. If they refuse, the
//! server may simply have moved, so the safety rules must not take that refusal as evidence that it
//! has stopped.
//!
//! Another server may also have taken over a remembered address: see [`takeover`].

mod takeover;

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};

use super::{Dialer, LOOKUP_FACTOR, no_contact};
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::{Fault, io_message};
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
#[cfg(any(feature = "redis", feature = "memcached"))]
use crate::id::Incarnation;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// How long a lookup runs before the remembered addresses are tried as well.
const HEAD_START: Duration = Duration::from_millis(250);
/// The time between two attempts at the remembered addresses.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The initial pause before retrying a failed lookup, while the remembered addresses are tried in
/// parallel. The pause doubles with each retry.
const FIRST_LOOKUP_PAUSE: Duration = Duration::from_millis(50);
const MAX_LOOKUP_PAUSE: Duration = Duration::from_millis(200);
/// Lookups are only retried for this long after they began to fail. By then, a lock with the
/// default TTL has either expired or does not depend on this server.
const REPEAT_PERIOD: Duration = Duration::from_secs(10);
/// A reconnect joins a pending lookup up to this age instead of starting a new one, because each
/// hung lookup occupies a thread.
const MAX_SHARED_AGE: Duration = Duration::from_secs(5);
/// Sentinels and Clusters can keep announcing new names, so only this many are remembered.
const MAX_NAMES: usize = 256;

type Resolved = Result<Vec<SocketAddr>, Fault>;

/// The names that a node has looked up, with the most recently used one last.
#[derive(Default)]
pub(super) struct Names(Mutex<VecDeque<(Endpoint, Arc<Mutex<Name>>)>>);

#[derive(Default)]
struct Name {
    /// The latest answer. Empty before the first one, and after "no such name".
    addresses: Vec<SocketAddr>,
    /// When the lookup that returned `addresses` was started.
    asked_at: Instant,
    /// When lookups began to fail with temporary errors. Reset by the next answer.
    failing_since: Option<Instant>,
    /// The most recent lookup that other attempts can join, and when it was started.
    latest: Option<(WeakShared<BoxFuture<'static, Resolved>>, Instant)>,
    /// The addresses that the latest fallback used, and that DNS has not confirmed since.
    unconfirmed: Vec<SocketAddr>,
    /// The unconfirmed addresses at which an unknown etcd cluster may have replied.
    distrusted: Vec<SocketAddr>,
    /// When connecting to the remembered addresses last failed.
    fallback_failed_at: Instant,
    /// Whether another server may have taken over a remembered address. Disables the fallback until
    /// a server accepts the client.
    suspects_takeover: bool,
    /// When a DNS answer showed that we had connected to an outdated address. The next attempt
    /// reuses that answer.
    corrected_at: Option<Instant>,
    /// The server process that the latest connection reached.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    process: Option<Incarnation>,
}

struct Lookup {
    result: Shared<BoxFuture<'static, Resolved>>,
    started: Instant,
}

impl Names {
    fn entry(&self, server: &Endpoint) -> Arc<Mutex<Name>> {
        let mut names = lock(&self.0);
        let position = names.iter().position(|(known, _)| known == server);
        let known = position.and_then(|position| names.remove(position));
        let name = known.map(|(_, name)| name).unwrap_or_default();

        if names.len() == MAX_NAMES {
            names.pop_front();
        }
        names.push_back((server.clone(), Arc::clone(&name)));
        name
    }

    fn all(&self) -> VecDeque<(Endpoint, Arc<Mutex<Name>>)> {
        lock(&self.0).clone()
    }

    /// The latest answer for this name. Empty for an IP address, which is never looked up.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(super) fn addresses(&self, server: &Endpoint) -> Vec<SocketAddr> {
        lock(&self.entry(server)).addresses.clone()
    }

    pub(super) fn is_unconfirmed(&self, server: &Endpoint, address: SocketAddr) -> bool {
        lock(&self.entry(server)).unconfirmed.contains(&address)
    }
}

impl Name {
    fn record(&mut self, result: &io::Result<Vec<SocketAddr>>, asked_at: Instant) {
        // A slow lookup must not undo the answer to a later one.
        if asked_at < self.asked_at {
            return;
        }

        match result {
            Ok(addresses) => self.addresses.clone_from(addresses),
            Err(error) if is_temporary(error) => {
                self.failing_since.get_or_insert(asked_at);
                return;
            }
            Err(_) => self.addresses.clear(),
        }
        self.asked_at = asked_at;
        self.failing_since = None;
        self.unconfirmed.retain(|address| !self.addresses.contains(address));
        self.distrusted.retain(|address| !self.addresses.contains(address));
    }

    fn has_lasting_failure(&self, now: Instant) -> bool {
        self.failing_since.is_some_and(|since| now.saturating_since(since) >= REPEAT_PERIOD)
    }

    fn lookup_to_share(&self, now: Instant) -> Option<Lookup> {
        self.running_lookup().filter(|lookup| now.saturating_since(lookup.started) <= MAX_SHARED_AGE)
    }

    fn running_lookup(&self) -> Option<Lookup> {
        let (result, started) = self.latest.as_ref()?;
        let result = result.upgrade()?;
        if result.peek().is_some() {
            return None;
        }
        Some(Lookup { result, started: *started })
    }
}

impl Dialer {
    /// Resolves the server's host name without falling back on remembered addresses. Returns at
    /// least one address.
    pub(crate) fn resolve_fresh<'a>(&'a self, server: &'a Endpoint) -> BoxFuture<'a, Resolved> {
        Box::pin(async move {
            if let Ok(ip) = server.host.parse::<IpAddr>() {
                return Ok(vec![SocketAddr::new(ip, server.port)]);
            }

            self.await_lookup(server, &self.start_lookup(server)).await
        })
    }

    /// Returns at least one address at which to connect to the server. If DNS is slow or down, the
    /// addresses may come from an earlier lookup.
    pub(crate) fn resolve<'a>(&'a self, server: &'a Endpoint) -> BoxFuture<'a, Resolved> {
        Box::pin(async move {
            let name = self.names.entry(server);
            if lock(&name).addresses.is_empty() {
                return self.resolve_fresh(server).await;
            }

            if let Some(addresses) = lock(&name).take_correction(self.env.now()) {
                return Ok(addresses);
            }

            let lookup = self.join_lookup(server);
            if lock(&name).suspects_takeover {
                return self.await_lookup(server, &lookup).await;
            }

            let result = tokio::select! {
                biased;
                result = self.await_lookup(server, &lookup) => result,
                addresses = self.until_remembered_accepts(&name, lookup.started) => {
                    self.finish_in_background(&lookup);
                    return Ok(addresses);
                }
            };

            let Err(failure) = result else { return result };
            if lock(&name).addresses.is_empty() {
                return Err(failure);
            }

            let result = self.fall_back(server, &name, lookup, failure).await;
            if result.is_err() {
                self.on_failed_fallback(server);
            }
            result
        })
    }

    /// Tries the remembered addresses after `lookup` has failed or timed out.
    async fn fall_back(
        &self,
        server: &Endpoint,
        name: &Mutex<Name>,
        lookup: Lookup,
        mut failure: Fault,
    ) -> Resolved {
        // Keep asking DNS in parallel. Connecting to an abandoned address hangs for the whole
        // timeout, and meanwhile the server may come back at a new address.
        let remembered = tokio::select! {
            biased;
            remembered = self.try_remembered(name) => remembered,
            Some(answer) = self.repeat_until_answered(server, name, lookup) => return answer,
        };

        match remembered {
            Some(Ok(addresses)) => return Ok(addresses),
            Some(Err(last)) => failure.remark(&format!("; at its last known address: {}", last.detail())),
            None => {}
        }
        Err(failure)
    }

    /// Repeats a lookup until DNS gives addresses, or says that there is no such name. Gives up
    /// after [`REPEAT_PERIOD`].
    async fn repeat_until_answered(
        &self,
        server: &Endpoint,
        name: &Mutex<Name>,
        mut lookup: Lookup,
    ) -> Option<Resolved> {
        let mut pause = FIRST_LOOKUP_PAUSE;
        loop {
            // A lookup that has timed out still occupies a thread, so it must end before the next
            // one starts.
            let result = lookup.result.await;
            if result.is_ok() || lock(name).addresses.is_empty() {
                return Some(result);
            }
            if lock(name).has_lasting_failure(self.env.now()) {
                return None;
            }

            sleep(&*self.env, pause).await;
            pause = MAX_LOOKUP_PAUSE.min(pause * 2);

            // With this many queries, one is likely to be lost while DNS restarts. Do not share the
            // lookup, so that the next connection attempt does not have to wait for it.
            lookup = self.start_unshared_lookup(server);
            self.finish_in_background(&lookup);
        }
    }

    pub(crate) fn on_failed_fallback(&self, server: &Endpoint) {
        lock(&self.names.entry(server)).fallback_failed_at = self.env.now();
    }

    /// When connecting to remembered addresses last failed, across all names.
    pub(crate) fn fallback_failed_at(&self) -> Instant {
        self.names.all().iter().map(|(_, name)| lock(name).fallback_failed_at).max().unwrap_or_default()
    }

    /// Explains why a node has no connection yet.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn describe_first_attempt(&self) -> String {
        const UNDER_WAY: &str = "the first attempt is under way";

        match self.describe_pending_lookup() {
            Some(lookup) => format!("{UNDER_WAY}, and {lookup}"),
            None => UNDER_WAY.to_owned(),
        }
    }

    /// Describes a slow lookup of a name that has no addresses to fall back on.
    pub(crate) fn describe_pending_lookup(&self) -> Option<String> {
        let now = self.env.now();
        for (server, name) in self.names.all() {
            if !lock(&name).addresses.is_empty() {
                continue;
            }

            let lookup = lock(&name).running_lookup();
            if lookup.is_some_and(|lookup| now.saturating_since(lookup.started) >= HEAD_START) {
                return Some(format!("the DNS lookup of {} has not been answered", server.host));
            }
        }
        None
    }

    /// Returns a recent lookup that is still running, or else starts one.
    fn join_lookup(&self, server: &Endpoint) -> Lookup {
        let running = lock(&self.names.entry(server)).lookup_to_share(self.env.now());
        running.unwrap_or_else(|| self.start_lookup(server))
    }

    /// Starts a lookup that later attempts can join.
    fn start_lookup(&self, server: &Endpoint) -> Lookup {
        let lookup = self.start_unshared_lookup(server);
        lock(&self.names.entry(server)).latest =
            lookup.result.downgrade().map(|result| (result, lookup.started));
        lookup
    }

    fn start_unshared_lookup(&self, server: &Endpoint) -> Lookup {
        let started = self.env.now();
        let query = self.env.resolve(&server.host, server.port);
        let name = self.names.entry(server);
        let host = server.host.clone();

        let recorded = query.map(move |result| {
            lock(&name).record(&result, started);
            describe(&host, result)
        });
        Lookup { result: recorded.boxed().shared(), started }
    }

    async fn await_lookup(&self, server: &Endpoint, lookup: &Lookup) -> Resolved {
        let step = format!("the DNS lookup of {}", server.host);
        self.timed_or(LOOKUP_FACTOR, &step, lookup.result.clone(), no_contact).await
    }

    /// Lets the lookup finish in the background, so that a late answer is still recorded. Otherwise
    /// a resolver that is always slow could never correct the remembered addresses.
    fn finish_in_background(&self, lookup: &Lookup) {
        let timeout = self.access.connect_timeout.saturating_mul(LOOKUP_FACTOR);
        self.env.spawn(within(&*self.env, timeout, lookup.result.clone()).map(drop).boxed());
    }

    async fn until_remembered_accepts(&self, name: &Mutex<Name>, lookup_start: Instant) -> Vec<SocketAddr> {
        self.env.sleep_until(lookup_start.saturating_add(HEAD_START)).await;

        loop {
            let pause = sleep(&*self.env, RETRY_INTERVAL);
            if let Some(Ok(addresses)) = self.try_remembered(name).await {
                return addresses;
            }
            pause.await;
        }
    }

    /// Returns the remembered addresses if one of them accepts a connection, or `None` if there are
    /// none.
    async fn try_remembered(&self, name: &Mutex<Name>) -> Option<Resolved> {
        let addresses = lock(name).addresses.clone();
        if addresses.is_empty() {
            return None;
        }

        let reached = match self.open_tcp(addresses).await {
            Ok((_, reached)) => reached,
            Err(failure) => return Some(Err(failure)),
        };

        // Another lookup may have been answered in the meantime.
        let mut name = lock(name);
        if !name.addresses.contains(&reached) {
            return None;
        }
        name.unconfirmed = name.addresses.clone();
        Some(Ok(name.addresses.clone()))
    }
}

fn describe(host: &str, result: io::Result<Vec<SocketAddr>>) -> Resolved {
    let reason = match result {
        Ok(addresses) if !addresses.is_empty() => return Ok(addresses),
        Ok(_) => "it has no address".to_owned(),
        Err(error) if is_temporary(&error) => format!("no answer from DNS: {}", io_message(&error)),
        Err(error) => io_message(&error),
    };

    let detail = format!("the host {host} does not resolve ({reason})");
    Err(no_contact(Fault::not_applied(NodeErrorKind::Unreachable, detail)))
}

/// Whether a lookup error is temporary, meaning that DNS has not said whether the name exists. An
/// unrecognised error counts as temporary if it has an OS code, and as "no such name" otherwise.
fn is_temporary(error: &io::Error) -> bool {
    /// `WSAHOST_NOT_FOUND` and `WSANO_DATA`. Other systems report a missing name without a code.
    const NO_SUCH_NAME: [i32; 2] = [11_001, 11_004];

    if let Some(code) = error.raw_os_error() {
        return !NO_SUCH_NAME.contains(&code);
    }

    #[cfg(unix)]
    if crate::env::is_try_again(error) {
        return true;
    }

    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

#[cfg(test)]
mod tests;
