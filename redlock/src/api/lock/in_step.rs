//! Lets a running step take further locks during a shutdown.

use super::Lock;
use crate::api::scope;
use crate::telemetry::Purpose;

/// Lets the call acquire during a shutdown, if its caller is in a running step. A new leadership is
/// no part of a step.
pub(super) fn continue_in_step(locks: &mut [Lock]) -> bool {
    if locks.iter().any(|lock| lock.step_end.is_some() || lock.purpose == Purpose::Campaign) {
        return false;
    }

    let under_run = scope::step_end();
    let clients = locks.iter().flat_map(Lock::clients);
    let step_end = clients.filter_map(|client| client.step_may_acquire_until(under_run)).min();

    for lock in locks {
        *lock = lock.clone().with(|lock| lock.step_end = step_end);
    }
    step_end.is_some()
}
