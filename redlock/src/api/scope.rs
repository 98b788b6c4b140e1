//! Tells a step or an acquisition which calls of `run` are polling it. Elections count as such
//! calls.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;

use crate::api::guard::Held;
use crate::engine::hold::lease::HoldHandle;
use crate::id::Instant;
use crate::protocol::safety::stop::WorkState;

thread_local! {
    /// The holds whose work this thread is polling, outermost first.
    static POLLED: RefCell<Vec<HoldHandle>> = const { RefCell::new(Vec::new()) };
}

/// Keeps the holds of one `run` in [`POLLED`] while it exists.
struct Entered {
    outer_holds: usize,
}

impl Entered {
    fn new(held: &Held) -> Self {
        let outer_holds = with_polled(|polled| {
            let outer_holds = polled.len();
            polled.extend_from_slice(&held.holds);
            outer_holds
        });
        Self { outer_holds }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        with_polled(|polled| polled.truncate(self.outer_holds));
    }
}

/// Returns the default while the thread is being destroyed.
fn with_polled<T: Default>(access: impl FnOnce(&mut Vec<HoldHandle>) -> T) -> T {
    POLLED.try_with(|polled| access(&mut polled.borrow_mut())).unwrap_or_default()
}

/// Polls `work` as the work of `held`.
pub(super) fn within<W: Future>(
    held: &Held,
    mut work: Pin<Box<W>>,
) -> impl Future<Output = W::Output> + Unpin {
    poll_fn(move |context| {
        let _entered = Entered::new(held);
        work.as_mut().poll(context)
    })
}

/// Whether the caller is the work of this lock's own `run`.
pub(super) fn is_inside(held: &Held) -> bool {
    with_polled(|polled| polled.iter().any(|hold| hold.is_same(&held.holds[0])))
}

/// The holds of the other `run`s, which could cancel the caller. A forked child has left those of
/// its parent behind.
pub(super) fn around(held: &Held) -> Vec<HoldHandle> {
    let is_own = |hold: &HoldHandle| held.holds.iter().any(|own| own.is_same(hold));
    with_polled(|polled| {
        polled.iter().filter(|hold| !is_own(hold) && !hold.lease.is_forked()).cloned().collect()
    })
}

/// The latest stated end of the running steps of all `run`s that are polling the caller.
pub(super) fn step_end() -> Option<Instant> {
    with_polled(|polled| polled.iter().filter_map(|hold| hold.work(WorkState::running_step_end)).max())
}
