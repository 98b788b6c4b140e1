//! Without TLS, a server gets the password only after it has replied in plain text.

use std::io::Read as _;
use std::sync::mpsc::{Receiver, channel};

use redlock::backend::redis::RedisConfig;
use redlock_testkit::hostile::is;
use redlock_testkit::network::Network;
use redlock_testkit::support::{fake_server, redis_config};

use super::*;

const PASSWORD: &str = "sesame";

/// Reports what each connection sends, and never replies. A port with TLS may wait like this for the
/// rest of a handshake.
fn recorder() -> (String, Receiver<Vec<u8>>) {
    let (sender, receiver) = channel();
    let address = fake_server(move |mut stream| {
        let mut bytes = [0; 4_096];
        while let Ok(length @ 1..) = stream.read(&mut bytes) {
            let _ = sender.send(bytes[..length].to_vec());
        }
    });
    (address.to_string(), receiver)
}

/// `configure` gets the address of a recorder, which must get `greeting` and nothing else.
fn assert_sends_only(greeting: &[u8], configure: impl FnOnce(&str) -> LocksBuilder) {
    let (address, seen) = recorder();
    let builder = configure(&address).connect_timeout(Duration::from_millis(300));
    let _locks = block_on(builder.start_without_quorum().build()).unwrap();

    // The second greeting shows that the first attempt has ended.
    for bytes in seen.iter().take(2) {
        assert!(bytes.starts_with(greeting), "{}", bytes.escape_ascii());
        assert!(!String::from_utf8_lossy(&bytes).contains(PASSWORD));
    }
}

#[test]
fn silent_port_of_any_store_gets_no_password() {
    let stores: [(_, &[u8]); _] = [
        ("redis", b"*1\r\n$4\r\nPING"),
        ("memcached", b"version"),
        ("zookeeper", b"ruok"),
        ("etcd", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04"),
    ];
    for (scheme, greeting) in stores {
        assert_sends_only(greeting, |address| client(&format!("{scheme}://app:{PASSWORD}@{address}")));
    }
}

#[test]
fn silent_sentinel_or_seed_gets_no_password() {
    let configs: [fn(&str) -> RedisConfig; _] = [
        |address| RedisConfig::sentinel("main", [address]).unwrap().sentinel_password(PASSWORD),
        |address| RedisConfig::cluster([address]).unwrap().password(PASSWORD),
    ];
    for config in configs {
        assert_sends_only(b"*1\r\n$4\r\nPING", |address| without_nodes().redis(config(address)));
    }
}

#[test]
fn only_the_first_password_to_an_address_waits_for_a_ping() {
    let server = RedisServer::start().unwrap();
    set_password(&server, "secret");

    for (login, expected) in [("locker:secret@", 1), ("", 0)] {
        let network = Network::start(&[server.address()], 1).unwrap();
        let proxy = network.proxy(0, 0);
        let (sender, commands) = channel();
        proxy.spy(move |request| sender.send(is(request, "PING")).unwrap_or_default());

        let config = redis_config(&format!("redis://{login}{}", proxy.reached_at()));
        let guard = hold(without_nodes().redis(config));
        proxy.reset();
        assert_renews(&guard);

        assert_eq!(commands.try_iter().filter(|&is_ping| is_ping).count(), expected, "{login}");
        block_on(guard.release()).unwrap();
    }
}
