//! The lines that a stalled or panicking log keeps and drops.

use std::env;
use std::sync::mpsc;

use futures::executor::block_on;
use redlock::Locks;
use redlock_testkit::child::finish;
use redlock_testkit::support::{LIMIT, eventually, patient};
use redlock_testkit::{isolated, this_test};
use tracing::Level;

use super::trap::{self, Trouble, lines_with};

fn client_with_log(trouble: Trouble) -> Locks {
    let locks = block_on(patient().memory().build()).unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::DEBUG).with_writer(trap::writer);
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();

    trap::begin(trouble);
    locks
}

/// Logs as the client of a store does.
pub(super) fn on_io_thread(locks: &Locks, log: impl FnOnce() + Send + 'static) {
    let (sender, done) = mpsc::channel();
    locks.env().spawn(Box::pin(async move {
        log();
        sender.send(()).unwrap();
    }));
    done.recv_timeout(LIMIT).unwrap();
}

/// Checks the one line that counts the dropped ones, and that the manual has its text.
fn assert_dropped(lines: usize) {
    let text = "log lines were dropped, because the subscriber was too slow or has panicked";
    assert!(include_str!("../../../../../docs/monitoring.md").contains(text));

    eventually("the drops are reported", || !lines_with(text).is_empty());
    let reports = lines_with(text);
    assert!(matches!(&reports[..], [line] if line.ends_with(&format!("lines={lines}"))), "{reports:?}");
}

#[test]
fn full_queue_drops_debug_first_and_counts_the_drops() {
    isolated(|| {
        let locks = client_with_log(Trouble::Blocks);
        on_io_thread(&locks, || {
            (0..17_000).for_each(|_| tracing::debug!("detail"));
            (0..4_500).for_each(|_| tracing::warn!("problem"));
        });

        trap::end();
        eventually("the log has caught up", || lines_with("problem").len() == 4_000);
        assert_eq!(lines_with("detail").len(), 16_000);
        assert_dropped(1_500);
    });
}

#[test]
fn line_that_panics_counts_as_dropped() {
    isolated(|| {
        let locks = client_with_log(Trouble::PanicsOnce);
        on_io_thread(&locks, || (0..2).for_each(|_| tracing::warn!("problem")));
        assert_dropped(1);
    });
}

#[test]
fn process_exits_while_its_log_is_stalled() {
    const IS_CHILD: &str = "STALLED_LOG_CHILD";
    if env::var_os(IS_CHILD).is_some() {
        let locks = client_with_log(Trouble::Blocks);
        on_io_thread(&locks, || tracing::warn!("problem"));
        std::process::exit(7);
    }

    finish(this_test().env(IS_CHILD, "1")).exits(7);
}
