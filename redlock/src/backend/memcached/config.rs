//! How to reach the servers.

use std::sync::Arc;
use std::time::Duration;

use crate::backend::access::Greeting;
use crate::backend::access::login::Login;
pub use crate::backend::access::tls_files::TlsFiles;
use crate::backend::access::tls_files::TlsProfile;
use crate::backend::connection::dial::Dialer;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::server_config::{DEFAULT_PREFIX, ServerConfig, ServerKind};
use crate::backend::settings::typos;
use crate::env::Env;
use crate::node::GuardGap;

const MEMCACHED: ServerKind = ServerKind {
    name: "a memcached",
    schemes: ("memcached", "memcacheds"),
    url_form: "memcached://[user:password@]host[:port], or memcacheds:// for TLS, with characters like / # @ \
               percent-encoded in user and password, and an IPv6 host in brackets",
    max_prefix: MemcachedConfig::MAX_PREFIX,
};

/// How to reach one memcached, or several across which locks are sharded as in the Go framework
/// *due*. Neither errors nor `Debug` show a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemcachedConfig {
    pub(crate) server: ServerConfig,
    pub(super) restart_guard: bool,
    pub(crate) allow_eviction: bool,
    /// Whether this is a read-only client, which must not write anything when it connects.
    pub(super) for_reader: bool,
}

impl MemcachedConfig {
    /// The default port.
    pub const DEFAULT_PORT: u16 = 11_211;
    /// The default key prefix.
    pub const DEFAULT_PREFIX: &'static str = DEFAULT_PREFIX;
    /// The longest prefix, in bytes.
    pub const MAX_PREFIX: usize = 128;

    /// One server, by its host name or IP address (IPv6 without brackets), on the default port.
    pub fn new(host: impl Into<String>) -> Self {
        Self::of(vec![Endpoint { host: typos::trim(&host.into()).to_owned(), port: Self::DEFAULT_PORT }])
    }

    pub(super) fn of(servers: Vec<Endpoint>) -> Self {
        Self {
            server: ServerConfig::new(&MEMCACHED, servers),
            restart_guard: true,
            allow_eviction: false,
            for_reader: false,
        }
    }

    /// Parses `memcached://[user:password@]host[:port]`, or `memcacheds://` for TLS. User and
    /// password are percent-encoded, and an IPv6 host is enclosed in brackets.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the URL is invalid. The error never quotes the URL, which may
    /// contain a password.
    pub fn from_url(url: &str) -> Result<Self, StoreConfigError> {
        Self::parse(url)
            .map_err(|error| typos::mistake_in_url(url).map_or(error, |reason| MEMCACHED.bad_url(reason)))
    }

    fn parse(text: &str) -> Result<Self, StoreConfigError> {
        let url = MEMCACHED.split_url(text)?;
        let server =
            Endpoint::parse(url.endpoints, Self::DEFAULT_PORT).map_err(|reason| MEMCACHED.bad_url(reason))?;
        if !matches!(url.path, "" | "/") {
            return Err(MEMCACHED.bad_url("there is unexpected text after the host and port"));
        }

        let mut config = Self::of(vec![server]);
        config.server.set_access(&url)?;
        Ok(config)
    }

    /// Configures one node that is sharded over several servers. As in *due*, a lock's server is
    /// the CRC-32 (IEEE) of its key modulo the number of servers, so the order of the list matters.
    /// Each address is `host`, `host:port` or `[IPv6]:port`. A list of one is the same as
    /// [`new`](Self::new).
    ///
    /// Several servers [have no restart guard](super::MemcachedNode), so a builder refuses them
    /// until you turn that off.
    ///
    /// # Errors
    /// [`StoreConfigError`] if there is no address, one cannot be parsed, or one is given
    /// twice.
    pub fn sharded<I: IntoIterator<Item: AsRef<str>>>(addresses: I) -> Result<Self, StoreConfigError> {
        // Reject even a blank last address. Skipping it would change the number of servers, and so
        // move locks to different ones.
        Endpoint::parse_list(addresses, Self::DEFAULT_PORT, "memcached servers").map(Self::of)
    }

    /// Sets the port of the first server.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        if let Some(server) = self.server.endpoints.first_mut() {
            server.port = port;
        }
        self
    }

    /// Sets the key prefix, of at most [`MAX_PREFIX`](Self::MAX_PREFIX) bytes. The key of a lock is
    /// `prefix:name`, or `name` if the prefix is empty. Note that prefix `a` with name `b:c` gives
    /// the same key as prefix `a:b` with name `c`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.server.prefix = prefix.into();
        self
    }

    /// Logs in on every server (ASCII authentication, `memcached -Y`).
    #[must_use]
    pub fn login(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.server.access.login = Login::new(user, password);
        self
    }

    /// Enables TLS for every server.
    #[must_use]
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.server.access.tls = Some(files);
        self
    }

    /// Sets the timeout for each connection step (2 s by default); see
    /// [`LocksBuilder::connect_timeout`](crate::LocksBuilder::connect_timeout).
    #[must_use]
    pub fn connect_timeout(mut self, limit: Duration) -> Self {
        self.server.access.connect_timeout = limit;
        self
    }

    /// Enables or disables the restart guard, which stops a server that may have lost locks from
    /// granting new ones. [`LocksBuilder::restart_guard`](crate::LocksBuilder::restart_guard) sets
    /// this, except on a node that you start yourself. Without the guard, no marker is read or
    /// written. A sharded node never has the guard.
    #[must_use]
    pub fn restart_guard(self, on: bool) -> Self {
        Self { restart_guard: on, ..self }
    }

    /// Lets a server grant new locks although it has evicted items (`allowEviction`, off by
    /// default). It can then grant a held lock to a second holder.
    ///
    /// [`LocksBuilder::allow_eviction`](crate::LocksBuilder::allow_eviction) turns this on for
    /// every node that the builder starts.
    #[must_use]
    pub fn allow_eviction(self, on: bool) -> Self {
        Self { allow_eviction: on, ..self }
    }

    pub(crate) fn for_reader(self, for_reader: bool) -> Self {
        Self { for_reader, ..self }
    }

    /// The node's address, without credentials: `host:port`; several are joined by commas.
    pub fn address(&self) -> String {
        self.server.address()
    }

    /// Whether it is one node over several servers, which has no restart guard.
    pub fn is_sharded(&self) -> bool {
        self.server.endpoints.len() > 1
    }

    /// Validates the settings without reading files or contacting a server.
    ///
    /// # Errors
    /// [`StoreConfigError`].
    pub fn validate(&self) -> Result<(), StoreConfigError> {
        self.server.validate()?;

        let login = &self.server.access.login;
        if let Some(user) = &login.username
            && (!is_login_word(user) || user.contains(':'))
        {
            return Err(bad_login("username", "user"));
        }
        if let Some(password) = login.fixed_password()
            && !is_login_word(password)
        {
            return Err(bad_login("password", "password"));
        }
        Ok(())
    }

    /// Creates the dialer. Blocks the thread while it reads the TLS files.
    pub(super) fn dialer(&self, env: &Arc<dyn Env>) -> Result<Arc<Dialer>, StoreConfigError> {
        #[cfg(feature = "_tls")]
        if self.server.access.tls.is_some() {
            for server in &self.server.endpoints {
                crate::backend::access::tls::server_name(&server.host)?;
            }
        }

        // Disable TLS session resumption. A memcached that verifies client certificates does not
        // set a session id context, and so refuses resumed sessions.
        let profile = TlsProfile { no_resumption: true, ..TlsProfile::default() };

        let greeting = Greeting { request: b"version\r\n", tls_scheme: "memcacheds" };
        Ok(Dialer::new(&self.server.access.with_greeting(greeting), profile, env)?)
    }

    /// Whether the restart guard is in effect, so that the server keeps a marker.
    pub(super) fn is_guarded(&self) -> bool {
        self.guard_gap().is_none()
    }

    pub(super) fn guard_gap(&self) -> Option<GuardGap> {
        if self.is_sharded() {
            return Some(GuardGap::Shards);
        }

        (!self.restart_guard).then_some(GuardGap::StartedWithout)
    }
}

/// Whether `text` is valid as a user name or password. Both are sent on one line, separated by a
/// space.
fn is_login_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c == ' ' || c.is_control())
}

fn bad_login(key: &'static str, part: &str) -> StoreConfigError {
    let problem = format!(
        "the {part} is empty, or has a character that memcached's authentication file does not allow (a space, a \
         control character, or a colon in the user name)"
    );
    StoreConfigError::setting(key, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        let read = |url| MemcachedConfig::from_url(url).unwrap();
        assert_eq!(read("memcached://H"), MemcachedConfig::new("h"));
        assert_eq!(read("memcached://h:7/"), MemcachedConfig::new("h").port(7));
        assert_eq!(read("memcached://[::1]:7").address(), "[::1]:7");
        let login = MemcachedConfig::new("h").login("a@b", "/:#é");
        assert_eq!(read("memcached://a%40b:%2F%3A%23%C3%A9@h"), login);
        assert_eq!(read("memcacheds://h"), MemcachedConfig::new("h").tls(TlsFiles::platform()));
        let sharded = MemcachedConfig::sharded(["a", "b:7", "[::1]:8"]).unwrap();
        assert_eq!(sharded.address(), "a:11211,b:7,[::1]:8");
        assert!(sharded.is_sharded());
    }

    #[test]
    fn invalid_configuration_is_refused() {
        let good = || MemcachedConfig::new("h");
        assert_eq!(good().validate(), Ok(()));
        for bad in [
            good().prefix("x".repeat(129)),
            good().connect_timeout(std::time::Duration::ZERO),
            good().login("", "p"),
            good().login("u", "p p"),
            good().login("u:v", "p"),
            good().login("u", "p\r\nflush_all"),
            good().tls(TlsFiles::platform().cert("c")),
            good().tls(TlsFiles::platform().key("c")),
        ] {
            assert!(bad.validate().is_err(), "{bad:?}");
        }
    }
}
