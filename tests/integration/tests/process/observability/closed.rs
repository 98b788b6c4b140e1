//! A closed connection alone is no sign that TLS is missing.

use std::io::Read as _;
use std::sync::Arc;

use futures::executor::block_on;
use redlock::testing::servers::{MemcachedServer, RedisServer};
use redlock_testkit::asking::name;
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::support::{LIMIT, fake_server, patient, poll};

/// The address of a server that closes each connection after the first request.
fn closing_server() -> String {
    fake_server(|mut stream| drop(stream.read(&mut [0; 1_024]))).to_string()
}

/// Connects to a server, which then closes every connection. The error has `symptom`.
fn assert_tls_is_not_blamed(scheme: &str, address: String, symptom: &str) {
    let network = Network::start_for(Protocol::Bytes, &[address], 1).unwrap();
    let proxy = network.proxy(0, 0);
    let url = format!("{scheme}://{}", proxy.reached_at());
    let locks = block_on(patient().nodes([url]).restart_guard(false).build()).unwrap();

    proxy.lead_to(&closing_server());
    proxy.reset();

    let inspect = || block_on(Arc::clone(&locks.nodes()[0]).inspect(name("a")));
    let result =
        poll(LIMIT, inspect, |result| result.as_ref().is_err_and(|error| error.detail.contains(symptom)));
    let error = result.unwrap_err().to_string();
    assert!(error.contains(symptom), "{error}");
    assert!(!error.contains("TLS"), "{error}");
}

#[test]
fn known_redis_gets_no_tls_hint() {
    let server = RedisServer::start().unwrap();
    assert_tls_is_not_blamed("redis", server.address(), "while it was being set up");
}

#[test]
fn known_memcached_gets_no_tls_hint() {
    let server = MemcachedServer::start().unwrap();
    assert_tls_is_not_blamed("memcached", server.address(), "before it answered anything");
}

#[test]
fn known_etcd_gets_no_tls_hint() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::start(1).unwrap();
    assert_tls_is_not_blamed("etcd", ensemble.member(0).address(), "ended before the reply");
}

#[test]
fn new_server_gets_all_likely_causes() {
    for scheme in ["redis", "memcached"] {
        let builder = patient().nodes([format!("{scheme}://{}", closing_server())]);
        let error = block_on(builder.build()).unwrap_err().to_string();

        for cause in ["restarting", "twemproxy", "TLS"] {
            assert!(error.contains(cause), "{error}");
        }
    }
}
