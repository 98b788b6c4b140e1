//! One hold, watched by threads that nothing else delays.

use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Held, Instant, LockGuard};

use crate::history::{ClientEvent, HoldId, Journal};

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Holding {
    pub(super) hold: HoldId,
    guard: LockGuard,
    journal: Journal,
    /// Dropping the sender stops the validity checks.
    stop_checks: Sender<()>,
    checker: JoinHandle<io::Result<()>>,
    loss_watcher: JoinHandle<io::Result<()>>,
}

impl Holding {
    /// Records the acquire, and starts to watch the lock. Returns `None` if the lock is already
    /// invalid.
    pub(super) fn begin(hold: HoldId, guard: LockGuard, journal: &Journal) -> io::Result<Option<Self>> {
        if !journal.acquired(hold, &guard)? {
            return Ok(None);
        }

        let (stop_checks, stop) = mpsc::channel();
        let checker = thread::Builder::new().name("looks".to_owned()).spawn({
            let held = guard.held();
            let journal = journal.clone();
            move || record_validity(hold, &held, &journal, &stop)
        })?;

        let loss_watcher = thread::Builder::new().name("loss".to_owned()).spawn({
            let held = guard.held();
            let journal = journal.clone();
            move || record_loss(hold, &held, &journal)
        })?;

        Ok(Some(Self { hold, guard, journal: journal.clone(), stop_checks, checker, loss_watcher }))
    }

    pub(super) fn held(&self) -> &Held {
        &self.guard
    }

    /// Releases the lock, explicitly or by dropping its guard.
    pub(super) async fn end(self, explicitly: bool) -> io::Result<()> {
        let Self { hold, guard, journal, stop_checks, checker, loss_watcher } = self;
        drop(stop_checks);
        join(checker)?;

        // Records the last time at which the lock was certainly held.
        journal.holds(hold, &guard)?;
        journal.note(ClientEvent::Releases { hold })?;

        let outcome = if explicitly {
            match guard.release().await {
                Ok(()) => "released".to_owned(),
                Err(error) => error.to_string(),
            }
        } else {
            drop(guard);
            "dropped".to_owned()
        };

        join(loss_watcher)?;
        journal.note(ClientEvent::Released { hold, outcome })
    }
}

/// Records regularly that the lock is valid, until it is not or `stop` closes.
fn record_validity(hold: HoldId, held: &Held, journal: &Journal, stop: &Receiver<()>) -> io::Result<()> {
    while stop.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let is_valid = journal.holds(hold, held)?;
        if !is_valid {
            break;
        }
    }
    Ok(())
}

fn record_loss(hold: HoldId, held: &Held, journal: &Journal) -> io::Result<()> {
    let reason = block_on(held.lost());
    let now = Instant::now();

    // A released lock has no reason for a loss.
    let Some(reason) = reason else { return Ok(()) };
    let valid_until = held.valid_until().as_nanos();
    journal.note_at(now, ClientEvent::Lost { hold, why: format!("{reason:?}"), valid_until })
}

fn join(thread: JoinHandle<io::Result<()>>) -> io::Result<()> {
    thread.join().map_err(|_| io::Error::other("a thread that watches a hold has panicked"))?
}
