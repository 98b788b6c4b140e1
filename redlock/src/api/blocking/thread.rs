//! Blocks a thread until a future of the library is ready.

use std::sync::Once;

use crate::env::{self, is_in_async_task};
use crate::telemetry::events;

/// Blocks until `future` is ready. Logs once if it is called in an async task, where it stalls
/// other tasks.
pub(crate) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    static WARNING: Once = Once::new();
    if !WARNING.is_completed() && is_in_async_task() {
        WARNING.call_once(events::blocks_a_runtime);
    }
    env::block_on_any_thread(future)
}
