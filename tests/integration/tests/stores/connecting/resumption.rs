//! Clients reconnect with TLS 1.2 and 1.3, whether or not the server can resume their sessions.

use std::sync::atomic::{AtomicBool, Ordering};

use redlock::backend::redis::{RedisConfig, TlsFiles};
use redlock::testing::servers::{RedisCluster, RedisOptions};
use redlock_testkit::support::Certificates;

use super::*;

const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];

/// Returns the files of a client.
type Identity = fn(&Certificates) -> TlsFiles;

/// The values of `tls-auth-clients` with which Redis asks for a certificate, each with a client
/// that it accepts.
const VERIFIED_CLIENTS: [(&str, Identity); 2] =
    [("yes", Certificates::mutual), ("optional", Certificates::trusting)];

fn redis_without_session_cache(files: &Certificates, version: &str, auth_clients: &str) -> RedisOptions {
    let options = RedisServer::options().tls(files.server(true)).arg("--tls-auth-clients", auth_clients);
    options.arg("--tls-protocols", version).arg("--tls-session-caching", "no")
}

#[test]
fn holder_reconnects_to_redis_without_a_session_cache() {
    let files = Certificates::new();

    for version in VERSIONS {
        for (auth_clients, identity) in VERIFIED_CLIENTS {
            let server = redis_without_session_cache(&files, version, auth_clients).start().unwrap();
            let guard = hold(client(&server.tls_url().unwrap()).tls(identity(&files)));

            let killed = server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();

            assert!(killed.integer().unwrap() > 0);
            assert_renews(&guard);
        }
    }
}

#[test]
fn client_starts_on_a_cluster_without_a_session_cache() {
    let files = Certificates::new();
    let options = redis_without_session_cache(&files, VERSIONS[0], "yes");
    let cluster = steady_cluster(RedisCluster::start_with(3, &options).unwrap());

    for version in VERSIONS {
        for (auth_clients, identity) in VERIFIED_CLIENTS {
            for master in cluster.masters() {
                master.command(&["CONFIG", "SET", "tls-protocols", version]).unwrap();
                master.command(&["CONFIG", "SET", "tls-auth-clients", auth_clients]).unwrap();
            }

            let config = RedisConfig::cluster(cluster.tls_addresses()).unwrap().tls(identity(&files));
            let guard = hold(without_nodes().redis(config));

            block_on(guard.release()).unwrap();
        }
    }
}

/// Whether a client of TLS 1.2 sends its certificate (11) or its key (16) in a handshake record. It
/// sends neither if it resumes a session.
fn is_full_handshake(request: &[u8]) -> bool {
    matches!(request, [22, 3, 3, _, _, 11 | 16, ..])
}

#[test]
fn only_a_client_without_a_certificate_resumes_sessions() {
    let files = Certificates::new();
    let options = RedisServer::options().tls(files.server(true)).arg("--tls-auth-clients", "optional");
    let server = options.arg("--tls-protocols", "TLSv1.2").start().unwrap();
    let url = server.tls_url().unwrap();
    let (login, address) = url.rsplit_once('@').unwrap();

    for (identity, must_resume) in [(files.trusting(), true), (files.mutual(), false)] {
        let network = gateways(&[address]);
        let saw_full_handshake = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&saw_full_handshake);
        network.proxy(0, 0).inject(move |request| {
            seen.fetch_or(is_full_handshake(request), Ordering::SeqCst);
            None
        });

        let node = node(&client(&format!("{login}@{}", network.proxy(0, 0).reached_at())).tls(identity));
        probe(&node).unwrap();
        assert!(saw_full_handshake.swap(false, Ordering::SeqCst));

        server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
        eventually("the node is back", || probe(&node).is_ok());

        assert_eq!(saw_full_handshake.swap(false, Ordering::SeqCst), !must_resume);
    }
}
