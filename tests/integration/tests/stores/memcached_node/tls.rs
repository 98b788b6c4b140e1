//! TLS and mutual TLS.

use std::fs;

use redlock::StoreConfigError;
use redlock::node::NodeErrorKind;
use redlock_testkit::support::Certificates;

use super::*;

/// A server that asks clients for a certificate or not, and how to reach it.
fn server(files: &Certificates, verify_clients: bool) -> (MemcachedServer, MemcachedConfig) {
    let server = MemcachedServer::options().tls(files.server(verify_clients)).start().unwrap();
    let config = MemcachedConfig::new("127.0.0.1").port(server.port()).restart_guard(false);
    (server, config.connect_timeout(CONNECT_TIMEOUT))
}

#[test]
fn tls_works_only_with_trusted_servers() {
    let (files, others) = (Certificates::new(), Certificates::new());
    let (server, config) = server(&files, false);
    assert!(server.url().starts_with("memcacheds://"));
    let node = probe(config.clone().tls(files.trusting())).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    assert!(release(&node, "a", 1).unwrap().was_held);

    let error = probe(config.clone().tls(others.trusting())).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
    let plain = probe(config).unwrap_err();
    assert!(plain.to_string().contains("agree on TLS"), "{plain}");
    let (plain, _) = crate::memcached_node::server();
    let config = crate::memcached_node::config(&plain).tls(files.trusting());
    let error = probe(config).unwrap_err();
    assert!(error.to_string().contains("TLS"), "{error}");
}

#[test]
fn required_client_certificate_is_enforced() {
    let files = Certificates::new();
    let (_server, config) = server(&files, true);
    assert!(probe(config.clone().tls(files.mutual())).is_ok());
    let error = probe(config.tls(files.trusting())).unwrap_err();
    assert!(matches!(error.kind, NodeErrorKind::Tls | NodeErrorKind::Unreachable), "{error}");
}

#[test]
fn unusable_file_is_named_with_its_expected_content() {
    let files = Certificates::new();
    fs::write(files.path("empty"), "").unwrap();
    let refused = |tls| {
        let config = MemcachedConfig::new("127.0.0.1").tls(tls);
        MemcachedNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err()
    };

    for (tls, file) in [
        (files.trusting().ca(files.path("missing")), "missing"),
        (files.trusting().ca(files.path("empty")), "empty"),
        (files.mutual().key(files.path("client.crt")), "client.crt"),
    ] {
        let error = refused(tls);
        assert!(
            matches!(&error, StoreConfigError::TlsFile { path, .. } if *path == files.path(file)),
            "{error}"
        );
    }

    let mismatched = refused(files.mutual().key(files.path("server.key")));
    assert!(matches!(mismatched, StoreConfigError::Tls { .. }), "{mismatched}");
}
