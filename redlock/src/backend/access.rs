//! Logins and TLS, which work alike for all kinds of servers.

pub(crate) mod credentials;
#[cfg(feature = "_tls")]
pub(crate) mod crypto;
pub(crate) mod handshake;
pub(crate) mod login;
pub(crate) mod small_file;
#[cfg(feature = "_tls")]
pub(crate) mod tls;
pub(crate) mod tls_files;

use std::time::Duration;

use crate::backend::access::login::Login;
use crate::backend::access::tls_files::TlsFiles;
use crate::backend::fault::Fault;
use crate::backend::settings::typos::is_ensemble;
use crate::protections::Protections;

/// The default timeout of one step of connecting. It allows for one lost SYN, which TCP repeats
/// after a second.
pub(crate) const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the rate of DNS lookups if `maxExpiration` is short.
const MIN_RESOLVE_INTERVAL: Duration = Duration::from_millis(100);
/// Limits how long it takes to notice that a host name has moved, if `maxExpiration` is long.
const MAX_RESOLVE_INTERVAL: Duration = Duration::from_secs(3);
/// Limits how long it takes to notice that an address leads to another server, if `maxExpiration`
/// is long.
const MAX_IDENTIFY_INTERVAL: Duration = Duration::from_secs(5);

/// Login, TLS and timeouts of a node. `Debug` shows no password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) login: Login,
    pub(crate) tls: Option<TlsFiles>,
    /// The timeout of each step of connecting.
    pub(crate) connect_timeout: Duration,
    /// The longest node timeout of the client. `None` for a node that was started without a
    /// builder.
    pub(crate) node_timeout: Option<Duration>,
    /// How often the host name of an open connection is resolved again.
    pub(crate) resolve_interval: Duration,
    /// How often the server is identified over a new connection, while it may have a lock of this
    /// client. Only set for a client's only node.
    pub(crate) identify_interval: Option<Duration>,
    /// How long a holder may rely on one vote at most. Only set with `identify_interval`.
    pub(crate) max_validity: Duration,
    /// The URL scheme that the user probably meant for this Redis node, judging by the other nodes.
    pub(crate) likely_scheme: Option<&'static str>,
    /// Redis does not need a greeting, because it checks its own connection with `PING`.
    pub(crate) greeting: Option<Greeting>,
}

/// Checks whether a server speaks plain text. The dialer sends it on a separate connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Greeting {
    /// A request to which the server replies without a login.
    pub(crate) request: &'static [u8],
    /// The URL scheme to advise if there is no reply.
    pub(crate) tls_scheme: &'static str,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            login: Login::default(),
            tls: None,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            node_timeout: None,
            resolve_interval: MAX_RESOLVE_INTERVAL,
            identify_interval: None,
            max_validity: Duration::ZERO,
            likely_scheme: None,
            greeting: None,
        }
    }
}

impl Access {
    pub(crate) fn with_greeting(&self, greeting: Greeting) -> Self {
        Self { greeting: Some(greeting), ..self.clone() }
    }

    /// Whether a login sends a password without TLS.
    pub(crate) fn has_plain_password(&self) -> bool {
        self.tls.is_none() && self.login.password.is_some()
    }

    /// Suggests `likely_scheme` in the error message. Use it when a server has not replied.
    pub(crate) fn advise_scheme(&self, mut failure: Fault) -> Fault {
        let Some(scheme) = self.likely_scheme else { return failure };

        let advice = if is_ensemble(scheme) {
            format!(
                "if this is a member of the ensemble, list all members in one URL, without spaces: \
                 {scheme}://A,B,C"
            )
        } else {
            format!(
                "if this is not a plain Redis server, repeat the scheme for each node: {scheme}://A,{scheme}://B"
            )
        };

        failure.remark(&format!(" (no password was sent; {advice})"));
        failure
    }

    /// Returns how long to wait for a reply: the node timeout (or else the connect timeout), but at
    /// least `min`.
    pub(crate) fn reply_timeout(&self, min: Duration) -> Duration {
        self.node_timeout.unwrap_or(self.connect_timeout).max(min)
    }

    /// Sets `resolve_interval` so that we notice a moved host name long before its new server
    /// leaves quarantine.
    pub(crate) fn resolve_within(&mut self, max_ttl: Duration, protections: &Protections) {
        let interval = (max_ttl / 10).clamp(MIN_RESOLVE_INTERVAL, MAX_RESOLVE_INTERVAL);
        self.resolve_interval = if protections.moved_name() { interval } else { Duration::MAX };
    }

    /// Sets `identify_interval` so that we notice a switched proxy long before its new server leaves
    /// quarantine. The interval is longer than that of lookups, because a login costs the server more.
    pub(crate) fn identify_within(&mut self, max_ttl: Duration, protections: &Protections) {
        let interval = (max_ttl / 6).clamp(MIN_RESOLVE_INTERVAL, MAX_IDENTIFY_INTERVAL);
        self.identify_interval = protections.moved_name().then_some(interval);
        self.max_validity = max_ttl;
    }
}
