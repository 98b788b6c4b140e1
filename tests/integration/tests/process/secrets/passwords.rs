//! Any password works on every connection, and no part of it is printed or logged.

use std::time::Duration;

use futures::executor::block_on;
use redlock::Locks;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock_testkit::support::{eventually, patient, steady_cluster, steady_sentinels};

use crate::secrets::Witness;
use crate::secrets::secret::Secret;
use crate::text_log;

const PASSWORDS: [&str; 6] = [
    "quokka zebra",
    "quokka's zebra",
    "\"quokka\"zebra",
    "quokka\\x41\\ zebra\\",
    "quokka\r\nzebra\nPING",
    "quokka\tpäß 密码 zebra",
];

fn witness() -> Witness {
    text_log::start(tracing::Level::TRACE);
    let witness = Witness::default();
    for part in ["quokka", "zebra"] {
        witness.secret(Secret::new("a part of the password", part));
    }
    witness
}

fn set_password(server: &RedisServer, password: &str) {
    let password = format!(">{password}");
    server.command(&["ACL", "SETUSER", "locker", "reset", "on", &password, "~*", "+@all"]).unwrap();
}

fn build(config: &RedisConfig) -> Result<Locks, redlock::BuildError> {
    block_on(patient().redis(config.clone()).restart_guard(false).build())
}

/// A waiter opens the connection for wake-ups, joins the wait queue, and gets the lock.
fn hand_over(config: &RedisConfig, name: &str, servers: &[&RedisServer]) {
    let [first, second] = [(); 2].map(|()| build(config).unwrap());
    let guard = block_on(first.lock(name).acquire()).unwrap();
    let is_waited_for = |server: &&RedisServer| {
        let clients = server.command(&["CLIENT", "LIST"]).unwrap();
        clients.text().unwrap().contains("flags=t")
            && server.keys().unwrap().iter().any(|key| key.contains("queue") && key.contains(name))
    };
    std::thread::scope(|scope| {
        let waiter =
            scope.spawn(|| block_on(second.lock(name).wait_at_most(Duration::from_secs(60)).acquire()));
        eventually("the waiter is in the queue, and gets wake-ups", || servers.iter().any(is_waited_for));
        block_on(guard.release()).unwrap();
        block_on(waiter.join().unwrap().unwrap().release()).unwrap();
    });
    for locks in [first, second] {
        block_on(locks.shutdown(Duration::from_secs(5)));
    }
}

/// Tries each password as that of the user `locker` on all `servers`.
fn try_passwords(servers: &[&RedisServer], config: impl Fn(&str) -> RedisConfig) {
    let witness = witness();
    for (number, password) in PASSWORDS.into_iter().enumerate() {
        servers.iter().for_each(|server| set_password(server, password));
        hand_over(&config(password).login("locker", password), &format!("job-{number}"), servers);
        witness.error(build(&config(password).login("locker", format!("{password} "))));
    }
    witness.assert_nothing_got_out();
}

#[test]
fn any_password_works_on_a_server() {
    redlock_testkit::isolated(|| {
        let server = RedisServer::start().unwrap();
        try_passwords(&[&server], |_| RedisConfig::new("127.0.0.1").port(server.port()));
    });
}

#[test]
fn any_password_works_in_a_cluster() {
    redlock_testkit::isolated(|| {
        let cluster = steady_cluster(RedisCluster::start(3).unwrap());
        let masters: Vec<_> = cluster.masters().collect();
        try_passwords(&masters, |_| RedisConfig::cluster(cluster.addresses()).unwrap());
    });
}

#[test]
fn any_password_works_with_sentinels() {
    redlock_testkit::isolated(|| {
        let group = steady_sentinels(RedisSentinels::start().unwrap());
        try_passwords(&[group.master().unwrap()], |password| {
            set_password(group.sentinel(0), password);
            let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, [group.sentinel(0).address()]);
            config.unwrap().sentinel_username("locker").sentinel_password(password)
        });
    });
}

#[test]
fn echo_of_a_password_is_not_shown() {
    redlock_testkit::isolated(|| {
        let witness = witness();
        let server = RedisServer::options().args(["--rename-command", "AUTH", "LOGIN"]).start().unwrap();
        let sentinel = RedisConfig::sentinel("master", [server.address()]).unwrap();
        for config in [
            RedisConfig::new("127.0.0.1").port(server.port()),
            RedisConfig::cluster([server.address()]).unwrap(),
            sentinel.sentinel_password(PASSWORDS[0]),
        ] {
            let error = witness.error(build(&config.login("locker", PASSWORDS[0])));
            assert!(error.to_string().contains("unknown command"), "{error}");
        }
        witness.assert_nothing_got_out();
    });
}
