//! Limits the events about single locks. One outage can affect thousands of them at once.

use std::sync::Mutex;
use std::time::Duration;

use super::events;
use crate::env::lock;
use crate::id::{Instant, LockName};

/// The number of events of one kind that are logged in a [`WINDOW`].
const MAX_EVENTS: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(crate) enum LockEvent {
    RenewalFails,
    Lost,
    NotHeld,
    Unconfirmed,
}

const NAMES: [&str; 4] = ["renewal fails", "lock is lost", "lock was not held", "release is not confirmed"];

/// For each kind of event, the start of its window and its count.
#[derive(Debug, Default)]
pub(crate) struct LockLog(Mutex<[Option<(Instant, u32)>; NAMES.len()]>);

impl LockLog {
    /// Counts an event, and returns whether to log it. Otherwise it is mentioned at DEBUG.
    pub(crate) fn allows(&self, event: LockEvent, name: &LockName, now: Instant) -> bool {
        let count = {
            let window = &mut lock(&self.0)[event as usize];
            let (start, count) =
                window.filter(|&(start, _)| now.saturating_since(start) < WINDOW).unwrap_or((now, 0));
            window.insert((start, count.saturating_add(1))).1
        };
        if count == MAX_EVENTS + 1 {
            events::more_locks_affected(NAMES[event as usize]);
        }
        if count > MAX_EVENTS {
            events::lock_affected(name, NAMES[event as usize]);
        }
        count <= MAX_EVENTS
    }
}
