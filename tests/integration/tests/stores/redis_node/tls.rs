//! TLS and mutual TLS.

use std::fs;

use redlock::node::NodeErrorKind;
use redlock::{StoreConfigError, TlsFiles};
use redlock_testkit::support::Certificates;

use super::*;

/// A server that asks clients for a certificate or not, and how to reach its port for TLS.
fn server(files: &Certificates, verify_clients: bool) -> (RedisServer, RedisConfig) {
    let server = RedisServer::options().tls(files.server(verify_clients)).start().unwrap();
    let port = server.tls_url().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
    (server, RedisConfig::new("127.0.0.1").port(port).connect_timeout(CONNECT_TIMEOUT))
}

#[test]
fn tls_works_only_with_trusted_servers() {
    let (files, others) = (Certificates::new(), Certificates::new());
    let (server, config) = server(&files, false);
    let node = connected(config.clone().tls(files.trusting()));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    assert_eq!(server.keys().unwrap(), ["redlock:a"]);
    let port = config.address().rsplit_once(':').unwrap().1.parse().unwrap();
    let by_name = RedisConfig::new("localhost").port(port).connect_timeout(CONNECT_TIMEOUT);
    for distrusted in [config.clone().tls(others.trusting()), by_name.tls(files.trusting())] {
        let error = probe(distrusted).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
    }

    let error = probe(config).unwrap_err();
    // The server closes the connection without a reply, as if it had died.
    assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
    assert!(error.to_string().contains("do both sides agree on TLS?"), "{error}");
    let error = probe(admin(&server).tls(files.trusting())).unwrap_err();
    // The server reads the handshake as a command, and waits for its end.
    assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
    assert!(error.to_string().contains("does the server speak TLS?"), "{error}");
}

#[test]
fn required_client_certificate_is_enforced() {
    let files = Certificates::new();
    let (_server, config) = server(&files, true);
    assert!(probe(config.clone().tls(files.mutual())).is_ok());
    let error = probe(config.tls(files.trusting())).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
}

#[test]
fn certificate_without_names_is_explained() {
    let files = Certificates::without_names();
    let (_server, config) = server(&files, false);
    let error = probe(config.tls(files.trusting())).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Tls, "{error}");
    assert!(error.to_string().contains("names no host (it has no subjectAltName"), "{error}");
}

#[test]
fn unusable_file_is_named_with_its_expected_content() {
    let files = Certificates::new();
    let refused = |files: TlsFiles| {
        let config = RedisConfig::new("127.0.0.1").tls(files);
        RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap_err()
    };
    fs::write(files.path("empty"), "").unwrap();
    fs::write(files.path("torn"), "-----BEGIN CERTIFICATE-----\nAAAA").unwrap();

    for (tls, file) in [
        (files.trusting().ca(files.path("missing")), "missing"),
        (files.trusting().ca(files.path("empty")), "empty"),
        (files.trusting().ca(files.path("torn")), "torn"),
        (files.trusting().ca(files.path("client.key")), "client.key"),
        (files.mutual().cert(files.path("empty")), "empty"),
        (files.mutual().key(files.path("empty")), "empty"),
        (files.mutual().key(files.path("client.crt")), "client.crt"),
    ] {
        let error = refused(tls);
        let is_named = matches!(&error, StoreConfigError::TlsFile { path, .. } if *path == files.path(file));
        assert!(is_named && error.to_string().contains("in PEM form"), "{error}");
    }

    let mismatched = refused(files.mutual().key(files.path("server.key")));
    assert!(matches!(mismatched, StoreConfigError::Tls { .. }), "{mismatched}");

    let cert = files.trusting().cert(files.path("client.crt"));
    assert!(matches!(
        refused(cert),
        StoreConfigError::TlsIncomplete { given: "certificate", missing: "key", .. }
    ));
    let key = files.trusting().key(files.path("client.key"));
    assert!(matches!(
        refused(key),
        StoreConfigError::TlsIncomplete { given: "key", missing: "certificate", .. }
    ));
}
