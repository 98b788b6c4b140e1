//! Computes a workload on a FIFO server that passes a lock on in one round trip. Its callers never
//! give up.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use redlock::node::ReaderEntry;
use redlock::testing::virtual_env::VirtualEnv;

use super::{Figures, Kind, Workload};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Call {
    began: Duration,
    group: usize,
    /// The number of earlier calls of its task.
    number: u32,
}

impl Workload {
    /// The figures of each group on the ideal server.
    pub fn ideal(&self, duration: Duration) -> Vec<Figures> {
        let dice = VirtualEnv::new(0);
        let mut calls = BinaryHeap::new();
        for (index, group) in self.groups.iter().enumerate() {
            for _ in 0..group.clients * group.tasks {
                calls.push(Reverse(Call {
                    began: group.start_of(0, dice.random()),
                    group: index,
                    number: 0,
                }));
            }
        }

        let mut figures = vec![Figures::default(); self.groups.len()];
        let mut released_at = vec![Duration::ZERO; self.slots()];
        while let Some(Reverse(call)) = calls.pop() {
            let group = &self.groups[call.group];
            let needed = match group.kind {
                Kind::Reader | Kind::Permits(_) => 1,
                Kind::Lock | Kind::Names(_) => released_at.len(),
            };
            released_at.sort_unstable();
            let granted = call.began.max(released_at[needed - 1]) + self.round_trip;
            if granted > duration {
                break;
            }
            released_at[..needed].fill(granted + group.hold);

            let figures = &mut figures[call.group];
            figures.turns += 1;
            figures.longest_wait = figures.longest_wait.max(granted - call.began);

            let release = if group.awaits_release { self.round_trip } else { Duration::ZERO };
            let number = call.number + 1;
            let began = group.start_of(number, dice.random()).max(granted + group.hold + release);
            if number < group.calls {
                calls.push(Reverse(Call { began, number, ..call }));
            }
        }
        figures
    }

    /// A reader or a permit takes one slot, and a writer all of them.
    fn slots(&self) -> usize {
        match self.groups[0].kind {
            Kind::Permits(permits) => permits as usize,
            Kind::Lock | Kind::Reader | Kind::Names(_) => ReaderEntry::MAX_PER_NAME,
        }
    }
}
