//! Clients reconnect with TLS 1.2 and 1.3, whether or not the server can resume their sessions.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Mutex;
use std::{mem, thread};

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

/// The name of the authority, which is part of each certificate. TLS 1.2 sends those unencrypted.
const ISSUER: &[u8] = b"test authority";

/// Relays connections to a server. Returns its own address, and all bytes that the server has sent.
fn record_replies(server: &str) -> (SocketAddr, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server: SocketAddr = server.parse().unwrap();
    let replies = Arc::default();

    let recorded = Arc::clone(&replies);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(server) else { return };
            relay(client.try_clone().unwrap(), server.try_clone().unwrap(), Arc::default());
            relay(server, client, Arc::clone(&recorded));
        }
    });
    (address, replies)
}

fn relay(mut from: TcpStream, mut to: TcpStream, recorded: Arc<Mutex<Vec<u8>>>) {
    thread::spawn(move || {
        let mut bytes = [0; 4_096];
        while let Ok(count @ 1..) = from.read(&mut bytes) {
            recorded.lock().unwrap().extend(&bytes[..count]);
            let _ = to.write_all(&bytes[..count]);
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Whether the server has sent its certificate since the last call.
fn saw_full_handshake(replies: &Mutex<Vec<u8>>) -> bool {
    let bytes = mem::take(&mut *replies.lock().unwrap());
    bytes.windows(ISSUER.len()).any(|window| window == ISSUER)
}

#[test]
fn only_a_client_without_a_certificate_resumes_sessions() {
    let files = Certificates::new();
    let options = RedisServer::options().tls(files.server(true)).arg("--tls-auth-clients", "optional");
    let server = options.arg("--tls-protocols", "TLSv1.2").start().unwrap();
    let url = server.tls_url().unwrap();
    let (login, address) = url.rsplit_once('@').unwrap();

    for (identity, must_resume) in [(files.trusting(), true), (files.mutual(), false)] {
        let (relay, replies) = record_replies(address);
        let node = node(&client(&format!("{login}@{relay}")).tls(identity));
        probe(&node).unwrap();
        assert!(saw_full_handshake(&replies));

        server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
        eventually("the node is back", || probe(&node).is_ok());

        assert_eq!(saw_full_handshake(&replies), !must_resume);
    }
}
