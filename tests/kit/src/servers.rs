//! One adapter for the servers of every store. It starts them, names them in a configuration, and
//! injects their faults.

mod sentinel;
mod server;
mod start;

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use redlock::testing::servers::{
    EtcdEnsemble, MemcachedServer, RedisCluster, RedisFleet, RedisSentinels, RedisServer, ZooKeeperEnsemble,
};
use tempfile::TempDir;

use crate::support::LIMIT;
pub use sentinel::{configure_sentinels, sentinels};
pub use server::Server;
pub use start::{Options, directory_on_disk};

/// Does not grow, because the drills measure from the end of a wait.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    ThreeRedis,
    OneRedis,
    Sentinel,
    Cluster,
    ThreeMemcached,
    OneMemcached,
    Etcd,
    ZooKeeper,
    Directory,
}

impl Layout {
    /// Its table in a configuration file.
    pub fn table(self) -> &'static str {
        match self {
            Self::ThreeRedis | Self::ThreeMemcached => "redlock",
            Self::OneRedis | Self::Sentinel | Self::Cluster => "redis",
            Self::OneMemcached => "memcache",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
            Self::Directory => "file",
        }
    }

    /// The table that leads a client to these addresses: those of [`Servers::addresses`], or of
    /// proxies.
    pub fn configuration(self, addresses: &[String]) -> String {
        let keys = match self {
            Self::ThreeRedis => format!("nodes = {:?}", urls("redis", addresses)),
            Self::ThreeMemcached => format!("nodes = {:?}", urls("memcached", addresses)),
            Self::Sentinel => {
                format!("addrs = {addresses:?}\nmasterName = {:?}", RedisSentinels::MASTER_NAME)
            }
            Self::Directory => format!("directory = {:?}", addresses[0]),
            _ => format!("addrs = {addresses:?}"),
        };
        format!("[lock.{}]\n{keys}\n", self.table())
    }

    /// Whether each server is a node of its own, so that the clients count the votes.
    pub fn is_fleet(self) -> bool {
        matches!(self, Self::ThreeRedis | Self::ThreeMemcached)
    }

    pub fn is_ensemble(self) -> bool {
        matches!(self, Self::Etcd | Self::ZooKeeper)
    }
}

/// A running store. Dropping it kills its servers, and removes their files.
#[derive(Debug)]
pub enum Servers {
    Redis(RedisFleet),
    Sentinel(RedisSentinels),
    Cluster(Box<RedisCluster>),
    Memcached(Vec<MemcachedServer>),
    Etcd(Box<EtcdEnsemble>),
    ZooKeeper(ZooKeeperEnsemble),
    Directory(TempDir),
}

impl Servers {
    /// The addresses that a client lists. That of a directory is its path.
    pub fn addresses(&self) -> Vec<String> {
        match self {
            Self::Sentinel(group) => group.sentinel_addresses(),
            Self::Directory(parent) => vec![lock_directory(parent).display().to_string()],
            _ => self.members().into_iter().map(Server::address).collect(),
        }
    }

    /// The servers that grant locks at the start. Replicas and sentinels of Redis are left out.
    pub fn members(&self) -> Vec<&dyn Server> {
        match self {
            Self::Redis(_) | Self::Sentinel(_) | Self::Cluster(_) => as_servers(self.redis_masters()),
            Self::Memcached(servers) => as_servers(servers),
            Self::Etcd(ensemble) => as_servers(ensemble.iter()),
            Self::ZooKeeper(ensemble) => as_servers((0..ensemble.len()).map(|index| ensemble.member(index))),
            Self::Directory(_) => Vec::new(),
        }
    }

    fn redis_masters(&self) -> Vec<&RedisServer> {
        match self {
            Self::Redis(fleet) => fleet.iter().collect(),
            Self::Sentinel(group) => vec![group.server(0)],
            Self::Cluster(cluster) => cluster.masters().collect(),
            _ => Vec::new(),
        }
    }

    /// Whether several servers store each lock, and a majority of them decides.
    pub fn is_quorum(&self) -> bool {
        self.members().len() > 1 && !matches!(self, Self::Cluster(_))
    }

    /// The index of an ensemble's leader. In any other store, the first member stands for it.
    pub fn leader(&self) -> Result<usize> {
        match self {
            Self::Etcd(ensemble) => Ok(ensemble.leader()?),
            Self::ZooKeeper(ensemble) => ensemble.leader().context("ZooKeeper has no leader"),
            _ => Ok(0),
        }
    }

    /// The index of a member of a quorum whose failure causes no election.
    pub fn follower(&self) -> Result<usize> {
        Ok((self.leader()? + 1) % self.members().len())
    }

    pub fn kill_all(&self) {
        self.members().into_iter().for_each(Server::kill);
    }

    /// Kills all members, and removes their data.
    pub fn erase_all(&self) -> Result<()> {
        self.members().into_iter().try_for_each(Server::erase)
    }

    /// Kills all members, starts them again, and waits until they serve. Only an ensemble, and
    /// Redis with an AOF, keep their data.
    pub fn restart(&self) -> Result<()> {
        self.kill_all();

        // A master may have written a snapshot for its replicas.
        self.redis_masters().into_iter().try_for_each(server::remove_snapshot)?;

        self.members().into_iter().try_for_each(Server::launch)?;
        self.wait_until_ready()
    }

    /// Waits until all members serve.
    pub fn wait_until_ready(&self) -> Result<()> {
        self.members().into_iter().try_for_each(Server::wait_until_ready)?;

        let Self::Cluster(cluster) = self else { return Ok(()) };
        wait_until("the Cluster served", || {
            cluster.masters().all(|master| reply_contains(master, &["CLUSTER", "INFO"], "cluster_state:ok"))
        })
    }

    /// Removes all data. The servers keep running, except that an ensemble restarts, because it has
    /// no command for that.
    pub fn flush(&self) -> Result<()> {
        match self {
            Self::Directory(parent) => Ok(fs::remove_dir_all(lock_directory(parent))?),
            Self::Etcd(_) | Self::ZooKeeper(_) => {
                self.erase_all()?;
                self.restart()
            }
            _ => self.members().into_iter().try_for_each(Server::flush),
        }
    }
}

/// Waits for a state of servers, for at most [`LIMIT`].
pub fn wait_until(expectation: &str, condition: impl Fn() -> bool) -> Result<()> {
    let start = Instant::now();
    while !condition() {
        ensure!(start.elapsed() < LIMIT, "it took more than {LIMIT:?} until {expectation}");
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

pub fn reply_contains(server: &RedisServer, command: &[&str], part: &str) -> bool {
    server.command(command).is_ok_and(|reply| reply.text().is_some_and(|text| text.contains(part)))
}

/// Reads a number from a server's statistics. `label` is all that precedes it on its line.
pub fn statistic(statistics: &str, label: &str) -> Result<usize> {
    let value = statistics.lines().find_map(|line| line.strip_prefix(label)?.trim().parse().ok());
    value.with_context(|| format!("the server does not report `{label}`"))
}

fn as_servers<'a, S: Server + 'a>(servers: impl IntoIterator<Item = &'a S>) -> Vec<&'a dyn Server> {
    servers.into_iter().map(|server| server as &dyn Server).collect()
}

fn urls(scheme: &str, addresses: &[String]) -> Vec<String> {
    addresses.iter().map(|address| format!("{scheme}://{address}")).collect()
}

fn lock_directory(parent: &TempDir) -> PathBuf {
    parent.path().join("locks")
}
