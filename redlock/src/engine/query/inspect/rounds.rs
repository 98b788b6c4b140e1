//! Asks the nodes who holds a lock, and turns their replies into a [`LockView`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{LockView, NodeView, log};
use crate::engine::dispatch::{Rank, is_skipped};
use crate::engine::fleet::{Driver, IndexedReply, QueryValidator};
use crate::id::LockName;
use crate::node::{Cause, Inspection, MemoryStatus, NodeError, NodeErrorKind};
use crate::protocol::safety::validation::Purpose;

/// The pauses before a query with an unknown result is repeated. It may have coincided with a round
/// in flight, or a node that is reconnecting.
pub(super) const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// How many times an inspection is repeated because flow control skipped a node. A slow node may be
/// skipped for as long as the load lasts, so this needs a limit.
const MAX_SKIPS: usize = 2;

/// Inspects a lock, and waits for every node even if the result is already certain. Reports use
/// this to show all nodes. Revocations use it to find the nodes that still need a tombstone.
pub(crate) fn inspect_all_nodes(
    driver: &Driver,
    name: LockName,
    timeout: Duration,
) -> BoxFuture<'_, LockView> {
    Box::pin(async move {
        let inspection = async {
            let validator = driver.query_validator(Purpose::Query);
            let started = driver.time_round();
            let replies = driver.inspect(&name, timeout, |_| false).await;

            let view = view(driver, name, replies, &validator);
            log::log_view(driver, started, &view);
            view
        };
        driver.with_capacity(Rank::Query, Box::pin(inspection)).await
    })
}

/// Inspects a name on every node, and returns as soon as the holder is certain.
pub(crate) async fn inspect(driver: &Driver, name: LockName, timeout: Duration) -> LockView {
    inspect_with_rank(Rank::Query, driver, name, timeout).await
}

/// Like [`inspect`], but an unknown result waits for the nodes that a new client is still
/// connecting to, because its start has only waited for a quorum.
pub(crate) async fn inspect_when_connected(driver: &Driver, name: LockName, timeout: Duration) -> LockView {
    let view = inspect(driver, name, timeout).await;
    if !view.is_in_doubt() || driver.is_forked() {
        return view;
    }

    let is_connecting = |&node: &usize| {
        view.nodes[node].answer.as_ref().is_err_and(|error| error.cause == Cause::FirstAttempt)
    };
    let connecting: Vec<_> = (0..view.nodes.len()).filter(is_connecting).collect();
    if connecting.is_empty() {
        return view;
    }

    let probes = driver.probe_each(connecting, timeout).await;
    if probes.iter().all(|(_, probe)| probe.is_err()) {
        return view;
    }
    inspect(driver, view.name, timeout).await
}

/// Like [`inspect`]. Repeats it up to `MAX_SKIPS` times if flow control has dropped a request that
/// the result needs.
pub(crate) fn inspect_with_rank(
    mut rank: Rank,
    driver: &Driver,
    name: LockName,
    timeout: Duration,
) -> BoxFuture<'_, LockView> {
    Box::pin(async move {
        for _ in 0..MAX_SKIPS {
            let view = driver.with_capacity(rank, inspect_now(driver, name.clone(), timeout)).await;
            let skipped =
                view.nodes.iter().filter(|node| node.answer.as_ref().is_err_and(is_skipped)).count();
            if skipped == 0 || view.is_settled(skipped) {
                return view;
            }

            // This caller has waited for capacity once, so its next attempt goes first.
            rank = Rank::Begun;
        }
        driver.with_capacity(rank, inspect_now(driver, name, timeout)).await
    })
}

/// Runs one round, without waiting for capacity. Returns as soon as the result is certain.
fn inspect_now(driver: &Driver, name: LockName, timeout: Duration) -> BoxFuture<'_, LockView> {
    Box::pin(async move {
        let validator = driver.query_validator(Purpose::Query);
        let started = driver.time_round();
        let replies =
            driver.inspect(&name, timeout, |replies| is_decided(driver, &name, replies, &validator)).await;

        let view = view(driver, name, replies, &validator);
        log::log_view(driver, started, &view);
        view
    })
}

/// Whether the missing replies cannot change the result of an inspection.
fn is_decided(
    driver: &Driver,
    name: &LockName,
    replies: &[IndexedReply<Inspection>],
    validator: &QueryValidator<'_>,
) -> bool {
    if replies.len() < driver.quorum.size() {
        return false;
    }
    if validator.awaits_second_fleet(replies) {
        // A configured node belongs to another fleet, and has not replied. Only it can show that
        // fleet's holders.
        return false;
    }

    let missing = driver.nodes().len() - replies.len();
    view(driver, name.clone(), replies.to_vec(), validator).is_settled(missing)
}

/// Like [`inspect`], and repeats it a few times while the result is unknown.
pub(crate) fn inspect_with_retries(
    driver: &Driver,
    name: LockName,
    timeout: Duration,
) -> BoxFuture<'_, LockView> {
    Box::pin(async move {
        for pause in RETRY_PAUSES {
            let view = inspect(driver, name.clone(), timeout).await;
            // Do not retry in a forked child, which has neither connections nor a timer.
            if !view.is_in_doubt() || driver.is_forked() {
                return view;
            }
            driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
        }
        inspect(driver, name, timeout).await
    })
}

/// Validates the replies, and puts them in the order of the nodes. A missing reply becomes an
/// error, never "vacant".
fn view(
    driver: &Driver,
    name: LockName,
    mut replies: Vec<IndexedReply<Inspection>>,
    validator: &QueryValidator<'_>,
) -> LockView {
    let statuses = validator.statuses(&replies);
    let at = driver.env.wall_micros() / 1_000;
    let is_forked = driver.is_forked();

    let mut nodes = Vec::with_capacity(driver.nodes().len());
    for (index, status) in statuses.into_iter().enumerate() {
        let node = &driver.nodes()[index];
        let address: Arc<str> = node.address().into();
        let position = replies.iter().position(|&(sender, _)| sender == index);
        let answer = match position {
            Some(position) => replies.swap_remove(position).1,
            None => {
                let detail = "its reply was not awaited, because the other replies decide the result";
                Err(NodeError::not_applied(&address, NodeErrorKind::Timeout, detail))
            }
        };

        let is_awaited = position.is_some();
        let memory_status = if is_forked { MemoryStatus::Unknown } else { node.memory_status() };
        let has_settable_clock = node.abilities().settable_clock;
        nodes.push(NodeView { address, memory_status, answer, status, is_awaited, has_settable_clock });
    }

    LockView {
        name,
        quorum: driver.quorum,
        nodes,
        at,
        has_queue: driver.has_queue(),
        can_revoke: driver.nodes().iter().all(|node| node.abilities().can_revoke),
        witnesses: validator.witnesses(),
    }
}
