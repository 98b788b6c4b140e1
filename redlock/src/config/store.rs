//! Reads where the locks are stored. Each backend has its own kind of table.

use std::path::Path;

use super::document::{Table, is_same_name};
#[cfg(feature = "etcd")]
use super::etcd;
#[cfg(feature = "file")]
use super::file;
#[cfg(feature = "memcached")]
use super::memcache;
#[cfg(feature = "redis")]
use super::redis;
#[cfg(feature = "zookeeper")]
use super::zookeeper;
use super::{ConfigError, ConfigErrorKind};
use crate::Quorum;
use crate::api::builder::NodeConfig;

/// The sub-tables that `[lock]` may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Backend {
    /// A quorum of independent nodes, of any store.
    Redlock,
    /// One Redis, a master behind sentinels, or a Cluster.
    Redis,
    /// One memcached, or several among which the keys are distributed.
    Memcache,
    /// An etcd ensemble.
    Etcd,
    /// A ZooKeeper ensemble.
    ZooKeeper,
    /// A directory on this machine.
    File,
    /// A store in this process.
    Memory,
}

impl Backend {
    pub(super) const ALL: [Self; 7] =
        [Self::Redlock, Self::Redis, Self::Memcache, Self::Etcd, Self::ZooKeeper, Self::File, Self::Memory];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Redlock => "redlock",
            Self::Redis => "redis",
            Self::Memcache => "memcache",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
            Self::File => "file",
            Self::Memory => "memory",
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|backend| is_same_name(backend.name(), name))
    }

    /// The keys of this table, except those that every table has.
    pub(super) fn own_keys(self) -> Vec<&'static str> {
        const ACCESS: &[&str] =
            &["username", "password", "passwordFile", "connectTimeout", "caFile", "certFile", "keyFile"];
        const SENTINEL: &[&str] =
            &["masterName", "sentinelUsername", "sentinelPassword", "sentinelPasswordFile"];
        const REDIS: &[&str] = &["trustAof", "allowEviction", "cluster"];
        match self {
            Self::Redlock => [&["nodes", "db"], ACCESS, REDIS, &["nodeSet", "quorum"]].concat(),
            Self::Redis => [&["addrs"], SENTINEL, &["db"], ACCESS, &["maxRetries"], REDIS].concat(),
            Self::Memcache => [&["addrs"], ACCESS, &["allowEviction"]].concat(),
            Self::Etcd => [&["addrs"], ACCESS].concat(),
            Self::ZooKeeper => [&["addrs"], ACCESS, &["sessionTimeout", "touchDelay"]].concat(),
            Self::File => vec!["directory"],
            Self::Memory => Vec::new(),
        }
    }
}

/// Reads the nodes from the table of `backend`. Relative paths start in `folder`.
pub(super) fn read(
    table: &Table<'_>,
    backend: Backend,
    folder: &Path,
) -> Result<Vec<NodeConfig>, ConfigError> {
    #[allow(unused_mut, reason = "a build without servers connects to nothing")]
    let mut nodes = read_nodes(table, backend, folder)?;
    #[cfg(feature = "_server")]
    super::access::apply_connect_timeout(table, &mut nodes)?;
    Ok(nodes)
}

/// Fails if a table for one store does not state its prefix. Such a table may share its locks with
/// due or with clients that have URLs, whose defaults differ, so no default would be safe.
pub(super) fn require_prefix(table: &Table<'_>, backend: Backend) -> Result<(), ConfigError> {
    if matches!(backend, Backend::Redlock | Backend::Memory) || table.get("prefix").is_some() {
        return Ok(());
    }

    let problem = "this table needs a prefix, because clients with different ones do not exclude each other. \
                   Write prefix = \"due:lock\" to keep the locks of clients that run with this file, as due \
                   does. Clients with URLs have \"redlock\", after the path of a ZooKeeper URL, as in \
                   \"app/redlock\"; write that if this file is new and replaces URLs or --local. Any other \
                   value moves the locks, so stop every client that has this setting first";
    Err(table.error(ConfigErrorKind::Incomplete, problem).at_key("prefix"))
}

/// Reads `quorum`, which must suit the nodes.
pub(super) fn read_quorum(table: &Table<'_>, nodes: &[NodeConfig]) -> Result<Option<usize>, ConfigError> {
    let Some(entry) = table.get("quorum") else { return Ok(None) };
    let size = usize::try_from(entry.integer()?).map_err(|_| entry.invalid("expected a number of nodes"))?;

    // A build without Redis has not read the list, and later reports the missing feature.
    if !matches!(nodes, [NodeConfig::NotBuilt(_)]) {
        Quorum::new(nodes.len(), size).map_err(|problem| entry.invalid(problem.to_string()))?;
    }

    Ok(Some(size))
}

#[allow(unused_variables, reason = "a build without backends reads nothing")]
fn read_nodes(table: &Table<'_>, backend: Backend, folder: &Path) -> Result<Vec<NodeConfig>, ConfigError> {
    match backend {
        #[cfg(feature = "redis")]
        Backend::Redlock => redis::read_nodes(table, folder),
        #[cfg(feature = "redis")]
        Backend::Redis => Ok(vec![NodeConfig::Redis(Box::new(redis::read_node(table, folder)?))]),
        #[cfg(not(feature = "redis"))]
        Backend::Redlock | Backend::Redis => Ok(vec![NodeConfig::NotBuilt("redis")]),
        #[cfg(feature = "memcached")]
        Backend::Memcache => Ok(vec![NodeConfig::Memcached(Box::new(memcache::read(table, folder)?))]),
        #[cfg(not(feature = "memcached"))]
        Backend::Memcache => Ok(vec![NodeConfig::NotBuilt("memcached")]),
        #[cfg(feature = "etcd")]
        Backend::Etcd => Ok(vec![NodeConfig::Etcd(Box::new(etcd::read(table, folder)?))]),
        #[cfg(not(feature = "etcd"))]
        Backend::Etcd => Ok(vec![NodeConfig::NotBuilt("etcd")]),
        #[cfg(feature = "zookeeper")]
        Backend::ZooKeeper => Ok(vec![NodeConfig::ZooKeeper(Box::new(zookeeper::read(table, folder)?))]),
        #[cfg(not(feature = "zookeeper"))]
        Backend::ZooKeeper => Ok(vec![NodeConfig::NotBuilt("zookeeper")]),
        #[cfg(feature = "file")]
        Backend::File => Ok(vec![NodeConfig::File(Box::new(file::read(table, folder)?))]),
        #[cfg(not(feature = "file"))]
        Backend::File => Ok(vec![NodeConfig::NotBuilt("file")]),
        Backend::Memory => {
            // Nobody else sees the names in this process, so the prefix is only checked.
            table.get("prefix").map(|entry| entry.text()).transpose()?;
            #[cfg(feature = "memory")]
            let node = NodeConfig::Memory;
            #[cfg(not(feature = "memory"))]
            let node = NodeConfig::NotBuilt("memory");
            Ok(vec![node])
        }
    }
}
