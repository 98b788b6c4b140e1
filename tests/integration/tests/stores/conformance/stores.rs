//! Each of our stores keeps the contract on real servers, and fails a check if one of its
//! safeguards is off.

use std::sync::Arc;
use std::thread;

use futures::executor::block_on;
use futures::future::BoxFuture;
use redlock::backend::etcd::{EtcdConfig, EtcdNode};
use redlock::backend::file::{FileConfig, FileNode};
use redlock::backend::memcached::{MemcachedConfig, MemcachedNode};
use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::backend::zookeeper::{ZooKeeperConfig, ZooKeeperNode};
use redlock::env::{Env, RandomError};
use redlock::node::Node;
use redlock::testing::conformance::{self, Need, Outcome, Subject};
use redlock::testing::real_env;
use redlock::testing::servers::{EtcdEnsemble, MemcachedServer, RedisCluster, RedisFleet, ZooKeeperEnsemble};
use redlock::{Instant, Protections};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::servers::Servers;
use redlock_testkit::support::{CONNECT_TIMEOUT, LIMIT, redis_config, steady_cluster};

/// The safeguards that a store enforces itself, each with a check that fails without it.
const SAFEGUARDS: [(&str, &str); 7] = [
    ("release_owner_check", "nobody_releases_what_another_has"),
    ("extend_owner_check", "nobody_prolongs_what_another_has"),
    ("fence_once", "asking_again_does_not_count"),
    ("never_shorten", "an_extension_never_shortens"),
    ("stale_deadline", "a_late_acquire_is_refused"),
    ("fence_clamp", "a_wild_hint_moves_a_counter_by_a_second"),
    ("marker_check", "a_node_that_forgot_grants_nothing"),
];

/// Further checks that fail if a server ignores deadlines.
const OF_DEADLINES: [(&str, &str); 3] = [
    ("stale_deadline", "a_late_extension_is_refused"),
    ("stale_deadline", "a_late_raise_is_refused"),
    ("stale_deadline", "what_has_queued_up_takes_nothing_late"),
];

/// The same for stores that can revoke.
const OF_REVOCATIONS: (&str, &str) = ("revoke_seen", "another_owner_is_not_revoked");

/// Hides the tokio runtime from the suite. Our nodes serve the blocking API, so their callers must
/// need none.
#[derive(Debug)]
struct WithoutTokio(Arc<dyn Env>);

impl Env for WithoutTokio {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn wall_micros(&self) -> u64 {
        self.0.wall_micros()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.0.sleep_until(at)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.0.fill_random(bytes)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        thread::spawn(|| block_on(task));
    }
}

/// Creates a subject whose clients have an I/O thread of their own.
type NewSubject<'a> = &'a dyn Fn() -> Subject;

/// Requires that no check fails. Returns the names of those that apply to the store.
fn pass_side_by_side(new_subject: NewSubject<'_>) -> Vec<&'static str> {
    let report = conformance::run(&new_subject());
    println!("{report}");
    report.assert_ok();

    let passed = report.entries().iter().filter(|entry| *entry.outcome() == Outcome::Ok);
    passed.map(|entry| entry.check().name()).collect()
}

/// As [`pass_side_by_side`], with one check at a time.
fn pass_in_turn(new_subject: NewSubject<'_>) -> Vec<&'static str> {
    let mut subject = new_subject();
    let mut passed = Vec::new();
    for check in conformance::suite() {
        let outcome = check.run(&subject);
        assert!(!outcome.is_failed(), "{}: {outcome:?}", check.name());
        if outcome == Outcome::Ok {
            passed.push(check.name());
        }

        // A check that pauses the store can leave thousands of requests behind. They time out
        // together, and would then keep the I/O thread from serving the clients of later checks.
        if check.needs().contains(&Need::Pausing) {
            subject = new_subject();
        }
    }
    passed
}

/// Lets the suite inject the faults that these servers can have.
fn with_faults(subject: Subject, servers: &Arc<Servers>) -> Subject {
    let [pause, resume, forget, restart] = [(); 4].map(|()| Arc::clone(servers));
    let subject = match **servers {
        Servers::Cluster(_) => return subject,
        // A directory has no process to restart. All its state is on disk.
        Servers::Directory(_) => return subject.restarting(|| {}),
        Servers::Redis(_) | Servers::Memcached(_) => {
            subject.forgetting(move || forget.flush().unwrap()).names(["#redlock:marker", "#redlock:top"])
        }
        _ => subject,
    };

    subject
        .pausing(move || pause.members()[0].pause().unwrap(), move || resume.members()[0].resume().unwrap())
        .restarting(move || restart.restart().unwrap())
}

/// Checks that the nodes from `open` keep the contract, and break it if any of these safeguards is
/// off.
fn keeps_the_contract(
    pass: fn(NewSubject<'_>) -> Vec<&'static str>,
    safeguards: &[(&str, &str)],
    open: impl Fn(&str, Arc<dyn Env>, Protections) -> Arc<dyn Node> + Send + Sync + 'static,
    servers: Servers,
) {
    let servers = Arc::new(servers);
    let open = Arc::new(open);
    let subject = |protections| {
        let (env, open) = (real_env().unwrap(), Arc::clone(&open));
        let of_nodes = Arc::clone(&env);
        let subject = Subject::new(Arc::new(WithoutTokio(env)), move |namespace| {
            open(namespace, Arc::clone(&of_nodes), protections)
        });
        with_faults(subject, &servers)
    };
    let revokes = pass(&|| subject(Protections::default())).contains(&OF_REVOCATIONS.1);

    let suite = conformance::suite();
    for (safeguard, missed) in safeguards.iter().chain(revokes.then_some(&OF_REVOCATIONS)) {
        let check = suite.iter().find(|check| check.name() == *missed).unwrap();
        let outcome = check.run(&subject(Protections::without(safeguard).unwrap()));
        assert!(outcome.is_failed(), "{safeguard} is off, and {missed} does not miss it: {outcome:?}");
    }
}

fn redis(redis: RedisKind, restart_guard: bool) {
    let fleet = RedisFleet::start_with(1, &redis.options()).unwrap();
    let url = fleet.server(0).admin_url();
    keeps_the_contract(
        pass_side_by_side,
        if restart_guard { &SAFEGUARDS } else { &OF_DEADLINES },
        move |namespace, env, protections| {
            let config = redis_config(&url).prefix(namespace).restart_guard(restart_guard);
            RedisNode::start(config, env, protections).unwrap()
        },
        Servers::Redis(fleet),
    );
}

on_every_redis!(a_server_with_a_marker);

fn a_server_with_a_marker(kind: RedisKind) {
    redis(kind, true);
}

#[test]
fn a_redis_without_a_marker() {
    redis(RedisKind::Installed, false);
}

#[test]
fn a_cluster() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let addresses = cluster.addresses();
    keeps_the_contract(
        pass_side_by_side,
        &SAFEGUARDS[..6],
        move |namespace, env, protections| {
            let config =
                RedisConfig::cluster(&addresses).unwrap().connect_timeout(CONNECT_TIMEOUT).prefix(namespace);
            RedisClusterNode::start(config, env, protections).unwrap()
        },
        Servers::Cluster(Box::new(cluster)),
    );
}

fn memcached(restart_guard: bool) {
    let server = MemcachedServer::start().unwrap();
    let url = server.url();
    let (own, marker) = (&SAFEGUARDS[..4], &SAFEGUARDS[6..]);
    keeps_the_contract(
        pass_side_by_side,
        if restart_guard { marker } else { own },
        move |namespace, env, protections| {
            let config = MemcachedConfig::from_url(&url).unwrap().connect_timeout(CONNECT_TIMEOUT);
            let config = config.prefix(namespace).restart_guard(restart_guard);
            MemcachedNode::start(config, env, protections).unwrap()
        },
        Servers::Memcached(vec![server]),
    );
}

#[test]
fn a_memcached_without_a_marker() {
    memcached(false);
}

#[test]
fn a_memcached_with_a_marker() {
    memcached(true);
}

#[test]
fn an_etcd() {
    // With fsync, a busy disk delays the checks beyond their timeouts. A killed process loses no
    // write.
    let ensemble = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).start(1).unwrap();
    let url = ensemble.url();

    keeps_the_contract(
        // etcd refuses to read a lease if the writes of other checks are not applied within a
        // second.
        pass_in_turn,
        &SAFEGUARDS[..4],
        move |namespace, env, protections| {
            // This also limits a request.
            let config = EtcdConfig::from_url(&url).unwrap().connect_timeout(LIMIT).prefix(namespace);
            EtcdNode::start(config, env, protections).unwrap()
        },
        Servers::Etcd(Box::new(ensemble)),
    );
}

/// A user's etcd, on which no client has stored an id.
fn new_etcd() -> (Servers, Subject) {
    let servers = crate::every_store::stores::etcd().start().servers;
    servers.flush().unwrap();

    let config = EtcdConfig::new(servers.addresses()).unwrap().connect_timeout(LIMIT);
    let env = redlock::testing::real_env().unwrap();
    let subject = Subject::new(Arc::clone(&env), move |namespace| {
        EtcdNode::start(config.clone().prefix(namespace), Arc::clone(&env), Protections::default()).unwrap()
    });
    (servers, subject)
}

#[test]
fn raised_counter_of_one_check_fails_no_other_on_a_new_etcd() {
    let (_servers, subject) = new_etcd();
    for name in ["no_counter_is_above_the_ceiling", "a_wild_hint_moves_a_counter_by_a_second"] {
        let check = conformance::suite().into_iter().find(|check| check.name() == name).unwrap();
        assert_eq!(check.run(&subject), Outcome::Ok, "{name}");
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn new_etcd_passes_all_checks_side_by_side() {
    let (_servers, subject) = new_etcd();
    conformance::run(&subject).assert_ok();
}

#[test]
fn a_zookeeper() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let url = ensemble.url();
    keeps_the_contract(
        pass_side_by_side,
        &SAFEGUARDS[..3],
        move |namespace, env, protections| {
            let config =
                ZooKeeperConfig::from_url(&url).unwrap().connect_timeout(CONNECT_TIMEOUT).prefix(namespace);
            ZooKeeperNode::start(config, env, protections).unwrap()
        },
        Servers::ZooKeeper(ensemble),
    );
}

#[test]
fn a_directory() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_owned();
    keeps_the_contract(
        pass_side_by_side,
        &SAFEGUARDS[..6],
        move |namespace, env, protections| {
            FileNode::start(FileConfig::new(&path).prefix(namespace), env, protections).unwrap()
        },
        Servers::Directory(directory),
    );
}
