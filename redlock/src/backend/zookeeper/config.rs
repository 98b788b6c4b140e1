//! How to reach an ensemble, and how long its sessions last.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::url;
use crate::backend::common::access::Access;
use crate::backend::common::endpoint::{self, Endpoint, ListError, MAX_LISTED};
use crate::backend::common::login::Login;
use crate::backend::common::tls_files::TlsProblem;
use crate::backend::common::typos;
use crate::id::debug_as_message;
use crate::protocol::safety::replacement::QuarantineTimer;

/// The lower limit of the connect timeout, the touch delay and the session timeout.
const MIN_DURATION: Duration = Duration::from_millis(10);
/// The upper limit of the connect timeout and of the touch delay.
const MAX_DURATION: Duration = Duration::from_secs(366 * 86_400);

/// How to reach a ZooKeeper ensemble: all its members are one node. `Debug` does not show the
/// password.
#[derive(Clone, PartialEq)]
pub struct ZooKeeperConfig {
    pub(crate) members: Vec<Endpoint>,
    /// The path from the URL, below which all znodes are stored. Empty for the root.
    pub(crate) folder: String,
    pub(crate) prefix: String,
    pub(crate) access: Access,
    pub(super) session_timeout: Option<Duration>,
    pub(super) touch_delay: Duration,
    pub(super) longest_ttl: Duration,
    /// The quarantine after data loss. If `None`, it is derived from `longest_ttl`.
    pub(crate) quarantine: Option<QuarantineTimer>,
    pub(crate) restart_guard: bool,
    /// Whether this is a read-only client, which must not write anything when it connects.
    pub(super) for_reader: bool,
}

/// An error in a [`ZooKeeperConfig`]. Never contains a secret.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ZooKeeperConfigError {
    /// The URL has an unsupported scheme.
    #[error("expected zookeeper://[user:password@]host[:port],... or zookeepers:// for TLS")]
    Scheme,
    /// There is no member.
    #[error("no member is named; expected host[:port], several of them separated by commas")]
    MissingHost,
    /// A member is not a valid `host[:port]`, or is listed twice.
    #[error("member {position}: {reason}; expected host[:port], such as 10.0.0.1:2181 or [::1]:2181")]
    Member {
        /// The member's position in the list, starting at 1.
        position: usize,
        /// The problem.
        reason: &'static str,
    },
    /// The URL contains an unsupported component.
    #[error("the URL has a {part}, which is not supported")]
    Trailing {
        /// The unsupported part.
        part: &'static str,
    },
    /// A part of the URL has a control character, or is not valid percent-encoded UTF-8.
    #[error("the {part} in the URL is not valid percent-encoded UTF-8 without control characters")]
    Encoding {
        /// The invalid part.
        part: &'static str,
    },
    /// The user or the password is missing, or the user name contains a colon.
    #[error("digest authentication needs a user without a colon, and a password")]
    Login,
    /// The URL has an `@` after a slash, so its path may be a part of a password.
    #[error(
        "the URL has an `@` after a slash, so a password could become a path that anybody can list. If the \
         `@` belongs to the path, write %40 for it. If the slash belongs to the password, write %2F for it. \
         That moves the locks, so stop every client that has this setting first, and change the password if \
         this URL was in use"
    )]
    AtSignInPath,
    /// The path or the prefix has an empty segment.
    #[error("the {part} has an empty segment; expected names separated by single slashes")]
    Path {
        /// `path` or `prefix`.
        part: &'static str,
    },
    /// The path or the prefix is longer than [`ZooKeeperConfig::MAX_PREFIX`].
    #[error("the {part} has {len} bytes; at most {} are allowed", ZooKeeperConfig::MAX_PREFIX)]
    PathTooLong {
        /// `path` or `prefix`.
        part: &'static str,
        /// Its length in bytes.
        len: usize,
    },
    /// A duration is out of range.
    #[error("{what} is out of range; expected {expected}")]
    Duration {
        /// The name of the setting.
        what: &'static str,
        /// The allowed range.
        expected: &'static str,
    },
    /// TLS was requested without any trusted certificate authorities.
    #[error("TLS needs a file with the certificates of the authorities to trust (caFile, REDLOCK_CA_FILE)")]
    TlsWithoutCa,
    /// A client certificate without its key, or a key without its certificate.
    #[error("a client certificate needs both a certificate file and a key file")]
    TlsIncomplete,
    /// A file cannot be read or used.
    #[error("cannot use {}: {reason}; expected {expected}, as PEM", path.display())]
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
    /// This build does not support TLS.
    #[error("TLS is configured, but this program was built without the cargo feature `tls`")]
    NoTls,
}

debug_as_message!(ZooKeeperConfigError);

impl From<TlsProblem> for ZooKeeperConfigError {
    fn from(problem: TlsProblem) -> Self {
        match problem {
            TlsProblem::File { path, expected, reason } => Self::TlsFile { path, expected, reason },
            TlsProblem::Incomplete { .. } => Self::TlsIncomplete,
            TlsProblem::Unusable { reason } => Self::Tls { reason },
            TlsProblem::NotBuilt => Self::NoTls,
        }
    }
}

impl ZooKeeperConfig {
    /// The default port.
    pub const DEFAULT_PORT: u16 = 2181;
    /// The default prefix.
    pub const DEFAULT_PREFIX: &'static str = "redlock";
    /// The longest prefix, and the longest path in a URL, in bytes.
    pub const MAX_PREFIX: usize = 1_024;
    /// The default of [`touch_delay`](Self::touch_delay). It fits `tickTime` 2 s and `syncLimit` 5,
    /// as in ZooKeeper's own example.
    pub const DEFAULT_TOUCH_DELAY: Duration = Duration::from_secs(12);

    /// Configures an ensemble from its members, each `host[:port]`. List all of them, because the
    /// node does not discover others.
    ///
    /// # Errors
    /// [`ZooKeeperConfigError::MissingHost`] and [`ZooKeeperConfigError::Member`].
    pub fn new<I: IntoIterator<Item: AsRef<str>>>(members: I) -> Result<Self, ZooKeeperConfigError> {
        let wrong = |position, reason| ZooKeeperConfigError::Member { position, reason };
        let members = typos::without_last_comma(members);
        let members = Endpoint::parse_list(members, Self::DEFAULT_PORT).map_err(|error| match error {
            ListError::Empty => ZooKeeperConfigError::MissingHost,
            ListError::TooLong => wrong(MAX_LISTED + 1, "a list can have at most 1,000 members"),
            ListError::Invalid { number, reason } => wrong(number, reason),
            ListError::Duplicate { number, .. } => wrong(number, "it is named twice"),
        })?;
        Ok(Self {
            members,
            folder: String::new(),
            prefix: Self::DEFAULT_PREFIX.to_owned(),
            access: Access { connect_timeout: Duration::from_secs(3), ..Access::default() },
            session_timeout: None,
            touch_delay: Self::DEFAULT_TOUCH_DELAY,
            longest_ttl: Duration::from_secs(30),
            quarantine: None,
            restart_guard: true,
            for_reader: false,
        })
    }

    /// Parses `zookeeper://[user:password@]host[:port],host2[:port][/path]`, or `zookeepers://` for
    /// TLS. The user and password must be percent-encoded. All znodes are stored below the path.
    /// Write an `@` in the path as `%40`, and a slash in the password as `%2F`.
    ///
    /// # Errors
    /// [`ZooKeeperConfigError`]; it never includes the URL's contents.
    pub fn from_url(url: &str) -> Result<Self, ZooKeeperConfigError> {
        url::parse(url)
    }

    /// The znodes of locks are `/prefix/name`, or `/name` if the prefix is empty. Slashes in the
    /// prefix create nested znodes. The default is `redlock`. At most
    /// [`MAX_PREFIX`](Self::MAX_PREFIX) bytes.
    #[must_use]
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Authenticates with the `digest` scheme. Every znode that is created then belongs to this
    /// user alone (`CREATOR_ALL`). Without a login, znodes are open to everybody (`world:anyone`).
    #[must_use]
    pub fn login(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.access.login = Login::new(user, password);
        self
    }

    /// Connects with TLS, and trusts the certificate authorities in this PEM file. TLS requires
    /// this file, because there are no default authorities.
    ///
    /// ZooKeeper's client library can only use the process's default crypto provider. If the
    /// program has not installed one in rustls by the time the node starts, the cargo feature's
    /// provider becomes that default, and a later `install_default()` fails.
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.access.tls.get_or_insert_default().ca = Some(path.into());
        self
    }

    /// Connects with TLS, and presents this client certificate: PEM files of the certificate and
    /// its private key.
    #[must_use]
    pub fn client_certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let tls = self.access.tls.get_or_insert_default();
        tls.cert = Some(certificate.into());
        tls.key = Some(key.into());
        self
    }

    /// The session timeout to request. It defaults to the longest TTL plus twice
    /// [`touch_delay`](Self::touch_delay). The servers clamp it between their `minSessionTimeout`
    /// and `maxSessionTimeout` (by default 2 and 20 ticks, that is 4 s and 40 s).
    ///
    /// A shorter timeout frees the locks of a crashed client sooner. The longest possible TTL is
    /// the timeout minus 1.5 x `touch_delay`.
    #[must_use]
    pub fn session_timeout(self, timeout: Duration) -> Self {
        Self { session_timeout: Some(timeout), ..self }
    }

    /// How long a heartbeat may take, at most, to travel from this client to the leader. It must
    /// be more than `tickTime` x (`syncLimit` + 1/2) of the servers' configuration, plus the
    /// latency to the connected member. The default is 12 s.
    ///
    /// A smaller value is unsafe. A leader that stalls for a while may then end the session sooner
    /// than this client expects ([`ZooKeeperNode`](super::ZooKeeperNode), "Sessions").
    #[must_use]
    pub fn touch_delay(self, delay: Duration) -> Self {
        Self { touch_delay: delay, ..self }
    }

    /// How long a member may take to reply before another one is tried (3 s by default). A member
    /// that reports a backlog is given more time.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.access.connect_timeout = timeout;
        self
    }

    /// The longest TTL that will be requested; sessions must last longer. 30 s by default.
    #[must_use]
    pub fn longest_ttl(self, ttl: Duration) -> Self {
        Self { longest_ttl: ttl, ..self }
    }

    pub(crate) fn for_reader(self, for_reader: bool) -> Self {
        Self { for_reader, ..self }
    }

    /// The node's address, without credentials: `host:port,host2:port/path`.
    pub fn address(&self) -> String {
        format!("{}{}", endpoint::join(&self.members), self.folder)
    }

    /// The `prefix` with which `[lock.zookeeper]` has this node's znodes. That table has no path.
    pub(super) fn describe_table_prefix(&self) -> String {
        let root = format!("{}/{}", self.folder, self.prefix);
        format!("prefix = {:?}", root.trim_matches('/'))
    }

    /// The session timeout that is requested.
    pub(super) fn requested(&self) -> Duration {
        self.session_timeout.unwrap_or_else(|| self.longest_ttl.saturating_add(self.touch_delay * 2))
    }

    /// How much longer than a TTL the session timeout must be: one touch delay, plus half of one to
    /// cover the pause between two heartbeats.
    pub(super) fn overhead(&self) -> Duration {
        self.touch_delay.saturating_add(self.touch_delay / 2)
    }

    /// Validates the settings without reading files or contacting a server.
    pub(crate) fn validate(&self) -> Result<(), ZooKeeperConfigError> {
        validate_duration("connectTimeout", self.access.connect_timeout)?;
        validate_duration("touchDelay", self.touch_delay)?;

        // The wire protocol sends the timeout as a signed 32-bit number of milliseconds.
        let timeout = self.requested();
        if timeout < MIN_DURATION || timeout.as_millis() > i32::MAX as u128 {
            return Err(ZooKeeperConfigError::Duration {
                what: "the session timeout",
                expected: "10 ms to 24 days",
            });
        }

        // The scheme `digest` separates user and password by a colon.
        let login = &self.access.login;
        let is_bad_user = login.username.as_ref().is_some_and(|user| user.is_empty() || user.contains(':'));
        if is_bad_user || login.fixed_password() == Some("") {
            return Err(ZooKeeperConfigError::Login);
        }

        validate_path("path", self.folder.strip_prefix('/').unwrap_or(""))?;
        validate_path("prefix", &self.prefix)?;
        self.validate_tls()
    }

    fn validate_tls(&self) -> Result<(), ZooKeeperConfigError> {
        let Some(tls) = &self.access.tls else { return Ok(()) };

        if cfg!(not(feature = "_tls")) {
            return Err(ZooKeeperConfigError::NoTls);
        }
        if tls.incomplete().is_some() {
            return Err(ZooKeeperConfigError::TlsIncomplete);
        }
        if tls.ca.is_none() {
            return Err(ZooKeeperConfigError::TlsWithoutCa);
        }
        Ok(())
    }
}

fn validate_duration(what: &'static str, value: Duration) -> Result<(), ZooKeeperConfigError> {
    if !(MIN_DURATION..=MAX_DURATION).contains(&value) {
        return Err(ZooKeeperConfigError::Duration { what, expected: "10 ms to 366 days" });
    }
    Ok(())
}

fn validate_path(part: &'static str, path: &str) -> Result<(), ZooKeeperConfigError> {
    if path.len() > ZooKeeperConfig::MAX_PREFIX {
        return Err(ZooKeeperConfigError::PathTooLong { part, len: path.len() });
    }
    if !path.is_empty() && path.split('/').any(str::is_empty) {
        return Err(ZooKeeperConfigError::Path { part });
    }
    Ok(())
}

impl fmt::Debug for ZooKeeperConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ZooKeeperConfig")
            .field("address", &self.address())
            .field("prefix", &self.prefix)
            .field("access", &self.access)
            .field("session_timeout", &self.session_timeout)
            .field("touch_delay", &self.touch_delay)
            .field("longest_ttl", &self.longest_ttl)
            .finish_non_exhaustive()
    }
}
