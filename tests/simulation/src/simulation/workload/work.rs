//! Work that runs in steps, has a destructor, and can be cut short.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::Process;
use super::caller::Holder;
use crate::simulation::event::Event;
use crate::simulation::ledger::Ledger;

impl Process {
    /// Works for about `time`, as the guide advises: a step begins only if the remaining validity
    /// covers it, and nothing interrupts it.
    pub(super) async fn work_in_steps(&self, holders: &[Holder], time: Duration) {
        let length = holders[0].held().ttl().get() / 3;
        let length = length.min(time / 2).max(Duration::from_millis(1));

        for _ in 0..time.div_duration_f64(length) as u32 {
            if holders.iter().any(|holder| holder.held().remaining() <= length) {
                return;
            }

            for holder in holders {
                self.world.ledger.tell(&Event::Step { hold: holder.number(), length });
            }
            self.rest(length).await;
        }
    }

    /// Wraps the work of a hold, and reports how the library treats it.
    pub(super) fn cancellable<F: Future>(&self, hold: usize, work: F) -> Cancellable<F> {
        let ledger = Arc::clone(&self.world.ledger);
        Cancellable { ledger, hold, has_returned: false, work: Box::pin(work) }
    }
}

/// Keeps `resource` until the future is dropped, even after `work` has returned. Combinators such
/// as a timeout do that with the future that they wrap.
pub(super) fn owning<R, F: Future>(resource: R, work: F) -> impl Future<Output = F::Output> {
    let mut work = Box::pin(work);
    poll_fn(move |context| {
        let _resource = &resource;
        work.as_mut().poll(context)
    })
}

/// Work that the library polls. It reports its end while its steps and its holder still exist.
pub(super) struct Cancellable<F> {
    ledger: Arc<Ledger>,
    hold: usize,
    has_returned: bool,
    work: Pin<Box<F>>,
}

impl<F: Future> Future for Cancellable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        self.ledger.tell(&Event::Polled { hold: self.hold });
        let poll = self.work.as_mut().poll(context);
        self.has_returned = poll.is_ready();
        poll
    }
}

impl<F> Drop for Cancellable<F> {
    fn drop(&mut self) {
        let mut state = self.ledger.now();
        state.tell(&Event::WorkEnds { hold: self.hold });

        let hold = &state.scene.holds[self.hold];
        let is_callers_choice = state.scene.calls[hold.call].is_dropped || state.scene.crashed[hold.client];
        if self.has_returned || is_callers_choice {
            return;
        }

        // Otherwise the work has only used up its grace after a request to stop.
        let is_cut_short = hold.held.remaining() <= state.scene.reserve_of(hold) || hold.is_stalled();
        state.tell(&Event::Cancelled { hold: self.hold });
        if is_cut_short {
            state.tell(&Event::CutShort { hold: self.hold });
        }
    }
}
