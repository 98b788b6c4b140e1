//! Tracks within a row, which keep concurrent intervals apart.

/// Takes intervals in the order of their starts.
#[derive(Default)]
pub(super) struct Tracks {
    ends: Vec<u64>,
}

impl Tracks {
    /// Further intervals share the last track.
    const MAX: usize = 12;

    /// Reserves the first track that is free for an interval.
    pub(super) fn reserve(&mut self, from: u64, to: u64) -> usize {
        let free = self.ends.iter().position(|&end| end <= from);
        let track = free.unwrap_or(self.ends.len()).min(Self::MAX - 1);
        if track == self.ends.len() {
            self.ends.push(0);
        }

        self.ends[track] = self.ends[track].max(to);
        track
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }
}
