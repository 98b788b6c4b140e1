//! The settings of one node of any kind, and how the node is started from them. Only this module knows every
//! backend.

use std::sync::Arc;

use super::error::BuildError;
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::node::Node;
use crate::protections::Protections;

#[cfg(feature = "etcd")]
use crate::backend::etcd::{EtcdConfig, EtcdNode};
#[cfg(feature = "file")]
use crate::backend::file::{FileConfig, FileNode};
#[cfg(feature = "memcached")]
use crate::backend::memcached::{MemcachedConfig, MemcachedNode};
#[cfg(feature = "memory")]
use crate::backend::memory::MemoryNode;
#[cfg(feature = "redis")]
use crate::backend::redis::{self, RedisConfig};
#[cfg(feature = "zookeeper")]
use crate::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};

/// The settings of one node. `Debug` shows no password.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum NodeConfig {
    #[cfg(feature = "redis")]
    Redis(Box<RedisConfig>),
    #[cfg(feature = "memcached")]
    Memcached(Box<MemcachedConfig>),
    #[cfg(feature = "etcd")]
    Etcd(Box<EtcdConfig>),
    #[cfg(feature = "zookeeper")]
    ZooKeeper(Box<ZooKeeperConfig>),
    #[cfg(feature = "file")]
    File(Box<FileConfig>),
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

/// The cargo feature of the backend that a URL needs; `None` for an unknown scheme. A URL without a scheme
/// means Redis.
pub(crate) fn backend_of(url: &str) -> Option<&'static str> {
    match url.split_once("://") {
        None => Some("redis"),
        Some((scheme, _)) => {
            SCHEMES.iter().find(|(known, _)| scheme.eq_ignore_ascii_case(known)).map(|&(_, feature)| feature)
        }
    }
}

impl NodeConfig {
    /// Reads a URL; its scheme selects the backend. For an unknown scheme the Redis backend returns the
    /// error.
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
            Some("redis") | None => Self::Redis(Box::new(
                RedisConfig::from_address(url).map_or_else(|| RedisConfig::from_url(url), Ok)?,
            )),
            Some(feature) => Self::NotBuilt(feature),
            #[cfg(not(feature = "redis"))]
            None => Self::NotBuilt("redis"),
        })
    }

    /// Sets the prefix of the keys, for kinds of nodes that have one.
    #[allow(unused_variables, reason = "a build without backends has no keys")]
    pub(crate) fn prefix(self, prefix: &str) -> Self {
        match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => Self::Redis(Box::new(config.prefix(prefix))),
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => Self::Memcached(Box::new(config.prefix(prefix))),
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => Self::Etcd(Box::new(config.prefix(prefix))),
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => Self::ZooKeeper(Box::new(config.prefix(prefix))),
            #[cfg(feature = "file")]
            Self::File(config) => Self::File(Box::new(config.prefix(prefix))),
            #[cfg(feature = "memory")]
            Self::Memory => Self::Memory,
            Self::NotBuilt(feature) => Self::NotBuilt(feature),
        }
    }

    /// Takes missing credentials and TLS settings from another configuration, if both are for Redis.
    #[allow(unused_variables, reason = "a build without Redis or configuration has nothing to complete")]
    pub(crate) fn completed_by(self, other: &Self) -> Self {
        match (self, other) {
            #[cfg(all(feature = "redis", feature = "config"))]
            (Self::Redis(config), Self::Redis(other)) => Self::Redis(Box::new(config.completed_by(other))),
            (config, _) => config,
        }
    }

    /// The address, without credentials.
    #[cfg(all(feature = "config", feature = "redis"))]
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

    /// Starts the node, which begins to connect. `index` numbers the nodes in this process.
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
    ) -> Result<Arc<dyn Node>, BuildError> {
        let env = Arc::clone(env);
        Ok(match self {
            #[cfg(feature = "redis")]
            Self::Redis(config) => redis::start(guarded((**config).clone(), settings), env, protections)?,
            #[cfg(feature = "memcached")]
            Self::Memcached(config) => {
                if config.is_sharded() && settings.restart_guard {
                    crate::telemetry::events::sharded_unguarded(&config.address());
                }
                let config = (**config).clone().restart_guard(settings.restart_guard);
                MemcachedNode::start(config, env, protections)?
            }
            #[cfg(feature = "etcd")]
            Self::Etcd(config) => EtcdNode::start((**config).clone(), env, protections)?,
            #[cfg(feature = "zookeeper")]
            Self::ZooKeeper(config) => {
                let config = (**config).clone().longest_ttl(settings.max_ttl.get());
                ZooKeeperNode::start(config, env, protections)?
            }
            #[cfg(feature = "file")]
            Self::File(config) => {
                let config = (**config).clone().must_exist(settings.only_looks);
                FileNode::start(config, env, protections)?
            }
            #[cfg(feature = "memory")]
            Self::Memory => MemoryNode::start(format!("memory-{index}"), env, protections),
            Self::NotBuilt(feature) => return Err(BuildError::NotBuilt { feature }),
        })
    }
}

/// Applies the restart guard settings of this `Locks`, which a Cluster does not support.
#[cfg(feature = "redis")]
fn guarded(config: RedisConfig, settings: &Settings) -> RedisConfig {
    if config.is_cluster() {
        if settings.restart_guard {
            crate::telemetry::events::cluster_unguarded(&config.address());
        }
        return config;
    }
    config.restart_guard(settings.restart_guard).trust_aof(settings.trust_aof)
}
