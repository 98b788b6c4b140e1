//! The settings of one node of any kind, and how the node is started from them. Only this module
//! knows every backend.

use std::path::Path;
use std::sync::Arc;

use super::error::BuildError;
use crate::backend::access::Access;
use crate::backend::access::login::{Login, Password};
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::server_config::ServerConfig;
use crate::backend::settings::typos;
use crate::backend::settings::url::{ServerUrl, decode};
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::node::{EnsembleNode, GuardGap, Node};
use crate::protections::Protections;
use crate::protocol::safety::replacement::QuarantineTimer;

#[cfg(feature = "etcd")]
use crate::backend::etcd::{EtcdConfig, EtcdNode};
#[cfg(feature = "file")]
use crate::backend::file::FileConfig;
#[cfg(feature = "memcached")]
use crate::backend::memcached::{MemcachedConfig, MemcachedNode};
#[cfg(feature = "memory")]
use crate::backend::memory::MemoryNode;
#[cfg(feature = "redis")]
use crate::backend::redis::{self, RedisConfig};
#[cfg(feature = "zookeeper")]
use crate::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};
#[cfg(feature = "redis")]
use crate::engine::settings::fast_round_trip;

/// The settings of one node. The `Debug` output does not contain passwords.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum NodeConfig {
    /// A Redis master, a master behind sentinels, or a Cluster.
    #[cfg(feature = "redis")]
    Redis(Box<RedisConfig>),
    /// One memcached, or several among which the keys are distributed.
    #[cfg(feature = "memcached")]
    Memcached(Box<MemcachedConfig>),
    /// An etcd ensemble.
    #[cfg(feature = "etcd")]
    Etcd(Box<EtcdConfig>),
    /// A ZooKeeper ensemble.
    #[cfg(feature = "zookeeper")]
    ZooKeeper(Box<ZooKeeperConfig>),
    /// A directory on this machine.
    #[cfg(feature = "file")]
    File(Box<FileConfig>),
    /// A store in this process.
    #[cfg(feature = "memory")]
    Memory,
    /// The backend was not compiled in. Names the cargo feature that it needs.
    NotBuilt(&'static str),
}

/// URL schemes, each with the cargo feature that it needs.
const SCHEMES: &[(&str, &str)] = &[
    ("redis", "redis"),
    ("rediss", "redis"),
    ("valkey", "redis"),
    ("valkeys", "redis"),
    ("memcached", "memcached"),
    ("memcacheds", "memcached"),
    ("etcd", "etcd"),
    ("etcds", "etcd"),
    ("zookeeper", "zookeeper"),
    ("zookeepers", "zookeeper"),
    ("file", "file"),
];

/// The cargo feature of the backend that a URL needs; `None` for an unknown scheme. A URL without a
/// scheme means Redis.
pub(crate) fn backend_of(url: &str) -> Option<&'static str> {
    match typos::trim(url).split_once("://") {
        None => Some("redis"),
        Some((scheme, _)) => {
            SCHEMES.iter().find(|(known, _)| scheme.eq_ignore_ascii_case(known)).map(|&(_, feature)| feature)
        }
    }
}

/// Returns the user name, still percent-encoded, if the URL has a user but no password.
fn user_without_password(url: &str) -> Option<&str> {
    let (user, password) = ServerUrl::parse(url).ok()?.login?;
    if user.is_empty() || password.is_some() {
        return None;
    }

    Some(user)
}

impl NodeConfig {
    /// Parses a URL, whose scheme selects the backend. An unknown scheme is passed to the Redis
    /// backend, which reports the error.
    pub(crate) fn from_url(url: &str) -> Result<Self, BuildError> {
        Ok(match backend_of(url) {
            #[cfg(feature = "memcached")]
            Some("memcached") => Self::Memcached(Box::new(MemcachedConfig::from_url(url)?)),
            #[cfg(feature = "etcd")]
            Some("etcd") => Self::Etcd(Box::new(EtcdConfig::from_url(url)?)),
            #[cfg(feature = "zookeeper")]
            Some("zookeeper") => Self::ZooKeeper(Box::new(ZooKeeperConfig::from_url(url)?)),
            #[cfg(feature = "file")]
            Some("file") => Self::File(Box::new(FileConfig::from_url(url)?)),
            #[cfg(feature = "redis")]
            Some("redis") | None => Self::Redis(Box::new(RedisConfig::from_url_or_address(url)?)),
            Some(feature) => Self::NotBuilt(feature),
            #[cfg(not(feature = "redis"))]
            None => Self::NotBuilt("redis"),
        })
    }

    /// As [`from_url`](Self::from_url). `password` completes a URL that has a user but no password.
    pub(crate) fn from_url_with(url: &str, password: Option<&Password>) -> Result<Self, BuildError> {
        let Some(password) = password else { return Self::from_url(url) };
        let Some(user) = user_without_password(url) else { return Self::from_url(url) };
        let Some(username) = decode(user) else { return Self::from_url(url) };

        // Parse the URL without its login, because a backend may reject a user without a password.
        let mut config = Self::from_url(&url.replacen(&format!("//{user}@"), "//", 1))?;
        let Some(access) = config.access_mut() else { return Self::from_url(url) };
        access.login = Login { username: Some(username), password: Some(password.clone()) };
        Ok(config)
    }

    /// The settings of a node that is a server.
    pub(crate) fn server(&self) -> Option<&ServerConfig> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => Some(&config.server),
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => Some(&config.server),
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => Some(&config.server),
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => Some(&config.server),
            _ => None,
        }
    }

    fn server_mut(&mut self) -> Option<&mut ServerConfig> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => Some(&mut config.server),
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => Some(&mut config.server),
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => Some(&mut config.server),
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => Some(&mut config.server),
            _ => None,
        }
    }

    pub(crate) fn access_mut(&mut self) -> Option<&mut Access> {
        self.server_mut().map(|server| &mut server.access)
    }

    pub(super) fn has_tls(&self) -> bool {
        self.server().is_some_and(|server| server.access.tls.is_some())
    }

    /// The scheme of the node's URL, if the node is a server on the network.
    pub(super) fn scheme(&self) -> Option<&'static str> {
        self.schemes().map(|(plain, tls)| if self.has_tls() { tls } else { plain })
    }

    /// The two URL schemes for this kind of store: without TLS, and with TLS.
    pub(super) fn schemes(&self) -> Option<(&'static str, &'static str)> {
        Some(self.server_on_network()?.kind.schemes)
    }

    /// Whether the store accepts a password without a user name.
    pub(super) fn has_default_user(&self) -> bool {
        self.server().is_some_and(|server| server.kind.schemes.0 == "redis")
    }

    /// Whether this kind of node has no marker, so that each client times its quarantine.
    pub(super) fn times_its_quarantine(&self) -> bool {
        self.directory().is_some() || self.scheme().is_some_and(typos::is_ensemble)
    }

    /// Why the restart guard cannot protect the node, if its settings alone show that.
    pub(super) fn guard_gap(&self) -> Option<GuardGap> {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) if config.is_cluster() => Some(GuardGap::Cluster),
            #[cfg(feature = "memcached")]
            Self::Memcached(config) if config.is_sharded() => Some(GuardGap::Shards),
            _ => None,
        }
    }

    /// The path of a directory of locks.
    pub(super) fn directory(&self) -> Option<&Path> {
        match self {
            #[cfg(feature = "file")]
            Self::File(config) => Some(&config.directory),
            _ => None,
        }
    }

    pub(super) fn is_socket(&self) -> bool {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => config.socket.is_some(),
            _ => false,
        }
    }

    /// The prefix of the keys, for kinds of nodes that have one.
    pub(super) fn key_prefix(&self) -> Option<&str> {
        match self {
            #[cfg(feature = "file")]
            Self::File(config) => Some(config.key_prefix()),
            _ => self.server().map(|server| &*server.prefix),
        }
    }

    /// The settings that decide where this node stores a lock, as the user wrote them, each with
    /// its name.
    pub(crate) fn location(&self) -> Vec<(&'static str, &str)> {
        let directory = self.directory().and_then(Path::to_str);
        let path = match self {
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => config.folder.strip_prefix('/'),
            _ => None,
        };

        [("prefix", self.key_prefix()), ("directory", directory), ("path", path)]
            .into_iter()
            .filter_map(|(setting, text)| Some((setting, text?)))
            .collect()
    }

    /// Sets the prefix of the keys, for kinds of nodes that have one.
    pub(crate) fn prefix(mut self, prefix: &str) -> Self {
        if let Some(server) = self.server_mut() {
            prefix.clone_into(&mut server.prefix);
        }

        match self {
            #[cfg(feature = "file")]
            Self::File(config) => Self::File(Box::new(config.prefix(prefix))),
            other => other,
        }
    }

    /// Takes the prefix from another configuration. If both are for Redis, also takes the TLS
    /// settings and missing credentials.
    pub(crate) fn completed_by(self, other: &Self) -> Self {
        match (self, other) {
            #[cfg(feature = "redis")]
            (Self::Redis(config), Self::Redis(other)) => Self::Redis(Box::new(config.completed_by(other))),
            (config, _) => match other.key_prefix() {
                Some(prefix) => config.prefix(prefix),
                None => config,
            },
        }
    }

    /// The address, without credentials.
    pub(crate) fn address(&self) -> String {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => config.address(),
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => config.address(),
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => config.address(),
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => config.address(),
            #[cfg(feature = "file")]
            Self::File(config) => config.address(),
            #[cfg(feature = "memory")]
            Self::Memory => "memory".to_owned(),
            Self::NotBuilt(feature) => (*feature).to_owned(),
        }
    }

    /// The servers that the settings name.
    pub(super) fn endpoints(&self) -> &[Endpoint] {
        self.server_on_network().map_or(&[], |server| &server.endpoints)
    }

    fn server_on_network(&self) -> Option<&ServerConfig> {
        if self.is_socket() { None } else { self.server() }
    }

    /// Starts the node. A Redis node connects only when it is probed. `index` is the node's
    /// position in the list, and is used to name a memory node.
    #[allow(
        unused_variables,
        unreachable_code,
        reason = "no kind of node needs all of it, and a build without backends nothing"
    )]
    pub(crate) fn start(
        &self,
        index: usize,
        env: &Arc<dyn Env>,
        settings: &Settings,
        protections: Protections,
        #[cfg_attr(
            not(any(feature = "etcd", feature = "zookeeper")),
            allow(unused_variables, clippy::ptr_arg, reason = "no ensembles")
        )]
        ensembles: &mut Vec<Arc<dyn EnsembleNode>>,
    ) -> Result<Arc<dyn Node>, BuildError> {
        let env = Arc::clone(env);
        let mut node = self.clone();
        let node_timeout = settings.max_node_timeout();
        if let Some(access) = node.access_mut() {
            access.node_timeout = Some(node_timeout);
            access.resolve_within(settings.max_ttl.get(), &protections);
        }

        Ok(match &node {
            #[cfg(feature = "redis")]
            Self::Redis(config) => {
                redis::start(with_client_settings((**config).clone(), settings), env, protections)?
            }
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => {
                let mut config = (**config).clone().restart_guard(settings.restart_guard);
                config.allow_eviction |= settings.allow_eviction;
                MemcachedNode::start(config.for_reader(settings.is_read_only), env, protections)?
            }
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => {
                let mut config = (**config).clone();
                config.quarantine = quarantine_timer(settings);
                config.restart_guard = settings.restart_guard;
                config.is_read_only = settings.is_read_only;
                config.takes_locks = !settings.is_read_only;
                let node = EtcdNode::start(config, env, protections)?;
                ensembles.push(node.clone());
                node
            }
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => {
                let mut config = (**config).clone().longest_ttl(session_ttl(settings));
                config.quarantine = Some(quarantine_timer(settings));
                config.restart_guard = settings.restart_guard;
                let node = ZooKeeperNode::start(config.for_reader(settings.is_read_only), env, protections)?;
                ensembles.push(node.clone());
                node
            }
            #[cfg(all(feature = "file", unix))]
            Self::File(config) => {
                let mut config = (**config).clone().must_exist(settings.is_read_only);
                config.node_timeout = node_timeout;
                config.quarantine = settings.restart_guard.then(|| quarantine_timer(settings));
                crate::backend::file::FileNode::start(config, env, protections)?
            }
            #[cfg(all(feature = "file", windows))]
            Self::File(config) => {
                let failure = crate::backend::fault::Fault::unix_only("a directory of locks");
                return Err(BuildError::Misconfigured {
                    nodes: vec![failure.to_error(&config.address().into())],
                });
            }
            #[cfg(feature = "memory")]
            Self::Memory => MemoryNode::start(format!("memory-{index}"), env, protections),
            Self::NotBuilt(feature) => return Err(BuildError::NotBuilt { feature }),
        })
    }
}

#[allow(dead_code, reason = "only stores without a marker need it")]
fn quarantine_timer(settings: &Settings) -> QuarantineTimer {
    QuarantineTimer::new(settings.max_ttl, settings.drift_factor)
}

/// The time that a ZooKeeper session must cover: any TTL, and the default TTL with the default
/// takeover delay.
#[cfg(feature = "zookeeper")]
fn session_ttl(settings: &Settings) -> std::time::Duration {
    // A session cannot last 25 days. Stay below that, so that the error names the delay.
    const MAX_WITH_DELAY: std::time::Duration = std::time::Duration::from_secs(24 * 86_400);

    let with_delay = settings.ttl.get().saturating_add(settings.takeover_delay);
    let (max_validity, _) = settings.split_ttl(settings.max_ttl);
    max_validity.get().max(with_delay.min(MAX_WITH_DELAY))
}

/// Applies the topology and restart guard settings of this `Locks`. A Cluster has no restart guard.
#[cfg(feature = "redis")]
fn with_client_settings(config: RedisConfig, settings: &Settings) -> RedisConfig {
    let mut config = if settings.cluster { config.into_cluster() } else { config };
    if config.is_cluster() {
        config.quarantine = quarantine_timer(settings);
        return config;
    }

    // Disable `trust_aof` for a read-only client, which would otherwise renew the markers of
    // trusted nodes.
    let trusts_aof = settings.trust_aof && !settings.is_read_only;
    let mut config = config.restart_guard(settings.restart_guard).trust_aof(trusts_aof);
    config.expects_config_get = settings.restart_guard && settings.trust_aof;
    config.allow_eviction = settings.allow_eviction;
    config.is_max_ttl_stated = settings.max_ttl_source.is_stated();
    config.fast_round_trip = Some(fast_round_trip(settings.node_timeout(settings.ttl)));
    config
}

#[cfg(all(test, windows, feature = "file", feature = "redis"))]
mod tests {
    use crate::{BuildError, Locks};

    #[test]
    fn unix_only_nodes_are_refused() {
        for url in ["file:///C:/locks", "unix:///run/redis.sock"] {
            let error = Locks::builder().nodes([url]).build_blocking().unwrap_err();
            assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
            assert!(error.to_string().contains("needs Linux or macOS; on Windows, use"), "{error}");
        }
    }
}
