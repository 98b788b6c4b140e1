//! Logins, sockets and timeouts for nodes that are given by URL.

use redlock::LockName;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::MemcachedServer;

use super::*;

on_stores! {
    tiny_connect_timeout_fails_the_build: [redis, memcached, etcd, zookeeper],
}

#[test]
fn a_login_in_the_url_takes_precedence() {
    let server = RedisServer::start().unwrap();
    probe(&node(&client(&server.url()).login("other", "wrong"))).unwrap();
}

#[test]
fn a_password_without_a_user_is_only_for_redis() {
    let server = MemcachedServer::start().unwrap();
    probe(&node(&client(&server.url()).password("secret"))).unwrap();
}

#[test]
fn a_refused_login_names_white_space_in_the_password() {
    let server = RedisServer::start().unwrap();
    set_password(&server, "hunter2");
    for (password, is_named) in
        [("hunter2 ", true), ("hunter2\n", true), ("hunter2\u{a0}", true), ("hunter3", false)]
    {
        let error = probe(&node(&client(&server.admin_url()).login("locker", password))).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Denied);
        assert_eq!(error.detail.contains("the password ends with white space"), is_named, "{error}");
        assert!(!error.detail.contains("hunter"), "{error}");
    }
}

#[test]
fn a_waiter_is_woken_over_a_unix_socket() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("redis.sock").display().to_string();
    let server =
        RedisServer::options().arg("--unixsocket", &path).arg("--requirepass", "secret").start().unwrap();
    let builder = client(&format!("unix://:secret@{path}?db=2"));
    let guard = hold(builder.clone());
    assert!(server.command(&["INFO", "keyspace"]).unwrap().text().unwrap().contains("db2:"));
    let waiter = node(&builder);
    let released = block_on(Arc::clone(&waiter).watch(LockName::new("job").unwrap())).unwrap();
    block_on(guard.release()).unwrap();
    block_on(released).unwrap();
}

fn tiny_connect_timeout_fails_the_build(store: Store) {
    let hole = super::dead_ends::BlackHole::new();
    let builder = client_at(store, &hole.address).node_timeout(Duration::from_millis(100));
    let build = builder.connect_timeout(Duration::from_nanos(1)).build();
    let building = std::thread::spawn(|| block_on(build));

    eventually("the build returns", || building.is_finished());
    assert!(building.join().unwrap().is_err());
}
