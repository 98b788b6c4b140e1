//! The lines that a stalled or panicking log keeps and drops, and the calls that meet the stall
//! first.

use std::sync::mpsc;
use std::time::Duration;
use std::{env, thread};

use futures::executor::block_on;
use redlock::{LockName, Locks};
use redlock_testkit::child::finish;
use redlock_testkit::support::{LIMIT, SHORT_TTL, eventually, patient};
use redlock_testkit::{isolated, this_test};
use tracing::Level;

use super::trap::{self, Trouble, lines_with};

/// The text of the lines of [`log_in_background`].
pub(super) const WARNING: &str = "setting has no effect";

fn client_with_log(trouble: Trouble, level: Level) -> Locks {
    let locks = block_on(patient().memory().build()).unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(level).with_writer(trap::writer);
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();

    trap::begin(trouble);
    locks
}

pub(super) fn on_io_thread(locks: &Locks, task: impl Future<Output = ()> + Send + 'static) {
    let (sender, done) = mpsc::channel();
    locks.env().spawn(Box::pin(async move {
        task.await;
        sender.send(()).unwrap();
    }));
    done.recv_timeout(3 * LIMIT).unwrap();
}

/// Makes the library log this many warnings on the I/O thread.
pub(super) fn log_in_background(locks: &Locks, lines: usize) {
    let without_queue = patient().memory().wait_queue(false).env(locks.env().clone());
    on_io_thread(locks, async move {
        let election = without_queue.build().await.unwrap().election("ranked");
        (0..lines).for_each(|_| drop(election.clone().priority(1)));
    });
}

/// Checks the one line that counts the dropped ones.
fn assert_dropped(lines: usize) {
    let text = "log lines were dropped, because the subscriber was too slow or has panicked";

    eventually("the drops are reported", || !lines_with(text).is_empty());
    let reports = lines_with(text);
    assert!(matches!(&reports[..], [line] if line.ends_with(&format!("lines={lines}"))), "{reports:?}");
}

#[test]
fn full_queue_drops_debug_first_and_counts_the_drops() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks, Level::DEBUG);
        // The lines cost seconds of CPU time. So each wait covers only a thousand, and fails only
        // if they stop.
        for _ in 0..17 {
            let inspector = locks.clone();
            on_io_thread(&locks, async move {
                for _ in 0..1_000 {
                    inspector.look("a").await.unwrap();
                }
            });
        }
        log_in_background(&locks, 4_500);

        trap::end();
        for thousands in 1..=20 {
            eventually("the log catches up", || trap::writes() >= thousands * 1_000);
        }

        eventually("the log has caught up", || lines_with(WARNING).len() == 4_000);
        assert_eq!(lines_with("round has ended").len(), 16_000);
        assert_dropped(1_500);
    });
}

#[test]
fn line_that_panics_counts_as_dropped() {
    isolated(|| {
        let locks = client_with_log(Trouble::PanicsOnce, Level::INFO);
        log_in_background(&locks, 2);
        assert_dropped(1);
    });
}

#[test]
fn callers_line_that_panics_counts_as_dropped() {
    isolated(|| {
        let locks = client_with_log(Trouble::PanicsOnce, Level::INFO);
        let _leaderships = ["a", "b"].map(|name| block_on(locks.election(name).campaign()).unwrap());
        assert_dropped(1);
    });
}

/// Makes a call whose own line stalls until its lock on "a" has expired.
fn stall_beyond_validity<T: Send>(locks: &Locks, call: impl Future<Output = T> + Send) -> T {
    thread::scope(|scope| {
        let caller = scope.spawn(|| block_on(call));
        eventually("the caller has met the stall", || trap::hits() > 0);

        let name = LockName::new("a").unwrap();
        block_on(block_on(locks.nodes()[0].clone().watch(name)).unwrap()).unwrap();
        trap::end();
        caller.join().unwrap()
    })
}

#[test]
fn lock_that_expires_during_its_line_is_not_returned() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks, Level::DEBUG);
        let guard = stall_beyond_validity(&locks, locks.lock("a").ttl(SHORT_TTL).acquire());
        assert!(guard.unwrap().is_valid());
    });
}

#[test]
fn leadership_that_expires_during_its_line_is_not_returned() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks, Level::INFO);
        let election = locks.election("a").ttl(SHORT_TTL).heartbeat_timeout(Duration::from_millis(100));

        // No work has begun, so there is no overrun either.
        let election = election.abort_on_overrun();
        assert!(stall_beyond_validity(&locks, election.try_campaign()).unwrap().is_none());
    });
}

#[test]
fn extension_that_expires_during_its_line_returns_the_renewed_validity() {
    isolated(|| {
        let locks = block_on(patient().memory().build()).unwrap();
        let guard = block_on(locks.lock("a").ttl(SHORT_TTL).acquire()).unwrap();
        let slow_writer = || {
            thread::sleep(SHORT_TTL);
            std::io::sink()
        };

        let subscriber = tracing_subscriber::fmt().with_max_level(Level::DEBUG).with_writer(slow_writer);
        let end = tracing::subscriber::with_default(subscriber.finish(), || block_on(guard.extend()));
        assert!(end.unwrap() > redlock::Instant::now());
    });
}

#[test]
fn failed_leader_resigns_before_it_logs_the_error() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks, Level::ERROR);
        let election = locks.election("a");
        thread::spawn(move || block_on(election.keep_running(|_| async { Err("the database is down") })));

        eventually("the leader has met the stall", || trap::hits() > 0);
        drop(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap());
    });
}

/// At DEBUG, h2 and rustls can stall the I/O thread in this way.
#[test]
fn leader_learns_of_its_loss_while_the_io_thread_is_stuck_in_the_log() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks, Level::WARN);
        let (sender, overruns) = mpsc::channel();
        let election = locks.election("a").ttl(SHORT_TTL).on_overrun(move |_| sender.send(()).unwrap());
        let leadership = block_on(election.campaign()).unwrap();
        locks.env().spawn(Box::pin(async { tracing::warn!("a line of a dependency") }));

        assert!(block_on(leadership.lost()).is_some());
        assert!(!leadership.is_valid());
        overruns.recv_timeout(LIMIT).unwrap();
    });
}

#[test]
fn process_exits_while_its_log_is_stalled() {
    const IS_CHILD: &str = "STALLED_LOG_CHILD";
    if env::var_os(IS_CHILD).is_some() {
        let locks = client_with_log(Trouble::Blocks, Level::INFO);
        log_in_background(&locks, 1);
        std::process::exit(7);
    }

    finish(this_test().env(IS_CHILD, "1")).exits(7);
}
