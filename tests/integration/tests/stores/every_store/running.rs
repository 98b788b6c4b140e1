//! Starts the servers of a store, and leads clients to them.

use std::path::Path;

use futures::executor::block_on;
use redlock::LocksBuilder;
use redlock::backend::redis::RedisConfig;
use redlock::blocking::Locks;
use redlock::config::Config;
use redlock::preflight::Report;
use redlock::testing::servers::{
    EtcdEnsemble, MemcachedServer, RedisCluster, RedisFleet, RedisSentinels, RedisServer, ZooKeeperEnsemble,
    free_port,
};
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::servers::{Layout, Options, Servers};
use redlock_testkit::support::{Certificates, LIMIT, LONG, steady_cluster, steady_sentinels, with_timeouts};

use super::Store;

/// The servers of a store. Dropping it kills them.
pub(crate) struct Running {
    store: Store,
    pub(crate) servers: Servers,
    /// The first address that a client lists.
    pub(crate) address: String,
    /// `USER:PASSWORD@`, or nothing.
    login: String,
}

impl Store {
    /// An ensemble gets one member.
    pub(crate) fn start(self) -> Running {
        let options = Options { ensemble_size: 1, longest_session: 2 * LONG, ..Options::default() };
        let servers = options.start(self.layout).unwrap();
        Running { store: self, address: servers.addresses().remove(0), servers, login: String::new() }
    }

    /// Starts one node with TLS. A single Redis or memcached also gets a user.
    pub(crate) fn start_with_tls(self, files: &Certificates, verify_clients: bool) -> Running {
        let tls = files.server(verify_clients);
        let (address, servers) = match self.layout {
            Layout::OneRedis => {
                let fleet = RedisFleet::start_with(1, &RedisServer::options().tls(tls)).unwrap();
                (fleet.server(0).tls_url().unwrap().replace("rediss://", ""), Servers::Redis(fleet))
            }
            Layout::Sentinel => {
                let group = steady_sentinels(RedisSentinels::start_with_tls(tls).unwrap());
                (group.sentinel_tls_addresses().remove(0), Servers::Sentinel(group))
            }
            Layout::Cluster => {
                let cluster = RedisCluster::start_with(3, &RedisServer::options().tls(tls)).unwrap();
                (cluster.tls_addresses().remove(0), Servers::Cluster(Box::new(steady_cluster(cluster))))
            }
            Layout::OneMemcached => {
                let server = MemcachedServer::options().tls(tls).user("locker", "secret").start().unwrap();
                (format!("locker:secret@{}", server.address()), Servers::Memcached(vec![server]))
            }
            Layout::Etcd => {
                let ensemble = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).tls(tls).start(1).unwrap();
                (ensemble.addresses().remove(0), Servers::Etcd(Box::new(ensemble)))
            }
            Layout::ZooKeeper => start_zookeeper_with_tls(files, verify_clients),
            layout => panic!("{layout:?} is no single node with TLS"),
        };

        let (login, address) = address.split_at(address.rfind('@').map_or(0, |at| at + 1));
        Running { store: self, servers, address: address.to_owned(), login: login.to_owned() }
    }

    /// Adds one node of this store, for example at a host name or behind a proxy.
    pub(crate) fn add_node(self, builder: LocksBuilder, address: &str) -> LocksBuilder {
        let scheme = match self.layout {
            Layout::Sentinel => {
                return builder.redis(RedisConfig::sentinel(RedisSentinels::MASTER_NAME, [address]).unwrap());
            }
            Layout::Cluster => return builder.redis(RedisConfig::cluster([address]).unwrap()),
            Layout::OneRedis | Layout::ThreeRedis => "redis",
            Layout::OneMemcached | Layout::ThreeMemcached => "memcached",
            Layout::Etcd | Layout::ZooKeeper | Layout::Directory => self.layout.table(),
        };
        builder.nodes([format!("{scheme}://{address}")])
    }
}

impl Running {
    /// A client with its own connections, as another process would have. It waits for no
    /// quarantine, and its wait limit turns a hang into an error.
    pub(crate) fn client(&self) -> Locks {
        let table = self.store.layout.configuration(&self.servers.addresses());
        let text = format!("{table}prefix = 'redlock'\nrestartGuard = {}", self.store.is_guarded);
        let builder = Config::from_toml_str(&text, Path::new("lock.toml")).unwrap().into_builder().unwrap();
        with_timeouts(builder).wait_at_most(LIMIT).init_blocking().unwrap()
    }

    /// As [`Store::add_node`], with the login of these servers.
    pub(crate) fn add_node(&self, builder: LocksBuilder, address: &str) -> LocksBuilder {
        self.store.add_node(builder, &format!("{}{address}", self.login))
    }
}

/// The member keeps its port for plain text. Returns the address with TLS.
fn start_zookeeper_with_tls(files: &Certificates, verify_clients: bool) -> (String, Servers) {
    let port = free_port("127.0.0.1").unwrap();
    let options = ZooKeeperEnsemble::options()
        .longest_session(2 * LONG)
        .setting("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .setting("secureClientPort", &port.to_string())
        .setting("secureClientPortAddress", "127.0.0.1")
        .setting("ssl.keyStore.location", &files.text("server.pem"))
        .setting("ssl.trustStore.location", &files.text("ca.pem"))
        .setting("ssl.clientAuth", if verify_clients { "need" } else { "none" });
    (format!("127.0.0.1:{port}"), Servers::ZooKeeper(options.start(1).unwrap()))
}

/// One proxy for each address, whatever the protocol.
pub(crate) fn gateways(addresses: &[impl ToString]) -> Network {
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    Network::start_for(Protocol::Bytes, &addresses, 1).unwrap()
}

/// The report that `redlock doctor` shows.
pub(crate) fn diagnose(builder: &LocksBuilder) -> Report {
    let nodes = block_on(builder.look()).unwrap();
    block_on(builder.preflight(&nodes)).unwrap()
}
