//! The faults of one server.

use std::fs;
use std::time::Duration;

use redlock::testing::servers::{
    ClockStep, MemcachedOptions, MemcachedServer, RedisFleet, RedisOptions, RedisServer,
};
use redlock_testkit::servers::Servers;
use redlock_testkit::support::Certificates;

use super::Setup;

pub(super) fn is_down(setup: &mut Setup) {
    setup.server().kill();
}

pub(super) fn hangs(setup: &mut Setup) {
    setup.server().pause().unwrap();
}

pub(super) fn is_emptied(setup: &mut Setup) {
    let server = setup.server();
    server.erase().unwrap();
    server.launch().unwrap();
    server.wait_until_ready().unwrap();
}

pub(super) fn evicts(setup: &mut Setup) {
    if let Servers::Memcached(_) = setup.store {
        return overfill(setup, MemcachedServer::options());
    }

    command(setup, "CONFIG SET maxmemory 100mb");
    command(setup, "CONFIG SET maxmemory-policy allkeys-lru");
}

pub(super) fn is_full(setup: &mut Setup) {
    match setup.store {
        Servers::Memcached(_) => {
            overfill(setup, MemcachedServer::options().args(["-M", "-o", "no_slab_reassign"]))
        }
        Servers::Etcd(_) => raise_alarm(setup, "NOSPACE"),
        _ => command(setup, "CONFIG SET maxmemory 1"),
    }
}

pub(super) fn is_corrupt(setup: &mut Setup) {
    raise_alarm(setup, "CORRUPT");
}

pub(super) fn lacks_replicas(setup: &mut Setup) {
    command(setup, "CONFIG SET min-replicas-to-write 1");
}

pub(super) fn is_a_replica(setup: &mut Setup) {
    let master = RedisFleet::start(1).unwrap();
    command(setup, &format!("REPLICAOF 127.0.0.1 {}", master.server(0).port()));
    setup.others.push(Servers::Redis(master));
}

pub(super) fn requires_a_login(setup: &mut Setup) {
    match setup.store {
        Servers::Memcached(_) => {
            replace_by_memcached(setup, MemcachedServer::options().user("other", "secret"))
        }
        Servers::Sentinel(_) => command(setup, "ACL SETUSER default resetpass >secret"),
        _ => replace_by_redis(setup, RedisServer::options().arg("--requirepass", "secret")),
    }
}

pub(super) fn denies_a_command(setup: &mut Setup) {
    command(setup, "ACL SETUSER default -del");
}

pub(super) fn denies_scripts(setup: &mut Setup) {
    command(setup, "ACL SETUSER default -@scripting");
}

pub(super) fn has_a_wrong_clock(setup: &mut Setup) {
    redis(setup).step_clock(ClockStep::Forward(Duration::from_secs(3_600))).unwrap();
}

pub(super) fn has_a_marker_of_a_later_version(setup: &mut Setup) {
    if let Servers::Memcached(servers) = &setup.store {
        servers[0].talk("set #redlock:marker 0 0 9\r\n2 unknown\r\n", "STORED\r\n").unwrap();
        return;
    }

    redis(setup).command(&["SET", "#redlock:marker", "2 unknown"]).unwrap();
}

pub(super) fn has_a_bad_certificate(setup: &mut Setup) {
    let own = setup.certificates.as_ref().unwrap();
    let untrusted = Certificates::new();
    for file in ["server.crt", "server.key"] {
        fs::copy(untrusted.path(file), own.path(file)).unwrap();
    }

    setup.server().kill();
    setup.server().launch().unwrap();
}

pub(super) fn lacks_cas_values(setup: &mut Setup) {
    replace_by_memcached(setup, MemcachedServer::options().arg("-C"));
}

pub(super) fn is_replaced_by_a_cluster_member(setup: &mut Setup) {
    let mut options = RedisServer::options().arg("--cluster-enabled", "yes");

    // An outgoing connection may have the default port of the bus. Redis 6 cannot choose another.
    let setting = RedisServer::start().unwrap().command(&["CONFIG", "GET", "cluster-port"]).unwrap();
    if !setting.texts().is_empty() {
        let bus_port = redlock::testing::servers::free_port("127.0.0.1").unwrap();
        options = options.arg("--cluster-port", bus_port.to_string());
    }
    replace_by_redis(setup, options);
}

pub(super) fn is_replaced_by_another_store(setup: &mut Setup) {
    match setup.store {
        Servers::Memcached(_) => replace_by_redis(setup, RedisServer::options()),
        _ => replace_by_memcached(setup, MemcachedServer::options()),
    }
}

pub(super) fn is_replaced_by_a_file(setup: &mut Setup) {
    let path = &setup.store.addresses()[0];
    fs::remove_dir_all(path).unwrap();
    fs::write(path, "").unwrap();
}

fn redis(setup: &Setup) -> &RedisServer {
    match &setup.store {
        Servers::Redis(fleet) => fleet.server(0),
        Servers::Sentinel(group) => group.sentinel(0),
        _ => unreachable!("only Redis has this fault"),
    }
}

fn command(setup: &Setup, line: &str) {
    let reply = redis(setup).command(&Vec::from_iter(line.split(' '))).unwrap();
    assert_eq!(reply.text(), Some("OK"), "{line}");
}

fn raise_alarm(setup: &Setup, alarm: &str) {
    let Servers::Etcd(ensemble) = &setup.store else { unreachable!("only etcd has alarms") };
    let request = format!(r#"{{"action":"ACTIVATE","memberID":"1","alarm":"{alarm}"}}"#);
    ensemble.ask("maintenance/alarm", &request).unwrap();
}

/// Replaces the server by a small memcached, and sends that more items than it can store.
fn overfill(setup: &mut Setup, options: MemcachedOptions) {
    let server = options.args(["-m", "2"]).port(free_the_port(setup)).start().unwrap();
    let item = |number| format!("set fill{number:05} 0 0 40 noreply\r\n{}\r\n", "x".repeat(40));

    // `noreply` does not suppress errors, so read up to the reply to `mn`.
    let items: String = (0..30_000).map(item).collect();
    server.talk(&format!("{items}mn\r\n"), "MN\r\n").unwrap();
    setup.others.push(Servers::Memcached(vec![server]));
}

fn replace_by_memcached(setup: &mut Setup, options: MemcachedOptions) {
    let server = options.port(free_the_port(setup)).start().unwrap();
    setup.others.push(Servers::Memcached(vec![server]));
}

fn replace_by_redis(setup: &mut Setup, options: RedisOptions) {
    let fleet = RedisFleet::start_with(1, &options.port(free_the_port(setup))).unwrap();
    setup.others.push(Servers::Redis(fleet));
}

/// Kills the server, and returns its port.
fn free_the_port(setup: &Setup) -> u16 {
    let server = setup.server();
    server.kill();
    server.address().rsplit_once(':').unwrap().1.parse().unwrap()
}
