//! The additions of 0.2.7.

use super::*;

functions! {
    Held {
        async fn stop_requested(&self) -> Option<LostReason>;
        fn is_stop_requested(&self) -> bool;
    }
}

/// A spawned task awaits the request to stop.
fn request_to_stop_is_sendable(held: &Held) -> impl Send {
    held.stop_requested()
}

const _: fn(ShutdownReport) -> usize = |report| report.unprotected_work;
