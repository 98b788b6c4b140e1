//! Log, metrics, `readiness()`, `doctor` and `wait` agree on a node that cannot vote, and on its
//! return.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;
use std::{fs, thread};

use redlock::testing::servers::{MemcachedServer, RedisServer};
use redlock_testkit::servers::Server;
use redlock_testkit::support::poll;

use crate::support::{Process, Sandbox, at, client, finish, set};

/// Longer than a quarantine and the next regular check.
const LIMIT: Duration = Duration::from_secs(70);

const DOWN: [&str; 2] = ["node is down", "node is up again"];
const REFUSES: [&str; 2] = ["node refuses locks", "node accepts locks again"];
const QUARANTINE: [&str; 2] = ["node is in quarantine", "node is out of quarantine"];
const FOREIGN: [&str; 2] = ["node cannot be used", "node is out of quarantine"];

/// The function that ends a fault.
type Repair<'a> = Box<dyn FnOnce() + 'a>;

/// Injects a fault into the first of three servers, and ends it. `reason` is the metric's label,
/// and `cause` a text that all reports contain.
fn check<S: Store>(fault: fn(&S) -> Repair<'_>, reason: &str, events: [&str; 2], cause: &str) {
    let servers = [(); 3].map(|()| S::start());
    let urls: Vec<_> = servers.iter().map(S::url).collect();
    drop(client(&urls).init_blocking().unwrap());
    let observers = Observers::start(urls, servers[0].address());

    let repair = fault(&servers[0]);
    observers.agree_on_fault(reason, events[0], cause);

    repair();
    observers.agree_on_return(events);
}

// Each check mostly waits for the clients' regular probes, so they run side by side.
#[test]
fn all_agree_on_a_hung_or_full_node() {
    thread::scope(|scope| {
        scope.spawn(|| check::<RedisServer>(pause, "unreachable", DOWN, "no reply"));
        scope.spawn(|| check(fill_redis, "read_only", REFUSES, "maxmemory"));
        scope.spawn(|| check(crowd_redis, "not_ready", REFUSES, "max number of clients"));
        scope.spawn(|| check(fill_memcached, "read_only", REFUSES, "no memory left"));
        scope.spawn(check_crowded_memcached);
    });
}

#[test]
#[ignore = "second tier: a variant that needs much CPU time"]
fn all_agree_on_rarer_faults() {
    thread::scope(|scope| {
        scope.spawn(|| check(break_snapshots, "read_only", REFUSES, "MISCONF"));
        scope.spawn(|| check(require_replica, "read_only", REFUSES, "NOREPLICAS"));
        scope.spawn(|| check::<MemcachedServer>(pause, "unreachable", DOWN, "no reply"));
    });
}

#[test]
#[ignore = "second tier: waits for a quarantine"]
fn all_agree_on_a_node_that_loses_its_data() {
    thread::scope(|scope| {
        scope.spawn(|| check::<RedisServer>(kill, "unreachable", DOWN, "connection"));
        scope.spawn(|| check::<MemcachedServer>(kill, "unreachable", DOWN, "connection"));
        scope.spawn(|| check::<RedisServer>(empty, "quarantined", QUARANTINE, "quarantine"));
        scope.spawn(|| check::<MemcachedServer>(empty, "quarantined", QUARANTINE, "quarantine"));
        scope.spawn(|| check::<RedisServer>(estrange, "foreign", FOREIGN, "fleet"));
        scope.spawn(|| check::<MemcachedServer>(estrange, "foreign", FOREIGN, "fleet"));
        scope.spawn(|| check(demote, "read_only", REFUSES, "replica"));
    });
}

/// A leader and an idle client on three nodes.
struct Observers {
    leader: Process,
    idle: redlock::blocking::Locks,
    sandbox: Sandbox,
    urls: Vec<String>,
    /// The address of the node that fails.
    node: String,
}

/// Waits until a text has all these parts.
#[track_caller]
fn shows(mut read: impl FnMut() -> String, parts: &[&str]) {
    let has_all = |text: &String| parts.iter().all(|part| text.contains(part));
    let slowly = || {
        thread::sleep(Duration::from_millis(200));
        read()
    };
    let text = poll(LIMIT, slowly, has_all);
    assert!(has_all(&text), "expected {parts:?} in: {text}");
}

impl Observers {
    fn start(urls: Vec<String>, node: String) -> Self {
        let (sandbox, idle) = (Sandbox::new(), client(&urls).build_blocking().unwrap());
        let mut elect = at(&urls, &["elect", "--ttl", "30", "--log", "text", "--metrics-file"]);
        let mut leader =
            Process::start(elect.arg(sandbox.path("a.prom")).args(["a", "sh", "-c", "echo leads; read end"]));
        assert_eq!(leader.line(), "leads");
        Self { leader, idle, sandbox, urls, node }
    }

    /// The lines of the log with this event of the node.
    fn log(&self, event: &str) -> String {
        let log = self.leader.stderr();
        log.split_inclusive('\n')
            .filter(|line| line.contains(event) && line.contains(&format!("node={:?}", self.node)))
            .collect()
    }

    fn faults(&self) -> String {
        let text = fs::read_to_string(self.sandbox.path("a.prom")).unwrap();
        let faults =
            text.lines().filter(|line| line.starts_with("redlock_node_faults") && !line.ends_with(" 0"));
        listed(faults)
    }

    fn obstacles(&self) -> String {
        listed(self.idle.preflight().readiness().obstacles.iter())
    }

    /// The warnings and errors about the node or the whole fleet.
    fn doctor(&self) -> String {
        let report = finish(at(&self.urls, &["doctor", "--json"])).json();
        let findings = report["findings"].as_array().unwrap().iter();
        let own = findings.filter(|found| found["node"].is_null() || found["node"] == self.node);
        let bad = own.filter(|found| found["severity"] == "error" || found["severity"] == "warning");
        format!(
            "{} {}",
            report["readiness"]["why"],
            listed(bad.map(|found| format!("{} {}", found["severity"], found["found"])))
        )
    }

    fn wait(&self) -> String {
        let ran = finish(at(&self.urls, &["wait", "--timeout", "0"]));
        format!("{:?} {}", ran.code, ran.stderr)
    }

    fn agree_on_fault(&self, reason: &str, event: &str, cause: &str) {
        shows(|| self.obstacles(), &["1 in all", &self.node, cause]);
        let (fleet, severity, code) = match reason {
            // A new client cannot know which of the two fleets is meant.
            "foreign" => ("0 can grant", "\"error\"", "Some(78)"),
            "read_only" => ("no node to spare", "\"error\"", "Some(69)"),
            _ => ("no node to spare", "\"warning\"", "Some(69)"),
        };
        shows(|| self.doctor(), &[fleet, severity, cause]);
        shows(|| self.wait(), &[code, &self.node, cause]);
        shows(|| self.faults(), &["1 in all", &self.node, reason]);
        shows(|| self.log(event), &[cause]);
    }

    fn agree_on_return(&self, events: [&str; 2]) {
        shows(|| self.faults(), &["0 in all"]);
        shows(|| self.log(events[1]), &["INFO"]);
        shows(|| self.obstacles(), &["0 in all"]);
        shows(|| self.doctor(), &["3 of 3 nodes can grant"]);
        shows(|| self.wait(), &["Some(0)"]);
        if events == REFUSES {
            let counts = events.map(|event| self.log(event).lines().count());
            assert_eq!(counts, [1, 1], "{}", self.leader.stderr());
        }
        assert_eq!(self.leader.stderr().matches("candidate leads").count(), 1);
    }
}

fn listed(items: impl Iterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.map(|item| item.to_string()).collect();
    format!("{} in all: {}", items.len(), items.join("\n"))
}

trait Store: Server {
    fn start() -> Self;
    fn url(&self) -> String;
    fn empty(&self);
}

impl Store for RedisServer {
    fn start() -> Self {
        Self::start().unwrap()
    }

    fn url(&self) -> String {
        self.url()
    }

    fn empty(&self) {
        self.command(&["FLUSHALL"]).unwrap();
    }
}

impl Store for MemcachedServer {
    fn start() -> Self {
        Self::options().args(["-M", "-m", "2", "-t", "1", "-c", "40"]).start().unwrap()
    }

    fn url(&self) -> String {
        self.url()
    }

    fn empty(&self) {
        self.restart().unwrap();
    }
}

fn kill(server: &impl Store) -> Repair<'_> {
    server.kill();
    Box::new(|| server.launch().unwrap())
}

fn pause(server: &impl Store) -> Repair<'_> {
    server.pause().unwrap();
    Box::new(|| server.resume().unwrap())
}

fn empty(server: &impl Store) -> Repair<'_> {
    server.empty();
    Box::new(|| ())
}

/// Founds a fleet on three other servers, and then replaces the first by this one.
fn estrange<S: Store>(server: &S) -> Repair<'_> {
    let others = [(); 3].map(|()| S::start());
    for list in [others[0].url(), others[1].url(), others[2].url(), server.url()].windows(3) {
        finish(at(list, &["init", "--yes", "--force"])).exits(0);
    }
    Box::new(|| server.empty())
}

fn fill_redis(server: &RedisServer) -> Repair<'_> {
    set(server, "maxmemory", "1");
    Box::new(|| set(server, "maxmemory", "0"))
}

fn require_replica(server: &RedisServer) -> Repair<'_> {
    set(server, "min-replicas-to-write", "1");
    Box::new(|| set(server, "min-replicas-to-write", "0"))
}

fn break_snapshots(server: &RedisServer) -> Repair<'_> {
    let file = server.directory().join("dump.rdb");
    fs::create_dir(&file).unwrap();
    server.command(&["CONFIG", "SET", "save", "3600 1"]).unwrap();
    server.command(&["BGSAVE"]).unwrap();
    Box::new(|| {
        fs::remove_dir(file).unwrap();
        server.command(&["BGSAVE"]).unwrap();
    })
}

fn demote(server: &RedisServer) -> Repair<'_> {
    let master = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    server.command(&["REPLICAOF", "127.0.0.1", &master.local_addr().unwrap().port().to_string()]).unwrap();
    Box::new(|| {
        server.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
        drop(master);
    })
}

/// Sends a line, and returns the first line of the reply.
fn ask(mut stream: &TcpStream, request: &str) -> String {
    let mut reply = String::new();
    let _ = stream
        .write_all(format!("{request}\r\n").as_bytes())
        .and_then(|()| BufReader::new(stream).read_line(&mut reply));
    reply
}

fn crowd_redis(server: &RedisServer) -> Repair<'_> {
    let only = TcpStream::connect(server.address()).unwrap();
    assert_eq!(ask(&only, "CONFIG SET maxclients 1"), "+OK\r\n");
    ask(&only, "CLIENT KILL TYPE normal");
    Box::new(move || assert_eq!(ask(&only, "CONFIG SET maxclients 100"), "+OK\r\n"))
}

fn fill_memcached(server: &MemcachedServer) -> Repair<'_> {
    let repeat = |request: fn(u32) -> String| {
        server.talk(&((0..30_000).map(request).collect::<String>() + "mn\r\n"), "MN\r\n").unwrap();
    };
    repeat(|n| format!("set fill{n:05} 0 0 40 noreply\r\n{n:040}\r\n"));
    Box::new(move || repeat(|n| format!("delete fill{n:05} noreply\r\n")))
}

/// memcached closes no connection at its limit, so only clients that start later are affected.
fn check_crowded_memcached() {
    let servers = [(); 3].map(|()| <MemcachedServer as Store>::start());
    let urls: Vec<_> = servers.iter().map(MemcachedServer::url).collect();
    let _admitted = client(&urls).init_blocking().unwrap();
    let connections = std::iter::repeat_with(|| TcpStream::connect(servers[0].address()).unwrap());
    let crowd: Vec<_> = connections.take_while(|stream| ask(stream, "mn") == "MN\r\n").collect();
    let observers = Observers::start(urls, servers[0].address());
    observers.agree_on_fault("not_ready", REFUSES[0], "connections");
    drop(crowd);
    observers.agree_on_return(REFUSES);
}
