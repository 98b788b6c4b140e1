//! The restart guard of etcd and ZooKeeper, for a client that has not seen the store before.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::Locks;
use redlock::{Instant, LocksBuilder, Occupancy};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::servers::{Layout, Options, Servers};
use redlock_testkit::support::{LIMIT, LONG, SHORT_TTL, eventually, patient};

/// An ensemble that no client has used.
struct Store {
    servers: Servers,
    url: String,
}

impl Store {
    fn start(layout: Layout) -> Self {
        let options = Options { ensemble_size: 1, longest_session: 2 * LONG, ..Options::default() };
        let servers = options.start(layout).unwrap();
        servers.flush().unwrap();

        let url = format!("{}://{}", layout.table(), servers.addresses()[0]);
        Self { servers, url }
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
            Servers::ZooKeeper(ensemble) => ensemble.children("/").unwrap() == ["zookeeper"],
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

fn new_client_waits_for_the_holders_of_an_emptied_store(layout: Layout) {
    let store = Store::start(layout);
    let holder = store.builder(SHORT_TTL).init_blocking().unwrap();
    let guard = holder.lock("job").renew_at_most(Duration::from_millis(1)).acquire().unwrap();

    // The holder can reconnect and begin the quarantine before `restart` has returned.
    store.servers.erase_all().unwrap();
    let emptied_at = Instant::now();
    store.servers.restart().unwrap();

    let _next = store.client(SHORT_TTL).lock("job").acquire().unwrap();
    assert!(!guard.is_valid());
    assert!(Instant::now() >= emptied_at + SHORT_TTL);
}

fn first_use_says_why_it_waits_and_how_to_skip_that(layout: Layout) {
    let store = Store::start(layout);
    let message = assert_is_quarantined(&store.client(Duration::from_secs(30)), "job");
    assert!(message.contains("`redlock wait`") && message.contains("`.init()`"), "{message}");
}

fn names_are_unknown_in_quarantine_and_readers_create_nothing(layout: Layout) {
    let store = Store::start(layout);
    let inspector = block_on(store.builder(LONG).inspector()).unwrap();
    let occupancy = || block_on(inspector.look("job")).unwrap().occupancy();

    assert_eq!(occupancy(), Occupancy::Unknown);
    block_on(inspector.list()).unwrap_err();
    assert!(store.is_empty());

    let client = store.client(LONG);
    assert_eq!(client.look("job").unwrap().occupancy(), Occupancy::Unknown);
    assert_eq!(occupancy(), Occupancy::Unknown);
    block_on(inspector.list()).unwrap_err();

    store.builder(LONG).init_blocking().unwrap();
    assert_eq!(occupancy(), Occupancy::Vacant);
    assert!(block_on(inspector.list()).unwrap().is_empty());
}

fn init_ends_the_wait_of_all_clients(layout: Layout) {
    let store = Store::start(layout);
    let waiting = store.client(LONG);
    assert_is_quarantined(&waiting, "job");

    assert_grants_at_once(&store.builder(SHORT_TTL).init_blocking().unwrap());
    assert_grants_at_once(&waiting);
    assert_grants_at_once(&store.client(LONG));
}

fn client_without_the_guard_does_not_wait_and_admits_nobody(layout: Layout) {
    let store = Store::start(layout);
    let unguarded = || store.builder(LONG).restart_guard(false).build_blocking().unwrap();

    assert_grants_at_once(&unguarded());
    assert_is_quarantined(&store.client(LONG), "job");
    assert_grants_at_once(&unguarded());
}

fn restart_with_data_needs_no_second_wait(layout: Layout) {
    let store = Store::start(layout);
    store.client(SHORT_TTL).lock("first").acquire().unwrap().release().unwrap();

    store.servers.restart().unwrap();
    let inspector = block_on(store.builder(SHORT_TTL).inspector()).unwrap();
    assert_eq!(block_on(inspector.look("first")).unwrap().occupancy(), Occupancy::Vacant);
    assert_grants_at_once(&store.client(SHORT_TTL));
}

fn each_client_waits_for_its_own_longest_ttl(layout: Layout) {
    let store = Store::start(layout);
    let brief = Duration::from_secs(2);
    store.client(brief).lock("first").acquire().unwrap().release().unwrap();

    assert_is_quarantined(&store.client(LONG), "job");
}

fn wait_counts_from_the_first_client_although_it_has_left(layout: Layout) {
    let store = Store::start(layout);
    let brief = Duration::from_secs(2);
    drop(store.client(brief));

    // None of these clients lives for a whole quarantine.
    eventually("a new client grants at once", || store.client(brief).lock("job").try_acquire().is_ok());
}

fn wait_is_stored_if_the_clock_of_the_store_does_not_show_it(layout: Layout) {
    let store = Store::start(layout);
    let env = MovedEnv::new();
    let first = store.builder(LONG).env(env.clone()).build_blocking().unwrap();
    assert_is_quarantined(&first, "job");

    env.skip(2 * LONG);
    eventually("the first client has waited", || {
        block_on(Arc::clone(&first.as_async().nodes()[0]).probe()).is_ok()
    });
    assert_grants_at_once(&store.client(LONG));
}

fn started_node_has_the_guard_and_can_be_initialised(layout: Layout) {
    use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};

    let store = Store::start(layout);
    let env = redlock::testing::real_env().unwrap();
    let protections = redlock::Protections::default();
    let node: Arc<dyn redlock::node::Node> = match layout {
        #[cfg(feature = "etcd")]
        Layout::Etcd => {
            use redlock::backend::etcd::{EtcdConfig, EtcdNode};
            let config = EtcdConfig::from_url(&store.url).unwrap().connect_timeout(LIMIT);
            EtcdNode::start(config, env, protections).unwrap()
        }
        _ => {
            let config = ZooKeeperConfig::from_url(&store.url).unwrap().connect_timeout(LIMIT);
            ZooKeeperNode::start(config, env, protections).unwrap()
        }
    };

    let builder = patient().node(node);
    assert_is_quarantined(&builder.clone().build_blocking().unwrap(), "job");
    assert_grants_at_once(&builder.init_blocking().unwrap());
}

macro_rules! test_on_each_ensemble {
    ($($test:ident,)+) => {
        #[cfg(feature = "etcd")]
        mod etcd {
            $(#[test]
            fn $test() {
                super::$test(super::Layout::Etcd);
            })+
        }

        mod zookeeper {
            $(#[test]
            fn $test() {
                super::$test(super::Layout::ZooKeeper);
            })+
        }
    };
}

test_on_each_ensemble! {
    new_client_waits_for_the_holders_of_an_emptied_store,
    first_use_says_why_it_waits_and_how_to_skip_that,
    names_are_unknown_in_quarantine_and_readers_create_nothing,
    init_ends_the_wait_of_all_clients,
    client_without_the_guard_does_not_wait_and_admits_nobody,
    restart_with_data_needs_no_second_wait,
    each_client_waits_for_its_own_longest_ttl,
    wait_counts_from_the_first_client_although_it_has_left,
    wait_is_stored_if_the_clock_of_the_store_does_not_show_it,
    started_node_has_the_guard_and_can_be_initialised,
}

/// Runs every write of the guard: the new id, the end of a wait, and `init`.
fn assert_guard_needs_no_further_permission(url: &str) {
    let builder = |max_ttl| patient().nodes([url]).max_ttl(max_ttl).wait_at_most(LIMIT);
    let brief = Duration::from_secs(2);
    builder(brief).build_blocking().unwrap().lock("first").acquire().unwrap().release().unwrap();

    let long = Duration::from_secs(40);
    assert_is_quarantined(&builder(long).build_blocking().unwrap(), "job");
    builder(brief).init_blocking().unwrap();
    assert_grants_at_once(&builder(long).build_blocking().unwrap());
}

#[cfg(feature = "etcd")]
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
