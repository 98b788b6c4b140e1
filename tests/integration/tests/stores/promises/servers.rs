//! Starts the servers of a store, and injects their faults.

use std::fs;
use std::path::{Path, PathBuf};

use redlock::testing::servers::{
    EtcdEnsemble, MemcachedServer, RedisCluster, RedisFleet, RedisSentinels, RedisServer, ZooKeeperEnsemble,
};
use redlock_testkit::support::{LIMIT, eventually, steady_cluster, steady_sentinels};

#[derive(Clone, Copy)]
pub(super) enum Layout {
    Redis(usize),
    Sentinel,
    Cluster,
    Memcached(usize),
    Etcd,
    ZooKeeper,
    Directory,
}

pub(super) enum Servers {
    Redis(RedisFleet),
    Sentinel(RedisSentinels),
    Cluster(Box<RedisCluster>),
    Memcached(Vec<MemcachedServer>),
    Etcd(Box<EtcdEnsemble>),
    ZooKeeper(ZooKeeperEnsemble),
    Directory(PathBuf),
}

impl Servers {
    /// An ensemble gets `members` servers. A directory is placed in `folder`.
    pub(super) fn start(layout: Layout, members: usize, folder: &Path) -> Self {
        match layout {
            Layout::Redis(count) => Self::Redis(RedisFleet::start(count).unwrap()),
            Layout::Sentinel => Self::Sentinel(steady_sentinels(RedisSentinels::start().unwrap())),
            Layout::Cluster => Self::Cluster(Box::new(steady_cluster(RedisCluster::start(3).unwrap()))),
            Layout::Memcached(count) => Self::Memcached((0..count).map(|_| start_memcached()).collect()),
            Layout::Etcd => Self::Etcd(Box::new(start_etcd(members))),
            Layout::ZooKeeper => Self::ZooKeeper(start_zookeeper(members)),
            Layout::Directory => Self::Directory(folder.join("locks")),
        }
    }

    /// The lines of a configuration table that name the servers.
    pub(super) fn config(&self) -> String {
        match self {
            Self::Redis(fleet) if self.is_quorum() => format!("nodes = {:?}", fleet.admin_urls()),
            Self::Redis(fleet) => format!("addrs = [{:?}]", fleet.server(0).address()),
            Self::Sentinel(group) => {
                format!(
                    "addrs = {:?}\nmasterName = {:?}",
                    group.sentinel_addresses(),
                    RedisSentinels::MASTER_NAME
                )
            }
            Self::Cluster(cluster) => format!("addrs = {:?}", cluster.addresses()),
            Self::Memcached(servers) if self.is_quorum() => {
                format!("nodes = {:?}", servers.iter().map(MemcachedServer::url).collect::<Vec<_>>())
            }
            Self::Memcached(servers) => format!("addrs = [{:?}]", servers[0].address()),
            Self::Etcd(ensemble) => format!("addrs = {:?}", ensemble.addresses()),
            Self::ZooKeeper(ensemble) => format!("addrs = {:?}", ensemble.addresses()),
            Self::Directory(path) => format!("directory = {path:?}"),
        }
    }

    /// The number of servers that grant locks.
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Redis(_) | Self::Sentinel(_) | Self::Cluster(_) => self.redis_masters().len(),
            Self::Memcached(servers) => servers.len(),
            Self::Etcd(ensemble) => ensemble.len(),
            Self::ZooKeeper(ensemble) => ensemble.len(),
            Self::Directory(_) => 0,
        }
    }

    /// Whether several servers store each lock, and a majority of them decides.
    pub(super) fn is_quorum(&self) -> bool {
        self.count() > 1 && !matches!(self, Self::Cluster(_))
    }

    fn redis_masters(&self) -> Vec<&RedisServer> {
        match self {
            Self::Redis(fleet) => fleet.iter().collect(),
            Self::Sentinel(group) => vec![group.server(0)],
            Self::Cluster(cluster) => cluster.masters().collect(),
            _ => Vec::new(),
        }
    }

    fn kill(&self, index: usize) {
        match self {
            Self::Redis(_) | Self::Sentinel(_) | Self::Cluster(_) => self.redis_masters()[index].kill(),
            Self::Memcached(servers) => servers[index].kill(),
            Self::Etcd(ensemble) => ensemble.member(index).kill(),
            Self::ZooKeeper(ensemble) => ensemble.member(index).kill(),
            Self::Directory(_) => unreachable!("a directory has no server"),
        }
    }

    /// Kills one server of a quorum. An ensemble keeps its leader.
    pub(super) fn kill_minority(&self) {
        let leader = match self {
            Self::Etcd(ensemble) => ensemble.leader().unwrap(),
            Self::ZooKeeper(ensemble) => ensemble.leader().unwrap(),
            _ => 0,
        };
        self.kill((leader + 1) % self.count());
    }

    pub(super) fn kill_all(&self) {
        (0..self.count()).for_each(|index| self.kill(index));
    }

    /// Kills all servers, starts them again, and waits until they serve.
    pub(super) fn restart(&self) {
        self.kill_all();

        match self {
            Self::Redis(_) | Self::Sentinel(_) => self.redis_masters().into_iter().for_each(restart_empty),
            Self::Cluster(cluster) => {
                cluster.masters().for_each(restart_empty);
                eventually("the Cluster serves", || cluster.masters().all(serves_slots));
            }
            Self::Memcached(servers) => servers.iter().for_each(|server| server.restart().unwrap()),
            Self::Etcd(ensemble) => {
                ensemble.iter().for_each(|member| member.launch().unwrap());
                ensemble.iter().for_each(|member| member.wait_until_ready().unwrap());
            }
            Self::ZooKeeper(ensemble) => {
                let members = || (0..ensemble.len()).map(|index| ensemble.member(index));
                members().for_each(|member| member.launch().unwrap());
                members().for_each(|member| member.wait_until_ready(LIMIT).unwrap());
            }
            Self::Directory(_) => unreachable!("a directory has no server"),
        }
    }

    /// Removes all data.
    pub(super) fn flush(&self) {
        match self {
            Self::Redis(_) | Self::Sentinel(_) | Self::Cluster(_) => {
                for master in self.redis_masters() {
                    master.command(&["FLUSHALL"]).unwrap();
                }
            }
            Self::Memcached(servers) => {
                for server in servers {
                    server.talk("flush_all\r\n", "OK\r\n").unwrap();
                }
            }
            Self::Directory(path) => fs::remove_dir_all(path).unwrap(),
            Self::Etcd(_) | Self::ZooKeeper(_) => unreachable!("an ensemble has no flush"),
        }
    }
}

fn start_memcached() -> MemcachedServer {
    MemcachedServer::options().arg("-M").start().unwrap()
}

/// A disk that other tests keep busy would outlast the default TTL. Killed servers keep their writes without a sync.
fn start_etcd(members: usize) -> EtcdEnsemble {
    EtcdEnsemble::options().args(["--unsafe-no-fsync"]).start(members).unwrap()
}

/// Does not sync either. A follower may lag for the usual 10 s, although the ticks are short.
fn start_zookeeper(members: usize) -> ZooKeeperEnsemble {
    ZooKeeperEnsemble::options().setting("forceSync", "no").setting("syncLimit", "50").start(members).unwrap()
}

/// Removes the snapshot that a master may have written for its replicas.
fn restart_empty(server: &RedisServer) {
    let snapshot = server.directory().join("dump.rdb");
    if snapshot.exists() {
        fs::remove_file(snapshot).unwrap();
    }

    server.restart().unwrap();
}

fn serves_slots(master: &RedisServer) -> bool {
    let info = master.command(&["CLUSTER", "INFO"]).unwrap();
    info.text().is_some_and(|info| info.contains("cluster_state:ok"))
}
