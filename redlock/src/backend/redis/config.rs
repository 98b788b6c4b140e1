//! The settings for reaching one Redis node.

pub(super) mod acl;
pub(super) mod topology;
mod url;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::access::DEFAULT_CONNECT_TIMEOUT;
use crate::backend::access::login::{Login, Password, PasswordFile};
pub use crate::backend::access::tls_files::TlsFiles;
use crate::backend::access::tls_files::TlsProfile;
use crate::backend::connection::dial::Dialer;
use crate::backend::redis::config::topology::Topology;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::server_config::{DEFAULT_PREFIX, ServerConfig, ServerKind};
use crate::backend::settings::typos;
use crate::env::Env;
use crate::protocol::safety::replacement::QuarantineTimer;

const REDIS: ServerKind = ServerKind {
    name: "a Redis",
    schemes: ("redis", "rediss"),
    url_form: "redis://[user[:password]@]host[:port][/db], with characters like / # @ percent-encoded in user and \
               password, and an IPv6 host in brackets",
    max_prefix: RedisConfig::MAX_PREFIX,
};

/// How to reach one Redis master: by its address, through [sentinels](RedisConfig::sentinel), or as
/// a whole [Cluster](RedisConfig::cluster). The last two offer weaker guarantees.
///
/// ```
/// # use redlock::backend::redis::RedisConfig;
/// # fn main() -> Result<(), redlock::StoreConfigError> {
/// let config = RedisConfig::from_url("redis://locker:s3cret@10.0.0.1:6379/2")?.prefix("billing");
/// assert_eq!(config.address(), "10.0.0.1:6379/2");
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct RedisConfig {
    /// Its endpoints are the master, the sentinels, or the seeds of a Cluster.
    pub(crate) server: ServerConfig,
    /// A Unix socket, which replaces host and port.
    pub(crate) socket: Option<PathBuf>,
    /// `None` if no database was specified, in which case database 0 is used.
    pub(crate) db: Option<u32>,
    pub(super) topology: Topology,
    pub(crate) sentinel_login: Login,
    pub(super) restart_guard: bool,
    pub(super) trust_aof: bool,
    /// Whether preflight assumes that the ACL user may run `CONFIG GET`. Unlike `trust_aof`, which
    /// needs that command, this stays set for a read-only client.
    pub(crate) expects_config_get: bool,
    /// Whether the client accepts a server that evicts keys.
    pub(crate) allow_eviction: bool,
    /// The longest round trip that preflight accepts without a warning. `None` for a Cluster, and
    /// for a node that was started without a builder. Their handshakes always measure twice.
    pub(crate) fast_round_trip: Option<Duration>,
    /// The quarantine settings for a Cluster, which has no marker. Unused otherwise.
    pub(crate) quarantine: QuarantineTimer,
    /// Whether the client has set `maxExpiration`, which decides how old a proof from the sentinels
    /// may be.
    pub(crate) is_max_ttl_stated: bool,
}

impl RedisConfig {
    /// The longest prefix, in bytes.
    pub const MAX_PREFIX: usize = 64;
    /// The default prefix.
    pub const DEFAULT_PREFIX: &'static str = DEFAULT_PREFIX;
    /// The default port.
    pub const DEFAULT_PORT: u16 = 6379;
    /// The default timeout for each connection step.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = DEFAULT_CONNECT_TIMEOUT;

    /// A Redis on `host` (a name or an IP address, IPv6 without brackets), with defaults for
    /// everything else.
    pub fn new(host: impl Into<String>) -> Self {
        let server = Endpoint { host: typos::trim(&host.into()).to_owned(), port: Self::DEFAULT_PORT };
        Self::of(Topology::Fixed, vec![server])
    }

    pub(super) fn of(topology: Topology, endpoints: Vec<Endpoint>) -> Self {
        Self {
            server: ServerConfig::new(&REDIS, endpoints),
            socket: None,
            db: None,
            topology,
            sentinel_login: Login::default(),
            restart_guard: false,
            trust_aof: false,
            expects_config_get: false,
            allow_eviction: false,
            fast_round_trip: None,
            quarantine: QuarantineTimer::with_defaults(None),
            is_max_ttl_stated: false,
        }
    }

    /// A Redis on this machine, by the path of its Unix socket. Needs Linux or macOS.
    pub fn unix(path: impl Into<PathBuf>) -> Self {
        Self { socket: Some(path.into()), ..Self::new("localhost") }
    }

    /// A Redis Cluster as **one** node: each lock is stored on the master that serves its slot.
    /// `seeds` are the `host[:port]` of some members, with 6379 as the default port; the node finds
    /// the others through them. User, password and TLS apply to every member. A Cluster only has
    /// database 0. [`port`](RedisConfig::port) has no effect.
    ///
    /// While a slot is being migrated, a request fails without effect if its key has left the old
    /// master or has not yet reached the new one. Migrate slots that contain locks one at a time,
    /// and quickly.
    ///
    /// # What it does not guarantee
    /// Replication is asynchronous, so **a failover can lose a lock that was granted**. The lock
    /// can then have two holders for up to the TTL. A Cluster is not a quorum, because each lock is
    /// stored on only one of its masters. If two holders are unacceptable, use a quorum of
    /// independent masters ([`nodes`](crate::LocksBuilder::nodes)), or have the protected resource
    /// check fencing tokens. A builder refuses a Cluster until you turn its
    /// [restart guard](crate::LocksBuilder::restart_guard) off.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the list is empty, or contains a duplicate or invalid address.
    pub fn cluster(seeds: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, StoreConfigError> {
        let seeds =
            Endpoint::parse_list(typos::without_last_comma(seeds), Self::DEFAULT_PORT, "Cluster members")?;
        Ok(Self::of(Topology::Cluster, seeds))
    }

    /// Parses `redis://[user[:password]@]host[:port][/db]`, or `rediss://...` for TLS. Use
    /// `redis://:password@host` to log in as the default user. Special characters in the user and
    /// password must be percent-encoded. The host is converted to lower case. `valkey://` and
    /// `valkeys://` are accepted as aliases. A Unix socket is written as
    /// `unix://[user[:password]@]/path[?db=N]`.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the URL is invalid. The error never includes a part of the URL that
    /// may be a secret.
    pub fn from_url(url: &str) -> Result<Self, StoreConfigError> {
        Self::refuse_foreign_format(url)?;
        url::parse(url).map_err(|error| match typos::mistake_in_url(url) {
            Some(reason) => Self::bad_url(reason),
            None => error,
        })
    }

    pub(crate) fn bad_url(reason: impl Into<String>) -> StoreConfigError {
        REDIS.bad_url(reason)
    }

    /// Sets the port (6379).
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        if self.topology == Topology::Fixed {
            self.server.endpoints[0].port = port;
        }
        self
    }

    /// Sets the database number (0 by default).
    #[must_use]
    pub fn db(self, db: u32) -> Self {
        Self { db: Some(db), ..self }
    }

    /// Sets the ACL user; without one it is Redis's `default` user.
    #[must_use]
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.server.access.login.username = Some(username.into());
        self
    }

    /// Sets the password.
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.server.access.login.password = Some(Password::Text(password.into()));
        self
    }

    /// Reads the password from a file; see
    /// [`LocksBuilder::password_file`](crate::LocksBuilder::password_file).
    #[must_use]
    pub fn password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.server.access.login.password = Some(Password::File(PasswordFile::new(path)));
        self
    }

    /// Logs in as an ACL user.
    #[must_use]
    pub fn login(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.username(user).password(password)
    }

    /// Sets the ACL user for the sentinels, for a node given by
    /// [`sentinel`](RedisConfig::sentinel).
    #[must_use]
    pub fn sentinel_username(mut self, username: impl Into<String>) -> Self {
        self.sentinel_login.username = Some(username.into());
        self
    }

    /// Sets the password for the sentinels, for a node given by
    /// [`sentinel`](RedisConfig::sentinel).
    #[must_use]
    pub fn sentinel_password(mut self, password: impl Into<String>) -> Self {
        self.sentinel_login.password = Some(Password::Text(password.into()));
        self
    }

    /// As [`password_file`](RedisConfig::password_file), for the sentinels' password.
    #[must_use]
    pub fn sentinel_password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.sentinel_login.password = Some(Password::File(PasswordFile::new(path)));
        self
    }

    /// Sets the prefix that precedes `:name` in a key (`redlock` by default), up to
    /// [`RedisConfig::MAX_PREFIX`] bytes. With an empty prefix the key is the name itself. Prefix
    /// `a` with name `b:c` is the same key as prefix `a:b` with name `c`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.server.prefix = prefix.into();
        self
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
    pub fn connect_timeout(mut self, connect_timeout: Duration) -> Self {
        self.server.access.connect_timeout = connect_timeout;
        self
    }

    /// Sets whether the server keeps a restart marker, and refuses locks without it (disabled by
    /// default). A node that you start yourself needs this, unless you turn off
    /// [`LocksBuilder::restart_guard`](crate::LocksBuilder::restart_guard), which sets it for a
    /// builder's own nodes.
    #[must_use]
    pub fn restart_guard(self, restart_guard: bool) -> Self {
        Self { restart_guard, ..self }
    }

    /// Sets whether a server that syncs every write to disk is trusted to keep its locks across a
    /// restart (disabled by default); see
    /// [`LocksBuilder::trust_aof`](crate::LocksBuilder::trust_aof).
    #[must_use]
    pub fn trust_aof(self, trust_aof: bool) -> Self {
        Self { trust_aof, ..self }
    }

    /// The permissions that the ACL user needs on this node, as arguments for `ACL SETUSER`. They
    /// work on every version from Redis 6.0 onwards. See [`RedisNode`](super::RedisNode#rights).
    ///
    /// ```
    /// # use redlock::backend::redis::RedisConfig;
    /// let config = RedisConfig::new("10.0.0.1").prefix("billing");
    /// println!("ACL SETUSER locker reset on >PASSWORD {}", config.acl_rule());
    /// assert!(config.acl_rule().starts_with("~billing:* ~#redlock:aux:* +info "));
    /// ```
    pub fn acl_rule(&self) -> String {
        acl::rule(self)
    }

    /// The node's address, without credentials: `host:port` or `host:port/db`, with an IPv6 host in
    /// brackets. With sentinels it is `sentinel:NAME@host:port,...`, and for a Cluster
    /// `cluster:host:port,...`. Both list the configured addresses, so they do not depend on which
    /// server is the master. For a Unix socket, it is the socket's URL.
    pub fn address(&self) -> String {
        let server = match &self.topology {
            Topology::Fixed => self.server_address(),
            Topology::Sentinel { master_name, .. } => {
                format!("sentinel:{master_name}@{}", self.server.address())
            }
            Topology::Cluster => format!("cluster:{}", self.server.address()),
        };
        match self.database() {
            0 => server,
            db if self.socket.is_some() => format!("{server}?db={db}"),
            db => format!("{server}/{db}"),
        }
    }

    /// Returns a copy of this configuration that connects directly to the server at `endpoint`.
    pub(super) fn at(&self, endpoint: &Endpoint) -> Self {
        let server = ServerConfig { endpoints: vec![endpoint.clone()], ..self.server.clone() };
        Self { server, topology: Topology::Fixed, sentinel_login: Login::default(), ..self.clone() }
    }

    /// How to reach the sentinel at `endpoint`.
    pub(super) fn at_sentinel(&self, endpoint: &Endpoint) -> Self {
        let mut config = Self { db: None, ..self.at(endpoint) };
        config.server.access.login = self.sentinel_login.clone();
        config
    }

    /// Whether this describes a Cluster rather than a single master.
    pub(crate) fn is_cluster(&self) -> bool {
        self.topology == Topology::Cluster
    }

    /// The name by which the sentinels know the master.
    pub(crate) fn master_name(&self) -> Option<&str> {
        match &self.topology {
            Topology::Sentinel { master_name, .. } => Some(master_name),
            Topology::Fixed | Topology::Cluster => None,
        }
    }

    /// The sentinels or seeds that are given as a host name rather than an IP address.
    pub(super) fn named_hosts(&self) -> impl Iterator<Item = &Endpoint> {
        self.server.endpoints.iter().filter(|host| self.topology != Topology::Fixed && host.is_name())
    }

    /// The number of the database.
    pub(super) fn database(&self) -> u32 {
        self.db.unwrap_or(0)
    }

    /// The server of a configuration without sentinels or a Cluster, such as one from [`at`](Self::at).
    pub(super) fn endpoint(&self) -> Endpoint {
        self.server.endpoints[0].clone()
    }

    /// The server's host and port. `None` for Sentinel, a Cluster or a Unix socket.
    pub(crate) fn single_server(&self) -> Option<Endpoint> {
        (self.topology == Topology::Fixed && self.socket.is_none()).then(|| self.endpoint())
    }

    /// The address of a single server, without the database.
    pub(super) fn server_address(&self) -> String {
        self.socket.as_deref().map_or_else(|| self.endpoint().to_string(), url::of_socket)
    }

    /// Creates the dialer. This blocks the thread while it reads the TLS files.
    pub(super) fn dialer(&self, env: &Arc<dyn Env>) -> Result<Arc<Dialer>, StoreConfigError> {
        // Sentinels and Cluster members report IP addresses, but certificates are issued for names,
        // so pass the configured names as aliases.
        let aliases = self.named_hosts().map(|server| server.host.clone()).collect();
        Ok(Dialer::new(&self.server.access, TlsProfile { aliases, ..TlsProfile::default() }, env)?)
    }

    /// Completes a configuration that was parsed from a URL with the settings in `common`, which
    /// apply to all nodes. The prefix and the TLS files in `common` take precedence, but its
    /// database and login are only used if the URL has none. User and password always come from the
    /// same source.
    pub(crate) fn completed_by(self, common: &Self) -> Self {
        let mut access = common.server.access.clone();
        if self.server.access.login.is_set() {
            access.login = self.server.access.login;
        }

        // A Unix socket has no TLS, even if the other nodes do.
        access.tls = if self.socket.is_some() { None } else { access.tls.or(self.server.access.tls) };

        let server = ServerConfig { prefix: common.server.prefix.clone(), access, ..self.server };
        Self { db: self.db.or(common.db), server, ..self }
    }

    /// Whether TLS is enabled.
    pub(crate) fn has_tls(&self) -> bool {
        self.server.access.tls.is_some()
    }

    /// Validates the complete configuration.
    pub(crate) fn validate(&self) -> Result<(), StoreConfigError> {
        self.validate_topology()?;

        if self.socket.is_some() && self.has_tls() {
            return Err(url::bad_socket());
        }
        self.server.validate()
    }

    /// Rejects settings that do not fit the topology (a single server, Sentinel or a Cluster).
    fn validate_topology(&self) -> Result<(), StoreConfigError> {
        if self.topology == Topology::Fixed && self.endpoint().host.is_empty() {
            return Err(StoreConfigError::setting(
                "nodes",
                "the host of the Redis server is missing; expected host:port",
            ));
        }
        if self.is_cluster() && self.restart_guard {
            let problem = "the restart guard is configured, but a Redis Cluster does not support it; use independent \
                           masters, or a master behind Sentinel";
            return Err(StoreConfigError::setting("restartGuard", problem));
        }
        if self.is_cluster() && self.database() != 0 {
            let problem = format!(
                "database {} is configured, but a Redis Cluster has only database 0",
                self.database()
            );
            return Err(StoreConfigError::setting("db", problem));
        }
        if self.sentinel_login.is_set() && !self.topology.has_sentinels() {
            let problem = "a user or password for sentinels is given, but no sentinels are configured; see RedisConfig::sentinel";
            return Err(StoreConfigError::setting("sentinelPassword", problem));
        }
        Ok(())
    }
}

impl fmt::Debug for RedisConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisConfig")
            .field("address", &self.address())
            .field("prefix", &self.server.prefix)
            .field("access", &self.server.access)
            .field("sentinel_login", &self.sentinel_login)
            .finish()
    }
}

#[cfg(not(feature = "_tls"))]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_is_refused_where_it_is_not_built_in() {
        let config = RedisConfig::from_url("rediss://h").unwrap();
        let env: Arc<dyn Env> = Arc::new(crate::env::RealEnv::start(|_| ()).unwrap());
        assert_eq!(config.dialer(&env).err(), Some(StoreConfigError::TlsNotBuilt));
    }
}
