//! Remembers the recent history of each name, for its next caller. A history only tunes how that
//! caller waits.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use foldhash::fast::RandomState;

use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::protocol::own_slots::OwnSlots;
use crate::protocol::spare::PermitUse;
use crate::protocol::yielding::{MAX_GAP, Streak};

/// The maximum number of names that a sweep keeps. Before the next sweep, the table can grow to
/// twice as many names, or about 3 MB.
const MAX_KEPT_NAMES: usize = 5_000;
/// The table is not swept until it has this many names.
const MIN_NAMES_TO_SWEEP: usize = 64;
/// How long the history of an idle semaphore is kept. Without the history a call may need an extra
/// inspection, which matters little if calls are this rare.
const SEMAPHORE_LIFETIME: Duration = Duration::from_secs(60);

/// The evidence that earlier callers of this client have left about one name.
#[derive(Debug, Default)]
pub(crate) struct NameHistory {
    /// Until this time, the lock is assumed to change hands quickly. Without a wait queue, its
    /// waiters then poll instead of watching.
    pub(crate) hot_until: Instant,
    /// Until this time, the lock is assumed to have many pollers, so its waiters poll slowly.
    pub(crate) crowded_until: Instant,
    /// The latest series of back-to-back holds. Only recorded if there is no wait queue.
    pub(crate) streak: Option<Streak>,
    /// The latest use of a permit.
    pub(crate) permit_use: Option<PermitUse>,
    /// The slots that this client held before. Only tracked once the semaphore's wait queue has
    /// refused one of its rounds.
    pub(crate) own_slots: Option<OwnSlots>,
    recorded_at: Instant,
    /// Orders histories by their last update, because timestamps can be equal.
    sequence: u64,
}

impl NameHistory {
    /// When this history is no longer useful.
    fn expires_at(&self) -> Instant {
        let is_semaphore = self.permit_use.is_some() || self.own_slots.is_some();
        let lifetime = if is_semaphore { SEMAPHORE_LIFETIME } else { MAX_GAP };
        self.recorded_at.saturating_add(lifetime).max(self.hot_until).max(self.crowded_until)
    }
}

/// The histories of a bounded number of names.
#[derive(Debug, Default)]
pub(crate) struct RecentNames(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    histories: HashMap<LockName, NameHistory, RandomState>,
    next_sequence: u64,
    /// The number of names that the latest sweep has kept.
    kept: usize,
}

impl State {
    /// The number of names at which a sweep is due. The table doubles between sweeps, so their
    /// amortised cost per name is constant.
    fn sweep_at(&self) -> usize {
        MIN_NAMES_TO_SWEEP.max(2 * self.kept)
    }

    /// Forgets the expired histories, and then the oldest ones beyond the limit.
    fn sweep(&mut self, now: Instant) {
        self.histories.retain(|_, history| now < history.expires_at());

        let excess = self.histories.len().saturating_sub(MAX_KEPT_NAMES);
        if excess > 0 {
            let mut sequences: Vec<u64> = self.histories.values().map(|history| history.sequence).collect();
            let (_, &mut oldest_kept, _) = sequences.select_nth_unstable(excess);
            self.histories.retain(|_, history| history.sequence >= oldest_kept);
        }

        self.kept = self.histories.len();
        self.histories.shrink_to(self.sweep_at());
    }
}

impl RecentNames {
    /// Changes the history of this name, which is created if necessary.
    pub(crate) fn record(&self, name: &LockName, now: Instant, change: impl FnOnce(&mut NameHistory)) {
        let state = &mut *lock(&self.0);
        if state.histories.len() >= state.sweep_at() {
            state.sweep(now);
        }

        let history = state.histories.entry(name.clone()).or_default();
        history.recorded_at = now;
        history.sequence = state.next_sequence;
        state.next_sequence += 1;
        change(history);
    }

    /// Accesses the history of this name, if there is one. Unlike `record`, this does not postpone
    /// the history's expiry.
    pub(crate) fn with<R>(&self, name: &LockName, access: impl FnOnce(&mut NameHistory) -> R) -> Option<R> {
        lock(&self.0).histories.get_mut(name).map(access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::from_nanos(0);

    fn name(index: usize) -> LockName {
        LockName::new(format!("job-{index}")).unwrap()
    }

    fn is_remembered(recent: &RecentNames, index: usize) -> bool {
        recent.with(&name(index), |_| ()).is_some()
    }

    #[test]
    fn flood_of_names_displaces_only_the_oldest() {
        let recent = RecentNames::default();
        let names = 5 * MAX_KEPT_NAMES + 1;
        for index in 1..names {
            recent.record(&name(index), START, |_| ());
            assert!(index == 1 || is_remembered(&recent, 0));
            recent.record(&name(0), START, |_| ());
            assert!(lock(&recent.0).histories.len() <= 2 * MAX_KEPT_NAMES);
        }

        assert!(!is_remembered(&recent, 1));
        assert!((names - MAX_KEPT_NAMES + 1..names).all(|index| is_remembered(&recent, index)));
    }

    #[test]
    fn sweep_forgets_only_expired_histories() {
        let recent = RecentNames::default();
        let later = START.saturating_add(2 * MAX_GAP);
        recent.record(&name(0), START, |_| ());
        recent.record(&name(1), START, |history| history.hot_until = later);
        recent.record(&name(2), START, |history| history.crowded_until = later);
        recent.record(&name(3), START, |history| history.own_slots = Some(OwnSlots::default()));

        for index in 4..=MIN_NAMES_TO_SWEEP {
            recent.record(&name(index), START.saturating_add(MAX_GAP), |_| ());
        }

        assert!(!is_remembered(&recent, 0));
        assert!((1..=MIN_NAMES_TO_SWEEP).all(|index| is_remembered(&recent, index)));
    }
}
