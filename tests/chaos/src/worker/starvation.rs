//! Records the intervals in which this process got no CPU time, because of a pause or a busy
//! machine.

use std::time::Duration;
use std::{io, process, thread};

use redlock::Instant;

use crate::history::{ClientEvent, Journal};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);

/// The shortest gap between two heartbeats that is recorded.
pub(crate) const THRESHOLD: Duration = Duration::from_millis(30);

pub(super) fn watch(journal: Journal) -> io::Result<()> {
    thread::Builder::new().name("heartbeat".to_owned()).spawn(move || {
        if record_gaps(&journal).is_err() {
            // An incomplete history could get a wrong verdict.
            process::exit(1);
        }
    })?;
    Ok(())
}

/// Returns only if the journal cannot be written.
fn record_gaps(journal: &Journal) -> io::Result<()> {
    let mut last = Instant::now();
    loop {
        thread::sleep(HEARTBEAT_INTERVAL);

        let now = Instant::now();
        if now.saturating_since(last) > THRESHOLD {
            journal.note_at(now, ClientEvent::Starved { from: last.as_nanos() })?;
        }

        last = now;
    }
}
