//! How to reach an ensemble, and how long its sessions last.

use std::path::PathBuf;
use std::time::Duration;

use crate::backend::access::login::Login;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::server_config::{DEFAULT_PREFIX, ServerConfig, ServerKind};
use crate::backend::settings::typos;
use crate::backend::settings::url::{ServerUrl, decode_strictly};
use crate::protocol::safety::replacement::QuarantineTimer;

const ZOOKEEPER: ServerKind = ServerKind {
    name: "a ZooKeeper",
    schemes: ("zookeeper", "zookeepers"),
    url_form: "zookeeper://[user:password@]host[:port],host2[:port][/path], or zookeepers:// for TLS",
    max_prefix: ZooKeeperConfig::MAX_PREFIX,
};
/// The servers of an ensemble, for messages.
pub(super) const MEMBERS: &str = "ZooKeeper members";
/// The lower limit of the connect timeout, the touch delay and the session timeout.
const MIN_DURATION: Duration = Duration::from_millis(10);
/// The upper limit of the connect timeout and of the touch delay.
const MAX_DURATION: Duration = Duration::from_secs(366 * 86_400);

/// How to reach a ZooKeeper ensemble: all its members are one node. `Debug` does not show the
/// password.
#[derive(Debug, Clone, PartialEq)]
pub struct ZooKeeperConfig {
    pub(crate) server: ServerConfig,
    /// The path from the URL, below which all znodes are stored. Empty for the root.
    pub(crate) folder: String,
    pub(super) session_timeout: Option<Duration>,
    pub(super) touch_delay: Duration,
    pub(super) longest_ttl: Duration,
    /// The quarantine after data loss. If `None`, it is derived from `longest_ttl`.
    pub(crate) quarantine: Option<QuarantineTimer>,
    pub(crate) restart_guard: bool,
    /// Whether this is a read-only client, which must not write anything when it connects.
    pub(super) for_reader: bool,
}

impl ZooKeeperConfig {
    /// The default port.
    pub const DEFAULT_PORT: u16 = 2181;
    /// The default prefix.
    pub const DEFAULT_PREFIX: &'static str = DEFAULT_PREFIX;
    /// The longest prefix, and the longest path in a URL, in bytes.
    pub const MAX_PREFIX: usize = 1_024;
    /// The default of [`touch_delay`](Self::touch_delay). It fits `tickTime` 2 s and `syncLimit` 5,
    /// as in ZooKeeper's own example.
    pub const DEFAULT_TOUCH_DELAY: Duration = Duration::from_secs(12);

    /// Configures an ensemble from its members, each `host[:port]`. List all of them, because the
    /// node does not discover others.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the list is empty, or contains a duplicate or invalid address.
    pub fn new<I: IntoIterator<Item: AsRef<str>>>(members: I) -> Result<Self, StoreConfigError> {
        let members = Endpoint::parse_list(typos::without_last_comma(members), Self::DEFAULT_PORT, MEMBERS)?;
        let mut server = ServerConfig::new(&ZOOKEEPER, members);
        server.access.connect_timeout = Duration::from_secs(3);

        Ok(Self {
            server,
            folder: String::new(),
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
    /// [`StoreConfigError`]; it never includes the URL's contents.
    pub fn from_url(url: &str) -> Result<Self, StoreConfigError> {
        let url = ZOOKEEPER.split_url(url)?;
        let folder = folder_in(&url)?;

        let mut config = Self { folder, ..Self::new(url.endpoints.split(','))? };
        config.server.set_access(&url)?;

        // Without a login the znodes are open to everybody, so an unset variable must not go unnoticed.
        if url.login.is_some() && !config.server.access.login.is_set() {
            return Err(ZOOKEEPER.bad_url("user and password are empty"));
        }

        // A URL cannot name the CA file, so that may still be set later.
        config.validate_values()?;
        Ok(config)
    }

    /// The znodes of locks are `/prefix/name`, or `/name` if the prefix is empty. Slashes in the
    /// prefix create nested znodes. The default is `redlock`. At most
    /// [`MAX_PREFIX`](Self::MAX_PREFIX) bytes.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.server.prefix = prefix.into();
        self
    }

    /// Authenticates with the `digest` scheme. Every znode that is created then belongs to this
    /// user alone (`CREATOR_ALL`). Without a login, znodes are open to everybody (`world:anyone`).
    #[must_use]
    pub fn login(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.server.access.login = Login::new(user, password);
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
        self.server.access.tls.get_or_insert_default().ca = Some(path.into());
        self
    }

    /// Connects with TLS, and presents this client certificate: PEM files of the certificate and
    /// its private key.
    #[must_use]
    pub fn client_certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let tls = self.server.access.tls.get_or_insert_default();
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
        self.server.access.connect_timeout = timeout;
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
        format!("{}{}", self.server.address(), self.folder)
    }

    /// The `prefix` with which `[lock.zookeeper]` has this node's znodes. That table has no path.
    pub(super) fn describe_table_prefix(&self) -> String {
        let root = format!("{}/{}", self.folder, self.server.prefix);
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
    pub(crate) fn validate(&self) -> Result<(), StoreConfigError> {
        self.validate_values()?;

        if self.server.access.tls.as_ref().is_some_and(|tls| tls.ca.is_none()) {
            let problem = "TLS needs a file with the certificates of the authorities to trust (caFile, REDLOCK_CA_FILE)";
            return Err(StoreConfigError::setting("caFile", problem));
        }
        Ok(())
    }

    fn validate_values(&self) -> Result<(), StoreConfigError> {
        let access = &self.server.access;
        validate_duration("connectTimeout", access.connect_timeout)?;
        validate_duration("touchDelay", self.touch_delay)?;

        // The wire protocol sends the timeout as a signed 32-bit number of milliseconds.
        let timeout = self.requested();
        if timeout < MIN_DURATION || timeout.as_millis() > i32::MAX as u128 {
            let problem = "the session timeout is out of range; expected 10 ms to 24 days";
            return Err(StoreConfigError::setting("sessionTimeout", problem));
        }

        // The scheme `digest` separates user and password by a colon.
        let is_bad_user =
            access.login.username.as_ref().is_some_and(|user| user.is_empty() || user.contains(':'));
        if is_bad_user || access.login.fixed_password() == Some("") {
            let problem = "digest authentication needs a user without a colon, and a password";
            return Err(StoreConfigError::setting("username", problem));
        }

        validate_path("path", self.folder.strip_prefix('/').unwrap_or(""))?;
        validate_path("prefix", &self.server.prefix)?;
        if access.tls.is_some() && cfg!(not(feature = "_tls")) {
            return Err(StoreConfigError::TlsNotBuilt);
        }
        self.server.validate()
    }
}

/// The decoded path of a URL.
fn folder_in(url: &ServerUrl<'_>) -> Result<String, StoreConfigError> {
    // Reject members that are listed after the path. They would become part of the path, and the
    // client would use a different set of locks.
    if url.path.contains([',', ';', ' ']) || url.repeats_scheme() {
        return Err(ZOOKEEPER.bad_url(
            "a member follows the path or repeats the scheme; write each once, as in zookeeper://A,B,C/PATH (in \
             a path, %2C is a comma, %3B a semicolon and %20 a space)",
        ));
    }

    // A slash ends the list of members, so `user:/secret@host` would name the member `user`, and
    // store the password as a znode that anybody can list.
    if url.path.contains('@') {
        return Err(StoreConfigError::setting(
            "path",
            "the URL has an `@` after a slash, so a password could become a path that anybody can list. If the \
             `@` belongs to the path, write %40 for it. If the slash belongs to the password, write %2F for it. \
             That moves the locks, so stop every client that has this setting first, and change the password if \
             this URL was in use",
        ));
    }

    let decoded =
        decode_strictly(url.path.trim_end_matches('/')).and_then(|bytes| String::from_utf8(bytes).ok());
    match decoded {
        Some(folder) if !folder.contains(char::is_control) => Ok(folder),
        _ => Err(ZOOKEEPER.bad_url("the path is not percent-encoded UTF-8 without control characters")),
    }
}

fn validate_duration(key: &'static str, value: Duration) -> Result<(), StoreConfigError> {
    if !(MIN_DURATION..=MAX_DURATION).contains(&value) {
        return Err(StoreConfigError::setting(
            key,
            format!("{key} is out of range; expected 10 ms to 366 days"),
        ));
    }
    Ok(())
}

fn validate_path(key: &'static str, path: &str) -> Result<(), StoreConfigError> {
    StoreConfigError::check_length(key, path, ZooKeeperConfig::MAX_PREFIX)?;

    if !path.is_empty() && path.split('/').any(str::is_empty) {
        let problem = format!("the {key} has an empty segment; expected names separated by single slashes");
        return Err(StoreConfigError::setting(key, problem));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> ZooKeeperConfig {
        ZooKeeperConfig::from_url(url).unwrap()
    }

    #[test]
    fn a_url_sets_what_it_names_and_nothing_else() {
        let plain = parse("zookeeper://ZK1,10.0.0.2:7,[0:0::1]");
        assert_eq!(plain, ZooKeeperConfig::new(["zk1:2181", "10.0.0.2:7", "[::1]:2181"]).unwrap());
        assert_eq!(plain.address(), "zk1:2181,10.0.0.2:7,[::1]:2181");
        assert_eq!(parse("zookeeper://h/a/b/").address(), "h:2181/a/b");
        assert_eq!(parse("zookeeper://h:7/app%40prod").folder, "/app@prod");
    }

    #[test]
    fn path_that_may_be_a_password_is_refused() {
        for url in ["u:/secret@h:7/app", "u:12/se@cret@h", "u:p@ss/secret@h/", "h/app@prod"] {
            let error = ZooKeeperConfig::from_url(&format!("zookeeper://{url}")).unwrap_err();
            assert!(error.to_string().contains("`@` after a slash"), "{url}: {error}");
        }
    }

    #[test]
    fn a_configuration_that_cannot_work_is_refused() {
        let config = || ZooKeeperConfig::new(["h"]).unwrap();
        assert_eq!(config().prefix("").validate(), Ok(()));

        for (wrong, config) in [
            ("sessionTimeout", config().session_timeout(Duration::MAX)),
            ("touchDelay", config().touch_delay(Duration::ZERO)),
            ("prefix", config().prefix("a//b")),
            ("prefix", config().prefix("a".repeat(ZooKeeperConfig::MAX_PREFIX + 1))),
            ("username", config().login("a:b", "c")),
        ] {
            assert!(
                matches!(config.validate(), Err(StoreConfigError::Setting { key, .. }) if key == wrong),
                "{wrong}"
            );
        }
    }
}
