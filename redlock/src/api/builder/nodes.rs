//! The options that say where locks are stored: the nodes, the prefix and the quorum.

use std::sync::Arc;

#[cfg(doc)]
use super::BuildError;
use super::{LocksBuilder, NodeConfig, Source};
use crate::backend::settings::typos;
use crate::node::Node;

#[cfg(feature = "etcd")]
use crate::backend::etcd::EtcdConfig;
#[cfg(feature = "file")]
use crate::backend::file::FileConfig;
#[cfg(feature = "memcached")]
use crate::backend::memcached::MemcachedConfig;
#[cfg(feature = "redis")]
use crate::backend::redis::RedisConfig;
#[cfg(feature = "zookeeper")]
use crate::backend::zookeeper::ZooKeeperConfig;

/// # Nodes and keys
impl LocksBuilder {
    /// Adds nodes by URL. Use an odd number of nodes, at most 63; five tolerate two failures. An
    /// invalid URL is reported by [`build`](LocksBuilder::build).
    ///
    /// | URL | the node |
    /// |---|---|
    /// | `redis://[user:password@]host[:port][/db]`, `rediss://` for TLS | a Redis master that shares no replication or cluster with the other nodes |
    /// | `unix://[user:password@]/path[?db=N]` | a Redis master at a Unix socket |
    /// | `host[:port]`, `valkey://`, `valkeys://` | a Redis or Valkey master, as above |
    /// | `memcached://host[:port]` | a memcached server |
    /// | `etcd://[user:password@]host[:port],...`, `etcds://` for TLS | an etcd ensemble, given by some of its members |
    /// | `zookeeper://host[:port],...` | a ZooKeeper ensemble, given by some of its members |
    /// | `file:///directory` | a directory on this machine |
    ///
    /// Every node has one vote, whatever its kind. Whitespace around a server's URL is ignored, as
    /// is a blank last item, so `list.split(',')` accepts a trailing comma or line break.
    pub fn nodes(mut self, urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let urls = typos::without_last_comma(urls.into_iter().map(Into::<String>::into));
        self.nodes.extend(urls.into_iter().map(Source::Url));
        self
    }

    /// Adds one Redis with settings that a URL cannot express: a master, a master that
    /// [sentinels](RedisConfig::sentinel) announce, or a [Cluster](RedisConfig::cluster). Each of
    /// these has one vote. A Cluster needs [`restart_guard(false)`](Self::restart_guard).
    #[cfg(feature = "redis")]
    pub fn redis(self, config: RedisConfig) -> Self {
        self.with_node(NodeConfig::Redis(Box::new(config)))
    }

    /// Adds one memcached, or several servers among which the keys are distributed. Either way it
    /// has one vote. Several servers need [`restart_guard(false)`](Self::restart_guard).
    #[cfg(feature = "memcached")]
    pub fn memcached(self, config: MemcachedConfig) -> Self {
        self.with_node(NodeConfig::Memcached(Box::new(config)))
    }

    /// Adds one etcd ensemble, with one vote.
    #[cfg(feature = "etcd")]
    pub fn etcd(self, config: EtcdConfig) -> Self {
        self.with_node(NodeConfig::Etcd(Box::new(config)))
    }

    /// Adds one ZooKeeper ensemble, with one vote.
    #[cfg(feature = "zookeeper")]
    pub fn zookeeper(self, config: ZooKeeperConfig) -> Self {
        self.with_node(NodeConfig::ZooKeeper(Box::new(config)))
    }

    /// Adds a directory as a node, for locks between the processes of one machine. On Windows,
    /// [`build`](LocksBuilder::build) rejects it.
    #[cfg(feature = "file")]
    pub fn file(self, config: FileConfig) -> Self {
        self.with_node(NodeConfig::File(Box::new(config)))
    }

    #[allow(dead_code, reason = "a build without backends has none to add")]
    pub(crate) fn with_node(mut self, config: NodeConfig) -> Self {
        self.nodes.push(Source::Config(config));
        self
    }

    /// Adds a node of any kind, for example your own implementation of [`Node`].
    ///
    /// Its methods and futures must not block their thread, because that would stop all renewals. A
    /// panic fails only that request, with an [unknown effect](crate::node::Effect::Unknown).
    ///
    /// A built-in node that you start yourself does not know the
    /// [node timeout](Self::node_timeout), so it uses its connect timeout to detect an unresponsive
    /// server. It does not get the builder's [restart guard](Self::restart_guard) either. While
    /// that is on, a Redis or memcached node needs the guard in its own configuration, and a
    /// directory must be added by its configuration.
    pub fn node(mut self, node: Arc<dyn Node>) -> Self {
        self.nodes.push(Source::Ready(node));
        self
    }

    #[cfg(feature = "testing")]
    pub(crate) fn unwrapped_node(mut self, node: Arc<dyn Node>) -> Self {
        self.nodes.push(Source::Unwrapped(node));
        self
    }

    /// Adds a node in this process, for locks between tasks and threads. It belongs to this `Locks`
    /// alone and is dropped with it.
    #[cfg(feature = "memory")]
    pub fn memory(self) -> Self {
        self.with_node(NodeConfig::Memory)
    }

    /// The prefix of the keys on nodes given by [`nodes`](LocksBuilder::nodes): `redlock` by
    /// default. A key is `prefix:name`, or just `name` if the prefix is empty.
    ///
    /// A node with its own configuration, such as one from a file, has its prefix there. If that
    /// differs from this one, [`build`](LocksBuilder::build) fails with
    /// [`BuildError::PrefixConflict`], because either choice could move its locks. A node from
    /// [`node`](LocksBuilder::node) keeps the prefix that it was started with.
    ///
    /// All clients of a lock must use the same prefix. Prefix `a` with name `b:c` is the same lock
    /// as prefix `a:b` with name `c`. A prefix that looks damaged, such as `${APP}`, is refused
    /// with [`BuildError::DamagedLocation`].
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = Some(prefix.into());
        self
    }

    /// How many nodes must grant a lock (`quorum`). The default is a majority, which is also the
    /// minimum. A larger quorum tolerates fewer failures.
    ///
    /// All clients of the nodes must use the same value. The `redlock` command reads it from a
    /// configuration file.
    pub fn quorum(mut self, size: usize) -> Self {
        self.quorum = Some(size);
        self
    }

    /// The number of the node set (`nodeSet`) that this client's list of nodes belongs to: 0 by
    /// default. Clients with the same number must have the same list.
    ///
    /// The number goes up by one when a node is added or removed while locks are held; see
    /// [`change_nodes`](LocksBuilder::change_nodes).
    pub fn node_set(mut self, number: u64) -> Self {
        self.settings.node_set = number;
        self
    }

    /// Treats each Redis host as the endpoint of a whole Redis Cluster (`cluster`, off by default).
    /// Give one address for each Cluster. Sentinels and Unix sockets are not affected.
    ///
    /// After a failover or restart, a Cluster can grant a held lock again. It is refused unless you
    /// turn the [restart guard](Self::restart_guard) off.
    pub fn cluster(mut self, on: bool) -> Self {
        self.settings.cluster = on;
        self
    }
}
