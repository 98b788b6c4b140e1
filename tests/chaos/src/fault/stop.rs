//! Stops a holder as a deployment does: SIGTERM for its main process, and SIGKILL after a grace
//! period.
//!
//! The hold is not extended. A correct handler may release the lock while the work waits for a
//! delayed reply.

use std::time::{Duration, Instant};

use super::executor::Executor;
use super::sizing::SHORT_FAULT;
use super::{FaultKind, Figures, Holder, Injection};
use crate::history::Target;

/// The default of `docker stop`.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// A holder of this age has read its replies, and begun its work.
const WORKING_AGE: Duration = Duration::from_millis(10);

/// Waits for a holder, stops it, and starts it again. A program without reports loses any client.
pub(super) fn stop_holder(executor: &mut Executor<'_>, timeout: Duration) {
    if let Some(client) = begin_stop(executor, timeout) {
        finish_stop(executor, client, GRACE_PERIOD);
    }
}

/// Sends SIGTERM to a holder, and returns its client.
pub(super) fn begin_stop(executor: &mut Executor<'_>, timeout: Duration) -> Option<usize> {
    let clients = executor.injector.clients;
    let id = executor.new_id();
    let (client, note) = if clients.reports_holds() {
        let holder = find_holder(executor, timeout)?;
        (holder.client, Some(format!("holds {}", holder.name)))
    } else {
        (id as usize % executor.injector.network.clients().max(1), None)
    };

    let stop = Injection {
        id,
        after: Duration::ZERO,
        // The repair is due before that of any other fault.
        lasts: Some(Duration::ZERO),
        kind: FaultKind::ClientStop,
        target: Target::Client(client),
        figures: Figures::None,
    };
    executor.begin(&stop, note);
    Some(client)
}

/// Waits for the exit of a client, and starts it again.
pub(super) fn finish_stop(executor: &mut Executor<'_>, client: usize, timeout: Duration) {
    // As in a container, the other processes do not outlive the main one.
    executor.wait_until(timeout, || !executor.injector.clients.is_stopping(client));
    executor.end(Duration::ZERO);
}

/// Prefers a hold whose work has just begun, because it has the most work left.
fn find_holder(executor: &Executor<'_>, timeout: Duration) -> Option<Holder> {
    let clients = executor.injector.clients;
    let started = Instant::now();
    executor.wait_for(timeout, || clients.working_holders().pop())?;

    // A leader that dies before its first heartbeat leaves a hold without a duration, which is no
    // handover.
    let holds = clients.hold_count();
    executor.wait_until(SHORT_FAULT.min(timeout), || {
        clients.has_confirmed_hold() || clients.hold_count() > holds
    });

    let fresh = WORKING_AGE..3 * WORKING_AGE;
    let next_hold_timeout =
        if clients.reports_releases() { timeout.min(SHORT_FAULT / 4) } else { Duration::ZERO };
    let preferred = executor.wait_for(next_hold_timeout, || {
        clients.working_holders().into_iter().find(|holder| fresh.contains(&holder.age()))
    });

    preferred.or_else(|| {
        executor.wait_for(timeout.saturating_sub(started.elapsed()), || clients.working_holders().pop())
    })
}
