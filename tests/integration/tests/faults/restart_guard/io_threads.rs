//! Measures what `trustAof` relies on: a server that we trust never replies before it has written
//! the command to its AOF. Some versions do that if they have I/O threads.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use rand::seq::SliceRandom as _;
use redlock::preflight::RestartEffect;
use redlock::testing::servers::{RedisOptions, RedisServer};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LIMIT, eventually};

use super::aof::{await_no_client, durable, init_and_leave};
use super::{incarnation, judged, locks_on};

const SHIPPED: &str = include_str!("../../../../../examples/deploy/redlock.conf");
const INCR: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
/// Asks for more than the 64 KB that a server writes to one connection at a time.
const LARGE_QUERY: &[u8] = b"LRANGE large 0 -1\r\n";
const LARGE_ITEMS: usize = 100;
const LARGE_ITEM_BYTES: usize = 1_000;
/// The number of increments for each large reply.
const LARGE_INTERVAL: usize = 20;
const CONNECTIONS: usize = 16;
const MAX_PENDING: usize = 200;
const REPLIES: usize = 2_000;
/// The number of measurements on an exempt version. One is enough to expose Redis 8.8, but Valkey
/// 9.1 sends only a few early replies in tens of thousands.
const LONG_RUN: usize = 20;

on_every_redis!(shipped_settings_write_before_the_reply, threads_are_safe_or_cost_a_quarantine);

/// The replies that share the connections with those of the counter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Traffic {
    Small,
    /// The rest of a large reply is sent by other code, which takes later replies along.
    Large,
}

fn with_threads(kind: RedisKind) -> RedisOptions {
    durable(kind).arg("--io-threads", "2")
}

fn info_field(server: &RedisServer, name: &str) -> String {
    let info = server.command(&["INFO"]).unwrap();
    let value = info.text().unwrap().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("INFO lacks {name}")).to_owned()
}

/// Starts a server that pauses before each write to its AOF, like one with a slow disk.
fn start_with_slow_aof(options: RedisOptions) -> RedisServer {
    let mut server = options.start().unwrap();

    // Redis 6 always allows DEBUG, and does not know the setting.
    if !info_field(&server, "redis_version").starts_with("6.") {
        server = options.arg("--enable-debug-command", "yes").start().unwrap();
    }

    server.command(&["DEBUG", "AOF-FLUSH-SLEEP", "3000"]).unwrap();
    server
}

fn aof_path(server: &RedisServer) -> PathBuf {
    let paths = ["appendonlydir/appendonly.aof.1.incr.aof", "appendonly.aof"];
    paths.map(|path| server.directory().join(path)).into_iter().find(|path| path.exists()).unwrap()
}

/// A connection that pipelines `INCR`.
struct Connection {
    stream: TcpStream,
    unparsed: String,
}

impl Connection {
    fn open(server: &RedisServer) -> Self {
        let stream = TcpStream::connect(server.address()).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_nonblocking(true).unwrap();
        Self { stream, unparsed: String::new() }
    }

    /// Returns the counter's values in the replies that have arrived.
    fn receive(&mut self) -> Vec<usize> {
        let mut bytes = [0; 16_384];
        loop {
            let length = match self.stream.read(&mut bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => result.unwrap(),
            };
            assert_ne!(length, 0, "the server has closed the connection");
            self.unparsed += str::from_utf8(&bytes[..length]).unwrap();
        }

        let end = self.unparsed.rfind('\n').map_or(0, |at| at + 1);
        let complete: String = self.unparsed.drain(..end).collect();
        let is_of_counter = |line: &&str| !line.starts_with(['*', '$', 'x']);
        complete
            .lines()
            .filter(is_of_counter)
            .map(|line| line.strip_prefix(':').expect(line).parse().unwrap())
            .collect()
    }
}

/// Increments a counter over many connections, and counts the replies that arrive before the AOF
/// has their command. All commands have the same length, so the file's size shows which it has.
fn count_early_replies(server: &RedisServer, traffic: Traffic) -> usize {
    let item = "x".repeat(LARGE_ITEM_BYTES);
    server.command(&["DEL", "large"]).unwrap();
    server.command(&[&["RPUSH", "large"][..], &[item.as_str(); LARGE_ITEMS]].concat()).unwrap();
    server.command(&["SET", "n", "0"]).unwrap();
    eventually("the AOF is written", || info_field(server, "aof_buffer_length") == "0");
    let path = aof_path(server);
    let size = || usize::try_from(fs::metadata(&path).unwrap().len()).unwrap();
    let initial_size = size();

    let mut connections: Vec<_> = (0..CONNECTIONS).map(|_| Connection::open(server)).collect();
    let mut sent = 0_usize;
    let mut received = 0;
    let mut early = 0;
    let mut last_reply = Instant::now();
    while received < REPLIES {
        assert!(last_reply.elapsed() < LIMIT, "the server has stopped after {received} replies");

        if sent < REPLIES && sent - received < MAX_PENDING {
            connections.shuffle(&mut rand::rng());
            for connection in &mut connections[..CONNECTIONS / 4] {
                connection.stream.write_all(INCR).unwrap();
                sent += 1;
                if traffic == Traffic::Large && sent.is_multiple_of(LARGE_INTERVAL) {
                    connection.stream.write_all(LARGE_QUERY).unwrap();
                }
            }
        }

        for value in connections.iter_mut().flat_map(Connection::receive) {
            early += usize::from(size() < initial_size + value * INCR.len());
            received += 1;
            last_reply = Instant::now();
        }
        sleep(Duration::from_micros(200));
    }

    // Any other content of the file would hide early replies.
    eventually("the AOF has exactly these commands", || size() == initial_size + REPLIES * INCR.len());
    early
}

fn assert_threads_wait_for_the_aof(kind: RedisKind) {
    assert_no_early_reply(kind, with_threads(kind).arg("--io-threads-do-reads", "yes"), Traffic::Small);

    // Threads that also read would postpone each command until the large reply has left.
    assert_no_early_reply(kind, with_threads(kind), Traffic::Large);
}

fn assert_no_early_reply(kind: RedisKind, options: RedisOptions, traffic: Traffic) {
    let server = start_with_slow_aof(options);

    // The installed server is in the first tier, which has no time for a long run.
    if kind != RedisKind::Installed {
        for _ in 0..LONG_RUN {
            assert_eq!(count_early_replies(&server, traffic), 0);
        }
    }

    // Servers only use their I/O threads under load, so measure until they have.
    eventually("the I/O threads have sent replies", || {
        assert_eq!(count_early_replies(&server, traffic), 0);
        info_field(&server, "io_threaded_writes_processed") != "0"
    });
}

/// Whether a server with I/O threads skips its quarantine. Preflight must predict that.
fn is_trusted_with_threads(kind: RedisKind) -> bool {
    let server = with_threads(kind).start().unwrap();
    let earlier = init_and_leave(&server);
    server.restart().unwrap();

    let locks = locks_on(&server, true, false);
    let is_trusted = judged(&locks) == earlier;
    let cost = block_on(locks.preflight()).restart_costs()[0].clone();
    assert_eq!(cost.effect == RestartEffect::Nothing, is_trusted, "{cost:?}");
    is_trusted
}

/// The shipped file is included after a `redis.conf` that may have turned the threads on.
fn shipped_settings_write_before_the_reply(kind: RedisKind) {
    let is_about_access =
        |line: &&str| ["bind ", "port ", "tls-", "user "].iter().any(|word| line.starts_with(word));
    let settings: Vec<_> = SHIPPED.lines().filter(|line| !is_about_access(line)).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, settings.join("\n")).unwrap();

    let options = kind.options().arg("--io-threads", "2").arg("--include", file.path().to_str().unwrap());
    let server = start_with_slow_aof(options);

    assert_eq!(count_early_replies(&server, Traffic::Small), 0);
    assert_eq!(count_early_replies(&server, Traffic::Large), 0);
}

fn threads_are_safe_or_cost_a_quarantine(kind: RedisKind) {
    if is_trusted_with_threads(kind) {
        assert_threads_wait_for_the_aof(kind);
    }
}

fn assert_trusted_and_safe(kind: RedisKind) {
    assert!(is_trusted_with_threads(kind));
    assert_threads_wait_for_the_aof(kind);
}

mod exempt_version_is_trusted_and_safe {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Redis 7.2"]
    fn on_redis_7_2() {
        assert_trusted_and_safe(RedisKind::Redis7_2);
    }

    #[test]
    #[ignore = "second tier: needs Redis 7.4"]
    fn on_redis_7_4() {
        assert_trusted_and_safe(RedisKind::Redis7_4);
    }

    #[test]
    #[ignore = "second tier: needs Valkey 9.0"]
    fn on_valkey_9_0() {
        assert_trusted_and_safe(RedisKind::Valkey9_0);
    }
}

mod early_replies_are_detected {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Redis 8.8"]
    fn on_redis_8_8() {
        let server = start_with_slow_aof(with_threads(RedisKind::Redis8_8));
        eventually("a reply comes early", || count_early_replies(&server, Traffic::Small) > 0);
    }

    #[test]
    #[ignore = "second tier: needs Redis 6.2"]
    fn on_redis_6_2() {
        let server = start_with_slow_aof(with_threads(RedisKind::Redis6_2));
        eventually("a reply comes early", || count_early_replies(&server, Traffic::Large) > 0);
    }
}

mod threads_started_at_run_time_cost_a_quarantine {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Valkey 9.1"]
    fn on_valkey_9_1() {
        let server = durable(RedisKind::Valkey9_1).start().unwrap();
        let locks = locks_on(&server, true, true);
        let earlier = incarnation(&locks);
        let invalid_signature = b"#redlock:aux:log\r\n$1\r\n-\r\n";

        server.command(&["CONFIG", "SET", "io-threads", "2"]).unwrap();
        eventually("the running client has invalidated the signature", || {
            let aof = fs::read(aof_path(&server)).unwrap();
            aof.windows(invalid_signature.len()).any(|bytes| bytes == invalid_signature)
        });
        assert_eq!(incarnation(&locks), earlier, "nothing has been forgotten yet");
        drop(locks);
        await_no_client(&server);

        // The server restarts without the threads.
        server.restart().unwrap();
        assert_ne!(judged(&locks_on(&server, true, false)), earlier);
    }
}
