//! Lists in which only one node has a scheme.

use std::io::Read as _;
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};
use redlock_testkit::support::Certificates;

use crate::support::{at, client, configured, finish, redlock};

const PASSWORD: &str = "sesame";

/// A listener that reports the first bytes of each connection and closes it, as a server with TLS does.
fn recorder() -> (String, Receiver<String>) {
    let (listener, (sender, receiver)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut bytes = [0; 4_096];
            let length = stream.read(&mut bytes).unwrap_or(0);
            let _ = sender.send(String::from_utf8_lossy(&bytes[..length]).into_owned());
        }
    });
    (address, receiver)
}

#[test]
fn missing_scheme_sends_no_password() {
    let certificates = Certificates::new();
    for scheme in ["rediss", "memcached", "memcacheds"] {
        let servers = [recorder(), recorder(), recorder()];
        let mut urls = servers.each_ref().map(|(address, _)| address.clone());
        urls[0] = format!("{scheme}://{}", urls[0]);
        let (list, advice) = (urls.join(","), format!("repeat the scheme for each node: {scheme}://"));
        for command in [
            &mut at(&urls, &["run"]),
            &mut redlock(["run", "--nodes", &list]),
            &mut redlock(["run", "--cluster", "--nodes", &list]),
            redlock(["run"]).env("REDLOCK_NODES", &list),
        ] {
            command.env("REDLOCK_PASSWORD", PASSWORD).env("SSL_CERT_FILE", certificates.path("ca.crt"));
            finish(command.args(["a", "true"])).exits(69).reports(&advice);
        }
        let error = client(&urls).password(PASSWORD).build_blocking().unwrap_err();
        assert!(error.to_string().contains(&advice), "{error}");
        let seen: String = servers.iter().flat_map(|(_, seen)| seen.try_iter()).collect();
        assert!(seen.contains("PING") && !seen.contains(PASSWORD), "{seen}");
    }
}

#[test]
fn memcached_needs_its_scheme_repeated() {
    let servers = [(); 3].map(|()| MemcachedServer::start().unwrap());
    let urls = [servers[0].url(), servers[1].address(), servers[2].address()];
    finish(at(&urls, &["run", "a", "true"])).reports("repeat the scheme for each node: memcached://");
}

#[test]
fn mixed_list_works_only_on_plain_ports() {
    let certificates = Certificates::new();
    let options = RedisServer::options().tls(certificates.server(false)).arg("--requirepass", PASSWORD);
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let tls = |index| fleet.server(index).tls_url().unwrap().rsplit(['@', '/']).next().unwrap().to_owned();
    let run = |others: [String; 2], arguments: &[&str]| {
        let urls = [&[format!("rediss://{}", tls(0))], &others[..]].concat();
        let mut command = configured(&urls, "restartGuard = false", arguments);
        finish(command.env("REDLOCK_PASSWORD", PASSWORD).env("SSL_CERT_FILE", certificates.path("ca.crt")))
    };
    let (job, plain) =
        (["run", "--log", "text", "a", "true"], [1, 2].map(|index| fleet.server(index).address()));
    run(plain.clone(), &job).exits(0).reports("is configured without TLS");
    run(plain, &["doctor"]).exits(1).prints("is configured without TLS");
    run([1, 2].map(tls), &job).reports("no password was sent");
    let advised = run([1, 2].map(|index| format!("rediss://{}", tls(index))), &job).exits(0);
    assert!(!advised.stderr.contains("without TLS"), "{advised}");
}

#[test]
fn ca_variable_without_scheme_sends_no_password() {
    let (address, seen) = recorder();
    let variables =
        [("REDLOCK_NODES", &*address), ("REDLOCK_PASSWORD", PASSWORD), ("REDLOCK_CA_FILE", "ca.crt")];
    finish(redlock(["run", "a", "true"]).envs(variables)).exits(69).reports("no password was sent");
    assert!(!seen.try_iter().any(|bytes| bytes.contains(PASSWORD)));
}
