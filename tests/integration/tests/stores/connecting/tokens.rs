//! Short-lived credentials from a provider.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use redlock::{Credentials, LockName};
use redlock_testkit::network::Network;

use super::*;

#[test]
fn open_connections_log_in_again_before_the_token_expires() {
    let server = RedisServer::start().unwrap();
    // Each token is of another user, so the server shows which one a connection has.
    for user in ["first", "second"] {
        server.command(&["ACL", "SETUSER", user, "on", ">token", "~*", "+@all"]).unwrap();
    }
    let user = Arc::new(Mutex::new(Ok("first")));
    let failures = Arc::new(AtomicUsize::new(0));
    let provider = {
        let (user, failures, address) = (Arc::clone(&user), Arc::clone(&failures), server.address());
        move |server| {
            assert_eq!(server, address);
            let user: Result<&str, &str> = *user.lock().unwrap();
            failures.fetch_add(user.is_err().into(), Ordering::SeqCst);
            async move {
                user.map(|user| Credentials::new("token").username(user).valid_for(Duration::from_secs(1)))
            }
        }
    };
    let node = node(&client(&server.admin_url()).credentials_provider(provider));
    let _watch = block_on(Arc::clone(&node).watch(LockName::new("job").unwrap())).unwrap();
    let before = connections(&server, "first");
    assert_eq!(before.len(), 2, "one for votes and one for wake-ups");

    *user.lock().unwrap() = Err("the token service is down");
    eventually("the provider is called again", || failures.load(Ordering::SeqCst) >= 4);
    *user.lock().unwrap() = Ok("second");
    eventually("the same connections have the new token", || connections(&server, "second") == before);
}

#[test]
fn a_holder_logs_in_again_after_noauth() {
    let server = RedisServer::options().arg("--requirepass", "secret").start().unwrap();
    let network = Network::start(&[server.address()], 2).unwrap();
    let guard = hold(client(&network.way(0, 0).reached_at()).password("secret"));
    // The client stays connected, but the proxy's new connection to the server is not logged in.
    network.way(0, 0).lead_to(&network.way(1, 0).reached_at());
    assert_renews(&guard);
    let errors = server.command(&["INFO", "errorstats"]).unwrap();
    assert!(errors.text().unwrap().contains("NOAUTH"), "{errors:?}");
}

#[test]
fn a_failing_provider_is_named_in_the_error() {
    let server = RedisServer::start().unwrap();
    for (behaviour, expected) in [
        ("fails", "the credentials provider failed: no token"),
        ("panics", "the credentials provider failed: it panicked"),
        ("hangs", "during the call of the credentials provider"),
    ] {
        let provider = move |_| async move {
            match behaviour {
                "fails" => Err("no token"),
                "panics" => panic!("a bug in the provider"),
                _ => std::future::pending().await,
            }
        };
        let timeout = if behaviour == "hangs" { Duration::from_millis(200) } else { CONNECT_TIMEOUT };
        let builder = client(&server.admin_url()).connect_timeout(timeout);
        let error = block_on(builder.credentials_provider(provider).build()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
