//! Translates common options into the settings of each store.

use std::time::Duration;

use anyhow::{Result, ensure};
use redlock::testing::servers::{
    EtcdEnsemble, MemcachedServer, RedisCluster, RedisFleet, RedisOptions, RedisSentinels, RedisServer,
    ZooKeeperEnsemble,
};
use tempfile::TempDir;

use super::{Layout, Servers, statistic};
use crate::support::{steady_cluster, steady_sentinels};

/// memcached counts its own descriptors towards its limit of connections. It has about this many
/// with one thread.
const MEMCACHED_DESCRIPTORS: usize = 12;

#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The number of members of etcd or ZooKeeper.
    pub ensemble_size: usize,
    /// Whether the first master of a Cluster has a replica.
    pub has_cluster_replica: bool,
    /// Whether Sentinel, a Cluster and ZooKeeper outlast a stall. Otherwise they fail over after 1
    /// or 2 s.
    pub is_steady: bool,
    /// Whether each write is flushed before its reply. A disk that other tests keep busy can then
    /// outlast a TTL.
    pub flushes_writes: bool,
    /// Whether etcd holds its elections as version 3.5 does by default. They then take 1 to 2 s.
    pub has_default_elections: bool,
    /// Whether memcached runs without `-M`, as it does by default.
    pub may_evict: bool,
    /// Whether each Redis or memcached server has a wall clock that can be set.
    pub has_own_clocks: bool,
    /// The number of connections that each member accepts from clients. etcd has no such setting.
    pub connection_limit: Option<usize>,
    /// ZooKeeper's `maxSessionTimeout`.
    pub longest_session: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            ensemble_size: 3,
            has_cluster_replica: false,
            is_steady: true,
            flushes_writes: false,
            has_default_elections: false,
            may_evict: false,
            has_own_clocks: false,
            connection_limit: None,
            longest_session: Duration::from_secs(60),
        }
    }
}

impl Options {
    /// Starts the servers, and waits until they serve.
    pub fn start(self, layout: Layout) -> Result<Servers> {
        let size = match layout {
            Layout::ThreeRedis | Layout::ThreeMemcached => 3,
            Layout::Etcd | Layout::ZooKeeper => self.ensemble_size,
            _ => 1,
        };
        self.start_with_size(layout, size)
    }

    /// Like [`start`](Self::start), with any number of independent servers, or of members of an
    /// ensemble. Sentinel, a Cluster and a directory ignore the size.
    pub fn start_with_size(self, layout: Layout, size: usize) -> Result<Servers> {
        let servers = match layout {
            Layout::ThreeRedis | Layout::OneRedis => {
                Servers::Redis(RedisFleet::start_with(size, &self.redis())?)
            }
            Layout::Sentinel => Servers::Sentinel(self.start_sentinels()?),
            Layout::Cluster => Servers::Cluster(Box::new(self.start_cluster()?)),
            Layout::ThreeMemcached | Layout::OneMemcached => Servers::Memcached(self.start_memcached(size)?),
            Layout::Etcd => Servers::Etcd(Box::new(self.start_etcd(size)?)),
            Layout::ZooKeeper => Servers::ZooKeeper(self.start_zookeeper(size)?),
            Layout::Directory => Servers::Directory(directory_on_disk()?),
        };

        if let Some(limit) = self.connection_limit {
            for master in servers.redis_masters() {
                limit_connections(master, limit)?;
            }
        }
        Ok(servers)
    }

    fn redis(self) -> RedisOptions {
        let mut options = RedisServer::options();
        if self.flushes_writes {
            // `trustAof` needs both.
            options = options.persistent().arg("--aof-load-truncated", "no");
        }
        if self.has_own_clocks {
            options = options.clock_shim(crate::clock_shim());
        }
        options
    }

    fn start_sentinels(self) -> Result<RedisSentinels> {
        let group = RedisSentinels::start_with(&self.redis())?;
        Ok(if self.is_steady { steady_sentinels(group) } else { group })
    }

    fn start_cluster(self) -> Result<RedisCluster> {
        let cluster = if self.has_cluster_replica {
            ensure!(!self.flushes_writes, "the fixture for a Cluster with a replica has no AOF");
            RedisCluster::start_with_replica(3)?
        } else {
            RedisCluster::start_with(3, &self.redis())?
        };
        Ok(if self.is_steady { steady_cluster(cluster) } else { cluster })
    }

    fn start_memcached(self, count: usize) -> Result<Vec<MemcachedServer>> {
        let mut options = MemcachedServer::options();
        if !self.may_evict {
            options = options.arg("-M");
        }
        if self.has_own_clocks {
            options = options.clock_shim(crate::clock_shim());
        }
        if let Some(limit) = self.connection_limit {
            options = options.arg(format!("--conn-limit={}", limit + MEMCACHED_DESCRIPTORS));
        }
        (0..count).map(|_| Ok(options.start()?)).collect()
    }

    fn start_etcd(self, size: usize) -> Result<EtcdEnsemble> {
        let mut options = EtcdEnsemble::options();
        if !self.flushes_writes {
            options = options.args(["--unsafe-no-fsync"]);
        }
        if self.has_default_elections {
            options = options.args(["--pre-vote"]);
        }

        // The fixture halves these defaults of etcd, which is too short if a flush delays
        // heartbeats.
        if self.has_default_elections || self.flushes_writes {
            options = options.args(["--heartbeat-interval=100", "--election-timeout=1000"]);
        }
        Ok(options.start(size)?)
    }

    fn start_zookeeper(self, size: usize) -> Result<ZooKeeperEnsemble> {
        let mut options = ZooKeeperEnsemble::options().longest_session(self.longest_session);
        if self.is_steady {
            // A follower may lag for the usual 10 s, although the ticks are short.
            options = options.setting("syncLimit", "50");
        }
        if self.flushes_writes {
            options = options.setting("forceSync", "yes");
        }
        if let Some(limit) = self.connection_limit {
            options = options.setting("maxClientCnxns", &limit.to_string());
        }
        Ok(options.start(size)?)
    }
}

/// A temporary directory that can keep periods. On some machines, `/tmp` is in memory.
pub fn directory_on_disk() -> Result<TempDir> {
    let is_in_memory = rustix::fs::statfs(std::env::temp_dir())?.f_type == libc::TMPFS_MAGIC;
    Ok(if is_in_memory { TempDir::new_in("/var/tmp")? } else { TempDir::new()? })
}

/// Redis counts the connections of sentinels, replicas and other members towards its limit.
fn limit_connections(master: &RedisServer, limit: usize) -> Result<()> {
    let info = master.command(&["INFO"])?;
    let mut open = 0;
    for label in ["connected_clients:", "connected_slaves:", "cluster_connections:"] {
        open += statistic(info.text().unwrap_or_default(), label)?;
    }

    // One connection was that of the query.
    master.command(&["CONFIG", "SET", "maxclients", &(open - 1 + limit).to_string()])?;
    Ok(())
}
