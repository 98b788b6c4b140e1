//! Takes a client through most of its failure cases.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::{RedisConfig, RedisNode, TlsFiles};
use redlock::config::Config;
use redlock::node::{Fence, Node, ReleaseRequest};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{BuildError, LockGuard, Locks, LocksBuilder, OwnerToken, Protections};
use redlock_testkit::asking::{acquisition, extension, name, owner, raising};
use redlock_testkit::child::finish;
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{SHORT_TTL, eventually, patient, redis_config};

use crate::secrets::Witness;
use crate::secrets::secret::{Secret, percent_encoded};

const PASSWORD: &str = "q7/Kx@V#pw%9:Zt+5";
const WRONG: &str = "wR0ng/@nd:m0re%20!";
const KEY: &str = "c2VjcmV0LWtleS1vZi1hLWNsaWVudA";

const SHORT: Duration = Duration::from_millis(300);

/// Set in the child process that reads its configuration from the environment.
const CHILD: &str = "REDLOCK_TEST_CHILD";

pub(crate) fn run(witness: &Witness) {
    witness.secret(Secret::new("the password", PASSWORD));
    witness.secret(Secret::new("a wrong password", WRONG));
    witness.secret(Secret::new("a private key", KEY));
    let fleet = start();
    witness.hear(&fleet);
    configuration(witness, &fleet);
    access(witness, &fleet);
    life(witness, &fleet);
    losses(witness, &fleet);
    nodes_that_are_away(witness, &fleet);
    one_node(witness, fleet.server(0));
}

/// Servers with a user whose password has characters that mean something in a URL.
fn start() -> RedisFleet {
    let rights = RedisConfig::new("h").restart_guard(true).acl_rule();
    let password = format!(">{PASSWORD}");
    let options = RedisServer::options().args(["--user", "keeper", "reset", "on", &password]);
    RedisFleet::start_with(3, &options.args(rights.split(' '))).unwrap()
}

fn url(server: &RedisServer, password: &str) -> String {
    format!("redis://keeper:{}@{}", percent_encoded(password.as_bytes(), "%"), server.address())
}

fn builder(fleet: &RedisFleet, password: &str) -> LocksBuilder {
    let urls = fleet.iter().map(|server| url(server, password));
    patient().nodes(urls).ttl(SHORT_TTL).max_ttl(SHORT_TTL)
}

/// The owner tokens on the servers become secrets.
fn note_tokens(witness: &Witness, fleet: &RedisFleet) {
    let mut found = 0;
    for server in fleet.iter().filter(|server| server.is_running()) {
        for key in server.lock_keys().unwrap() {
            let Some(digits) = server.command(&["GET", &key]).unwrap().text().map(str::to_owned) else {
                continue;
            };
            assert_eq!(digits.len(), 40, "{key}");
            Secret::token(&digits).into_iter().for_each(|secret| witness.secret(secret));
            found += 1;
        }
    }
    assert!(found > 0, "no lock is held");
}

fn acquire(witness: &Witness, locks: &Locks, fleet: &RedisFleet, name: &str) -> LockGuard {
    let guard = block_on(locks.lock(name).wait_at_most(Duration::from_secs(30)).acquire()).unwrap();
    note_tokens(witness, fleet);
    witness.hear(&guard);
    guard
}

/// Files and variables that are wrong, with passwords in them.
fn configuration(witness: &Witness, fleet: &RedisFleet) {
    let directory = tempfile::tempdir().unwrap();
    let [file, key] = ["etc.toml", "client.key"].map(|name| directory.path().join(name));
    fs::write(&key, format!("-----BEGIN PRIVATE KEY-----\n{KEY}\n-----END PRIVATE KEY-----\n")).unwrap();
    let (url, address) = (url(fleet.server(0), PASSWORD), fleet.server(0).address());
    for text in [
        format!("[lock.redlock]\nnodes = ['{url}', '{url}']"),
        format!("[lock.redlock]\nnodes = ['{url}/x']"),
        format!("[lock.redlock]\nnodes = ['{url}?x']"),
        format!("[lock.redlock]\nnodes = '{url}'"),
        format!("[lock.redlock]\nnodes = ['redis://keeper:{PASSWORD}@{address}']"),
        format!("[lock.redlock]\nnodes = ['{url}'"),
        format!("[lock.redlock]\nnodes = ['{url}']\nuser = '{PASSWORD}'"),
        format!("[lock.redlock]\nnodes = ['{url}']\npassword = ['{PASSWORD}']"),
        format!("[lock.redlock]\nnodes = ['{url}']\npassword = '{PASSWORD}"),
        format!("[lock.redlock]\nnodes = ['{url}']\npasword = '{PASSWORD}'"),
        format!("[lock.redlock]\nnodes = ['{url}']\nexpiration = '3 parsecs'\npassword = '{PASSWORD}'"),
        format!("[lock.redis]\nprefix = 'a'\naddrs = ['keeper:{PASSWORD}@{address}']"),
        format!(
            "[lock.redis]\nprefix = 'a'\naddrs = ['{address}']\nusername = 'keeper'\npassword = 7 # {PASSWORD}"
        ),
        format!("[lock.redis]\nprefix = 'a'\npassword = '{PASSWORD}'\ncaFile = 'missing.pem'"),
        format!(
            "[lock.redis]\nprefix = 'a'\npassword = '{PASSWORD}'\ncertFile = 'client.key'\nkeyFile = 'client.key'"
        ),
        format!("[lock.redis]\nprefix = 'a'\npassword = '{PASSWORD}'\ncaFile = 'client.key'"),
        format!("[lock.redis]\nprefix = 'a'\npassword = '{PASSWORD}'\nkeyFile = 'client.key'"),
    ] {
        fs::write(&file, &text).unwrap();
        let built = Config::from_file(&file).map_err(BuildError::from).and_then(|config| {
            witness.hear(&config);
            block_on(config.into_builder()?.build())
        });
        witness.error(built);
    }
    let good = format!(
        "[lock.redis]\nprefix = 'a'\naddrs = ['{address}']\nusername = 'keeper'\npassword = '{PASSWORD}'\n"
    );
    let config = Config::from_toml_str(&good, &file).unwrap();
    witness.hear(&config);
    witness.hear(&config.into_builder().unwrap());
    let files = TlsFiles::platform().cert(&key).key(&key);
    let config = RedisConfig::new("127.0.0.1").username("keeper").password(PASSWORD).tls(files);
    witness.hear(&config);
    witness.error(RedisNode::start(config, real_env().unwrap(), Protections::default()));
    environment(witness, &url);
}

/// Records the output of a process that reads passwords from its environment.
fn environment(witness: &Witness, url: &str) {
    for nodes in
        [format!("{url},{url}"), format!("{url}/x"), format!("redis://keeper:{PASSWORD}"), url.to_owned()]
    {
        let mut child = redlock_testkit::this_test();
        child.env(CHILD, "1").env("REDLOCK_NODES", nodes);
        let ran = finish(child).exits(0);
        let said = ran.stdout + &ran.stderr;
        assert!(said.contains("the environment says"), "{said}");
        witness.keep(said);
    }
}

pub(crate) fn is_the_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

pub(crate) fn read_the_environment() {
    match Config::from_env() {
        Ok(config) => println!("the environment says {config:?}"),
        Err(error) => println!("the environment says {error} {error:?}"),
    }
}

/// Wrong passwords, unknown users, and withdrawn permissions.
fn access(witness: &Witness, fleet: &RedisFleet) {
    witness.hear(&builder(fleet, PASSWORD));
    witness.error(block_on(builder(fleet, WRONG).build()));
    witness.error(block_on(builder(fleet, WRONG).init()));
    for node in block_on(builder(fleet, WRONG).look()).unwrap() {
        witness.error(block_on(node.probe()));
    }
    let server = fleet.server(0);
    let config = redis_config(&url(server, WRONG));
    witness.hear(&config);
    for config in [
        config.clone().username("nobody"),
        RedisConfig::new("no-such-host.invalid").username("keeper").password(PASSWORD),
        config.tls(TlsFiles::platform()).connect_timeout(SHORT),
    ] {
        let node = RedisNode::start(config, Resolver::new(&[]), Protections::default()).unwrap();
        witness.hear(&node);
        witness.error(block_on(Arc::clone(&node).probe()));
    }
    for broken in
        ["redis://keeper:PW@", "redis://keeper:PW@h:port", "http://keeper:PW@h", "redis://keeper:PW@h/1/2"]
    {
        let broken = broken.replace("PW", &percent_encoded(PASSWORD.as_bytes(), "%"));
        witness.error(RedisConfig::from_url(&broken));
        witness.error(block_on(patient().nodes([broken]).build()));
    }
    let one = || patient().restart_guard(false).nodes([url(server, PASSWORD)]);
    let locks = block_on(one().build()).unwrap();
    server.command(&["ACL", "SETUSER", "keeper", "-evalsha"]).unwrap();
    witness.error(block_on(locks.lock("a").wait_at_most(SHORT).try_acquire()));
    witness.error(block_on(one().build()));
    server.command(&["ACL", "SETUSER", "keeper", "+evalsha"]).unwrap();
}

/// Acquire, extend, contend, hand over, release.
fn life(witness: &Witness, fleet: &RedisFleet) {
    let locks = block_on(builder(fleet, PASSWORD).init()).unwrap();
    let other = block_on(builder(fleet, PASSWORD).build()).unwrap();
    witness.hear(&locks);
    witness.hear(&locks.blocking());
    witness.hear_all(&block_on(locks.preflight()));
    let lock = locks.lock("a");
    witness.hear(&lock);
    let guard = acquire(witness, &locks, fleet, "a");
    witness.hear(&block_on(guard.extend()).unwrap());
    let held = guard.held();
    witness.hear(&held);
    witness.hear(&held.fencing_token());
    assert!(block_on(other.lock("a").try_acquire()).unwrap().is_none());
    witness.error(block_on(other.lock("a").wait_at_most(SHORT).acquire()));
    witness.error(block_on(lock.wait_at_most(SHORT).acquire()));
    witness.error(block_on(other.lock("a").retries(2).run(|held| async move { drop(held) })));
    for node in locks.nodes() {
        witness.hear(&block_on(Arc::clone(node).probe()).unwrap());
        witness.hear(&block_on(Arc::clone(node).inspect(name("a"))).unwrap());
        witness.hear(&node.memory_status());
    }
    block_on(guard.release()).unwrap();
    witness.hear(&held.state());
    witness.error(block_on(held.extend()));
    let several = ["b", "c"].map(|name| locks.lock(name));
    let guards = block_on(redlock::Lock::acquire_all(several)).unwrap();
    note_tokens(witness, fleet);
    witness.hear(&guards);
    witness.hear(&block_on(locks.shutdown(SHORT)));
    witness.error(block_on(locks.lock("a").acquire()));
}

/// Locks that are taken away.
fn losses(witness: &Witness, fleet: &RedisFleet) {
    let locks = block_on(builder(fleet, PASSWORD).init()).unwrap();
    let guard = acquire(witness, &locks, fleet, "deleted");
    fleet.iter().for_each(|server| drop(server.command(&["DEL", "redlock:deleted"]).unwrap()));
    witness.hear_all(&block_on(guard.lost()).unwrap());
    witness.error(block_on(guard.extend()));
    witness.error(block_on(guard.release()));

    let guard = acquire(witness, &locks, fleet, "stolen");
    for server in fleet {
        server.command(&["SET", "redlock:stolen", &"ab".repeat(20), "PX", "1000"]).unwrap();
    }
    witness.hear_all(&block_on(guard.lost()).unwrap());
    witness.error(block_on(guard.release()));

    let lost = block_on(locks.lock("run").run(|held| async move {
        note_tokens(witness, fleet);
        fleet.iter().for_each(|server| drop(server.command(&["DEL", "redlock:run"]).unwrap()));
        held.lost().await;
        std::future::pending::<()>().await;
    }));
    witness.error(lost);
}

/// Servers that die, hang, and return without their data.
fn nodes_that_are_away(witness: &Witness, fleet: &RedisFleet) {
    let locks = block_on(builder(fleet, PASSWORD).init()).unwrap();
    let guard = acquire(witness, &locks, fleet, "restart");
    fleet.server(0).restart().unwrap();
    eventually("the lock is restored", || fleet.server(0).lock_keys().is_ok_and(|keys| !keys.is_empty()));
    note_tokens(witness, fleet);
    fleet.iter().take(2).for_each(RedisServer::kill);
    witness.error(block_on(guard.extend()));
    witness.error(block_on(locks.lock("unavailable").wait_at_most(SHORT).acquire()));
    witness.error(block_on(guard.release()));
    witness.hear_all(&block_on(locks.preflight()));
    witness.error(block_on(builder(fleet, PASSWORD).build()));
    witness.error(block_on(builder(fleet, PASSWORD).init()));
    witness.hear_all(&fleet.server(0).command(&["GET", PASSWORD]).unwrap_err());
    fleet.server(2).pause().unwrap();
    witness.error(block_on(locks.lock("silent").wait_at_most(SHORT).acquire()));
    fleet.server(2).resume().unwrap();
    fleet.iter().take(2).for_each(|server| server.restart().unwrap());
    // The restarted nodes have lost their data, and are in quarantine.
    drop(acquire(witness, &locks, fleet, "again"));
}

/// The requests and replies of one node.
fn one_node(witness: &Witness, server: &RedisServer) {
    // An owner token of our own, as text.
    let secret = "a".repeat(OwnerToken::BYTES);
    witness.secret(Secret::new("a token of our own", &secret));
    witness.hear(&owner(b'a'));
    let config = redis_config(&url(server, PASSWORD));
    let node = RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap();
    witness.hear(&block_on(Arc::clone(&node).probe()).unwrap());
    let mut acquire = acquisition("node", b'a', 2_000);
    acquire.fence = Some(Fence::new(1, 1, SHORT_TTL));
    let (extend, raise) = (extension("node", b'a', 2_000), raising("node", b'a', 7));
    let release = ReleaseRequest::new(name("node"), owner(b'a'), None);
    witness.hear(&(&acquire, &extend, &raise, &release));
    witness.hear(&block_on(Arc::clone(&node).acquire(acquire.clone())).unwrap());
    witness.hear(&block_on(Arc::clone(&node).extend(extend)).unwrap());
    witness.hear(&block_on(Arc::clone(&node).raise(raise)).unwrap());
    server.command(&["DEL", "redlock:node"]).unwrap();
    server.command(&["LPUSH", "redlock:node", "x"]).unwrap();
    witness.error(block_on(Arc::clone(&node).acquire(acquire)));
    witness.error(block_on(Arc::clone(&node).release(release)));
    witness.hear(&node);
}
