//! Where the demo prints: plain lines, and on a terminal a view that is redrawn in place.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use super::view::{View, fit};
use crate::output;
use crate::terminal::{Colours, is_dumb, size};

pub(super) use crate::terminal::Tone;

/// People cannot read faster changes.
const MIN_REDRAW_INTERVAL: Duration = Duration::from_millis(80);
/// How many events the view shows.
const MAX_SHOWN_EVENTS: usize = 5;
/// For terminals that do not tell their width.
const DEFAULT_WIDTH: usize = 80;

/// The output of a run. Errors of printing are ignored: a reader that has gone (`| head`) changes
/// neither the run nor the exit code.
///
/// The demo may be killed at any time, so the terminal must never need a repair. No mode is
/// changed, and the cursor stays visible.
pub(super) struct Screen {
    out: Box<dyn Output>,
    colours: Colours,
    /// Whether a view is redrawn in place.
    has_view: bool,
    live: Option<Live>,
    /// The number of progress lines so far. Without a view, each quarter of the run gets one.
    quarters: u64,
}

/// The view on the terminal.
#[derive(Default)]
struct Live {
    drawn: Option<Instant>,
    /// How many lines of the view are above the cursor.
    height: usize,
    /// Time, tone and text. They are printed as lines when the view is removed.
    events: Vec<(String, Tone, String)>,
}

trait Output: Write + Send {
    /// Columns and rows, if it is a terminal.
    fn size(&self) -> Option<(usize, usize)>;
}

impl<T: Write + AsFd + Send> Output for T {
    fn size(&self) -> Option<(usize, usize)> {
        size(self)
    }
}

impl Screen {
    pub(super) fn stdout(plain: bool) -> Self {
        Self::on(io::stdout(), plain)
    }

    /// For a run whose result goes to stdout.
    pub(super) fn stderr(plain: bool) -> Self {
        Self::on(io::stderr(), plain)
    }

    fn on(out: impl Write + IsTerminal + AsFd + Send + 'static, plain: bool) -> Self {
        let has_view = out.is_terminal() && !is_dumb() && !plain;
        Self { colours: Colours::of(&out), out: Box::new(out), has_view, live: None, quarters: 0 }
    }

    pub(super) fn line(&mut self, text: impl fmt::Display) {
        output::check(writeln!(self.out, "{text}"));
    }

    pub(super) fn paint(&self, tone: Tone, text: impl fmt::Display) -> String {
        self.colours.paint(tone, text)
    }

    /// Shows an event, in the view if there is one.
    pub(super) fn event(&mut self, elapsed: Duration, tone: Tone, what: impl fmt::Display) {
        let stamp = timestamp(elapsed);
        let what = what.to_string();
        match &mut self.live {
            Some(live) => {
                live.events.push((stamp, tone, what));
                live.drawn = None;
            }
            None => self.line(format_args!("{stamp} {}", self.paint(tone, what))),
        }
    }

    /// Shows how far the run is.
    pub(super) fn progress(&mut self, made: u64, total: u64, elapsed: Duration, view: impl FnOnce() -> View) {
        if self.has_view {
            let live = self.live.get_or_insert_default();
            if live.drawn.is_none_or(|drawn| drawn.elapsed() >= MIN_REDRAW_INTERVAL) {
                self.draw(&view());
            }
            return;
        }
        let quarters = made.saturating_mul(4) / total.max(1);
        if quarters > self.quarters {
            self.quarters = quarters;
            self.line(format_args!("{} {made} of {total} increments", timestamp(elapsed)));
        }
    }

    fn draw(&mut self, view: &View) {
        let Some(live) = &mut self.live else { return };
        let (columns, rows) = self.out.size().unwrap_or((DEFAULT_WIDTH, usize::MAX));
        // Terminals differ in where the cursor is after text in the last column.
        let width = columns.saturating_sub(1);

        let mut lines = view.lines(width, self.colours);
        let recent = live.events.iter().skip(live.events.len().saturating_sub(MAX_SHOWN_EVENTS));
        for (stamp, tone, what) in recent {
            lines.push(fit(
                vec![(None, format!("{stamp} ")), (Some(*tone), what.clone())],
                width,
                self.colours,
            ));
        }
        // The cursor needs a line, too. Lines that have scrolled off the screen cannot be redrawn.
        lines.truncate(rows.saturating_sub(1).max(1));

        // The sequences erase the rest of each line, and then the rest of the screen.
        let mut frame = to_first_line(live.height);
        for line in &lines {
            frame += line;
            frame += "\x1b[K\n";
        }
        frame += "\x1b[J";
        live.height = lines.len();
        live.drawn = Some(Instant::now());

        // One write avoids flicker.
        let _ = self.out.write_all(frame.as_bytes()).and_then(|()| self.out.flush());
    }

    /// Removes the view, and prints its events as lines.
    pub(super) fn remove_view(&mut self) {
        let Some(live) = self.live.take() else { return };
        let _ = write!(self.out, "{}\x1b[J", to_first_line(live.height));
        for (stamp, tone, what) in live.events {
            self.line(format_args!("{stamp} {}", self.paint(tone, what)));
        }
        let _ = self.out.flush();
    }
}

/// Moves the cursor from below the view to its first line.
fn to_first_line(height: usize) -> String {
    if height == 0 { "\r".to_owned() } else { format!("\r\x1b[{height}A") }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.remove_view();
    }
}

/// The time of an event.
pub(super) fn timestamp(elapsed: Duration) -> String {
    format!("{:>7.2} s ", elapsed.as_secs_f64())
}

/// Such as `1.23 ms` or `4.50 s`.
pub(super) fn readable(time: Duration) -> String {
    match time {
        time if time < Duration::from_millis(10) => format!("{:.2} ms", time.as_secs_f64() * 1e3),
        time if time < Duration::from_secs(1) => format!("{:.0} ms", time.as_secs_f64() * 1e3),
        time => format!("{:.2} s", time.as_secs_f64()),
    }
}

/// Such as `1 node` or `2 nodes`.
pub(super) fn count(number: impl TryInto<u64>, noun: &str) -> String {
    let number = number.try_into().unwrap_or(u64::MAX);
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}
