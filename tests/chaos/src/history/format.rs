//! Stores histories as JSON lines, so that the events of a killed process survive.

use std::io::{self, BufRead, Write};

use serde::Serialize;

use super::{Event, History, Run};

impl Event {
    pub fn write_line(&self, to: &mut impl Write) -> io::Result<()> {
        write_json_line(self, to)
    }

    /// Reads all complete lines. A kill may have truncated the last line, which is then ignored.
    pub fn read_lines(mut from: impl BufRead) -> io::Result<Vec<Self>> {
        let mut events = Vec::new();
        let mut line = String::new();

        loop {
            line.clear();
            from.read_line(&mut line)?;

            let Some(json) = line.strip_suffix('\n') else { return Ok(events) };
            events.push(serde_json::from_str(json)?);
        }
    }
}

impl History {
    /// Sorts the events by time.
    pub fn new(run: Run, mut events: Vec<Event>) -> Self {
        events.sort_by_key(Event::at);
        Self { run, events }
    }

    /// Writes the configuration in the first line, and then one line for each event.
    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        write_json_line(&self.run, to)?;
        for event in &self.events {
            event.write_line(to)?;
        }

        Ok(())
    }
}

fn write_json_line(value: &impl Serialize, to: &mut impl Write) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    to.write_all(&line)
}
