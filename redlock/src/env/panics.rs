//! Keeps a panic of the user's code away from the library's tasks.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Calls code of the user. Returns `None` after a panic, which the program's panic hook has
/// reported.
#[inline]
pub(crate) fn catch_panic<T>(call: impl FnOnce() -> T) -> Option<T> {
    #[cfg(feature = "testing")]
    super::mutex_checks::note_user_code();

    catch_unwind(AssertUnwindSafe(call)).ok()
}
