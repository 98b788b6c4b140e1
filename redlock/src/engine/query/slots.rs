//! Inspects all slots of a lock for an acquisition.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::look::{Holding, LockView, look_as};
use crate::compact::join_all;
use crate::engine::dispatch::Rank;
use crate::engine::fleet::Driver;
use crate::id::LockName;

/// Comparing more readers than this keeps the I/O thread busy.
const FEW_READERS: usize = 8;

/// The view of one slot, which all callers of a survey share.
#[derive(Debug)]
pub(crate) struct SlotView {
    pub(crate) view: LockView,
    holder: OnceLock<Option<Holding>>,
}

impl SlotView {
    /// As [`LockView::holder`], computed once. With many readers that costs far more than a round.
    pub(crate) fn holder(&self) -> Option<Holding> {
        self.holder.get_or_init(|| self.view.holder()).clone()
    }
}

pub(super) async fn survey(driver: Arc<Driver>, names: Vec<LockName>, timeout: Duration) -> Arc<[SlotView]> {
    let looks = names.into_iter().map(|name| look_as(Rank::Begun, &driver, name, timeout));
    join_all(looks).await.into_iter().map(|view| SlotView { view, holder: OnceLock::new() }).collect()
}

/// The pause after a shared look that took this long.
pub(super) fn pause_after(view: &LockView, took: Duration, timeout: Duration) -> Duration {
    let is_costly = view.replies().any(|reply| reply.readers.len() > FEW_READERS);
    if is_costly { took.saturating_mul(8).min(timeout / 2) } else { Duration::ZERO }
}
