//! Follows the history file of a worker process while it grows.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;

use crate::fault::Holder;
use crate::history::{ClientEvent, ELECTION, Event, HoldId, is_own_lock};

#[derive(Default)]
pub(super) struct Log {
    path: PathBuf,
    /// The end of the last complete line that was read.
    offset: u64,
    pub(super) events: Vec<Event>,
    /// The lock names of the acquires in progress.
    wanted: BTreeMap<HoldId, String>,
    /// The current holds of the locks that protect the resource.
    pub(super) held: BTreeMap<HoldId, Holder>,
}

impl Log {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, ..Self::default() }
    }

    /// Reads the lines that were completed since the last call.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        let mut file = match File::open(&self.path) {
            // The worker has not started yet, or was killed before.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?,
        };

        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(self.offset))?;
        file.read_to_end(&mut bytes)?;

        // The worker may be in the middle of a line.
        let complete = bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |last| last + 1);
        for event in Event::read_lines(&bytes[..complete])? {
            self.track(&event);
            self.events.push(event);
        }

        self.offset += complete as u64;
        Ok(())
    }

    fn track(&mut self, event: &Event) {
        let Event::Client { at, client, what } = event else { return };

        match what {
            ClientEvent::Wants { hold, name, .. } if !is_own_lock(name) && name != ELECTION => {
                self.wanted.insert(*hold, name.clone());
            }
            ClientEvent::Acquired { hold, .. } => {
                if let Some(name) = self.wanted.remove(hold) {
                    self.held.insert(*hold, Holder { client: *client, name, since: *at });
                }
            }
            ClientEvent::GaveUp { hold, .. }
            | ClientEvent::Lost { hold, .. }
            | ClientEvent::Releases { hold } => {
                self.wanted.remove(hold);
                self.held.remove(hold);
            }
            _ => {}
        }
    }
}
