//! The connection settings that are common to all kinds of servers.

use std::time::Duration;

use super::failure::Failure;
use super::login::Login;
use super::tls_files::TlsFiles;
use super::typos::is_ensemble;
use crate::protections::Protections;

/// The default timeout of one step of connecting. It allows for one lost SYN, which TCP repeats
/// after a second.
pub(crate) const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the rate of DNS lookups if `maxExpiration` is short.
const MIN_RESOLVE_INTERVAL: Duration = Duration::from_millis(100);
/// Limits how long it takes to notice that a host name has moved, if `maxExpiration` is long.
const MAX_RESOLVE_INTERVAL: Duration = Duration::from_secs(3);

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
    /// The URL scheme that the user probably meant for this node, judging by the other settings. If
    /// set, the password is only sent after the server has replied in plain text.
    pub(crate) likely_scheme: Option<&'static str>,
    /// A request that checks whether the server replies in plain text. The dialer sends it on a
    /// separate connection. Redis does not need one, because its connections begin with `PING`.
    pub(crate) greeting: Option<&'static [u8]>,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            login: Login::default(),
            tls: None,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            node_timeout: None,
            resolve_interval: MAX_RESOLVE_INTERVAL,
            likely_scheme: None,
            greeting: None,
        }
    }
}

impl Access {
    /// Suggests `likely_scheme` in the error message. Use it when a server has not replied.
    pub(crate) fn advise_scheme(&self, mut failure: Failure) -> Failure {
        let Some(scheme) = self.likely_scheme else { return failure };

        let advice = if self.greeting.is_some() {
            format!("if this port has TLS, write {scheme}:// or set caFile (REDLOCK_CA_FILE)")
        } else if is_ensemble(scheme) {
            format!(
                "if this is a member of the ensemble, list all members in one URL, without spaces: \
                 {scheme}://A,B,C"
            )
        } else {
            format!(
                "if this is not a plain Redis server, repeat the scheme for each node: {scheme}://A,{scheme}://B"
            )
        };

        failure.detail += &format!(" (no password was sent; {advice})");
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
}
