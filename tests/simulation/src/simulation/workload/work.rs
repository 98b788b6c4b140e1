//! Work that runs in steps, has a destructor, and can be cut short.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use super::Process;
use super::caller::{Caller, Holder};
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

    /// Wraps the work of a hold, and reports it if the library cuts it short. A leader's work must
    /// end once only `reserve` is left of its validity.
    pub(super) fn cancellable<F: Future>(
        &self,
        caller: &Caller<'_>,
        hold: usize,
        reserve: Duration,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let ledger = Arc::clone(&self.world.ledger);
        let mut progress = Progress { ledger, call: caller.number(), hold, reserve, has_returned: false };

        async move {
            let output = work.await;
            progress.finish();
            output
        }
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

struct Progress {
    ledger: Arc<Ledger>,
    call: usize,
    hold: usize,
    reserve: Duration,
    has_returned: bool,
}

impl Progress {
    fn finish(&mut self) {
        self.has_returned = true;
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        let mut state = self.ledger.now();
        let hold = &state.scene.holds[self.hold];

        let is_callers_choice = state.scene.calls[self.call].is_dropped || state.scene.crashed[hold.client];
        if self.has_returned || is_callers_choice {
            return;
        }

        // Otherwise the work has only used up its grace after a request to stop.
        if hold.held.remaining() <= self.reserve || hold.is_stalled() {
            state.tell(&Event::CutShort { hold: self.hold });
        }
    }
}
