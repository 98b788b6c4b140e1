//! The receipts by which a client learns that a server has its scripts.

use std::cell::Cell;
use std::sync::mpsc;

use redlock_testkit::hostile::{HostileServer, is};
use redlock_testkit::support::{eventually, patient};

use super::*;

/// Connects a node, and records what it sends.
struct Recorded {
    node: Arc<RedisNode>,
    requests: mpsc::Receiver<Vec<String>>,
    is_new: Cell<bool>,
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
        proxy.proxy().spy(move |request| {
            sender.send(request.to_vec()).ok();
        });
        let node = start(redis_config(&proxy.url()).restart_guard(false));
        Self { node, requests, is_new: Cell::new(true), _proxy: proxy }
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

        // A node's very first round trip reads it twice.
        if self.is_new.replace(false) {
            set_up.round_trips -= 1;
        }
        set_up
    }
}

#[test]
fn later_connections_find_the_scripts_loaded() {
    let server = RedisServer::start().unwrap();
    let running = Recorded::start(&server);
    assert_eq!(running.next_set_up().round_trips, 2);

    say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(running.next_set_up().round_trips, 2);
    eventually("one connection is left", || connections(&server).len() == 1);

    // Every new client loads `echo.lua`.
    let second = Recorded::start(&server).next_set_up();
    assert_eq!((second.round_trips, second.loaded.len()), (2, 1));
}

#[test]
fn scripts_of_another_revision_are_not_relied_on() {
    let server = RedisServer::start().unwrap();
    let loaded = Recorded::start(&server).next_set_up().loaded;

    // The words of a receipt are `--`, `redlock`, the process, the revision and the inputs.
    let receipt = loaded.iter().find(|text| text.lines().count() == 1).unwrap();
    let revision = receipt.split(' ').nth(3).unwrap();
    say(&server, &["SCRIPT", "FLUSH"]);
    for text in &loaded {
        say(&server, &["SCRIPT", "LOAD", &text.replace(revision, &"0".repeat(40))]);
    }

    let set_up = Recorded::start(&server).next_set_up();
    assert_eq!(set_up.round_trips, 2);
    assert!(set_up.loaded.contains(receipt));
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
