//! Locks reach the AOF and the replicas. Wait queues stay in memory.

use std::sync::Barrier;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use redlock::node::{
    Blocker, Fence, LockMode, NodeErrorKind, NodeFuture, QueuePlace, RefusalReason, ReleaseRequest, Ticket,
};
use redlock::testing::servers::ClockStep;
use redlock_testkit::asking::{RETENTION, Vote, acquisition};
use redlock_testkit::hostile::HostileServer;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;
use redlock_testkit::{clock_shim, on_every_redis};

use super::refusals::mark;
use super::together::{crowd, together};
use super::*;

on_every_redis!(
    waiting_appends_nothing,
    grant_to_a_waiter_is_durable,
    batch_is_durable_after_a_failed_leave,
    waiters_keep_their_order_after_a_restart,
    replica_drops_its_copy_of_a_queue,
);

const QUEUE: &str = "#redlock:aux:queue:{redlock:a}";

/// A server with an AOF. Its clock stands still, so no entry expires.
fn durable(redis: RedisKind) -> RedisServer {
    let options = redis.options().persistent().arg("--repl-diskless-sync-delay", "0");
    let server = options.clock_shim(clock_shim()).start().unwrap();
    server.slew_clock(-1_000_000).unwrap();
    server
}

fn place(lock: &str, rank: u8) -> QueuePlace {
    QueuePlace::new(name(lock), Ticket::new(rank.into(), 0))
}

/// An acquire with a ticket. The rank is also the owner.
fn request(node: &Arc<RedisNode>, lock: &str, rank: u8, mode: LockMode) -> NodeFuture<redlock::node::Reply> {
    // Valkey's stopped clock jitters by a millisecond, which would void an entry with the longest
    // lifetime.
    let mut request = acquisition(lock, rank, if rank == 0 { 60_000 } else { 1_900 });
    request.mode = mode;
    request.fence = Some(Fence::new(1, 1, RETENTION));
    request.place = Some(QueuePlace::new(name(lock), place(lock, rank).ticket.with_mode(mode)));
    Arc::clone(node).acquire(request)
}

fn ask(node: &Arc<RedisNode>, lock: &str, rank: u8) -> Vote {
    block_on(request(node, lock, rank, LockMode::Exclusive))
}

fn leave(node: &Arc<RedisNode>, lock: &str, rank: u8) {
    block_on(Arc::clone(node).leave_queue(place(lock, rank))).unwrap();
}

/// Gives the lock to owner 0, and queues the ranks from 1.
fn line_up(node: &Arc<RedisNode>, lock: &str, waiters: u8) {
    (0..=waiters).for_each(|rank| assert_eq!(is_granted(&ask(node, lock, rank)), rank == 0));
    assert_eq!(look(node, lock).waiters, usize::from(waiters));
}

fn info(server: &RedisServer, field: &str) -> u64 {
    let info = say(server, &["INFO", "persistence"]);
    info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).unwrap()
}

/// Waits until the replica has all earlier writes. Leaves the key `barrier`.
fn catch_up(master: &RedisServer, replica: &RedisServer) {
    let count = say(master, &["INCR", "barrier"]);
    eventually("the replica has caught up", || say(replica, &["GET", "barrier"]) == count);
}

/// Promotes the replica, and restarts the master from its AOF.
fn crash(master: &RedisServer, replica: &RedisServer) {
    catch_up(master, replica);
    master.kill();
    replica.promote().unwrap();
    master.restart().unwrap();
}

/// Checks that a crash keeps the locks `a` and `b` and their counters, but no queue.
fn assert_durable(master: &RedisServer, replica: &RedisServer) {
    let keys = ["redlock:a", "redlock:b", "#redlock:aux:{redlock:a}", "#redlock:aux:{redlock:b}"];
    let stored = |server| keys.map(|key| [say(server, &["GET", key]), say(server, &["TTL", key])]);
    let expected = stored(master);
    crash(master, replica);
    for server in [master, replica] {
        assert_eq!(stored(server), expected);
        assert_eq!(say(server, &["EXISTS", QUEUE]), "0");
    }
}

fn waiting_appends_nothing(redis: RedisKind) {
    use LockMode::{Exclusive, Shared};
    let server = durable(redis);
    let node = connected(config(&server));
    for (lock, holder, waiter) in
        [("a", Exclusive, Exclusive), ("b", Exclusive, Shared), ("c", Shared, Exclusive)]
    {
        assert!(is_granted(&block_on(request(&node, lock, 0, holder))));
        let size = info(&server, "aof_current_size");
        for rank in 1..=64 {
            assert!(!is_granted(&block_on(request(&node, lock, rank, waiter))));
        }
        assert_eq!(look(&node, lock).waiters, 64);
        assert_eq!(info(&server, "aof_current_size"), size, "{waiter:?} behind {holder:?}");
    }
    let size = info(&server, "aof_current_size");
    for rank in [65, 66] {
        drop(block_on(Arc::clone(&node).watch_blocker(Blocker::FullQueue(place("a", rank)))).unwrap());
    }
    leave(&node, "a", 65);
    leave(&node, "a", 1);
    let listed = say(&server, &["GET", "#redlock:aux:overflow:{redlock:a}"]);
    assert_eq!(listed.as_bytes(), place("a", 66).ticket.as_bytes());
    assert_eq!(look(&node, "a").waiters, 63);
    assert_eq!(info(&server, "aof_current_size"), size);
}

/// The script writes the queue before the lock.
fn grant_to_a_waiter_is_durable(redis: RedisKind) {
    let master = durable(redis);
    let replica = master.start_replica().unwrap();
    let node = connected(config(&master));
    for (lock, mode) in [("a", LockMode::Exclusive), ("b", LockMode::Shared)] {
        line_up(&node, lock, 0);
        refusal(block_on(request(&node, lock, 1, mode)), RefusalReason::Held);
        release(&node, lock, 0).unwrap();
        assert!(is_granted(&block_on(request(&node, lock, 1, mode))));
    }
    assert_durable(&master, &replica);
}

/// A full server refuses the writes of a script until it has deleted something.
fn batch_is_durable_after_a_failed_leave(redis: RedisKind) {
    let master = durable(redis);
    let replica = master.start_replica().unwrap();
    let env = real_env().unwrap();
    let node = RedisNode::start(config(&master), Arc::clone(&env), Protections::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    line_up(&node, "a", 2);
    catch_up(&master, &replica);
    say(&master, &["CONFIG", "SET", "maxmemory", "1"]);
    let failed_leave = || {
        let reply = Arc::clone(&node).leave_queue(place("a", 1));
        reply.map(|reply| assert_eq!(reply.unwrap_err().kind, NodeErrorKind::ReadOnly)).boxed()
    };
    block_on(failed_leave());
    // The I/O thread is blocked until the batch is complete. Otherwise it could send a part of it.
    let barrier = Arc::new(Barrier::new(2));
    let blocked = Arc::clone(&barrier);
    env.spawn(Box::pin(async move {
        blocked.wait();
        blocked.wait();
    }));
    barrier.wait();
    let _starved = crowd(&node);
    let release = ReleaseRequest::new(name("a"), owner(0), None);
    let resume = std::iter::from_fn(|| {
        barrier.wait();
        None
    });
    let batch = [
        failed_leave(),
        Arc::clone(&node).release(release).map(|reply| assert!(reply.unwrap().was_held)).boxed(),
        request(&node, "b", 1, LockMode::Exclusive)
            .map(|vote| assert!(is_granted(&vote), "{vote:?}"))
            .boxed(),
    ];
    together(batch.into_iter().chain(resume));
    say(&master, &["CONFIG", "SET", "maxmemory", "0"]);
    assert_durable(&master, &replica);
}

/// A rewrite of the AOF stores the queue of that moment.
fn waiters_keep_their_order_after_a_restart(redis: RedisKind) {
    for is_rewritten in [false, true] {
        let server = durable(redis);
        let node = connected(config(&server));
        line_up(&node, "a", 3);
        if is_rewritten {
            say(&server, &["BGREWRITEAOF"]);
            eventually("the AOF is rewritten", || info(&server, "aof_rewrite_in_progress") == 0);
        }
        leave(&node, "a", 1);
        server.restart().unwrap();
        assert_eq!(say(&server, &["TTL", QUEUE]), if is_rewritten { "2" } else { "-2" });
        server.step_clock(ClockStep::Forward(millis(2_100))).unwrap();
        let node = connected(config(&server));
        for rank in [3, 2] {
            refusal(ask(&node, "a", rank), RefusalReason::Held);
        }
        release(&node, "a", 0).unwrap();
        assert_eq!([3, 2].map(|rank| is_granted(&ask(&node, "a", rank))), [false, true]);
    }
}

/// A replica gets the queues with its first snapshot. Here one is left, and one expires.
fn replica_drops_its_copy_of_a_queue(redis: RedisKind) {
    let master = durable(redis);
    let node = connected(config(&master));
    line_up(&node, "a", 1);
    line_up(&node, "b", 1);
    let replica = master.start_replica().unwrap();
    let queues = || replica.command(&["KEYS", "#redlock:aux:queue:*"]).unwrap().texts().len();
    assert_eq!(queues(), 2);
    leave(&node, "a", 1);
    master.step_clock(ClockStep::Forward(millis(2_100))).unwrap();
    eventually("the replica has no queue", || queues() == 0);
}

/// Each client with `trustAof` signs at intervals, and Redis 6 appends each loaded script to its
/// AOF.
#[test]
fn signature_script_is_loaded_only_if_missing() {
    let server = durable(RedisKind::Installed);
    say(&server, &["ACL", "SETUSER", "locker", "+config|get"]);
    mark(&connected(config(&server).restart_guard(true))).unwrap();
    let (proxy, loads) = (HostileServer::before(&server), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&loads);
    proxy.proxy().spy(move |request| {
        counted.fetch_add(request.iter().filter(|word| word.contains("REPL_AOF")).count(), Ordering::SeqCst);
    });
    for _ in 0..3 {
        let size = info(&server, "aof_current_size");
        connected(redis_config(&proxy.url()).restart_guard(true).trust_aof(true));
        assert!(info(&server, "aof_current_size") > size);
        assert_eq!(loads.load(Ordering::SeqCst), 1);
    }
}
