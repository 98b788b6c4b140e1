//! Converts times to positions in the timeline.

/// The time range of the timeline.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    pub(super) from: u64,
    /// The end, which is later than the start.
    pub(super) to: u64,
}

impl Scale {
    /// The minimum width of the timeline, which decides whether a label fits.
    const MIN_PIXELS: f64 = 820.0;

    /// The estimated width of a character, and the space around a label.
    const CHAR_PIXELS: f64 = 5.8;
    const PADDING_PIXELS: f64 = 10.0;

    /// The shortest time that the two decimals of a coordinate can express, in nanoseconds.
    const RESOLUTION: u64 = 10_000;

    pub(super) fn time(self, at: u64) -> String {
        format!("{:.3} s", self.since(at) as f64 / 1e9)
    }

    /// Milliseconds since the start, which are the coordinates of scaled shapes.
    pub(super) fn x(self, at: u64) -> String {
        trimmed(format!("{:.2}", self.since(at) as f64 / 1e6))
    }

    /// The width of a span in these coordinates.
    fn width(self, from: u64, to: u64) -> String {
        trimmed(format!("{:.2}", self.length(from, to) as f64 / 1e6))
    }

    /// A width at which even an instant is drawn, as a line.
    pub(super) fn visible_width(self, from: u64, to: u64) -> String {
        self.width(from, to.max(from + Self::RESOLUTION))
    }

    /// The SVG path of a horizontal line.
    pub(super) fn line_path(self, from: u64, to: u64, y: usize) -> String {
        format!("M{} {y}h{}", self.x(from), self.width(from, to))
    }

    /// The SVG path of a rectangle.
    pub(super) fn bar_path(self, from: u64, to: u64, y: usize, height: usize) -> String {
        let width = self.width(from, to);
        format!("M{} {y}h{width}v{height}h-{width}z", self.x(from))
    }

    /// The `viewBox` of scaled shapes.
    pub(super) fn view_box(self, height: usize) -> String {
        format!("0 0 {} {height}", self.x(self.to))
    }

    /// The position of an unscaled shape.
    pub(super) fn percent(self, at: u64) -> String {
        self.percent_width(self.from, at)
    }

    /// The width of an unscaled shape.
    pub(super) fn percent_width(self, from: u64, to: u64) -> String {
        let share = self.length(from, to) as f64 / (self.to - self.from) as f64;
        trimmed(format!("{:.4}", share * 100.0)) + "%"
    }

    /// The duration that is as wide as a text.
    pub(super) fn text_width(self, text: &str) -> u64 {
        let pixels = text.chars().count() as f64 * Self::CHAR_PIXELS + Self::PADDING_PIXELS;
        (pixels / Self::MIN_PIXELS * (self.to - self.from) as f64) as u64
    }

    /// Whether a span has room for a text.
    pub(super) fn fits(self, text: &str, from: u64, to: u64) -> bool {
        to - from >= self.text_width(text)
    }

    fn since(self, at: u64) -> u64 {
        at.clamp(self.from, self.to) - self.from
    }

    /// The part of a span that lies within the timeline.
    fn length(self, from: u64, to: u64) -> u64 {
        self.since(to).saturating_sub(self.since(from))
    }
}

fn trimmed(number: String) -> String {
    number.trim_end_matches('0').trim_end_matches('.').to_owned()
}
