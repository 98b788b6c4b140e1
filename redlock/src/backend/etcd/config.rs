//! The connection settings of an etcd ensemble.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::url;
use crate::backend::common::access::{Access, DEFAULT_CONNECT_TIMEOUT};
use crate::backend::common::endpoint::{self, Endpoint, ListError, MAX_LISTED};
use crate::backend::common::login::Password;
pub use crate::backend::common::tls_files::TlsFiles;
use crate::backend::common::typos;
use crate::id::debug_as_message;
use crate::protocol::safety::replacement::QuarantineTimer;

/// How to reach one etcd ensemble.
///
/// ```
/// # use redlock::backend::etcd::EtcdConfig;
/// # fn main() -> Result<(), redlock::backend::etcd::EtcdConfigError> {
/// let config = EtcdConfig::from_url("etcd://locker:s3cret@10.0.0.1,10.0.0.2,10.0.0.3:2479")?.prefix("billing");
/// assert_eq!(config.address(), "10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2479");
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct EtcdConfig {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) prefix: String,
    pub(crate) access: Access,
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
    pub const DEFAULT_PREFIX: &'static str = "redlock";
    /// The default port.
    pub const DEFAULT_PORT: u16 = 2379;
    /// The default timeout for each connection step.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = DEFAULT_CONNECT_TIMEOUT;

    /// Configures an ensemble from its members, each `host[:port]`, with defaults for everything
    /// else. List all members: one that is not listed is not tried when the others fail. This does
    /// not use the network.
    ///
    /// # Errors
    /// [`EtcdConfigError`] if the list is empty, or contains a duplicate or invalid address.
    pub fn new(endpoints: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, EtcdConfigError> {
        let endpoints = typos::without_last_comma(endpoints);
        let endpoints = Endpoint::parse_list(endpoints, Self::DEFAULT_PORT).map_err(|error| match error {
            ListError::Empty => EtcdConfigError::NoEndpoints,
            ListError::TooLong => EtcdConfigError::TooManyEndpoints,
            ListError::Invalid { number, .. } => EtcdConfigError::Endpoint { number },
            ListError::Duplicate { number, .. } => EtcdConfigError::Duplicate { number },
        })?;
        Ok(Self {
            endpoints,
            prefix: Self::DEFAULT_PREFIX.to_owned(),
            access: Access::default(),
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
    /// [`EtcdConfigError`] if the URL is invalid. The error never quotes the URL, which may contain
    /// a password.
    pub fn from_url(url: &str) -> Result<Self, EtcdConfigError> {
        url::parse(url)
    }

    /// Sets the key prefix, of at most [`MAX_PREFIX`](Self::MAX_PREFIX) bytes. The key of a lock is
    /// `prefix:name`, or `name` if the prefix is empty. Note that prefix `a` with name `b:c` gives
    /// the same key as prefix `a:b` with name `c`.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// The user to log in as. Needs a password.
    #[must_use]
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.access.login.username = Some(username.into());
        self
    }

    /// The user's password. It never appears in error messages or logs.
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.access.login.password = Some(Password::Text(password.into()));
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

    /// The node's address: the given members as `host:port,...`, without credentials.
    pub fn address(&self) -> String {
        endpoint::join(&self.endpoints)
    }

    /// Validates the complete configuration.
    pub(crate) fn validate(&self) -> Result<(), EtcdConfigError> {
        if self.prefix.len() > Self::MAX_PREFIX {
            return Err(EtcdConfigError::PrefixTooLong { len: self.prefix.len() });
        }
        if self.access.login.is_set() && !self.access.login.is_complete() {
            return Err(EtcdConfigError::LoginIncomplete);
        }
        if self.access.connect_timeout.is_zero() {
            return Err(EtcdConfigError::ZeroConnectTimeout);
        }
        Ok(())
    }
}

impl fmt::Debug for EtcdConfig {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdConfig")
            .field("address", &self.address())
            .field("prefix", &self.prefix)
            .field("access", &self.access)
            .finish()
    }
}

/// An error in an [`EtcdConfig`]. Never contains a secret.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EtcdConfigError {
    /// The URL does not begin with an etcd scheme.
    #[error("expected a URL such as etcd://host:2379,host2:2379, or etcds:// for TLS")]
    Scheme,
    /// The URL has extra text after the endpoints.
    #[error(
        "the URL has a {part}; expected etcd://[user:password@]host[:port],... alone (percent-encode \
         special characters in a password)"
    )]
    Trailing {
        /// The unexpected part.
        part: &'static str,
    },
    /// The URL contains an invalid character.
    #[error("the URL has a control character")]
    ControlCharacter,
    /// A part of the URL is not valid UTF-8 after percent-decoding.
    #[error("the {part} in the URL is not UTF-8 once it is percent-decoded")]
    Encoding {
        /// The invalid part.
        part: &'static str,
    },
    /// There is no endpoint.
    #[error("there is no endpoint; expected at least one host[:port]")]
    NoEndpoints,
    /// An endpoint is not a valid address.
    #[error(
        "endpoint {number} is invalid; expected host, host:port or [IPv6]:port, several of them separated \
         by commas"
    )]
    Endpoint {
        /// The endpoint's position in the list, starting at 1.
        number: usize,
    },
    /// An endpoint is listed twice.
    #[error("endpoint {number} is a duplicate; list each member once")]
    Duplicate {
        /// The endpoint's position in the list, starting at 1.
        number: usize,
    },
    /// The list has more than 1,000 endpoints.
    #[error("there are more than {MAX_LISTED} endpoints; list only the members of one cluster")]
    TooManyEndpoints,
    /// A user without a password, or the other way round.
    #[error("user and password must be set together; give both or neither")]
    LoginIncomplete,
    /// The prefix is longer than [`EtcdConfig::MAX_PREFIX`].
    #[error("the prefix has {len} bytes; at most {} are allowed", EtcdConfig::MAX_PREFIX)]
    PrefixTooLong {
        /// The length of the prefix in bytes.
        len: usize,
    },
    /// The connect timeout is zero.
    #[error("the connect timeout is zero, so no connection could succeed; set at least a few milliseconds")]
    ZeroConnectTimeout,
    /// TLS was requested, but this build does not support it.
    #[error(
        "TLS is configured, but this program was built without the cargo feature `tls` of redlock-quorum"
    )]
    TlsNotBuilt,
    /// A certificate without its key, or the other way round.
    #[error("a client {given} is set but no {missing}; a client certificate needs both")]
    TlsIncomplete {
        /// The part that is set.
        given: &'static str,
        /// The part that is missing.
        missing: &'static str,
    },
    /// A file that cannot be used.
    #[error("cannot use {} as a PEM file containing {expected}: {reason}", path.display())]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// The reason why the file cannot be used.
        reason: String,
    },
    /// TLS cannot be set up.
    #[error("TLS cannot be set up: {reason}")]
    Tls {
        /// The cause of the failure.
        reason: String,
    },
}

debug_as_message!(EtcdConfigError);

crate::backend::common::tls_files::impl_from_tls_problem!(EtcdConfigError);
