//! Short-lived credentials from a provider.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use redlock::{Credentials, LockName};
use redlock_testkit::network::{Network, Treatment};

use super::*;

on_every_redis!(
    open_connections_log_in_again_before_the_token_expires,
    refused_token_closes_no_connection,
    token_is_renewed_at_the_limit_of_connections,
    holder_outlasts_an_omitted_reply_to_its_login,
    a_holder_logs_in_again_after_noauth,
);

fn open_connections_log_in_again_before_the_token_expires(redis: RedisKind) {
    let server = redis.options().start().unwrap();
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
    // Only the watch of a held name waits for the connection for wake-ups.
    server.command(&["SET", "redlock:job", "theirs"]).unwrap();
    let _watch = block_on(Arc::clone(&node).watch(LockName::new("job").unwrap())).unwrap();
    let before = connections(&server, "first");
    assert_eq!(before.len(), 2, "one for votes and one for wake-ups");
    let _busy = Busy::start(&server, node);

    *user.lock().unwrap() = Err("the token service is down");
    eventually("the provider is called again", || failures.load(Ordering::SeqCst) >= 4);
    *user.lock().unwrap() = Ok("second");
    eventually("the same connections have the new token", || connections(&server, "second") == before);
}

/// A client whose provider returns the current `token`, valid for half a second. Also returns the
/// number of its calls.
fn client_with(address: &str, token: &Arc<Mutex<&'static str>>) -> (LocksBuilder, Arc<AtomicUsize>) {
    let (token, calls) = (Arc::clone(token), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&calls);
    let provider = move |_| {
        counted.fetch_add(1, Ordering::SeqCst);
        let credentials = Credentials::new(*token.lock().unwrap()).username("locker");
        async move { std::io::Result::Ok(credentials.valid_for(Duration::from_millis(500))) }
    };
    (client(address).credentials_provider(provider), calls)
}

fn refused_token_closes_no_connection(redis: RedisKind) {
    let (server, token) = (redis.options().start().unwrap(), Arc::new(Mutex::new("first")));
    set_password(&server, "first");
    let (builder, calls) = client_with(&server.address(), &token);
    let (guard, _busy) = hold_while_busy(&server, builder);
    *token.lock().unwrap() = "not known yet";
    let earlier = calls.load(Ordering::SeqCst);
    eventually("three tokens are refused", || calls.load(Ordering::SeqCst) > earlier + 3);
    // No new connection can log in, so this is the first one.
    block_on(guard.extend()).unwrap();
}

fn token_is_renewed_at_the_limit_of_connections(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    set_password(&server, "first");
    let _guard = hold(client_with(&server.address(), &Arc::new(Mutex::new("first"))).0);

    // The test gets no new connection either.
    let admin = TcpStream::connect(server.address()).unwrap();
    let send = |command: &str| -> String {
        write!(&admin, "{command}\r\nPING\r\n").unwrap();
        BufReader::new(&admin).lines().map(Result::unwrap).take_while(|line| line != "+PONG").collect()
    };
    assert_eq!(send("CONFIG SET maxclients 1"), "+OK");

    // The first token may have had its trial already.
    for _ in 0..3 {
        assert_eq!(send("CONFIG RESETSTAT"), "+OK");
        eventually("the open connection logs in again", || {
            send("INFO commandstats").contains("cmdstat_auth")
        });
    }
}

/// Redis from 7.2 does that if it refuses a token on a busy connection.
fn holder_outlasts_an_omitted_reply_to_its_login(redis: RedisKind) {
    let (server, token) = (redis.options().start().unwrap(), Arc::new(Mutex::new("first")));
    set_password(&server, "first");
    let network = Network::start(&[server.address()], 1).unwrap();
    let (guard, _busy) = hold_while_busy(&server, client_with(&network.proxy(0, 0).reached_at(), &token).0);
    let mut open = Vec::new();
    eventually("only the connection for votes is open", || {
        open = connections(&server, "locker");
        open.len() == 1
    });
    // Each token is sent twice: on a new connection, and then on the open one.
    let logins = AtomicUsize::new(0);
    network.proxy(0, 0).falsify(move |request| {
        let is_lost = request[0] == "AUTH" && matches!(logins.fetch_add(1, Ordering::SeqCst), 1 | 3);
        if is_lost { Treatment::Lose } else { Treatment::Pass }
    });
    eventually("the connection is closed", || !connections(&server, "locker").contains(&open[0]));
    assert_renews(&guard);
}

fn a_holder_logs_in_again_after_noauth(redis: RedisKind) {
    let server = redis.options().arg("--requirepass", "secret").start().unwrap();
    let network = Network::start(&[server.address()], 2).unwrap();
    let builder = || client(&network.proxy(0, 0).reached_at()).password("secret");
    let guard = hold(builder());
    // The client stays connected, but the proxy's new connection to the server is not logged in.
    network.proxy(0, 0).lead_to(&network.proxy(1, 0).reached_at());
    assert_renews(&guard);
    let errors = server.command(&["INFO", "errorstats"]).unwrap();
    let errors = errors.text().unwrap();
    // Redis 6.0 lacks this section.
    assert!(errors.contains("NOAUTH") || errors.is_empty(), "{errors}");

    // A batch is too long for a connection without a login, so the server closes that one instead.
    drop(guard);
    let (guard, _busy) = hold_while_busy(&server, builder());
    network.proxy(0, 0).lead_to(&server.address());
    assert_renews(&guard);
}

#[test]
fn a_failing_provider_is_named_in_the_error() {
    let server = RedisServer::start().unwrap();
    for (behaviour, expected) in [
        ("fails", "the credentials provider failed: no token"),
        ("panics", "the credentials provider failed: it panicked"),
        ("hangs", "during the call to the credentials provider"),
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
