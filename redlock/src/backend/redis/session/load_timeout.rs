//! Limits the time for loading the scripts.

use std::sync::atomic::Ordering;

use futures::future::{BoxFuture, FutureExt as _};

use super::state::NodeState;
use crate::backend::fault::Fault;

/// The longest wait for the scripts to load, as a multiple of the connect timeout.
const MAX_TIMEOUT_FACTOR: u32 = 16;

/// Runs `load` with a timeout that grows each time it expires. If all clients of a slow server kept
/// giving up and loading again, the server would stay too slow for any of them to succeed.
pub(super) async fn with_load_timeout<T>(
    state: &NodeState,
    load: BoxFuture<'_, Result<T, Fault>>,
) -> Result<T, Fault> {
    let factor = state.load_timeout_factor.load(Ordering::Relaxed);
    let in_time = state.dialer.timed_long(factor, "SCRIPT LOAD", load.map(Ok::<_, Fault>)).await;

    let next_factor = if in_time.is_ok() { 1 } else { MAX_TIMEOUT_FACTOR.min(factor * 4) };
    state.load_timeout_factor.store(next_factor, Ordering::Relaxed);
    in_time?
}
