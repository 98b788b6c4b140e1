//! TLS and mutual TLS.

use std::fmt::Write as _;
use std::fs;

use redlock::TlsFiles;
use redlock::node::NodeErrorKind;
use redlock_testkit::support::Certificates;

use super::dead_ends::closed_port;
use super::*;

on_stores! {
    both_sides_must_trust_each_other: [redis, sentinel, cluster, memcached, etcd, zookeeper],
    plain_client_is_told_of_tls: [redis, memcached, etcd],
    plain_server_is_explained: [redis, memcached],
    certificate_without_names_is_explained: [redis, memcached, etcd],
    server_certificate_in_the_ca_file_is_trusted: [redis, memcached, etcd],
    expired_certificate_in_the_ca_file_is_refused: [redis, memcached, etcd],
}

fn client_with(server: &Running, files: TlsFiles) -> LocksBuilder {
    server.add_node(without_nodes(), &server.address).tls(files)
}

#[track_caller]
fn refusal(builder: LocksBuilder) -> NodeError {
    probe(&node(&builder)).unwrap_err()
}

#[track_caller]
fn assert_distrusts(builder: LocksBuilder, reason: &str) {
    let error = refusal(builder);
    assert!(error.kind == NodeErrorKind::Tls && error.detail.contains(reason), "{error}");
}

fn both_sides_must_trust_each_other(store: Store) {
    let files = Certificates::new();
    let server = store.start_with_tls(&files, true);

    let mutual = client_with(&server, files.mutual());
    block_on(hold(mutual.clone().start_without_quorum()).release()).unwrap();
    let findings = block_on(node(&mutual).examine()).unwrap().findings;
    assert!(findings.iter().any(|finding| finding.code() == "encrypted"), "{findings:?}");

    let others = Certificates::new();
    let other_authority = files.mutual().ca(others.path("ca.crt"));
    assert_distrusts(client_with(&server, other_authority), "certificate was issued by an authority");

    let other_name = server.address.replace("127.0.0.1", "localhost");
    assert_distrusts(server.add_node(without_nodes(), &other_name).tls(files.mutual()), "");

    // Only Redis is sure to send its alert before it closes the connection.
    let error = refusal(client_with(&server, files.trusting()));
    match store.layout {
        Layout::OneRedis => assert_eq!(error.kind, NodeErrorKind::Tls, "{error}"),
        Layout::OneMemcached => {
            assert!(matches!(error.kind, NodeErrorKind::Tls | NodeErrorKind::Unreachable), "{error}");
        }
        _ => assert_ne!(error.kind, NodeErrorKind::Protocol, "{error}"),
    }
}

fn plain_client_is_told_of_tls(store: Store) {
    let files = Certificates::new();
    let server = store.start_with_tls(&files, false);

    let error = refusal(client_at(store, &server.address));
    if store.layout == Layout::Etcd {
        assert!(error.detail.contains("TLS"), "{error}");
        return;
    }

    // The server closes the connection without a reply, as if it had died.
    assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
    assert!(error.to_string().contains("do both sides agree on TLS?"), "{error}");
}

fn plain_server_is_explained(store: Store) {
    let files = Certificates::new();
    let server = store.start();

    // Redis reads the handshake as a command, and waits for its end.
    let node = node(&client_with(&server, files.trusting()).connect_timeout(Duration::from_millis(300)));
    eventually("the error names TLS", || {
        let error = probe(&node).unwrap_err();
        if store.layout != Layout::OneRedis {
            return error.detail.contains("TLS");
        }
        error.kind == NodeErrorKind::Unreachable && error.to_string().contains("does the server speak TLS?")
    });
}

fn certificate_without_names_is_explained(store: Store) {
    let files = Certificates::without_names();
    let server = store.start_with_tls(&files, false);

    assert_distrusts(client_with(&server, files.trusting()), "names no host (it has no subjectAltName");
}

fn pinning(files: &Certificates) -> TlsFiles {
    TlsFiles::platform().ca(files.path("server.crt"))
}

fn server_certificate_in_the_ca_file_is_trusted(store: Store) {
    for files in [Certificates::self_signed(4_000), Certificates::new()] {
        let server = store.start_with_tls(&files, false);
        probe(&node(&client_with(&server, pinning(&files)))).unwrap();

        let other = Certificates::self_signed(4_000);
        assert_distrusts(client_with(&server, pinning(&other)), "");
        assert_distrusts(client_with(&server, TlsFiles::platform()), "");
    }
}

fn expired_certificate_in_the_ca_file_is_refused(store: Store) {
    let files = Certificates::self_signed(2_001);
    let server = store.start_with_tls(&files, false);

    assert_distrusts(client_with(&server, pinning(&files)), "has expired");
}

#[test]
fn unusable_file_is_named_before_any_connection() {
    let files = Certificates::new();
    fs::write(files.path("empty"), "").unwrap();
    fs::write(files.path("torn"), "-----BEGIN CERTIFICATE-----\nAAAA").unwrap();

    let closed = closed_port();
    let nowhere = closed.local_addr().unwrap().to_string();

    let mut messages = String::new();
    for (case, tls) in [
        ("missing authority", files.trusting().ca(files.path("missing"))),
        ("empty authority", files.trusting().ca(files.path("empty"))),
        ("torn authority", files.trusting().ca(files.path("torn"))),
        ("key as authority", files.trusting().ca(files.path("client.key"))),
        ("empty certificate", files.mutual().cert(files.path("empty"))),
        ("key as certificate", files.mutual().cert(files.path("client.key"))),
        ("empty key", files.mutual().key(files.path("empty"))),
        ("certificate as key", files.mutual().key(files.path("client.crt"))),
        ("key of another certificate", files.mutual().key(files.path("server.key"))),
        ("no key", files.trusting().cert(files.path("client.crt"))),
        ("no certificate", files.trusting().key(files.path("client.key"))),
    ] {
        let message = |scheme| {
            let builder = client(&format!("{scheme}://{nowhere}")).tls(tls.clone());
            block_on(builder.build()).unwrap_err().to_string().replace(&nowhere, "ADDRESS")
        };
        let of_redis = message("redis");
        for scheme in ["memcached", "zookeeper", "etcd"] {
            assert_eq!(message(scheme), of_redis, "{scheme}");
        }
        writeln!(messages, "{case}: {}", of_redis.replace(&files.text(""), "")).unwrap();
    }

    insta::assert_snapshot!(messages);
}
