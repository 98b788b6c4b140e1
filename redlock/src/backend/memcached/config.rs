//! How to reach the servers.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::url;
use crate::backend::common::access::{Access, Greeting};
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::{self, Endpoint, ListError, MAX_LISTED};
use crate::backend::common::login::Login;
pub use crate::backend::common::tls_files::TlsFiles;
use crate::backend::common::tls_files::TlsProfile;
use crate::backend::common::typos;
use crate::env::Env;
use crate::id::debug_as_message;
use crate::node::GuardGap;

/// How to reach one memcached, or several across which locks are sharded as in the Go framework
/// *due*. Neither errors nor `Debug` show a password.
#[derive(Clone, PartialEq, Eq)]
pub struct MemcachedConfig {
    /// The servers. This is never empty.
    pub(crate) servers: Vec<Endpoint>,
    pub(crate) prefix: String,
    pub(crate) access: Access,
    pub(super) restart_guard: bool,
    pub(crate) allow_eviction: bool,
    /// Whether this is a read-only client, which must not write anything when it connects.
    pub(super) for_reader: bool,
}

impl MemcachedConfig {
    /// The default port.
    pub const DEFAULT_PORT: u16 = 11_211;
    /// The default key prefix.
    pub const DEFAULT_PREFIX: &'static str = "redlock";
    /// The longest prefix, in bytes.
    pub const MAX_PREFIX: usize = 128;

    /// One server, by its host name or IP address (IPv6 without brackets), on the default port.
    pub fn new(host: impl Into<String>) -> Self {
        Self::of(vec![Endpoint { host: typos::trim(&host.into()).to_owned(), port: Self::DEFAULT_PORT }])
    }

    pub(super) fn of(servers: Vec<Endpoint>) -> Self {
        Self {
            servers,
            prefix: Self::DEFAULT_PREFIX.to_owned(),
            access: Access::default(),
            restart_guard: true,
            allow_eviction: false,
            for_reader: false,
        }
    }

    /// Parses `memcached://[user:password@]host[:port]`, or `memcacheds://` for TLS. User and
    /// password are percent-encoded, and an IPv6 host is enclosed in brackets.
    ///
    /// # Errors
    /// [`MemcachedConfigError`] if the URL is invalid. The error never quotes the URL, which may
    /// contain a password.
    pub fn from_url(url: &str) -> Result<Self, MemcachedConfigError> {
        url::parse(url).map_err(|error| match typos::mistake_in_url(url) {
            Some(reason) => MemcachedConfigError::Url { reason },
            None => error,
        })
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
    /// [`MemcachedConfigError`] if there is no address, one cannot be parsed, or one is given
    /// twice.
    pub fn sharded<I: IntoIterator<Item: AsRef<str>>>(addresses: I) -> Result<Self, MemcachedConfigError> {
        // Reject even a blank last address. Skipping it would change the number of servers, and so
        // move locks to different ones.
        let servers = Endpoint::parse_list(addresses, Self::DEFAULT_PORT).map_err(|error| match error {
            ListError::Empty => MemcachedConfigError::NoAddresses,
            ListError::TooLong => MemcachedConfigError::TooManyAddresses,
            ListError::Invalid { number, .. } => MemcachedConfigError::Address { number },
            ListError::Duplicate { endpoint, .. } => {
                MemcachedConfigError::DuplicateAddress { address: endpoint.to_string() }
            }
        })?;
        Ok(Self::of(servers))
    }

    /// Sets the port of the first server.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        if let Some(server) = self.servers.first_mut() {
            server.port = port;
        }
        self
    }

    /// Sets the key prefix, of at most [`MAX_PREFIX`](Self::MAX_PREFIX) bytes. The key of a lock is
    /// `prefix:name`, or `name` if the prefix is empty. Note that prefix `a` with name `b:c` gives
    /// the same key as prefix `a:b` with name `c`.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Logs in on every server (ASCII authentication, `memcached -Y`).
    #[must_use]
    pub fn login(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.access.login = Login::new(user, password);
        self
    }

    /// Enables TLS for every server.
    #[must_use]
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.access.tls = Some(files);
        self
    }

    /// Sets the timeout for each connection step (2 s by default); see
    /// [`LocksBuilder::connect_timeout`](crate::LocksBuilder::connect_timeout).
    #[must_use]
    pub fn connect_timeout(mut self, limit: Duration) -> Self {
        self.access.connect_timeout = limit;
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
        endpoint::join(&self.servers)
    }

    /// Whether it is one node over several servers, which has no restart guard.
    pub fn is_sharded(&self) -> bool {
        self.servers.len() > 1
    }

    /// Validates the settings without reading files or contacting a server.
    ///
    /// # Errors
    /// [`MemcachedConfigError`].
    pub fn validate(&self) -> Result<(), MemcachedConfigError> {
        if self.prefix.len() > Self::MAX_PREFIX {
            return Err(MemcachedConfigError::PrefixTooLong { len: self.prefix.len() });
        }
        if self.access.connect_timeout.is_zero() {
            return Err(MemcachedConfigError::ZeroConnectTimeout);
        }

        let login = &self.access.login;
        if let Some(user) = &login.username
            && (!is_login_word(user) || user.contains(':'))
        {
            return Err(MemcachedConfigError::Login { part: "user" });
        }
        if let Some(password) = login.fixed_password()
            && !is_login_word(password)
        {
            return Err(MemcachedConfigError::Login { part: "password" });
        }

        match self.access.tls.as_ref().and_then(TlsFiles::incomplete) {
            Some((given, missing)) => Err(MemcachedConfigError::TlsIncomplete { given, missing }),
            None => Ok(()),
        }
    }

    /// Creates the dialer. Blocks the thread while it reads the TLS files.
    pub(super) fn dialer(&self, env: &Arc<dyn Env>) -> Result<Arc<Dialer>, MemcachedConfigError> {
        #[cfg(feature = "_tls")]
        if self.access.tls.is_some() {
            for server in &self.servers {
                crate::backend::common::tls::server_name(&server.host)?;
            }
        }

        // Disable TLS session resumption. A memcached that verifies client certificates does not
        // set a session id context, and so refuses resumed sessions.
        let profile = TlsProfile { no_resumption: true, ..TlsProfile::default() };

        let greeting = Greeting { request: b"version\r\n", tls_scheme: "memcacheds" };
        Ok(Dialer::new(&self.access.with_greeting(greeting), profile, env)?)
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

impl fmt::Debug for MemcachedConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemcachedConfig")
            .field("address", &self.address())
            .field("prefix", &self.prefix)
            .field("access", &self.access)
            .field("restart_guard", &self.restart_guard)
            .field("allow_eviction", &self.allow_eviction)
            .finish()
    }
}

/// An error in a [`MemcachedConfig`]. Never contains a secret.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemcachedConfigError {
    /// The text is not a memcached URL.
    #[error(
        "not a memcached URL: {reason}; expected memcached://[user:password@]host[:port], or memcacheds:// for TLS, with characters like / # @ percent-encoded in user and password, and an IPv6 host in brackets"
    )]
    Url {
        /// The problem, without any part of the URL.
        reason: String,
    },
    /// One of the addresses is invalid.
    #[error(
        "address {number} of the memcached servers is not host:port; an IPv6 address is in brackets as in \
         [::1]:11211, and user and password do not belong in it"
    )]
    Address {
        /// The address's position in the list, starting at 1.
        number: usize,
    },
    /// There is no address.
    #[error("there are no addresses of memcached servers; expected at least one host:port")]
    NoAddresses,
    /// One server is given twice.
    #[error("{address} appears twice in the addresses of the memcached servers; name every server once")]
    DuplicateAddress {
        /// The address.
        address: String,
    },
    /// The list has more than 1,000 addresses.
    #[error("there are more than {MAX_LISTED} addresses; keep the locks on fewer servers")]
    TooManyAddresses,
    /// The prefix is longer than [`MemcachedConfig::MAX_PREFIX`].
    #[error("the prefix has {len} bytes; at most {} are allowed", MemcachedConfig::MAX_PREFIX)]
    PrefixTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The connect timeout is zero.
    #[error("the connect timeout is zero; no connection could ever be made (2 s is the default)")]
    ZeroConnectTimeout,
    /// The user or password is not valid for memcached.
    #[error(
        "the {part} is empty, or has a character that memcached's authentication file does not allow (a \
         space, a control character, or a colon in the user name)"
    )]
    Login {
        /// `user` or `password`.
        part: &'static str,
    },
    /// TLS was requested, but this build does not support it.
    #[error(
        "TLS is configured, but this program was built without the cargo feature `tls` of redlock-quorum"
    )]
    TlsNotBuilt,
    /// A TLS file cannot be used.
    #[error("{path}: {reason}; expected {expected} in PEM form", path = .path.display())]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// The problem.
        reason: String,
    },
    /// The client's certificate comes without its key, or the other way round.
    #[error("the client's {given} is given without its {missing}; mutual TLS needs both")]
    TlsIncomplete {
        /// The part that is set.
        given: &'static str,
        /// The part that is missing.
        missing: &'static str,
    },
    /// The certificates, key, host and platform are incompatible.
    #[error("TLS cannot be set up: {reason}")]
    Tls {
        /// The cause of the failure.
        reason: String,
    },
}

debug_as_message!(MemcachedConfigError);

crate::backend::common::tls_files::impl_from_tls_problem!(MemcachedConfigError);
