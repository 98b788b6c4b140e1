//! Slots that move between masters whose clocks differ.

use redlock::LockName;
use redlock::node::{AcquireRequest, LockMode, QueuePlace, ReleaseRequest, Reply, RevokeRequest, Ticket};
use redlock::testing::servers::ClockStep;
use redlock_testkit::asking::{RETENTION, counter, extension, fenced, name, owner, ttl};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::{clock_shim, on_every_redis};

use super::*;

/// The difference of the clocks exceeds every TTL here.
const SKEW: Duration = Duration::from_secs(400);
const TTL_MILLIS: u64 = 120_000;

/// A Cluster with a name on its first master.
struct Move<'a> {
    cluster: &'a RedisCluster,
    lock: String,
    node: Arc<dyn Node>,
}

/// Runs each check twice: the second master's clock is ahead of the first one's, then behind it.
fn in_both_directions(redis: RedisKind, checks: &[fn(&Move<'_>)]) {
    for ahead in [1, 0] {
        let cluster =
            &steady_cluster(RedisCluster::start_with(2, &redis.options().clock_shim(clock_shim())).unwrap());
        cluster.master(ahead).step_clock(ClockStep::Forward(SKEW)).unwrap();

        // Each check moves a slot of its own.
        let names = (0..).map(|number| format!("name-{number}"));
        let on_first_master = names.filter(|name| cluster.home(&format!("redlock:{name}")).unwrap() == 0);
        for (check, lock) in checks.iter().zip(on_first_master) {
            check(&Move { cluster, lock, node: connected(of_cluster(cluster)) });
        }
    }
}

impl Move<'_> {
    fn key(&self) -> String {
        format!("redlock:{}", self.lock)
    }

    fn name(&self) -> LockName {
        name(&self.lock)
    }

    fn migrate(&self) {
        let slot = self.cluster.slot(&self.key()).unwrap();
        self.cluster.begin_migration(slot, 0, 1).unwrap();
        self.cluster.finish_migration(slot, 0, 1).unwrap();
        eventually("the client finds the slot", || {
            block_on(Arc::clone(&self.node).inspect(self.name())).is_ok()
        });
    }

    fn send(&self, request: AcquireRequest) -> Vote {
        block_on(Arc::clone(&self.node).acquire(request))
    }

    fn read(&self, number: u8, millis: u64) -> Vote {
        let mut request = acquisition(&self.lock, number, millis);
        request.mode = LockMode::Shared;
        self.send(request)
    }

    fn renew(&self, number: u8) -> Vote {
        let mut request = extension(&self.lock, number, TTL_MILLIS);
        request.mode = LockMode::Shared;
        block_on(Arc::clone(&self.node).extend(request))
    }

    fn release_reader(&self, number: u8) -> bool {
        let mut request = ReleaseRequest::new(self.name(), owner(number), None);
        request.mode = LockMode::Shared;
        block_on(Arc::clone(&self.node).release(request)).unwrap().was_held
    }

    fn revoke(&self, number: u8, mode: LockMode) {
        let mut request = RevokeRequest::new(self.name(), owner(number), ttl(TTL_MILLIS), from_now(20_000));
        (request.mode, request.retention) = (mode, RETENTION);
        assert!(is_granted(&block_on(Arc::clone(&self.node).revoke(request))));
    }

    /// The remaining minutes of each reader, rounded up.
    fn minutes(&self) -> Vec<u128> {
        let readers = look(&self.node, &self.lock).readers;
        readers.iter().map(|reader| reader.remaining.as_millis().div_ceil(60_000)).collect()
    }
}

on_every_redis!(move_keeps_all_times);

fn move_keeps_all_times(redis: RedisKind) {
    in_both_directions(
        redis,
        &[
            moved_reader_keeps_writers_out,
            moved_reader_renews,
            release_stores_ends_on_the_new_clock,
            moved_tombstone_refuses_its_reader,
            moved_tombstone_refuses_its_writer,
            tokens_rise_across_a_move,
            moved_period_keeps_its_end,
        ],
    );
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn moved_entries_expire_in_time() {
    in_both_directions(
        RedisKind::Installed,
        &[moved_readers_are_shown_with_their_time, moved_queue_regains_its_order],
    );
}

fn moved_reader_keeps_writers_out(test: &Move<'_>) {
    assert!(is_granted(&test.read(1, TTL_MILLIS - 1_000)));
    test.migrate();
    assert!(is_granted(&test.read(2, 10_000)) && test.release_reader(2));
    assert!(matches!(acquire(&test.node, &test.lock, 3), Ok(Reply::Refused(_))));
    assert_eq!(test.minutes(), [2]);
    assert!(test.release_reader(1) && is_granted(&acquire(&test.node, &test.lock, 3)));
}

fn moved_readers_are_shown_with_their_time(test: &Move<'_>) {
    assert!(is_granted(&test.read(1, 59_000)) && is_granted(&test.read(2, 179_000)));
    assert!(is_granted(&test.read(3, 10)));
    eventually("the last reader expires", || test.minutes() == [1, 3]);
    test.migrate();
    assert_eq!(test.minutes(), [1, 3]);
    assert!(!is_granted(&test.renew(3)));
}

fn moved_reader_renews(test: &Move<'_>) {
    assert!(is_granted(&test.read(1, 59_000)) && is_granted(&test.read(2, 179_000)));
    test.migrate();
    assert!(is_granted(&test.renew(1)));
    assert_eq!(test.minutes(), [3, 2]);
}

/// Clients without the correction compare the stored ends with the clock.
fn release_stores_ends_on_the_new_clock(test: &Move<'_>) {
    assert!(is_granted(&test.read(1, 59_000)) && is_granted(&test.read(2, 179_000)));
    test.migrate();
    assert!(test.release_reader(2));
    let ask = |command: &[&str]| test.cluster.master(1).command(command).unwrap();
    let stored = ask(&["GET", &test.key()]);
    let entry = stored.text().unwrap().lines().nth(1).unwrap();
    let ends: u64 = entry.split(' ').nth(1).unwrap().parse().unwrap();
    let now: u64 = ask(&["TIME"]).texts()[0].parse().unwrap();
    assert!((now..now + 61).contains(&(ends / 1_000)), "{entry} at {now}");
}

fn moved_tombstone_refuses_its_reader(test: &Move<'_>) {
    assert!(is_granted(&test.read(1, 59_000)));
    test.revoke(1, LockMode::Shared);
    test.migrate();
    assert!(is_granted(&test.read(2, 10_000)) && test.release_reader(2));
    assert!(matches!(test.read(1, 59_000), Ok(Reply::Refused(_))));
    assert!(matches!(acquire(&test.node, &test.lock, 3), Ok(Reply::Refused(_))));
}

fn moved_tombstone_refuses_its_writer(test: &Move<'_>) {
    assert!(is_granted(&test.send(acquisition(&test.lock, 1, 59_000))));
    test.revoke(1, LockMode::Exclusive);
    test.migrate();
    assert!(matches!(extend(&test.node, &test.lock, 1, 59_000), Ok(Reply::Refused(_))));
    assert!(matches!(acquire(&test.node, &test.lock, 3), Ok(Reply::Refused(_))));
}

fn tokens_rise_across_a_move(test: &Move<'_>) {
    let before = counter(fenced(&test.node, &test.lock, 1, 1, 1));
    release(&test.node, &test.lock, 1).unwrap();
    test.migrate();
    assert!(counter(fenced(&test.node, &test.lock, 2, 1, 1)) > before);
}

fn moved_queue_regains_its_order(test: &Move<'_>) {
    let wait = |number: u8| {
        let mut request = acquisition(&test.lock, number, TTL_MILLIS);
        request.place = Some(QueuePlace::new(test.name(), Ticket::new(number.into(), 0)));
        match test.send(request).unwrap() {
            Reply::Refused(refusal) => Some(refusal.ahead),
            _ => None,
        }
    };

    assert!(is_granted(&acquire(&test.node, &test.lock, 1)));
    assert!(wait(2).is_some() && wait(3).is_some());

    test.migrate();
    eventually("the later waiter is behind the earlier one", || {
        [wait(2), wait(3)] == [Some(None), Some(Some(Ticket::new(2, 0)))]
    });

    release(&test.node, &test.lock, 1).unwrap();
    eventually("the entry of a dead waiter expires", || wait(3).is_none());
}

fn moved_period_keeps_its_end(test: &Move<'_>) {
    let locks = locks(of_cluster(test.cluster));
    let job = || block_on(locks.lock(&test.lock).once_per(Duration::from_secs(180)).acquire());
    block_on(job().unwrap().release()).unwrap();
    test.migrate();
    let Err(AcquireError::NotDue(period)) = job() else { panic!("the job is due again") };
    assert!((120..=180).contains(&period.remaining.as_secs()), "{period:?}");
}
