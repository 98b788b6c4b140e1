//! Inspects all slots of a lock for an acquisition.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::inspect::{Holding, LockView, inspect_with_rank};
use crate::compact::join_all;
use crate::engine::dispatch::Rank;
use crate::engine::fleet::Driver;
use crate::id::LockName;

/// An inspection with more readers than this counts as expensive, because comparing them keeps the
/// I/O thread busy.
const MAX_CHEAP_READERS: usize = 8;

/// The view of one slot, which all callers of an inspection share.
#[derive(Debug)]
pub(crate) struct SlotView {
    pub(crate) view: LockView,
    holder: OnceLock<Option<Holding>>,
}

impl SlotView {
    /// Like [`LockView::holder`], but cached. With many readers, computing the holder costs far
    /// more than a round.
    pub(crate) fn holder(&self) -> Option<Holding> {
        self.holder.get_or_init(|| self.view.holder()).clone()
    }
}

/// Inspects the slots concurrently. These requests take priority under overload, because their
/// acquisition is already under way.
pub(super) async fn inspect_all(
    driver: Arc<Driver>,
    names: Vec<LockName>,
    timeout: Duration,
) -> Arc<[SlotView]> {
    let inspections = names.into_iter().map(|name| inspect_with_rank(Rank::Begun, &driver, name, timeout));
    join_all(inspections).await.into_iter().map(|view| SlotView { view, holder: OnceLock::new() }).collect()
}

/// The pause after a shared inspection. Only expensive inspections get one, to leave the I/O thread
/// time for other work.
pub(super) fn pause_after(view: &LockView, took: Duration, timeout: Duration) -> Duration {
    let is_costly = view.replies().any(|reply| reply.readers.len() > MAX_CHEAP_READERS);
    if !is_costly {
        return Duration::ZERO;
    }

    // Pause for eight times as long as the inspection took. Cap the pause, because the next callers
    // have to wait for it.
    took.saturating_mul(8).min(timeout / 2)
}
