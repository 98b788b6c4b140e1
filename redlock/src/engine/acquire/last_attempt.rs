//! Lets a caller's last attempt bypass the wait queue if the waiters ahead are not using the lock.
//!
//! A dead waiter must not make the call fail. However, the lock is also briefly free before each
//! live waiter takes it, and grabbing it at those moments would starve the queue.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::future::{Either, select};

use super::Acquisition;
use crate::engine::query::{SlotView, SlotViews};
use crate::protocol::{Action, Turn, spare};

/// The result of observing the wait queue.
enum Finding {
    /// The caller may request this slot out of turn. Either no earlier waiter needs it, or none has
    /// used it within the grace time.
    MayPass(usize),
    /// The caller's own turn has come, and the inspection found no holder on this slot.
    OwnTurn(usize),
    /// The inspection did not find any slot that the caller may take.
    InUse(SlotViews),
}

impl Acquisition<'_> {
    /// Carries out [`Action::CheckQueue`].
    pub(super) fn check_queue(&mut self, grace: Duration) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            match self.observe_queue(grace).await {
                Finding::MayPass(slot) => {
                    self.waiter.pass_queue(slot);
                    Action::Round
                }
                Finding::OwnTurn(slot) => self.waiter.on_last_turn(slot),
                Finding::InUse(inspection) => {
                    self.final_inspection = Some(inspection);
                    Action::GiveUp
                }
            }
        })
    }

    /// Inspects the slots up to twice, `grace` apart, to find out whether the waiters ahead use the
    /// lock.
    async fn observe_queue(&mut self, grace: Duration) -> Finding {
        // Keep watching for our own turn, because the lock would stay idle if we missed it.
        let mut turn = pin!(until_ready(self.next_turn(self.waiter.has_turns_left())));
        let (earlier, has_turn) = match select(&mut turn, pin!(self.inspect_slots())).await {
            Either::Left(((), inspection)) => (inspection.await, true),
            Either::Right((inspection, _)) => (inspection, false),
        };

        if let Some(slot) = self.choose_untried(self.spare_in(&earlier)) {
            return Finding::MayPass(slot);
        }

        let vacant = (0..earlier.len()).filter(|&slot| earlier[slot].holder().is_none());
        let Some(slot) = self.choose_untried(vacant.collect()) else { return Finding::InUse(earlier) };
        if has_turn {
            return Finding::OwnTurn(slot);
        }

        let guesses = self.soon_spare_in(&earlier);
        if !guesses.is_empty()
            && let Some(guess) = self.choose_untried(guesses)
        {
            return Finding::MayPass(guess);
        }

        // Wait for the grace time, and inspect again. A live waiter would have taken the free lock
        // by then.
        let pause = self.env().sleep_until(self.env().now().saturating_add(grace));
        let inspection = self.inspect_slots();
        let later = tokio::select! {
            biased;
            () = turn => return Finding::OwnTurn(slot),
            later = pause.then(|()| inspection) => later,
        };

        let unused = (0..later.len()).filter(|&slot| has_stayed_unused(&earlier[slot], &later[slot]));
        match self.choose_untried(unused.collect()) {
            Some(slot) => Finding::MayPass(slot),
            None => Finding::InUse(later),
        }
    }

    /// Chooses one of `slots` at random. Slots that this attempt has already found held are
    /// skipped, so that the attempt cannot go on forever.
    fn choose_untried(&self, mut slots: Vec<usize>) -> Option<usize> {
        slots.retain(|&slot| !self.waiter.has_met_holder_on(slot));
        spare::choose(slots, 1, self.env().jitter()).pop()
    }
}

/// Completes if the watch ends with the caller's turn, and otherwise never.
async fn until_ready(turn: impl Future<Output = (Turn, usize)>) {
    let (turn, _slot) = turn.await;
    if turn != Turn::Ready {
        pending::<()>().await;
    }
}

/// Whether two inspections show no holder, and no sign of a hold between them.
fn has_stayed_unused(earlier: &SlotView, later: &SlotView) -> bool {
    if earlier.holder().is_some() || later.holder().is_some() {
        return false;
    }

    // A hold between the inspections would have advanced the fencing counters. Without fencing,
    // such a hold goes unnoticed. The caller may then pass live waiters.
    let mut nodes = earlier.view.nodes.iter().zip(&later.view.nodes);
    nodes.all(|(before, after)| match (&before.answer, &after.answer) {
        (Ok(before), Ok(after)) => before.counter == after.counter,
        // An inspection does not wait for every node, so a missing reply does not indicate a hold.
        _ => true,
    })
}
