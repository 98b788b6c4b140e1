//! Tracks the use of each lock, and finds the locks that a program has stopped acquiring.

use std::collections::{BTreeMap, BTreeSet};

/// Fewer holds have at most one gap, which shows no rhythm.
const MIN_HOLDS: usize = 3;
/// A lock is overdue after this many of its mean gaps. A periodic job is back after one.
const OVERDUE_GAPS: u64 = 3;
/// A lock is frequent if clients came back this often, and if chance hardly explains this many mean
/// gaps without a hold.
const FREQUENT_RETURNS: usize = 3;
const FREQUENT_GAPS: u64 = 10;

#[derive(Default)]
pub(super) struct Usage {
    locks: BTreeMap<String, Lock>,
    /// The last time at which each [`pattern`] got a new name.
    newest: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Lock {
    holds: usize,
    open_holds: usize,
    clients: BTreeSet<usize>,
    last_entry: u64,
    last_end: u64,
    /// The sum of the gaps between the holds.
    gaps: u64,
}

/// The wait after the faults. Times are on the clock of the history.
#[derive(Clone, Copy)]
pub(crate) struct Recovery {
    pub(crate) start: u64,
    /// A hold that lasts until this time has survived the faults.
    pub(crate) settled: u64,
    pub(crate) deadline: u64,
}

/// A lock that is overdue unless a client acquires it before the deadline.
pub(crate) struct Overdue {
    pub(crate) name: String,
    pub(crate) holds: usize,
    pub(crate) demand: Demand,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    Frequent,
    /// Chance can explain the missing holds. Only requests show that the lock is still needed.
    Occasional,
    /// A similar name has appeared since the last hold, as `batch-8` follows `batch-7`.
    Replaced,
}

impl Usage {
    pub(super) fn enter(&mut self, name: &str, client: usize, at: u64) {
        let lock = self.locks.entry(name.to_owned()).or_default();
        if lock.holds == 0 {
            self.newest.insert(pattern(name), at);
        } else if lock.open_holds == 0 {
            lock.gaps += at.saturating_sub(lock.last_end);
        }

        lock.holds += 1;
        lock.open_holds += 1;
        lock.clients.insert(client);
        lock.last_entry = at;
    }

    pub(super) fn end(&mut self, name: &str, at: u64) {
        if let Some(lock) = self.locks.get_mut(name) {
            lock.open_holds -= 1;
            lock.last_end = at;
        }
    }

    pub(super) fn overdue(&self, recovery: Recovery, now: u64) -> Vec<Overdue> {
        self.locks.iter().filter_map(|(name, lock)| self.overdue_lock(name, lock, recovery, now)).collect()
    }

    fn overdue_lock(&self, name: &str, lock: &Lock, recovery: Recovery, now: u64) -> Option<Overdue> {
        let held_until = if lock.open_holds > 0 { now } else { lock.last_end };
        let has_recovered = lock.last_entry >= recovery.start || held_until >= recovery.settled;
        let returns = lock.holds - lock.clients.len();
        if has_recovered || lock.holds < MIN_HOLDS {
            return None;
        }

        let mean_gap = lock.gaps / (lock.holds as u64 - 1);
        let missed = recovery.deadline.saturating_sub(held_until) / mean_gap.max(1);
        let demand = if self.newest[&pattern(name)] > lock.last_entry {
            Demand::Replaced
        } else if returns >= FREQUENT_RETURNS && missed >= FREQUENT_GAPS {
            Demand::Frequent
        } else {
            Demand::Occasional
        };

        (missed >= OVERDUE_GAPS).then(|| Overdue { name: name.to_owned(), holds: lock.holds, demand })
    }
}

/// A name without its identifiers, which are the words with a digit or of hexadecimal letters.
fn pattern(name: &str) -> String {
    name.split(|one: char| !one.is_alphanumeric()).filter(|word| !is_id(word)).collect()
}

fn is_id(word: &str) -> bool {
    word.contains(char::is_numeric) || word.chars().all(|one| one.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERY: Recovery = Recovery { start: 600, settled: 640, deadline: 960 };
    const OFTEN: &[u64] = &[10, 20, 30, 40, 50];

    /// One client holds each lock briefly at these times.
    fn used(locks: &[(&str, &[u64])]) -> Usage {
        let mut usage = Usage::default();
        for &(name, times) in locks {
            for &at in times {
                usage.enter(name, 0, at);
                usage.end(name, at + 1);
            }
        }
        usage
    }

    fn demands(usage: &Usage) -> Vec<Demand> {
        usage.overdue(RECOVERY, RECOVERY.deadline).iter().map(|lock| lock.demand).collect()
    }

    #[test]
    fn frequent_lock_must_return() {
        assert_eq!(demands(&used(&[("job", OFTEN), ("order-1", &[700])])), [Demand::Frequent]);
        assert_eq!(demands(&used(&[("job", OFTEN), ("job", &[601])])), []);
    }

    #[test]
    fn rare_locks_need_not_return() {
        assert_eq!(demands(&used(&[("order", &[10, 20]), ("periodic", &[0, 250, 500])])), []);
        assert_eq!(demands(&used(&[("account", &[0, 100, 200, 300])])), [Demand::Occasional]);
    }

    #[test]
    fn only_a_new_name_replaces_a_similar_one() {
        assert_eq!(demands(&used(&[("batch-1f", OFTEN), ("batch-ab", &[60])])), [Demand::Replaced]);
        assert_eq!(demands(&used(&[("shard-1", OFTEN), ("shard-2", &[15, 700])])), [Demand::Frequent]);
    }

    #[test]
    fn lock_at_startup_is_not_frequent() {
        let mut usage = Usage::default();
        for client in 0..8 {
            usage.enter("migration", client, 1);
            usage.end("migration", 1);
        }
        assert_eq!(demands(&usage), [Demand::Occasional]);
    }

    #[test]
    fn leader_recovers_by_keeping_its_lock() {
        let mut usage = used(&[("leader", OFTEN)]);
        usage.enter("leader", 0, 60);
        assert_eq!(demands(&usage), []);
        usage.end("leader", RECOVERY.settled - 1);
        assert_eq!(demands(&usage), [Demand::Frequent]);
    }
}
