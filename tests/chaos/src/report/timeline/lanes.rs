//! Lanes within a row, which keep concurrent intervals apart.

/// Takes intervals in the order of their starts.
#[derive(Default)]
pub(super) struct Lanes {
    ends: Vec<u64>,
}

impl Lanes {
    /// Further intervals share the last lane.
    const MAX: usize = 12;

    /// Reserves the first lane that is free for an interval.
    pub(super) fn put(&mut self, from: u64, to: u64) -> usize {
        let free = self.ends.iter().position(|&end| end <= from);
        let lane = free.unwrap_or(self.ends.len()).min(Self::MAX - 1);
        if lane == self.ends.len() {
            self.ends.push(0);
        }
        self.ends[lane] = self.ends[lane].max(to);
        lane
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }
}
