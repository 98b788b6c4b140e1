//! Runs instances of the service on the same servers.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::thread;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::child::Process;
use redlock_testkit::network::{Direction, Network};
use redlock_testkit::support::{LIMIT, eventually, poll, servers_with};
use rustix::process::Signal;

use crate::client;

mod deploy;

/// The nodes of the locks, and the Redis that has the accounts.
struct Stage {
    nodes: RedisFleet,
    accounts: RedisServer,
    mail_server: Option<String>,
}

impl Stage {
    fn new() -> Self {
        Self { nodes: crate::fleet(), accounts: RedisServer::start().unwrap(), mail_server: None }
    }

    fn start_instance(&self) -> Instance {
        self.start_instance_on(&self.accounts.admin_url())
    }

    fn start_instance_on(&self, accounts: &str) -> Instance {
        let mut process = Process::start(
            Command::new(env!("CARGO_BIN_EXE_service"))
                .env("REDLOCK_NODES", self.nodes.urls().join(","))
                .env("ACCOUNTS", accounts)
                .env("LISTEN", "127.0.0.1:0")
                .env_remove("MAIL_SERVER")
                .envs(self.mail_server.iter().map(|address| ("MAIL_SERVER", address))),
        );
        let address = loop {
            let line = process.try_line().unwrap().unwrap();
            if let Some(address) = line.strip_prefix("listens on http://") {
                break address.to_owned();
            }
        };
        Instance { process, address }
    }
}

struct Instance {
    process: Process,
    address: String,
}

impl Instance {
    fn send(&self, method: &str, path: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nhost: here\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        stream
    }

    /// Returns the status, the head and the body of the response.
    fn ask(&self, method: &str, path: &str, body: &str) -> (u16, String, String) {
        let mut reply = String::new();
        self.send(method, path, body).read_to_string(&mut reply).unwrap();
        let (head, body) = reply.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), head.to_owned(), body.to_owned())
    }

    fn transfer(&self, from: u32, to: u32, amount: i64) -> (u16, String, String) {
        self.ask("POST", &format!("/transfer?from={from}&to={to}&amount={amount}"), "")
    }

    fn balance(&self, account: u32) -> i64 {
        let (status, _, body) = self.ask("GET", &format!("/accounts/{account}"), "");
        assert_eq!(status, 200, "{body}");
        body.trim().parse().unwrap()
    }

    fn open(&self, account: u32, balance: i64) {
        assert_eq!(self.ask("PUT", &format!("/accounts/{account}"), &balance.to_string()).0, 204);
    }

    /// Sends the request of the manual's startup probe, and returns the status.
    fn startup_probe(&self) -> u16 {
        let manual = include_str!("../../../examples/kubernetes.md");
        let (_, rest) = manual.split_once("httpGet: {path: ").unwrap();
        let (path, _) = rest.split_once(',').unwrap();
        self.ask("GET", path, "").0
    }

    /// Sends SIGTERM, waits for a successful end, and returns the rest of the output.
    fn stop(self) -> String {
        self.process.signal(Signal::TERM);
        self.process.finish().exits(0).stdout
    }
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn two_instances_lose_no_money_and_leave_no_lock() {
    let stage = Stage::new();
    let instances = [stage.start_instance(), stage.start_instance()];
    for account in 1..=3 {
        instances[0].open(account, 100);
    }
    thread::scope(|scope| {
        for instance in &instances {
            for (from, to) in [(1, 2), (2, 1), (2, 3), (3, 1)] {
                scope.spawn(move || {
                    for _ in 0..10 {
                        let (status, _, body) = instance.transfer(from, to, 7);
                        // An account may be busy or have too little money.
                        assert!([200, 409, 422].contains(&status), "{status} {body}");
                    }
                });
            }
        }
    });
    let balances = [1, 2, 3].map(|account| instances[1].balance(account));
    assert_eq!(balances.iter().sum::<i64>(), 300, "{balances:?}");
    assert!(balances.iter().all(|balance| *balance >= 0), "{balances:?}");

    let (_, _, metrics) = instances[0].ask("GET", "/metrics", "");
    assert!(metrics.contains("redlock_acquire_seconds"), "{metrics}");
    let [first, second] = instances.map(Instance::stop);
    let output = first + &second;
    assert_eq!(output.matches("stopped; locks that others must wait for: 0").count(), 2, "{output}");
    assert_eq!(output.matches("mail: daily report").count(), 1, "{output}");
    assert_eq!(stage.nodes.lock_keys().unwrap(), [const { Vec::<String>::new() }; 3], "keys left behind");
}

#[test]
#[ignore = "second tier: needs real time, for the default timeouts"]
fn responses_distinguish_busy_from_unavailable() {
    let stage = Stage::new();
    let instance = stage.start_instance();
    instance.open(1, 10);
    let (status, _, body) = instance.transfer(1, 2, 11);
    assert_eq!((status, &*body), (422, "the balance is 10\n"));
    let (status, _, body) = instance.transfer(1, 1, 1);
    assert_eq!((status, &*body), (422, "both accounts are the same\n"));

    let locks = client(&stage.nodes.urls()).build_blocking().unwrap();
    let somebody = locks.lock("account:2").acquire().unwrap();
    let (status, head, body) = instance.transfer(1, 2, 1);
    assert_eq!((status, &*body), (409, "the lock is busy\n"));
    assert!(head.contains("retry-after: "), "{head}");
    drop(somebody);
    assert_eq!(instance.transfer(1, 2, 1).0, 200);

    stage.nodes.iter().take(2).for_each(RedisServer::kill);
    let (status, head, body) = instance.transfer(1, 2, 1);
    assert_eq!((status, &*body), (503, "locks are not available at the moment\n"));
    assert!(head.contains("retry-after: "), "{head}");
    assert_eq!(instance.balance(1), 9);
}

#[test]
fn startup_probe_fails_until_a_quorum_is_reached() {
    let stage = Stage::new();
    stage.nodes.server(0).kill();
    stage.nodes.server(1).pause().unwrap();

    let instance = stage.start_instance();
    assert_eq!(instance.startup_probe(), 503);
    instance.process.wait_for_stderr("cannot lock: ");

    stage.nodes.server(1).resume().unwrap();
    eventually("the probe passes with two of three nodes", || instance.startup_probe() == 200);
}

#[test]
fn startup_probe_passes_with_a_node_in_quarantine() {
    let stage = Stage::new();
    stage.nodes.server(0).command(&["FLUSHALL"]).unwrap();

    let instance = stage.start_instance();
    eventually("the probe passes", || instance.startup_probe() == 200);
}

/// Cuts a client's link just before each write of a transfer, and reports that on the channel.
fn hold_writes(network: &Arc<Network>, client: usize) -> mpsc::Receiver<()> {
    let (report, held) = mpsc::channel();
    let weak = Arc::downgrade(network);
    // Only that write has two keys.
    let is_write =
        |request: &[String]| matches!(request, [command, _, keys, ..] if command == "EVAL" && keys == "2");
    network.proxy(client, 0).before_request(is_write, move || {
        weak.upgrade().unwrap().proxy(client, 0).cut(Direction::Requests);
        report.send(()).unwrap();
    });
    held
}

#[test]
fn late_write_creates_no_money() {
    let stage = Stage::new();
    stage.accounts.command(&["HSET", "account:1", "value", "100"]).unwrap();
    let network = Arc::new(Network::start(&[stage.accounts.address()], 2).unwrap());
    let [late_write, next_write] = [0, 1].map(|client| hold_writes(&network, client));
    let links = [0, 1].map(|client| network.proxy(client, 0));
    let [first, second] =
        links.map(|link| stage.start_instance_on(&format!("redis://{}", link.reached_at())));
    let transfer_when_free = |instance: &Instance, to| {
        poll(LIMIT, || instance.transfer(1, to, 100), |(_, head, _)| !head.contains("retry-after")).0
    };

    let statuses = thread::scope(|scope| {
        let late = scope.spawn(|| transfer_when_free(&first, 2));
        late_write.recv_timeout(LIMIT).unwrap();
        first.process.signal(Signal::STOP);

        // The lock expires while its holder is stopped.
        for node in &stage.nodes {
            node.command(&["PEXPIRE", "redlock:account:1", "0"]).unwrap();
        }
        let next = scope.spawn(|| transfer_when_free(&second, 3));
        next_write.recv_timeout(LIMIT).unwrap();

        first.process.signal(Signal::CONT);
        links[0].mend();
        let late = late.join().unwrap();
        links[1].mend();
        [late, next.join().unwrap()]
    });

    assert_eq!([1, 2, 3].map(|account| second.balance(account)), [0, 0, 100]);
    assert_eq!(statuses, [409, 200]);
}

/// Starts an instance, and a transfer of a whole balance. Returns once its write is held up in the
/// network. `prepare` runs before the transfer.
fn begin_transfer(stage: &Stage, prepare: impl FnOnce()) -> (Arc<Network>, Instance, TcpStream) {
    stage.accounts.command(&["HSET", "account:1", "value", "100"]).unwrap();
    let network = Arc::new(Network::start(&[stage.accounts.address()], 1).unwrap());
    let write = hold_writes(&network, 0);
    let instance = stage.start_instance_on(&format!("redis://{}", network.proxy(0, 0).reached_at()));
    prepare();
    let caller = instance.send("POST", "/transfer?from=1&to=2&amount=100", "");
    write.recv_timeout(LIMIT).unwrap();
    (network, instance, caller)
}

#[test]
fn write_keeps_its_locks_through_a_hang_up_and_a_shutdown() {
    let stage = Stage::new();
    let second = stage.start_instance();
    let (network, first, mut caller) = begin_transfer(&stage, || {});
    caller.shutdown(Shutdown::Write).unwrap();
    assert_eq!(caller.read(&mut [0]).unwrap(), 0, "the server drops the handler with the connection");
    first.process.signal(Signal::TERM);
    eventually("the instance shuts down", || TcpStream::connect(&first.address).is_err());

    let (status, head, _) = second.transfer(1, 2, 100);
    assert_eq!(status, 409);
    assert!(head.lines().any(|line| line == "retry-after: 1"), "{head}");

    network.proxy(0, 0).mend();
    let output = first.process.finish().exits(0).stdout;
    assert!(output.contains("locks that others must wait for: 0"), "{output}");
    assert_eq!(second.transfer(1, 2, 100).2, "the balance is 0\n");
    assert_eq!(second.balance(2), 100);
}

#[test]
fn write_without_a_reply_keeps_its_locks() {
    let stage = Stage::new();
    let (network, instance, caller) = begin_transfer(&stage, || {});
    network.proxy(0, 0).reset();
    let reply = std::io::read_to_string(caller).unwrap();
    assert!(reply.starts_with("HTTP/1.1 500") && reply.contains("the outcome is unknown"), "{reply}");
    assert_eq!(instance.transfer(2, 1, 1).0, 409);
    for key in ["redlock:account:1", "redlock:account:2"] {
        assert!(servers_with(&stage.nodes, key) >= 2, "{key}");
    }
}
