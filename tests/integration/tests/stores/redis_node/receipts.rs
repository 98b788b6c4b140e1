//! The receipts by which a client learns that a server has its scripts.

use std::sync::mpsc;

use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::support::{eventually, patient};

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
        let (sender, requests) = mpsc::channel();
        let proxy = HostileServer::before(server);
        proxy.behave(move |request| {
            sender.send(request.to_vec()).ok();
            Treatment::Pass
        });
        Self { node: start(redis_config(&proxy.url())), requests, _proxy: proxy }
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

/// Leaves the server as version 0.2.7 would: with these scripts, and a receipt that lists their hashes.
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
    assert_eq!(Recorded::start(&server).next_set_up().round_trips, 2);

    // Every new client loads `echo.lua` and `check.lua`.
    let second = Recorded::start(&server).next_set_up();
    assert_eq!((second.round_trips, second.loaded.len()), (2, 2));
}

#[test]
fn scripts_of_an_older_client_cost_no_extra_round_trip() {
    let server = RedisServer::start().unwrap();
    let running = Recorded::start(&server);
    load_like_an_older_client(&server, &running.next_set_up().loaded);

    say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(running.next_set_up().round_trips, 2, "a client that reconnects");
    assert_eq!(Recorded::start(&server).next_set_up().round_trips, 2, "a new client");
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
