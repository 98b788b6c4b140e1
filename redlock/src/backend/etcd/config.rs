//! The connection settings of an etcd ensemble.

use std::time::Duration;

use crate::backend::access::DEFAULT_CONNECT_TIMEOUT;
use crate::backend::access::login::Password;
pub use crate::backend::access::tls_files::TlsFiles;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::server_config::{DEFAULT_PREFIX, ServerConfig, ServerKind};
use crate::backend::settings::typos;
use crate::protocol::safety::replacement::QuarantineTimer;

const ETCD: ServerKind = ServerKind {
    name: "an etcd",
    schemes: ("etcd", "etcds"),
    url_form: "etcd://[user:password@]host[:port],host2[:port], or etcds:// for TLS, with characters like / # @ \
               percent-encoded in user and password",
    max_prefix: EtcdConfig::MAX_PREFIX,
};

/// How to reach one etcd ensemble.
///
/// ```
/// # use redlock::backend::etcd::EtcdConfig;
/// # fn main() -> Result<(), redlock::StoreConfigError> {
/// let config = EtcdConfig::from_url("etcd://locker:s3cret@10.0.0.1,10.0.0.2,10.0.0.3:2479")?.prefix("billing");
/// assert_eq!(config.address(), "10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2479");
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdConfig {
    pub(crate) server: ServerConfig,
    pub(crate) quarantine: QuarantineTimer,
    pub(crate) restart_guard: bool,
    /// Whether this is a read-only client, which must not write anything when it connects.
    pub(crate) is_read_only: bool,
    /// Whether the node belongs to a client that takes locks, rather than to an operator's check.
    pub(crate) takes_locks: bool,
}

impl EtcdConfig {
    /// The longest prefix, in bytes.
    pub const MAX_PREFIX: usize = 64;
    /// The default prefix.
    pub const DEFAULT_PREFIX: &'static str = DEFAULT_PREFIX;
    /// The default port.
    pub const DEFAULT_PORT: u16 = 2379;
    /// The default timeout for each connection step.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = DEFAULT_CONNECT_TIMEOUT;

    /// Configures an ensemble from its members, each `host[:port]`, with defaults for everything
    /// else. List all members: one that is not listed is not tried when the others fail. This does
    /// not use the network.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the list is empty, or contains a duplicate or invalid address.
    pub fn new(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, StoreConfigError> {
        let endpoints = typos::without_last_comma(endpoints);
        let endpoints = Endpoint::parse_list(endpoints, Self::DEFAULT_PORT, "etcd members")?;
        Ok(Self {
            server: ServerConfig::new(&ETCD, endpoints),
            quarantine: QuarantineTimer::with_defaults(None),
            restart_guard: true,
            is_read_only: false,
            takes_locks: false,
        })
    }

    /// Parses `etcd://[user:password@]host[:port],host2[:port]...`. The scheme `etcds://` enables
    /// TLS, and trusts the platform's root certificates unless [`tls`](Self::tls) says otherwise.
    /// The user and password are percent-decoded.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the URL is invalid. The error never quotes the URL, which may contain
    /// a password.
    pub fn from_url(url: &str) -> Result<Self, StoreConfigError> {
        let url = ETCD.split_url(url)?;
        if url.repeats_scheme() {
            return Err(ETCD.bad_url("it has a second scheme (members share one, as in etcd://A,B,C)"));
        }
        if !matches!(url.path, "" | "/") {
            return Err(ETCD.bad_url("it has a path (/)"));
        }

        let mut config = Self::new(url.endpoints.split(','))?;
        config.server.set_access(&url)?;
        Ok(config)
    }

    /// Sets the key prefix, of at most [`MAX_PREFIX`](Self::MAX_PREFIX) bytes. The key of a lock is
    /// `prefix:name`, or `name` if the prefix is empty. Note that prefix `a` with name `b:c` gives
    /// the same key as prefix `a:b` with name `c`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.server.prefix = prefix.into();
        self
    }

    /// The user to log in as. Needs a password.
    #[must_use]
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.server.access.login.username = Some(username.into());
        self
    }

    /// The user's password. It never appears in error messages or logs.
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.server.access.login.password = Some(Password::Text(password.into()));
        self
    }

    /// Logs in as a user.
    #[must_use]
    pub fn login(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.username(user).password(password)
    }

    /// Enables TLS with these files. Needs the cargo feature `tls`, or
    /// [another TLS feature](crate#tls).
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

    /// The node's address: the given members as `host:port,...`, without credentials.
    pub fn address(&self) -> String {
        self.server.address()
    }

    /// Validates the complete configuration.
    pub(crate) fn validate(&self) -> Result<(), StoreConfigError> {
        let login = &self.server.access.login;
        if login.is_set() && !login.is_complete() {
            let problem = "user and password must be set together; give both or neither";
            return Err(StoreConfigError::setting("username", problem));
        }
        self.server.validate()
    }
}
