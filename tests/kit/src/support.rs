//! Shared fixtures of the tests on real servers: waiting, fleets and their keys.
//!
//! The fixtures panic instead of returning errors. Nothing needs a runtime.

mod certificates;

use std::fs;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

pub use certificates::Certificates;
use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::node::Node;
use redlock::testing::servers::{RedisCluster, RedisFleet, RedisSentinels, RedisServer};
use redlock::{Locks, LocksBuilder};

/// How long a test waits for what must happen. A machine that is busy with other tests is slow.
pub const LIMIT: Duration = Duration::from_secs(30);

/// The node timeout of the tests. It outlasts a stall of a busy machine.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connect timeout of the tests. It outlasts a stall of a busy machine.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The TTL of a lock whose renewal or expiry a test waits for. A stall of a busy machine does not end it.
pub const SHORT_TTL: Duration = Duration::from_secs(6);

/// A TTL that no test outlives: a key that goes away was released, and did not expire.
pub const LONG: Duration = Duration::from_secs(300);

/// Waits until a condition holds.
#[track_caller]
pub fn eventually(what: &str, condition: impl FnMut() -> bool) {
    assert!(poll(LIMIT, paced(condition), |&holds| holds), "not within {LIMIT:?}: {what}");
}

/// Pauses before each read, so that a long wait or a read that starts a process keeps no core busy.
pub(crate) fn paced<T>(mut read: impl FnMut() -> T) -> impl FnMut() -> T {
    let (start, mut pause) = (Instant::now(), Duration::ZERO);
    move || {
        thread::sleep(pause);
        let before = Instant::now();
        let value = read();
        let backoff = (start.elapsed() / 10).min(Duration::from_millis(50));
        pause = (4 * before.elapsed()).clamp(backoff, Duration::from_millis(200));
        value
    }
}

/// Whether a condition holds within the limit. An error ends the wait.
pub fn try_eventually<E>(limit: Duration, condition: impl FnMut() -> Result<bool, E>) -> Result<bool, E> {
    poll(limit, condition, |result| !matches!(result, Ok(false)))
}

/// Reads a value until `is_done` accepts it or the limit has passed. Returns the last value.
pub fn poll<T>(limit: Duration, mut read: impl FnMut() -> T, is_done: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    loop {
        let value = read();
        if is_done(&value) || start.elapsed() >= limit {
            return value;
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// A builder without nodes that has the timeouts of the tests.
pub fn patient() -> LocksBuilder {
    with_timeouts(Locks::builder())
}

/// Sets the timeouts of the tests, for example on a builder from a configuration file.
pub fn with_timeouts(builder: LocksBuilder) -> LocksBuilder {
    builder.node_timeout(NODE_TIMEOUT).connect_timeout(CONNECT_TIMEOUT)
}

/// The settings of one Redis node, with the timeout of the tests.
pub fn redis_config(url: &str) -> RedisConfig {
    RedisConfig::from_url(url).unwrap().connect_timeout(CONNECT_TIMEOUT)
}

/// A builder for these servers, with generous timeouts and a TTL that no test outlives. The restart guard is
/// off, because a quarantine would last as long. Tests of the guard switch it on.
pub fn builder(fleet: &RedisFleet) -> LocksBuilder {
    builder_with_prefix(fleet, RedisConfig::DEFAULT_PREFIX)
}

/// Servers whose user may lock under this prefix.
pub fn start_for_prefix(count: usize, prefix: &str) -> RedisFleet {
    let rights = RedisConfig::new("localhost").prefix(prefix).restart_guard(true).acl_rule();
    RedisFleet::start_with(count, &RedisServer::options().rights(rights)).unwrap()
}

/// As [`builder`], with keys that begin with this prefix, on servers of [`start_for_prefix`].
pub fn builder_with_prefix(fleet: &RedisFleet, prefix: &str) -> LocksBuilder {
    let builder = patient().restart_guard(false).ttl(LONG);
    fleet.urls().iter().fold(builder, |builder, url| builder.redis(redis_config(url).prefix(prefix)))
}

/// As [`builder`], connected to every server that replies. `build` would wait only for a quorum.
#[track_caller]
pub fn connect(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).init()).unwrap()
}

/// Servers whose clocks run at a tenth of the real rate. An entry of a wait queue lasts 20 s there instead of 2 s.
pub fn start_with_slow_clocks(count: usize) -> RedisFleet {
    let fleet =
        RedisFleet::start_with(count, &RedisServer::options().clock_shim(crate::clock_shim())).unwrap();
    fleet.iter().for_each(|server| server.slew_clock(-900_000).unwrap());
    fleet
}

/// Keeps the members from taking a stall or a step of a clock for a failure.
pub fn steady_cluster(cluster: RedisCluster) -> RedisCluster {
    for member in cluster.masters().chain(cluster.replica()) {
        member.command(&["CONFIG", "SET", "cluster-node-timeout", "3600000"]).unwrap();
    }
    cluster
}

/// Keeps the sentinels from taking a stall for a failure.
pub fn steady_sentinels(group: RedisSentinels) -> RedisSentinels {
    let command = ["SENTINEL", "SET", RedisSentinels::MASTER_NAME, "down-after-milliseconds", "3600000"];
    for index in 0..group.sentinel_addresses().len() {
        group.sentinel(index).command(&command).unwrap();
    }
    group
}

/// Waits until no lock is left on any server that runs. Paused ones must have been resumed.
#[track_caller]
pub fn assert_no_key_is_left(fleet: &RedisFleet) {
    eventually("no key is left on any server", || {
        fleet.iter().filter(|server| server.is_running()).all(|server| lock_keys(server).is_empty())
    });
}

/// The keys of a server that are locks, sorted; the counters beside them stay for a while.
pub fn lock_keys(server: &RedisServer) -> Vec<String> {
    server.lock_keys().unwrap()
}

/// How many of the servers that answer have this key.
pub fn servers_with(fleet: &RedisFleet, key: &str) -> usize {
    let has = |server: &&RedisServer| {
        server.is_running()
            && !is_paused(server)
            && server.command(&["EXISTS", key]).unwrap().integer() == Some(1)
    };
    fleet.iter().filter(has).count()
}

/// Whether the process is paused (SIGSTOP).
pub fn is_paused(server: &RedisServer) -> bool {
    server.pid().and_then(crate::child::state) == Some('T')
}

/// Resident memory of this process, in bytes.
pub fn resident() -> io::Result<u64> {
    memory_status("VmRSS")
}

/// The highest value that [`resident`] has had in this process.
pub fn peak_resident() -> io::Result<u64> {
    memory_status("VmHWM")
}

fn memory_status(field: &str) -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.map(|kib| kib * 1024)
        .ok_or_else(|| io::Error::other(format!("/proc/self/status has no {field} in kB")))
}

/// Whether the node says at once that it has no connection.
pub fn is_disconnected(node: &Arc<dyn Node>) -> bool {
    // An immediate error means that no request reached the server.
    matches!(Arc::clone(node).probe().now_or_never(), Some(Err(_)))
}

/// Measures the scheduling delay of this process, for tests of exact times.
pub struct Lateness {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Duration>,
}

impl Lateness {
    /// Begins to measure, on a thread that does nothing but sleep.
    pub fn start() -> Self {
        const TICK: Duration = Duration::from_millis(2);
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let mut worst = Duration::ZERO;
            while !stopped.load(Ordering::SeqCst) {
                let started = Instant::now();
                thread::sleep(TICK);
                worst = worst.max(started.elapsed().saturating_sub(TICK));
            }
            worst
        });
        Self { stop, thread }
    }

    /// The time to allow for one thread to wake another. It is short unless the machine was starved meanwhile.
    pub fn allowance(self) -> Duration {
        self.stop.store(true, Ordering::SeqCst);
        Duration::from_millis(100) + 2 * self.thread.join().unwrap()
    }
}

/// `program` in a time namespace of its own, whose clocks are so many seconds ahead of the machine's.
///
/// It ends when the command is killed. Without root the kernel must allow user namespaces.
pub fn in_time_namespace(boottime: i64, monotonic: i64, program: &str) -> Command {
    let offsets = [format!("--boottime={boottime}"), format!("--monotonic={monotonic}")];
    let unshare = |rights: &[&str], program: &str| {
        let mut command = Command::new("unshare");
        command.args(rights).arg("--time").args(&offsets).args(["--fork", "--kill-child", "--", program]);
        command
    };
    let mut refusals = Vec::new();
    for rights in [&[][..], &["--user", "--map-root-user"]] {
        let mut attempt = unshare(rights, "true");
        match attempt.stdin(Stdio::null()).output() {
            Ok(output) if output.status.success() => return unshare(rights, program),
            Ok(output) => refusals.push(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
            Err(error) => refusals.push(error.to_string()),
        }
    }
    panic!(
        "this test needs time namespaces: Linux 5.6 or later, `unshare` of util-linux 2.36 or later, and root or \
         unprivileged user namespaces (a container may forbid both: allow CAP_SYS_ADMIN, or the system call \
         unshare(2), or run the tests outside of it). As this user, and in a user namespace: {refusals:?}"
    );
}

/// Listens on a free loopback port until the process exits. Each connection gets its own thread.
pub fn fake_server(serve: impl FnOnce(TcpStream) + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream));
        }
    });
    address
}

/// A load balancer that leads each new connection to the next of these servers. Runs until the process exits.
pub fn balancer(servers: Vec<String>) -> SocketAddr {
    let connections = Arc::new(AtomicUsize::new(0));
    fake_server(move |client| {
        let turn = connections.fetch_add(1, Ordering::SeqCst) % servers.len();
        let Ok(server) = TcpStream::connect(&servers[turn]) else { return };

        thread::scope(|scope| {
            scope.spawn(|| forward(&client, &server));
            forward(&server, &client);
        });
    })
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}
