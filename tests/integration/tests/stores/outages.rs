//! Transient refusals count as outages, not as wrong settings.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{MemcachedServer, RedisSentinels, RedisServer};
use redlock::{BuildError, Locks, LocksBuilder};
use redlock_testkit::support::{Certificates, LIMIT, fake_server, patient, steady_sentinels};

/// Returns a client that has started during the outage.
#[track_caller]
fn assert_outage(builder: LocksBuilder) -> Locks {
    let builder = builder.restart_guard(false);
    let error = block_on(builder.clone().build()).unwrap_err();
    assert!(matches!(error, BuildError::NoQuorum { .. }), "{error}");
    block_on(builder.start_without_quorum().build()).unwrap()
}

#[track_caller]
fn assert_recovers(locks: &Locks) {
    drop(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap());
}

#[track_caller]
fn assert_outlasts_connection_limit(address: &str, builder: LocksBuilder) {
    let others: Vec<_> = (0..60).map(|_| TcpStream::connect(address).unwrap()).collect();
    let locks = assert_outage(builder);
    drop(others);
    assert_recovers(&locks);
}

#[test]
fn memcached_at_its_connection_limit() {
    let small = || MemcachedServer::options().arg("-t1").arg("-c40");
    let server = small().start().unwrap();
    assert_outlasts_connection_limit(&server.address(), patient().nodes([server.url()]));
    let files = Certificates::new();
    let server = small().tls(files.server(false)).start().unwrap();
    assert_outlasts_connection_limit(
        &server.address(),
        patient().nodes([server.url()]).tls(files.trusting()),
    );
}

#[test]
fn redis_at_its_connection_limit() {
    let server = RedisServer::options().arg("--maxclients", "20").start().unwrap();
    assert_outlasts_connection_limit(&server.address(), patient().nodes([server.url()]));
}

#[test]
fn proxy_without_its_server() {
    for (scheme, reply) in [
        ("redis://", "-no upstream host\r\n"),
        ("redis://:secret@", "-ERR upstream failure\r\n"),
        ("memcached://", "SERVER_ERROR backend failure\r\n"),
    ] {
        let address = fake_server(move |mut stream| {
            let mut bytes = [0; 1_024];
            while let Ok(read @ 1..) = stream.read(&mut bytes) {
                let mark = if scheme == "memcached://" { b'\n' } else { b'*' };
                let commands = bytes[..read].iter().filter(|&&byte| byte == mark).count();
                let _ = stream.write_all(reply.repeat(commands).as_bytes());
            }
        });
        assert_outage(patient().nodes([format!("{scheme}{address}")]));
    }
}

#[test]
fn only_a_new_sentinel_replies() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    group.sentinel(0).command(&["SENTINEL", "REMOVE", RedisSentinels::MASTER_NAME]).unwrap();
    (1..3).for_each(|index| group.sentinel(index).kill());
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, group.sentinel_addresses()).unwrap();
    let locks = assert_outage(patient().redis(config));
    group.sentinel(1).restart().unwrap();
    assert_recovers(&locks);
}

mod etcd {
    use redlock::testing::servers::EtcdEnsemble;

    use super::*;

    /// The address of a gateway that gives every request this HTTP status.
    fn gateway(runtime: &tokio::runtime::Runtime, status: u16) -> String {
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
                    while let Some(Ok((_, mut reply))) = connection.accept().await {
                        let _ = reply
                            .send_response(http::Response::builder().status(status).body(()).unwrap(), true);
                    }
                });
            }
        });
        address
    }

    #[test]
    fn gateway_without_its_member() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let [first, second, wrong] = [502, 503, 404].map(|status| gateway(&runtime, status));
        let builder =
            |members: &[&String]| patient().etcd(redlock::backend::etcd::EtcdConfig::new(members).unwrap());
        assert_outage(builder(&[&first]));
        assert_outage(builder(&[&wrong, &first, &second]));
        let error = block_on(builder(&[&wrong]).build()).unwrap_err();
        assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
    }

    #[test]
    fn full_ensemble_refuses_no_build() {
        let ensemble = EtcdEnsemble::start(1).unwrap();
        let alarm = |action| {
            let request = format!(r#"{{"action":"{action}","memberID":"1","alarm":"NOSPACE"}}"#);
            ensemble.ask("maintenance/alarm", &request).unwrap();
        };
        alarm("ACTIVATE");
        let locks = block_on(patient().nodes([ensemble.url()]).build()).unwrap();
        let readiness = block_on(locks.readiness());
        assert!(readiness.to_string().contains("quota"), "{readiness}");
        alarm("DEACTIVATE");
        assert_recovers(&locks);
    }
}
