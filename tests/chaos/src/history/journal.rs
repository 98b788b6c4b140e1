//! Records the events of a client.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use redlock::{Held, Instant};

use super::{ClientEvent, Event, HoldId, RunEvent};

/// The destination of a journal's events.
pub trait Sink: Send + Sync {
    fn put(&self, event: &Event) -> io::Result<()>;
}

/// Records the events of one client as they happen. Cheap to clone; the client's threads share it.
#[derive(Clone)]
pub struct Journal {
    client: usize,
    sink: Arc<dyn Sink>,
}

impl Journal {
    pub fn new(client: usize, sink: Arc<dyn Sink>) -> Self {
        Self { client, sink }
    }

    pub fn note(&self, what: ClientEvent) -> io::Result<()> {
        self.note_at(Instant::now(), what)
    }

    pub fn note_at(&self, at: Instant, what: ClientEvent) -> io::Result<()> {
        self.sink.put(&Event::Client { at: at.as_nanos(), client: self.client, what })
    }

    /// Records an acquire. Returns `false`, and records a failure, if the lock is already invalid.
    pub fn acquired(&self, hold: HoldId, held: &Held) -> io::Result<bool> {
        // A lock that is valid now has been valid since its acquire.
        if !held.is_valid() {
            self.note(ClientEvent::GaveUp { hold, why: "lost as soon as it was acquired".to_owned() })?;
            return Ok(false);
        }

        let token = held.fencing_token().map(redlock::FencingToken::get);
        let valid_until = held.valid_until().as_nanos();
        self.note_at(held.acquired_at(), ClientEvent::Acquired { hold, token, valid_until })?;

        self.holds(hold, held)?;
        Ok(true)
    }

    /// Returns whether a lock is still valid, and records that if so.
    pub fn holds(&self, hold: HoldId, held: &Held) -> io::Result<bool> {
        // The clock is read before the check. A validity has no gaps, so a valid lock was also
        // valid at that time.
        let now = Instant::now();
        if !held.is_valid() {
            return Ok(false);
        }

        let valid_until = held.valid_until().as_nanos();
        self.note_at(now, ClientEvent::Holds { hold, valid_until })?;
        Ok(true)
    }
}

/// A file without a buffer, so that a kill loses no event.
pub struct HistoryFile(Mutex<File>);

impl HistoryFile {
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create_new(true).open(path)?;
        Ok(Self(Mutex::new(file)))
    }
}

impl Sink for HistoryFile {
    fn put(&self, event: &Event) -> io::Result<()> {
        let mut line = Vec::new();
        event.write_line(&mut line)?;

        // A single write(2) keeps a kill from splitting the line.
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write_all(&line)
    }
}

/// Events in memory, for clients and faults in one process.
#[derive(Default)]
pub struct Recorder(Mutex<Vec<Event>>);

impl Recorder {
    pub fn run(&self, what: RunEvent) {
        self.run_at(Instant::now(), what);
    }

    pub fn run_at(&self, at: Instant, what: RunEvent) {
        self.add(Event::Run { at: at.as_nanos(), what });
    }

    pub fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn add(&self, event: Event) {
        let mut events = self.0.lock().unwrap_or_else(PoisonError::into_inner);

        // Clients check their locks often, and only the last of successive checks matters.
        match superseded_check(&events, &event) {
            Some(index) => events[index] = event,
            None => events.push(event),
        }
    }
}

/// The index of the client's last event, if both that and the `new` event are checks of the same
/// hold.
fn superseded_check(events: &[Event], new: &Event) -> Option<usize> {
    let Event::Client { client, what: ClientEvent::Holds { hold, .. }, .. } = new else { return None };
    let index = events.iter().rposition(|event| is_of_client(event, *client))?;

    match &events[index] {
        Event::Client { what: ClientEvent::Holds { hold: previous, .. }, .. } if previous == hold => {
            Some(index)
        }
        _ => None,
    }
}

fn is_of_client(event: &Event, expected: usize) -> bool {
    matches!(event, Event::Client { client, .. } if *client == expected)
}

impl Sink for Recorder {
    fn put(&self, event: &Event) -> io::Result<()> {
        self.add(event.clone());
        Ok(())
    }
}
