//! `redlock doctor --try` names each feature that fails although a plain lock works.

use std::sync::Arc;

use redlock::testing::servers::RedisServer;
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use serde_json::json;

use crate::support::{Finished, configured, finish, with_file};

fn doctor(urls: &[String], options: &[&str]) -> Finished {
    let settings = "restartGuard = false\nexpiration = '60s'\nnodeTimeout = '20s'\nconnectTimeout = '20s'";
    finish(
        with_file(&format!("[lock.redlock]\nnodes = {urls:?}\n{settings}"), &["doctor", "--try"])
            .args(options),
    )
}

#[track_caller]
fn assert_failed(urls: &[String], features: &str) -> Finished {
    let ran = doctor(urls, &[]).exits(1).prints(&format!("but these features failed: {features}.\n"));
    assert!(!ran.stdout.contains("Locks work"), "{ran}");
    ran
}

/// A server whose user may do everything but `CLIENT`.
fn without_tracking() -> RedisServer {
    RedisServer::options().rights("~* +@all -client").start().unwrap()
}

/// Puts this Lua before each script.
fn with_prelude(server: RedisServer, prelude: &'static str) -> (Arc<RedisServer>, HostileServer) {
    let (proxy, server) = (HostileServer::before(&server), Arc::new(server));
    let weak = Arc::downgrade(&server);
    proxy.behave(move |request| {
        // The server gets the original scripts too, so no client may find their receipt.
        if is(request, "EVALSHA") && request.len() == 3 {
            return Treatment::Replace(b"-NOSCRIPT\r\n".to_vec());
        }
        let Some(server) = weak.upgrade().filter(|_| is(request, "SCRIPT LOAD")) else {
            return Treatment::Pass;
        };
        let hash = server.command(&["SCRIPT", "LOAD", &format!("{prelude}\n{}", request[2])]).unwrap();
        Treatment::Replace(format!("$40\r\n{}\r\n", hash.text().unwrap()).into_bytes())
    });
    (server, proxy)
}

#[test]
fn documented_permissions_pass() {
    let server = RedisServer::start().unwrap();
    let result = doctor(&[server.url()], &["--json", "--fail-on", "error"]).exits(0).json();
    assert_eq!(result["try"]["passed"], json!(["renewal", "wakeups", "queue", "shared"]), "{result}");
    assert_eq!(server.lock_keys().unwrap(), [""; 0]);
}

#[test]
fn denied_wakeups_on_one_node_are_named() {
    let servers = [RedisServer::start().unwrap(), without_tracking(), RedisServer::start().unwrap()];
    let urls = servers.each_ref().map(RedisServer::url);
    assert_failed(&urls, "wake-ups").prints("Also passed: renewal, shared locks.");
    let result = doctor(&urls, &["--json", "--fail-on", "error"]).exits(0).json();
    assert_eq!(result["try"]["failed"], json!(["wakeups"]), "{result}");
    let findings = result["findings"].as_array().unwrap().iter();
    let failures =
        findings.filter(|finding| finding["found"].as_str().unwrap().starts_with("wake-ups failed"));
    assert_eq!(failures.map(|finding| &finding["node"]).collect::<Vec<_>>(), [&json!(servers[1].address())]);
}

#[test]
fn lost_notifications_are_named() {
    let server = without_tracking();
    let proxy = HostileServer::before(&server);
    proxy.on("CLIENT TRACKING", Treatment::Replace(b"+OK\r\n".into()));
    assert_failed(&[proxy.url()], "wake-ups").prints("no notification within");
}

#[test]
fn denied_queue_is_named() {
    let server = RedisServer::options().rights("~redlock:* ~#redlock:aux:[^q]* +@all").start().unwrap();
    let result = doctor(&[server.url()], &["--json"]).exits(1).json();
    assert!(result["try"]["failed"].as_array().unwrap().contains(&json!("queue")), "{result}");
}

#[test]
fn queue_that_stores_nothing_is_named() {
    let prelude = "local redis = setmetatable({pcall = function(command, key, ...)
        return not string.find(key, ':queue:') and redis.pcall(command, key, ...)
    end}, {__index = redis})";
    let (_server, proxy) = with_prelude(RedisServer::start().unwrap(), prelude);
    assert_failed(&[proxy.url()], "the wait queue")
        .prints("not placed behind the first")
        .prints("set waitQueue = false");

    let settings = "restartGuard = false\nwaitQueue = false";
    for _ in 0..2 {
        // The second job meets the minimum hold time of the first.
        let job = ["run", "-w", "20", "--at-least", "300ms", "job", "true"];
        finish(configured(&[proxy.url()], settings, &job)).exits(0);
    }
}

#[test]
fn failing_renewal_of_a_reader_is_an_error() {
    // Only the renewal of a reader sends the action 1 and an owner behind the call id and its base.
    let prelude = r"if string.sub(ARGV[1] or '', 19, 20) == '\1\217' then error('no renewal') end";
    let (server, proxy) = with_prelude(RedisServer::start().unwrap(), prelude);
    assert_failed(&[proxy.url()], "shared locks").prints("no renewal");
    doctor(&[proxy.url()], &["--fail-on", "error"]).exits(1);
    doctor(&[proxy.url()], &["--fail-on", "error", "--ignore", "shared-lock-fails"]).exits(0);
    assert_eq!(server.lock_keys().unwrap(), [""; 0]);
}

#[test]
fn failing_renewal_is_an_error() {
    let prelude = "local real = redis
    local function deny(call) return function(command, ...)
        if string.lower(command) == 'pexpire' and string.find((...), '^redlock:.*:renewal$') then error('no renewal') end
        return call(command, ...)
    end end
    local redis = setmetatable({call = deny(real.call), pcall = deny(real.pcall)}, {__index = real})";
    let (_server, proxy) = with_prelude(RedisServer::start().unwrap(), prelude);
    assert_failed(&[proxy.url()], "renewal").prints("no renewal");
    doctor(&[proxy.url()], &["--fail-on", "error"]).exits(1);
    doctor(&[proxy.url()], &["--fail-on", "error", "--ignore", "renewal-fails"]).exits(1);
}
