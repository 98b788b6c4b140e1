//! Stores histories as JSON lines, so that the events of a killed process survive.

use std::io::{self, BufRead, Write};

use super::{Event, History, Run};

impl Event {
    pub fn write_line(&self, to: &mut impl Write) -> io::Result<()> {
        let mut line = serde_json::to_vec(self)?;
        line.push(b'\n');
        to.write_all(&line)
    }

    /// Reads all complete lines. A kill may have truncated the last line, which is then ignored.
    pub fn read_lines(mut from: impl BufRead) -> io::Result<Vec<Self>> {
        let (mut events, mut line) = (Vec::new(), String::new());
        loop {
            line.clear();
            from.read_line(&mut line)?;
            match line.strip_suffix('\n') {
                Some(whole) => events.push(serde_json::from_str(whole)?),
                None => return Ok(events),
            }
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
        let mut first = serde_json::to_vec(&self.run)?;
        first.push(b'\n');
        to.write_all(&first)?;
        self.events.iter().try_for_each(|event| event.write_line(to))
    }

    pub fn read(mut from: impl BufRead) -> io::Result<Self> {
        let mut first = String::new();
        from.read_line(&mut first)?;
        Ok(Self::new(serde_json::from_str(&first)?, Event::read_lines(from)?))
    }
}
