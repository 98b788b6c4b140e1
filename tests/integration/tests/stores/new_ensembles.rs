//! The restart guard of etcd and ZooKeeper, for a client that has not seen the store before.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::Locks;
use redlock::{Instant, LocksBuilder, Occupancy};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::servers::{Layout, Servers};
use redlock_testkit::support::{LIMIT, LONG, SHORT_TTL, eventually, patient};

use crate::every_store::{Running, Store};

on_stores! {
    new_client_waits_for_the_holders_of_an_emptied_store: [etcd, zookeeper],
    names_are_unknown_in_quarantine_and_readers_create_nothing: [etcd, zookeeper],
    advised_init_ends_the_wait_of_all_clients: [etcd, zookeeper],
    client_without_the_guard_does_not_wait_and_admits_nobody: [etcd, zookeeper],
    restart_with_data_needs_no_second_wait: [etcd, zookeeper],
    wait_counts_from_the_first_client_although_it_has_left: [etcd, zookeeper],
    wait_is_stored_if_the_clock_of_the_store_does_not_show_it: [etcd, zookeeper],
    started_node_has_the_guard_and_can_be_initialised: [etcd, zookeeper],
}

/// A longest TTL whose quarantine a test can wait for.
const BRIEF: Duration = Duration::from_secs(2);

/// An ensemble that no client has used.
struct Unused {
    servers: Servers,
    url: String,
}

impl Unused {
    fn start(store: Store) -> Self {
        let Running { servers, address, .. } = store.start();

        // The fixture has admitted its usual prefixes. On ZooKeeper another path is as new as an
        // empty server, and saves a start of Java.
        if store.layout == Layout::ZooKeeper {
            return Self { servers, url: format!("zookeeper://{address}/unused") };
        }

        servers.flush().unwrap();
        Self { servers, url: format!("etcd://{address}") }
    }

    fn builder(&self, max_ttl: Duration) -> LocksBuilder {
        patient().nodes([&self.url]).max_ttl(max_ttl).wait_at_most(LIMIT)
    }

    fn client(&self, max_ttl: Duration) -> Locks {
        self.builder(max_ttl).build_blocking().unwrap()
    }

    fn is_empty(&self) -> bool {
        match &self.servers {
            Servers::Etcd(ensemble) => ensemble.keys().unwrap().is_empty(),
            Servers::ZooKeeper(ensemble) => {
                ensemble.children("/").unwrap() == ["due:lock", "redlock", "zookeeper"]
            }
            _ => unreachable!("only ensembles are started"),
        }
    }
}

#[track_caller]
fn assert_grants_at_once(locks: &Locks) {
    locks.lock("free").try_acquire().unwrap().unwrap().release().unwrap();
}

/// Returns the message of the refusal.
#[track_caller]
fn assert_is_quarantined(locks: &Locks, name: &str) -> String {
    let message = locks.lock(name).try_acquire().unwrap_err().to_string();
    assert!(message.contains("in quarantine for another"), "{message}");
    message
}

fn new_client_waits_for_the_holders_of_an_emptied_store(store: Store) {
    let ensemble = Unused::start(store);
    let holder = ensemble.builder(SHORT_TTL).init_blocking().unwrap();
    let guard = holder.lock("job").renew_at_most(Duration::from_millis(1)).acquire().unwrap();

    // The holder can reconnect and begin the quarantine before `restart` has returned.
    ensemble.servers.erase_all().unwrap();
    let emptied_at = Instant::now();
    ensemble.servers.restart().unwrap();

    let _next = ensemble.client(SHORT_TTL).lock("job").acquire().unwrap();
    assert!(!guard.is_valid());
    assert!(Instant::now() >= emptied_at + SHORT_TTL);
}

fn names_are_unknown_in_quarantine_and_readers_create_nothing(store: Store) {
    let ensemble = Unused::start(store);
    let inspector = block_on(ensemble.builder(LONG).inspector()).unwrap();
    let occupancy = || block_on(inspector.look("job")).unwrap().occupancy();

    assert_eq!(occupancy(), Occupancy::Unknown);
    block_on(inspector.list()).unwrap_err();
    assert!(ensemble.is_empty());

    let client = ensemble.client(LONG);
    assert_eq!(client.look("job").unwrap().occupancy(), Occupancy::Unknown);
    assert_eq!(occupancy(), Occupancy::Unknown);
    block_on(inspector.list()).unwrap_err();

    ensemble.builder(LONG).init_blocking().unwrap();
    assert_eq!(occupancy(), Occupancy::Vacant);
    assert!(block_on(inspector.list()).unwrap().is_empty());
}

fn advised_init_ends_the_wait_of_all_clients(store: Store) {
    let ensemble = Unused::start(store);
    let message = assert_is_quarantined(&ensemble.client(Duration::from_secs(30)), "job");
    assert!(message.contains("`redlock wait`") && message.contains("`.init()`"), "{message}");

    let waiting = ensemble.client(LONG);
    assert_is_quarantined(&waiting, "job");

    assert_grants_at_once(&ensemble.builder(SHORT_TTL).init_blocking().unwrap());
    assert_grants_at_once(&waiting);
    assert_grants_at_once(&ensemble.client(LONG));
}

fn client_without_the_guard_does_not_wait_and_admits_nobody(store: Store) {
    let ensemble = Unused::start(store);
    let unguarded = || ensemble.builder(LONG).restart_guard(false).build_blocking().unwrap();

    assert_grants_at_once(&unguarded());
    assert_is_quarantined(&ensemble.client(LONG), "job");
    assert_grants_at_once(&unguarded());
}

fn restart_with_data_needs_no_second_wait(store: Store) {
    let ensemble = Unused::start(store);
    ensemble.client(BRIEF).lock("first").acquire().unwrap().release().unwrap();

    ensemble.servers.restart().unwrap();
    let inspector = block_on(ensemble.builder(BRIEF).inspector()).unwrap();
    assert_eq!(block_on(inspector.look("first")).unwrap().occupancy(), Occupancy::Vacant);
    assert_grants_at_once(&ensemble.client(BRIEF));
}

fn wait_counts_from_the_first_client_although_it_has_left(store: Store) {
    let ensemble = Unused::start(store);
    drop(ensemble.client(BRIEF));

    // None of these clients lives for a whole quarantine.
    eventually("a new client grants at once", || ensemble.client(BRIEF).lock("job").try_acquire().is_ok());
}

fn wait_is_stored_if_the_clock_of_the_store_does_not_show_it(store: Store) {
    let ensemble = Unused::start(store);
    let env = MovedEnv::new();
    let first = ensemble.builder(LONG).env(env.clone()).build_blocking().unwrap();
    assert_is_quarantined(&first, "job");

    env.skip(2 * LONG);
    eventually("the first client has waited", || {
        block_on(Arc::clone(&first.as_async().nodes()[0]).probe()).is_ok()
    });
    assert_grants_at_once(&ensemble.client(LONG));
}

fn started_node_has_the_guard_and_can_be_initialised(store: Store) {
    use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};

    let ensemble = Unused::start(store);
    let env = redlock::testing::real_env().unwrap();
    let protections = redlock::Protections::default();
    let node: Arc<dyn redlock::node::Node> = match store.layout {
        Layout::Etcd => {
            use redlock::backend::etcd::{EtcdConfig, EtcdNode};
            let config = EtcdConfig::from_url(&ensemble.url).unwrap().connect_timeout(LIMIT);
            EtcdNode::start(config, env, protections).unwrap()
        }
        _ => {
            let config = ZooKeeperConfig::from_url(&ensemble.url).unwrap().connect_timeout(LIMIT);
            ZooKeeperNode::start(config, env, protections).unwrap()
        }
    };

    let builder = patient().node(node);
    assert_is_quarantined(&builder.clone().build_blocking().unwrap(), "job");
    assert_grants_at_once(&builder.init_blocking().unwrap());
}

/// Runs every write of the guard: the new id, the end of a wait, and `init`.
fn assert_guard_needs_no_further_permission(url: &str) {
    let builder = |max_ttl| patient().nodes([url]).max_ttl(max_ttl).wait_at_most(LIMIT);
    builder(BRIEF).build_blocking().unwrap().lock("first").acquire().unwrap().release().unwrap();

    let long = Duration::from_secs(40);
    assert_is_quarantined(&builder(long).build_blocking().unwrap(), "job");
    builder(BRIEF).init_blocking().unwrap();
    assert_grants_at_once(&builder(long).build_blocking().unwrap());
}

#[test]
fn documented_etcd_role_suffices() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::options().auth().start(1).unwrap();
    crate::etcd_node::restart_guard::delete_id(&ensemble);

    assert_guard_needs_no_further_permission(&ensemble.url());
}

#[test]
fn zookeeper_login_suffices_and_owns_the_id() {
    let ensemble = redlock::testing::servers::ZooKeeperEnsemble::start(1).unwrap();
    assert_guard_needs_no_further_permission(&format!(
        "zookeeper://locker:hunter2@{}/app",
        ensemble.addresses()[0]
    ));

    assert!(ensemble.data("/app/redlock/#redlock:id").is_err(), "nobody else may read it");
}
