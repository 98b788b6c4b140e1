//! Passwords and certificates are replaced while clients run.

use std::fs;

use redlock::LockName;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::MemcachedServer;
use redlock_testkit::support::Certificates;
use tempfile::NamedTempFile;

use super::*;

/// Replaces the authority and all certificates.
fn reissue(files: &Certificates) {
    let new = Certificates::new();
    for file in ["ca.crt", "ca.pem", "server.crt", "server.key", "server.pem", "client.crt", "client.key"] {
        fs::copy(new.path(file), files.path(file)).unwrap();
    }
}

fn password_file(password: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, password).unwrap();
    file
}

/// A Redis with mutual TLS and a password, and the files of its clients.
struct SecuredRedis {
    server: RedisServer,
    files: Certificates,
    password: NamedTempFile,
}

impl SecuredRedis {
    fn start(kind: RedisKind) -> Self {
        let files = Certificates::new();
        let server = kind.options().tls(files.server(true)).start().unwrap();
        set_password(&server, "first");
        Self { server, files, password: password_file("first\n") }
    }

    fn client(&self) -> LocksBuilder {
        let url = format!("rediss://locker@{}", tls_address(&self.server));
        client(&url).password_file(self.password.path()).tls(self.files.mutual())
    }
}

on_every_redis!(
    a_redis_holder_outlasts_a_rotation_of_all_secrets,
    half_written_files_do_not_replace_working_secrets,
    a_refusal_during_a_rotation_is_transient_only_at_first,
);

fn a_redis_holder_outlasts_a_rotation_of_all_secrets(kind: RedisKind) {
    let redis = SecuredRedis::start(kind);
    let (guard, _busy) = hold_while_busy(&redis.server, redis.client());
    let waiter = node(&redis.client());
    let watches = || block_on(Arc::clone(&waiter).watch(LockName::new("job").unwrap())).is_ok();
    assert!(watches());

    reissue(&redis.files);
    redis.server.command(&["CONFIG", "SET", "tls-cert-file", &redis.files.text("server.pem")]).unwrap();
    set_password(&redis.server, "second");
    fs::write(&redis.password, "second\n").unwrap();
    cut_connections(&redis.server);
    assert_renews(&guard);
    eventually("the connection for wake-ups is back", watches);
}

fn half_written_files_do_not_replace_working_secrets(kind: RedisKind) {
    let redis = SecuredRedis::start(kind);
    let (guard, _busy) = hold_while_busy(&redis.server, redis.client());
    fs::write(&redis.password, "").unwrap();
    // A new certificate beside the old key, and then a torn file.
    for certificate in [fs::read(Certificates::new().path("client.crt")).unwrap(), b"-----BEGIN".to_vec()] {
        fs::write(redis.files.path("client.crt"), certificate).unwrap();
        cut_connections(&redis.server);
        assert_renews(&guard);
    }
}

fn a_refusal_during_a_rotation_is_transient_only_at_first(kind: RedisKind) {
    let redis = SecuredRedis::start(kind);
    let node = node(&redis.client());
    probe(&node).unwrap();
    let _busy = Busy::start(&redis.server, Arc::clone(&node));
    fs::write(&redis.password, "").unwrap();
    set_password(&redis.server, "second");
    cut_connections(&redis.server);
    for kind in [NodeErrorKind::NotReady, NodeErrorKind::Denied] {
        let file = redis.password.path().to_str().unwrap();
        eventually("the refusal names the empty file", || {
            probe(&node).is_err_and(|error| error.kind == kind && error.detail.contains(file))
        });
    }
    fs::write(&redis.password, "second").unwrap();
    eventually("the completed file is used", || probe(&node).is_ok());
}

/// This is why `redlock::manual::waiting` asks for a deadline in a loop that retries on `is_unavailable()`.
#[test]
fn changed_password_makes_a_running_client_unavailable() {
    let server = RedisServer::start().unwrap();
    let locks = block_on(client(&server.url()).build()).unwrap();

    set_password(&server, "second");
    cut_connections(&server);

    eventually("the login is refused", || {
        let error = block_on(locks.lock("a").try_acquire()).unwrap_err();
        assert!(error.is_unavailable(), "{error}");
        error.to_string().contains("WRONGPASS")
    });
}

#[test]
fn memcached_reconnects_with_new_secrets() {
    let files = Certificates::new();
    let options = |password| MemcachedServer::options().tls(files.server(true)).user("locker", password);
    let server = options("first").start().unwrap();
    let password = password_file("first");
    let url = format!("memcacheds://locker@{}", server.address());
    let node = node(&client(&url).password_file(password.path()).tls(files.mutual()));
    probe(&node).unwrap();

    server.kill();
    reissue(&files);
    fs::write(&password, "second").unwrap();
    let _server = options("second").port(server.port()).start().unwrap();
    eventually("the node is back", || probe(&node).is_ok());
}

fn assert_holder_outlasts_new_certificates(store: Store) {
    let files = Certificates::new();
    let server = store.start_with_tls(&files, true);
    let builder = client_at(store, &server.address).tls(files.mutual()).ttl(Duration::from_secs(60));
    let guard = hold(builder.start_without_quorum());

    reissue(&files);
    server.servers.restart().unwrap();

    assert_renews(&guard);
}

#[test]
fn an_etcd_holder_outlasts_new_certificates() {
    assert_holder_outlasts_new_certificates(stores::etcd());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn a_zookeeper_session_outlasts_new_certificates() {
    assert_holder_outlasts_new_certificates(stores::zookeeper());
}

#[test]
fn an_etcd_holder_outlasts_a_new_password() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::options().auth().start(1).unwrap();
    let password = password_file(ensemble.password());
    let builder = client(&format!("etcd://locker@{}", ensemble.addresses()[0]));
    let guard = hold(builder.password_file(password.path()));
    ensemble.ask("auth/user/changepw", r#"{"name":"locker","password":"second"}"#).unwrap();
    fs::write(&password, "second ").unwrap();
    eventually("the wrong password is explained", || {
        block_on(guard.extend()).is_err_and(|error| error.to_string().contains("ends with white space"))
    });
    fs::write(&password, "second").unwrap();
    assert_renews(&guard);
}
