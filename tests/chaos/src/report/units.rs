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
    const PIXELS: f64 = 820.0;

    pub(super) fn time(self, at: u64) -> String {
        format!("{:.3} s", self.since(at) as f64 / 1e9)
    }

    /// Milliseconds since the start, which are the coordinates of scaled shapes.
    pub(super) fn x(self, at: u64) -> String {
        trimmed(format!("{:.2}", self.since(at) as f64 / 1e6))
    }

    /// The width of a span in these coordinates.
    pub(super) fn width(self, from: u64, to: u64) -> String {
        trimmed(format!("{:.2}", self.since(to).saturating_sub(self.since(from)) as f64 / 1e6))
    }

    /// The `viewBox` of scaled shapes.
    pub(super) fn view_box(self, height: usize) -> String {
        format!("0 0 {} {height}", self.x(self.to))
    }

    /// The position of an unscaled shape.
    pub(super) fn percent(self, at: u64) -> String {
        trimmed(format!("{:.4}", self.share(self.since(at)))) + "%"
    }

    /// The width of an unscaled shape.
    pub(super) fn percent_width(self, from: u64, to: u64) -> String {
        trimmed(format!("{:.4}", self.share(self.since(to).saturating_sub(self.since(from))))) + "%"
    }

    /// The duration that is as wide as a text.
    pub(super) fn text_width(self, text: &str) -> u64 {
        let pixels = text.chars().count() as f64 * 5.8 + 10.0;
        (pixels / Self::PIXELS * (self.to - self.from) as f64) as u64
    }

    fn since(self, at: u64) -> u64 {
        at.clamp(self.from, self.to) - self.from
    }

    fn share(self, time: u64) -> f64 {
        time as f64 / (self.to - self.from) as f64 * 100.0
    }
}

fn trimmed(number: String) -> String {
    number.trim_end_matches('0').trim_end_matches('.').to_owned()
}
