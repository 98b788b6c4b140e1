//! The receipts by which a client learns that a server has its scripts.

use std::sync::mpsc;

use redlock_testkit::hostile::{HostileServer, is};
use redlock_testkit::support::{LIMIT, eventually, patient};

use super::*;

/// Connects a node, and records what it sends.
struct Recorded {
    node: Arc<RedisNode>,
    requests: mpsc::Receiver<Vec<String>>,
    _proxy: HostileServer,
}

struct SetUp {
    round_trips: usize,
    loaded: Vec<String>,
}

impl Recorded {
    fn start(server: &RedisServer) -> Self {
        Self::with_guard(server, false)
    }

    fn with_guard(server: &RedisServer, has_guard: bool) -> Self {
        let (sender, requests) = mpsc::channel();
        let proxy = HostileServer::before(server);
        proxy.proxy().spy(move |request| {
            sender.send(request.to_vec()).ok();
        });
        Self { node: start(redis_config(&proxy.url()).restart_guard(has_guard)), requests, _proxy: proxy }
    }

    /// Waits until the node works, and describes the set-up that it needed.
    fn next_set_up(&self) -> SetUp {
        eventually("it is connected", || acquire(&self.node, "a", 1, 60_000).is_ok());

        let mut set_up = SetUp { round_trips: 0, loaded: Vec::new() };
        for request in self.requests.try_iter() {
            // Each round trip of a set-up reads the process id once.
            if is(&request, "INFO SERVER") {
                set_up.round_trips += 1;
            } else if is(&request, "SCRIPT LOAD") {
                set_up.loaded.push(request[2].clone());
            }
        }
        set_up
    }
}

/// Leaves the server as version 0.2.7 would: with these scripts, and a receipt that lists their
/// hashes.
fn load_like_an_older_client(server: &RedisServer, loaded: &[String]) {
    let is_receipt = |text: &&String| text.lines().count() == 1;
    let mut scripts: Vec<_> = loaded.iter().filter(|text| !is_receipt(text)).collect();

    // `echo.lua` is loaded first and twice, but listed last.
    scripts.dedup();
    scripts.rotate_left(1);

    say(server, &["SCRIPT", "FLUSH"]);
    let header = scripts[0].lines().next().unwrap();
    let hashes: Vec<_> = scripts.iter().map(|text| say(server, &["SCRIPT", "LOAD", text])).collect();
    let receipt = format!("{header} {}\n", hashes.join(" "));
    assert!(loaded.contains(&receipt), "an older client would not find its receipt");
    say(server, &["SCRIPT", "LOAD", &receipt]);
}

#[test]
fn second_client_finds_the_scripts_loaded() {
    let server = RedisServer::start().unwrap();
    assert_eq!(Recorded::start(&server).next_set_up().round_trips, 3);

    // Every new client loads `echo.lua` and `check.lua`.
    let second = Recorded::start(&server).next_set_up();
    assert_eq!((second.round_trips, second.loaded.len()), (2, 2));
}

#[test]
fn scripts_of_an_older_client_cost_no_round_trip_or_upload() {
    let server = RedisServer::start().unwrap();
    let running = Recorded::start(&server);
    load_like_an_older_client(&server, &running.next_set_up().loaded);

    say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(running.next_set_up().round_trips, 2, "a client that reconnects");

    // The first new client adds the short receipt and the revision, which the next one then finds.
    for loads in [4, 2] {
        let set_up = Recorded::start(&server).next_set_up();
        assert_eq!((set_up.round_trips, set_up.loaded.len()), (2, loads));
    }
}

/// A server on which an older client was the first to load the scripts for the current marker.
fn server_without_the_short_receipt() -> RedisServer {
    let server = RedisServer::start().unwrap();
    let locks = block_on(patient().nodes([server.url()]).init()).unwrap();
    block_on(locks.shutdown(LIMIT));
    drop(locks);
    eventually("the client has left", || say(&server, &["CLIENT", "LIST"]).lines().count() == 1);

    say(&server, &["SCRIPT", "FLUSH"]);
    let loaded = Recorded::with_guard(&server, true).next_set_up().loaded;

    // Only the short receipt is missing. It is the last but one of the scripts that have a single
    // line.
    let short_receipt = loaded.iter().filter(|text| text.lines().count() == 1).nth_back(1).unwrap();
    say(&server, &["SCRIPT", "FLUSH"]);
    for text in loaded.iter().filter(|&text| text != short_receipt) {
        say(&server, &["SCRIPT", "LOAD", text]);
    }
    server
}

#[test]
fn scripts_that_an_older_client_loaded_for_a_new_marker_are_not_uploaded() {
    let server = server_without_the_short_receipt();

    // Each round trip loads one small script, and the first client adds two receipts.
    for expected in [(3, 5), (2, 2)] {
        let set_up = Recorded::with_guard(&server, true).next_set_up();
        assert_eq!((set_up.round_trips, set_up.loaded.len()), expected);
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn each_test_for_a_receipt_has_its_own_timeout() {
    let server = server_without_the_short_receipt();
    let distant = HostileServer::before(&server);
    distant.proxy().delay(Some(millis(1_050)..millis(1_051)), 0);
    say(&server, &["CONFIG", "RESETSTAT"]);

    // One round trip fits into this timeout, but two do not.
    probe(redis_config(&distant.url()).restart_guard(true).connect_timeout(millis(4_000))).unwrap();
    assert!(say(&server, &["INFO", "errorstats"]).contains("NOSCRIPT"), "no receipt was missing");
}

#[test]
fn receipt_without_its_scripts_does_not_fail_a_lock() {
    let server = RedisServer::start().unwrap();
    let loaded = Recorded::start(&server).next_set_up().loaded;

    // Each script that can create a lock is missing.
    say(&server, &["SCRIPT", "FLUSH"]);
    for text in loaded.iter().filter(|text| !text.contains("'NX'")) {
        say(&server, &["SCRIPT", "LOAD", text]);
    }
    let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();
    say(&server, &["CONFIG", "RESETSTAT"]);

    let guard = block_on(locks.lock("b").try_acquire()).unwrap().unwrap();
    block_on(guard.release()).unwrap();
    assert!(say(&server, &["INFO", "errorstats"]).contains("NOSCRIPT"));
}
