//! Login, TLS and sockets for nodes that are given by URL.

use redlock::node::NodeErrorKind;
use redlock::testing::servers::MemcachedServer;
use redlock::{LockName, TlsFiles};
use redlock_testkit::support::Certificates;

use super::*;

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

fn probe_pinned(url: &str, pinned: &Certificates) -> Result<(), NodeError> {
    probe(&node(&client(url).tls(TlsFiles::platform().ca(pinned.path("server.crt"))))).map(drop)
}

#[test]
fn a_server_certificate_in_the_ca_file_is_trusted() {
    for files in [Certificates::self_signed(4_000), Certificates::new()] {
        let redis = RedisServer::options().tls(files.server(false)).start().unwrap();
        let memcached = MemcachedServer::options().tls(files.server(false)).start().unwrap();
        #[cfg(feature = "etcd")]
        let etcd =
            redlock::testing::servers::EtcdEnsemble::options().tls(files.server(false)).start(1).unwrap();
        for url in [
            redis.tls_url().unwrap(),
            memcached.url(),
            #[cfg(feature = "etcd")]
            etcd.url(),
        ] {
            probe_pinned(&url, &files).unwrap();
            let error = probe_pinned(&url, &Certificates::self_signed(4_000)).unwrap_err();
            assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
        }
    }
}

#[test]
fn an_expired_certificate_in_the_ca_file_is_refused() {
    let files = Certificates::self_signed(2_001);
    let server = RedisServer::options().tls(files.server(false)).start().unwrap();
    let error = probe_pinned(&server.tls_url().unwrap(), &files).unwrap_err();
    assert!(error.detail.contains("has expired"), "{error}");
}

#[test]
fn tiny_connect_timeout_fails_the_build() {
    let hole = super::dead_ends::BlackHole::new();
    let schemes =
        ["redis", "memcached", "zookeeper"].into_iter().chain(cfg!(feature = "etcd").then_some("etcd"));

    for scheme in schemes {
        let builder =
            client(&format!("{scheme}://{}", hole.address)).node_timeout(Duration::from_millis(100));
        let build = builder.connect_timeout(Duration::from_nanos(1)).build();
        let building = std::thread::spawn(|| block_on(build));

        eventually("the build returns", || building.is_finished());
        assert!(building.join().unwrap().is_err(), "{scheme}");
    }
}
