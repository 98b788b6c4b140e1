//! Shows the progress on stderr: redrawn on a terminal, and otherwise as a line for each change.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use super::state::{FleetState, Phase};
use crate::duration::readable;
use crate::log;
use crate::terminal::{self, Colours, Tone};

pub(super) struct ProgressDisplay {
    display: Display,
    warned: Vec<String>,
}

enum Display {
    /// A terminal, with the number of lines that are drawn.
    Live { lines: usize },
    /// A log, with the last phase of each node.
    Log { phases: Vec<Phase> },
}

impl ProgressDisplay {
    pub(super) fn new() -> Self {
        let is_live = io::stderr().is_terminal() && !terminal::is_dumb();
        let display = if is_live { Display::Live { lines: 0 } } else { Display::Log { phases: Vec::new() } };
        Self { display, warned: Vec::new() }
    }

    /// Prints each warning once.
    pub(super) fn warn(&mut self, warnings: &[String]) {
        for warning in warnings {
            if !self.warned.contains(warning) {
                self.draw("");
                log::warn(warning);
                self.warned.push(warning.clone());
            }
        }
    }

    pub(super) fn show(&mut self, fleet: &FleetState, waited: Duration, limit: Duration) {
        let Display::Log { phases } = &mut self.display else {
            return self.draw(&frame(fleet, waited, limit));
        };

        // A node that is ready from the start gets no line.
        phases.resize(fleet.nodes.len(), Phase::Ready);
        for (node, phase) in fleet.nodes.iter().zip(phases) {
            if node.phase == *phase {
                continue;
            }

            *phase = node.phase;
            match &node.why {
                Some(why) => log::info(format_args!("waiting: {why}")),
                None => log::info(format_args!("{} can grant", node.address)),
            }
        }
    }

    /// Replaces the lines on a terminal.
    fn draw(&mut self, text: &str) {
        let Display::Live { lines } = &mut self.display else { return };
        let erase = if *lines == 0 { String::new() } else { format!("\r\x1b[{lines}A\x1b[J") };
        // A failure of stderr cannot be reported.
        let _ = io::stderr().write_all((erase + text).as_bytes());
        *lines = text.lines().count();
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        self.draw("");
    }
}

/// A heading, and the reason of each node that is not ready. The text fits the terminal, or it
/// could not be erased.
fn frame(fleet: &FleetState, waited: Duration, limit: Duration) -> String {
    let (columns, rows) = terminal::size(&io::stderr()).unwrap_or((80, 24));
    let width = columns.saturating_sub(1);

    let mut text =
        format!("{} nodes can grant; waited {} of {}", fleet.count(), readable(waited), readable(limit));
    for why in fleet.nodes.iter().filter_map(|node| node.why.as_deref()) {
        let reason = format!("  {}", terminal::escape(why));
        text += &format!("\n{}", terminal::wrap(&reason, Some(width), "    "));
    }

    let colours = Colours::of(&io::stderr());
    let mut frame = String::new();
    for (index, line) in text.lines().take(rows.saturating_sub(1)).enumerate() {
        let tone = if index == 0 { Tone::Heading } else { Tone::Warning };
        let line: String = line.chars().take(width).collect();
        frame += &colours.paint(tone, line);
        frame += "\n";
    }
    frame
}
