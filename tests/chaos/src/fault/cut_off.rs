//! Cuts a holder off from all nodes until its lock has expired, while its rivals still reach them.

use std::ops::Range;
use std::time::Duration;

use super::executor::Executor;
use super::{Holder, Injection, Plan};
use crate::history::Target;
use crate::program::time_to_stop;

/// Injects and repairs the fault. It lasts longer than planned only if the holder works on.
pub(super) fn cut_off_holder(executor: &mut Executor<'_>, plan: &Plan, planned: &Injection, holder: &Holder) {
    let clients = executor.injector.clients;
    let cut = Injection { target: Target::Client(holder.client), ..planned.clone() };
    executor.begin(&cut, Some(format!("holds {}", holder.name)));

    // A cut that has missed the hold ends at once, and so does not count.
    if clients.holders().contains(holder) {
        executor.sleep(planned.lasts.unwrap_or_default());
        executor.wait_until(time_to_stop(plan.ttl) + plan.ttl, || !clients.holders().contains(holder));
    }

    reconnect(executor, holder.client..holder.client + 1);
}

/// Cuts off each half of the clients in turn. The holder of a program without reports is unknown.
pub(super) fn cut_off_halves(executor: &mut Executor<'_>, plan: &Plan, planned: &Injection) {
    let middle = plan.clients / 2;

    for half in [0..middle, middle..plan.clients] {
        if executor.is_stopped() {
            return;
        }

        for client in half.clone() {
            let cut = Injection { id: executor.new_id(), target: Target::Client(client), ..planned.clone() };
            executor.begin(&cut, None);
        }

        // Two holders need some time to damage the data.
        executor.sleep(planned.lasts.unwrap_or_default() + plan.ttl / 4);
        reconnect(executor, half);
    }
}

fn reconnect(executor: &mut Executor<'_>, clients: Range<usize>) {
    // An acquire that arrived late would block the lock for another TTL.
    let network = executor.injector.network;
    for client in clients {
        for node in 0..network.nodes() {
            network.proxy(client, node).reset();
        }
    }

    executor.end(Duration::MAX);
}
