//! Stores that can spare one of their servers.

use redlock::LocksBuilder;
use redlock::backend::memcached::MemcachedConfig;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisSentinels, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::servers::{Layout, Options, Server, Servers};
use redlock_testkit::support::{CONNECT_TIMEOUT, Certificates, LIMIT, patient, redis_config};

pub(super) struct Setup {
    pub(super) builder: LocksBuilder,
    /// The store with the server that fails.
    pub(super) store: Servers,
    /// The index of that server in its store.
    index: usize,
    /// The other stores, and servers that a fault has started.
    pub(super) others: Vec<Servers>,
    /// The files of the server that fails, if it has TLS.
    pub(super) certificates: Option<Certificates>,
}

impl Setup {
    fn new(builder: LocksBuilder, store: Servers) -> Self {
        Self { builder: builder.wait_at_most(LIMIT), store, index: 0, others: Vec::new(), certificates: None }
    }

    /// Completes a quorum of three nodes.
    fn beside(mut self, layout: Layout) -> Self {
        for _ in 0..2 {
            let store = start_one(layout);
            self.builder = self.builder.nodes([url(&store)]);
            self.others.push(store);
        }
        self
    }

    /// The server that fails.
    pub(super) fn server(&self) -> &dyn Server {
        match &self.store {
            Servers::Sentinel(group) => group.sentinel(self.index),
            store => store.members()[self.index],
        }
    }
}

fn start_one(layout: Layout) -> Servers {
    Options { ensemble_size: 1, ..Options::default() }.start(layout).unwrap()
}

fn url(store: &Servers) -> String {
    match store {
        Servers::Redis(fleet) => fleet.server(0).url(),
        Servers::Memcached(servers) => servers[0].url(),
        Servers::Etcd(ensemble) => ensemble.url(),
        Servers::ZooKeeper(ensemble) => ensemble.url(),
        _ => format!("file://{}", store.addresses()[0]),
    }
}

fn first_node(store: Servers) -> Setup {
    Setup::new(patient().nodes([url(&store)]), store)
}

pub(super) fn one_of_three_redis() -> Setup {
    let fleet = RedisFleet::start_with(1, &RedisServer::options().clock_shim(clock_shim())).unwrap();

    // Faults change the default user.
    let builder = patient().nodes([format!("redis://{}", fleet.server(0).address())]);
    Setup::new(builder, Servers::Redis(fleet)).beside(Layout::OneRedis)
}

pub(super) fn one_of_three_redis_with_tls() -> Setup {
    let files = Certificates::new();
    let fleet = RedisFleet::start_with(1, &RedisServer::options().tls(files.server(false))).unwrap();
    let config = redis_config(&fleet.server(0).tls_url().unwrap()).tls(files.trusting());

    let setup = Setup::new(patient().redis(config), Servers::Redis(fleet));
    Setup { certificates: Some(files), ..setup }.beside(Layout::OneRedis)
}

pub(super) fn one_of_three_memcached() -> Setup {
    first_node(start_one(Layout::OneMemcached)).beside(Layout::OneMemcached)
}

pub(super) fn one_of_three_memcached_with_tls() -> Setup {
    let files = Certificates::new();
    let server = MemcachedServer::options().tls(files.server(false)).start().unwrap();
    let config = MemcachedConfig::new("127.0.0.1").port(server.port()).tls(files.trusting());

    let builder = patient().memcached(config.connect_timeout(CONNECT_TIMEOUT));
    let setup = Setup::new(builder, Servers::Memcached(vec![server]));
    Setup { certificates: Some(files), ..setup }.beside(Layout::OneMemcached)
}

pub(super) fn one_of_three_directories() -> Setup {
    first_node(start_one(Layout::Directory)).beside(Layout::Directory)
}

pub(super) fn one_of_three_sentinels() -> Setup {
    let store = start_one(Layout::Sentinel);
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, store.addresses()).unwrap();
    Setup::new(patient().redis(config.connect_timeout(CONNECT_TIMEOUT)), store)
}

pub(super) fn etcd_beside_two_redis() -> Setup {
    first_node(start_one(Layout::Etcd)).beside(Layout::OneRedis)
}

pub(super) fn zookeeper_beside_two_redis() -> Setup {
    first_node(start_one(Layout::ZooKeeper)).beside(Layout::OneRedis)
}

pub(super) fn member_of_etcd() -> Setup {
    follower_of(Layout::Etcd)
}

pub(super) fn member_of_zookeeper() -> Setup {
    follower_of(Layout::ZooKeeper)
}

fn follower_of(layout: Layout) -> Setup {
    let store = Options::default().start(layout).unwrap();
    let index = store.follower().unwrap();
    let mut addresses = store.addresses();
    addresses.rotate_left(index);

    let builder = patient().nodes([format!("{}://{}", layout.table(), addresses.join(","))]);
    Setup { index, ..Setup::new(builder, store) }
}
