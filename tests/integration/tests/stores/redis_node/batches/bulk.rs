//! A client grants locks with `MSETEX` only where no replay of the AOF can lose them unnoticed, and
//! only while its user may. `scripts::rules::bulk` has the rules of the script.

use std::fs;

use redlock::node::MemoryStatus;
use redlock::testing::servers::{ClockStep, ServerError};

use super::*;

on_every_redis!(
    bulk_commands_follow_the_permissions,
    unguarded_node_never_writes_in_bulk,
    replay_without_msetex_keeps_every_lock,
);

const MARKER: &str = "#redlock:marker";
const LOCKS: u8 = 8;

/// The default user may do everything that single scripts write to the AOF.
const WITHOUT_MSETEX: [&str; 7] = ["--user", "default", "on", "nopass", "~*", "+@all", "-msetex"];

/// The major and minor version in a field of `INFO`.
fn version(server: &RedisServer, field: &str) -> Option<[u32; 2]> {
    let info = say(server, &["INFO", "server"]);
    let mut numbers = info.lines().find_map(|line| line.strip_prefix(field))?.split('.');
    Some([(); 2].map(|()| numbers.next().unwrap().parse().unwrap()))
}

fn is_at_least(server: &RedisServer, redis: [u32; 2], valkey: [u32; 2]) -> bool {
    match version(server, "valkey_version:") {
        Some(version) => version >= valkey,
        None => version(server, "redis_version:").unwrap() >= redis,
    }
}

pub(super) fn has_bulk_writes(server: &RedisServer) -> bool {
    is_at_least(server, [8, 6], [9, 2])
}

/// The number of calls of a command since the statistics were reset.
pub(super) fn calls(server: &RedisServer, command: &str) -> u64 {
    let statistics = say(server, &["INFO", "commandstats"]);
    let Some((_, rest)) = statistics.split_once(&format!("cmdstat_{command}:calls=")) else { return 0 };
    rest.split(',').next().unwrap().parse().unwrap()
}

impl Fixture {
    /// Grants the locks in one batch.
    fn acquire_all(&self) {
        let requests = (0..LOCKS).map(|number| {
            let mut request = acquisition(number.to_string(), number, 60_000);
            request.fence = Some(Fence::new(self.now, SPAN, RETENTION));
            request.deadline = from_now(3_600_000);
            Arc::clone(&self.batching).acquire(request).map(|vote| is_granted(&vote).to_string()).boxed()
        });
        assert_eq!(self.send_together(requests.collect()), ["true"; LOCKS as usize]);
    }

    /// Grants and frees the locks, and returns whether that has used `MSETEX` and `MGET`.
    fn cycle(&self) -> [bool; 2] {
        self.take_keys();
        say(&self.server, &["CONFIG", "RESETSTAT"]);
        self.acquire_all();
        self.release_all(LOCKS);
        ["msetex", "mget"].map(|command| calls(&self.server, command) > 0)
    }
}

/// The permissions change while the client stays connected.
fn bulk_commands_follow_the_permissions(redis: RedisKind) {
    let fixture = Fixture::start(redis, Admitted, ("", ""));
    let writes = has_bulk_writes(&fixture.server);
    let reads = is_at_least(&fixture.server, [7, 0], [7, 0]);
    assert_eq!(fixture.cycle(), [writes, reads]);

    for (change, expected) in [
        (&["-mget", "-exists"][..], [false, false]),
        (&["+mget"], [false, reads]),
        (&["+exists", "-mget"], [false, false]),
        (&["-@string", "+get", "+set", "+mget"], [false, reads]),
        (&["+@string"], [writes, reads]),
    ] {
        say(&fixture.server, &[&["ACL", "SETUSER", "locker"], change].concat());
        assert_eq!(fixture.cycle(), expected, "{change:?}");
        assert_eq!(fixture.server.command(&["ACL", "LOG"]).unwrap(), Reply::Array(Vec::new()), "{change:?}");
    }
}

fn unguarded_node_never_writes_in_bulk(redis: RedisKind) {
    let [has_used_msetex, _] = Fixture::start(redis, Unguarded, ("", "")).cycle();
    assert!(!has_used_msetex);
}

/// Returns a dead server whose AOF has a batch of locks, and then a signature.
fn write_aof(options: RedisOptions) -> Arc<RedisServer> {
    // An older server can read this form of the AOF.
    let options = options.persistent().arg("--aof-use-rdb-preamble", "no");
    let fixture = Fixture::start_with(options, Admitted, ("", ""));
    fixture.acquire_all();
    assert_eq!(calls(&fixture.server, "msetex") > 0, has_bulk_writes(&fixture.server));

    // The signature runs ahead of a client's first request.
    look(&trusting(&fixture.server), "any");
    fixture.server.kill();
    Arc::clone(&fixture.server)
}

fn trusting(server: &RedisServer) -> Arc<RedisNode> {
    connected(config(server).restart_guard(true).trust_aof(true))
}

/// Whether the restarted server has all locks, and whether a client trusts it. The count of the
/// replay's errors is reset first, so that only the keys can show a loss.
fn after_replay(server: &RedisServer) -> [bool; 2] {
    say(server, &["CONFIG", "RESETSTAT"]);
    assert_eq!(say(server, &["EXISTS", "#redlock:aux:signature"]), "1");

    let has_locks = (0..LOCKS).all(|number| say(server, &["EXISTS", &format!("redlock:{number}")]) == "1");
    [has_locks, matches!(trusting(server).memory_status(), MemoryStatus::Marked(_))]
}

fn replay_without_msetex_keeps_every_lock(redis: RedisKind) {
    // A server that lacks the command refuses a rule with its name.
    let has_msetex = is_at_least(&redis.options().start().unwrap(), [8, 4], [9, 1]);
    let default_user = if has_msetex { &WITHOUT_MSETEX[..] } else { &[] };

    let server = write_aof(redis.options().args(default_user.iter().copied()));
    server.restart().unwrap();

    // The stopped clock jitters, and a signature from the future does not count.
    server.step_clock(ClockStep::Forward(millis(100))).unwrap();
    assert_eq!(after_replay(&server), [true, true]);
}

/// Starts a server with the AOF of `earlier`.
fn downgrade(earlier: &RedisServer, options: RedisOptions) -> Result<RedisServer, ServerError> {
    let server = options.persistent().start().unwrap();
    server.kill();

    let folder = server.directory().join("appendonlydir");
    for file in fs::read_dir(earlier.directory().join("appendonlydir")).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), folder.join(file.file_name())).unwrap();
    }
    server.restart()?;
    Ok(server)
}

/// The AOF is written on the first server of a test's path, and replayed on the second.
mod on_redis_8_8 {
    use super::*;

    /// Valkey 9.1 has `MSETEX`, but replays with the permissions of the default user.
    #[test]
    #[ignore = "second tier: needs Redis 8.8 and Valkey 9.1"]
    fn on_valkey_9_1_dropped_msetex_means_quarantine() {
        let earlier = write_aof(RedisKind::Redis8_8.options());

        let complete = downgrade(&earlier, RedisKind::Valkey9_1.options()).unwrap();
        assert_eq!(after_replay(&complete), [true, true]);

        let restricted = downgrade(&earlier, RedisKind::Valkey9_1.options().args(WITHOUT_MSETEX)).unwrap();
        assert_eq!(after_replay(&restricted), [false, false]);
        assert_eq!(say(&restricted, &["EXISTS", MARKER]), "0");
    }

    #[test]
    #[ignore = "second tier: needs Redis 8.8 and Redis 7.4"]
    fn on_redis_7_4_unknown_msetex_prevents_the_start() {
        let earlier = write_aof(RedisKind::Redis8_8.options());
        let refusal = downgrade(&earlier, RedisKind::Redis7_4.options()).unwrap_err().to_string();
        assert!(refusal.contains("Unknown command 'MSETEX'"), "{refusal}");
    }
}
