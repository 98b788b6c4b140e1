//! Every line of every script does the same in Lua 5.4, which Dragonfly uses, as in the Lua 5.1 of
//! Redis.
//!
//! A real Redis runs the scripts and records them (`record.lua`). A real Lua 5.4 repeats each run
//! (`replay.lua`).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::FutureExt;
use futures::executor::block_on;
use futures::future::join_all;
use redlock::Protections;
use redlock::backend::redis::RedisNode;
use redlock::node::{
    AcquireRequest, Blocker, Fence, Incarnation, LockMode, Mark, MarkRequest, Node, NodeSetConfig,
    QueuePlace, ReaderEntry, ReleaseRequest, Ticket,
};
use redlock::testing::real_env;
use redlock_testkit::asking::{
    RETENTION, acquire, acquisition, extend, extension, is_granted, look, millis, name, owner, raise,
};
use redlock_testkit::child::finish;
use redlock_testkit::support::{eventually, patient};

use super::imitation::{Imitation, REDIS, REDIS_6_0, Service, connect};

const RECORDED: Service = Service { is_recorded: true, ..REDIS };
/// A version on which a client writes in bulk.
const RECENT: Service = Service { info: &[("redis_version", "8.8.0")], ..RECORDED };

#[test]
#[ignore = "second tier: needs real time to reach every line"]
fn scripts_do_the_same_in_lua_5_4() {
    let [usual, rare, old] =
        [RECORDED, RECENT, Service { is_recorded: true, ..REDIS_6_0 }].map(Service::start);
    // Other tests judge these replies.
    usual.conformance();
    run_rare_paths(&rare);
    run_set_options(&old);

    let executed = replay(&[usual, rare, old]);
    let backend = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../redlock/src/backend/redis");
    let files = lua_files(&backend);
    assert!(!files.is_empty());
    let mut missed = Vec::new();
    for file in files.iter().filter(|file| !file.ends_with("constants.lua")) {
        let text = fs::read_to_string(file).unwrap();
        let lines = text.lines().filter_map(statement);
        let lines = lines.filter(|line| !executed.lines().any(|assembled| is_source_of(line, assembled)));
        missed.extend(lines.map(|line| format!("{}: {line}", file.file_name().unwrap().display())));
    }
    assert!(missed.is_empty(), "add requests that reach these lines to run_rare_paths: {missed:#?}");
}

/// Returns the lines that Lua 5.4 has run.
fn replay(imitations: &[Imitation]) -> String {
    let runs = imitations.iter().flat_map(|imitation| {
        let read = "redis.call('SELECT', 1) return redis.call('LRANGE', 'runs', 0, -1)";
        imitation.server().command(&["EVAL", read, "0"]).unwrap().texts()
    });
    let input = tempfile::NamedTempFile::new().unwrap();
    fs::write(&input, runs.collect::<Vec<_>>().join("\n")).unwrap();
    let is_5_4 = |program: &&str| {
        Command::new(program).arg("-v").output().is_ok_and(|output| output.stdout.starts_with(b"Lua 5.4"))
    };
    let program = ["lua5.4", "lua"].into_iter().find(is_5_4).expect("Lua 5.4: ./run-tests --install");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores/hosting/replay.lua");
    finish(Command::new(program).arg(script).stdin(File::open(&input).unwrap())).exits(0).stdout
}

fn lua_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { lua_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "lua")).collect()
}

/// The code of a line, unless Lua has no instruction for it.
fn statement(line: &str) -> Option<&str> {
    let code = line.trim().split("-- ").next()?.trim_end();
    let is_declaration = ["local function ", "return function"].iter().any(|start| code.starts_with(start))
        || code.starts_with("local ") && (!code.contains('=') || code.ends_with(" = ..."));
    Some(code).filter(|code| !is_declaration && !["", "--", "end", "else"].contains(code))
}

/// Whether a line of a script comes from this line of a file. The assembly replaces constants.
fn is_source_of(line: &str, assembled: &str) -> bool {
    let mut rest = assembled;
    let mut parts = line.split(|letter: char| letter.is_ascii_uppercase() || ['_', '.'].contains(&letter));
    parts.all(|part| rest.split_once(part).map(|(_, after)| rest = after).is_some())
}

/// Reaches the lines that the conformance suite does not.
fn run_rare_paths(imitation: &Imitation) {
    let node = connect(imitation.config());
    let incarnation = Incarnation::new(7);
    for mark in
        [Mark::Quarantine { incarnation, lasts: millis(60_000) }, Mark::Init { incarnation, floor: 1 }]
    {
        let settings = NodeSetConfig::new(1, 0, 1, 1, millis(60_000));
        block_on(Arc::clone(&node).mark(MarkRequest::new(settings, mark))).unwrap();
        block_on(Arc::clone(&node).probe()).unwrap();
        for mode in [LockMode::Exclusive, LockMode::Shared] {
            propose_used_token(imitation, &node, mode);
        }
    }
    block_on(Arc::clone(&node).examine()).unwrap();
    block_on(Arc::clone(&node).swap_roster(Vec::new(), b"roster".into())).unwrap();
    send_alone(imitation, &node);
    fill_queue(imitation, &node);
    fill_shared_lock(imitation, &node);
    release_and_leave(imitation);
    grant_in_bulk(imitation);
    for (setting, value) in [("appendonly", "yes"), ("appendfsync", "always")] {
        imitation.server().command(&["CONFIG", "SET", setting, value]).unwrap();
    }
    // Signs the AOF.
    connect(imitation.config().trust_aof(true));
}

/// Reaches the lines for Redis 6.0.
fn run_set_options(imitation: &Imitation) {
    let node = connect(imitation.config().restart_guard(false));
    propose_used_token(imitation, &node, LockMode::Shared);
}

fn request(lock: &str, owner: u8, mode: LockMode) -> AcquireRequest {
    let mut request = acquisition(lock, owner, 60_000);
    request.mode = mode;
    request
}

/// The server's time in microseconds.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros().try_into().unwrap()
}

/// Makes the fast path undo its writes. It is taken only for a token within a second of the
/// server's time.
fn propose_used_token(imitation: &Imitation, node: &Arc<RedisNode>, mode: LockMode) {
    eventually("a request arrives in time", || {
        let (sent, mut request) = (now(), request("used", 1, mode));
        imitation.server().command(&["DEL", "redlock:used"]).unwrap();
        imitation.server().command(&["SET", "#redlock:aux:{redlock:used}", &sent.to_string()]).unwrap();
        request.fence = Some(Fence::new(sent, 1, RETENTION));
        block_on(Arc::clone(node).acquire(request)).unwrap();
        now() - sent < 1_000_000
    });
}

/// The conformance suite may have sent these only in batches. A damaged counter makes some of them
/// fail.
fn send_alone(imitation: &Imitation, node: &Arc<RedisNode>) {
    imitation.server().command(&["SET", "#redlock:aux:{redlock:alone}", "no number"]).unwrap();
    assert!(is_granted(&acquire(node, "alone", 1, 60_000)));
    assert!(is_granted(&extend(node, "alone", 1, 60_000)));
    raise(node, "alone", 1, 1).unwrap_err();
    for mode in [LockMode::Shared, LockMode::Exclusive] {
        let mut request = ReleaseRequest::new(name("alone"), owner(1), None);
        request.mode = mode;
        block_on(Arc::clone(node).release(request)).unwrap();
    }
}

/// Lists three tickets behind a full queue, and removes them.
fn fill_queue(imitation: &Imitation, node: &Arc<RedisNode>) {
    let place = |rank: usize| QueuePlace::new(name("queue"), Ticket::new(rank as u64, 0));
    let behind = [100, 102, 101].map(place);
    eventually("the tickets are listed before the entries expire", || {
        let ends = now() / 1_000 + 1_900;
        let entry = |rank| format!("{}{ends}?", place(rank).ticket.as_bytes().escape_ascii());
        let entries: String = (0..QueuePlace::MAX_ENTRIES).map(entry).collect();
        imitation.server().command(&["SET", "#redlock:aux:queue:{redlock:queue}", &entries]).unwrap();
        for place in &behind {
            drop(block_on(Arc::clone(node).watch_blocker(Blocker::FullQueue(place.clone()))).unwrap());
        }
        look(node, "queue").waiters == QueuePlace::MAX_ENTRIES
    });
    behind.into_iter().for_each(|place| block_on(Arc::clone(node).leave_queue(place)).unwrap());
}

/// Asks beyond the limit of readers. Then renews one as after a move to another clock, and on a
/// full server.
fn fill_shared_lock(imitation: &Imitation, node: &Arc<RedisNode>) {
    let ends = (now() / 1_000 + 60_000).to_string();
    let readers =
        (1..=ReaderEntry::MAX_PER_NAME as u8).map(|number| format!("{} {ends} \n", owner(number).to_hex()));
    let value = format!("{:63}\n{}", "#redlock:shared:1", readers.collect::<String>());
    imitation.server().command(&["SET", "redlock:full", &value, "PXAT", &ends]).unwrap();
    for (reader, has_entry) in [(200, false), (1, true)] {
        let reply = block_on(Arc::clone(node).acquire(request("full", reader, LockMode::Shared)));
        assert_eq!(is_granted(&reply), has_entry, "{reply:?}");
    }
    for command in [&["PEXPIRE", "redlock:full", "90000"][..], &["CONFIG", "SET", "maxmemory", "1"]] {
        imitation.server().command(command).unwrap();
        let mut renewal = extension("full", 1, 60_000);
        renewal.mode = LockMode::Shared;
        assert!(is_granted(&block_on(Arc::clone(node).extend(renewal))));
    }
    imitation.server().command(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
}

/// Sends a run of acquires with a used name and a repeated one, and then a run of releases.
fn grant_in_bulk(imitation: &Imitation) {
    let env = real_env().unwrap();
    let node = RedisNode::start(imitation.config(), Arc::clone(&env), Protections::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    imitation.server().command(&["SET", "#redlock:aux:{redlock:bulk-1}", "7"]).unwrap();

    // This runs on the I/O thread, which cannot flush the batch meanwhile.
    let (task, votes) = async move {
        let votes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 8].map(|number| {
            let lock = format!("bulk-{number}");
            let mut fenced = request(&lock, 1, LockMode::Exclusive);
            fenced.fence = Some(Fence::new(now(), 1, RETENTION));
            fenced.place = Some(QueuePlace::new(name(lock), Ticket::new(1, 0)));
            Arc::clone(&node).acquire(fenced)
        });
        let votes = join_all(votes).await;

        let release = |number| ReleaseRequest::new(name(format!("bulk-{number}")), owner(1), None);
        join_all((0..=8).map(|number| Arc::clone(&node).release(release(number)))).await;
        votes
    }
    .remote_handle();
    env.spawn(Box::pin(task));
    assert!(block_on(votes).iter().all(is_granted));
}

/// Releases a lock that was waited for: alone, and in a batch.
fn release_and_leave(imitation: &Imitation) {
    for backlog in [0, 140] {
        let (config, env) = (imitation.config().restart_guard(false), real_env().unwrap());
        let node = RedisNode::start(config, Arc::clone(&env), Protections::default()).unwrap();
        let builder = patient().node(node.clone()).restart_guard(false);
        let locks = block_on(builder.ttl(millis(60_000)).node_timeout(millis(20_000)).build()).unwrap();
        let lock = format!("turn-{backlog}");
        assert!(is_granted(&acquire(&node, &lock, 1, 60_000)));
        let guard = std::thread::scope(|scope| {
            let waiter = scope.spawn(|| block_on(locks.lock(&lock).acquire()));
            eventually("it waits", || look(&node, &lock).waiters == 1);
            imitation.server().command(&["DEL", &format!("redlock:{lock}")]).unwrap();
            waiter.join().unwrap().unwrap()
        });
        // This runs on the I/O thread, which cannot flush the batch before the release has joined
        // it.
        let (task, released) = async move {
            for number in 0..backlog {
                // The later owners are never released, so that requests are refused too.
                let mut fenced = request("busy", 1 + number / 40, LockMode::Exclusive);
                fenced.fence = Some(Fence::new(now(), 1, RETENTION));
                Arc::clone(&node).acquire(fenced).now_or_never();
                Arc::clone(&node).extend(extension("busy", 1, 60_000)).now_or_never();
                Arc::clone(&node).release(ReleaseRequest::new(name("busy"), owner(1), None)).now_or_never();
            }
            guard.release().await
        }
        .remote_handle();
        env.spawn(Box::pin(task));
        block_on(released).unwrap();
    }
}
