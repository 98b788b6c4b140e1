//! Blocks signals for a moment, and keeps them away from helper threads.

use nix::sys::signal::{SigSet, SigmaskHow};

/// Delays signals to this thread until `work` is done. Threads that `work` starts never get any.
pub(crate) fn without_signals<T>(work: impl FnOnce() -> T) -> T {
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let result = work();
    if let Ok(mask) = mask {
        let _ = mask.thread_set_mask();
    }
    result
}
