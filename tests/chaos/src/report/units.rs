//! Converts times to positions in the timeline.

/// The run's time, and where it is in the picture.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    pub(super) from: u64,
    /// The clock at the end, later than the beginning.
    pub(super) to: u64,
}

impl Scale {
    /// So many pixels does the picture have at least, for the text in it.
    const PIXELS: f64 = 820.0;

    pub(super) fn moment(self, at: u64) -> String {
        format!("{:.3} s", self.since(at) as f64 / 1e9)
    }

    /// Milliseconds since the beginning: the coordinates of what is stretched.
    pub(super) fn x(self, at: u64) -> String {
        trimmed(format!("{:.2}", self.since(at) as f64 / 1e6))
    }

    /// The width of a span in these coordinates.
    pub(super) fn width(self, from: u64, to: u64) -> String {
        trimmed(format!("{:.2}", self.since(to).saturating_sub(self.since(from)) as f64 / 1e6))
    }

    /// The coordinates of what is stretched, for `viewBox`.
    pub(super) fn view_box(self, height: usize) -> String {
        format!("0 0 {} {height}", self.x(self.to))
    }

    /// The place of what keeps its shape.
    pub(super) fn percent(self, at: u64) -> String {
        trimmed(format!("{:.4}", self.share(self.since(at)))) + "%"
    }

    /// The width of a span of what keeps its shape.
    pub(super) fn percent_wide(self, from: u64, to: u64) -> String {
        trimmed(format!("{:.4}", self.share(self.since(to).saturating_sub(self.since(from))))) + "%"
    }

    /// How long a time it takes to have room for a text.
    pub(super) fn room(self, text: &str) -> u64 {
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
