//! Logs the rounds of a revocation.

use crate::engine::fleet::round_log::{NOT_SENT, RoundSummary, describe_reply};
use crate::engine::fleet::{Driver, IndexedReply};
use crate::id::{Instant, LockName};
use crate::node::{Released, Reply};
use crate::telemetry::log::Route;

pub(super) fn log_round(driver: &Driver, name: &LockName, started: Instant, replies: &[IndexedReply<Reply>]) {
    // No request was sent, because no node lacks the tombstone.
    if replies.is_empty() {
        return;
    }

    let is_done = replies.iter().all(|(_, reply)| matches!(reply, Ok(Reply::Granted(_))));
    let verdict = if is_done { "done" } else { "incomplete" };

    let round =
        RoundSummary { lock: Some(name), operation: "revoke", verdict, started, route: Route::InPlace };
    driver.log_round(round, &|node| {
        let outcome = describe_reply(replies, node, |reply| match reply {
            Reply::Granted(_) => "revoked".to_owned(),
            Reply::Refused(refusal) => refusal.reason.to_string(),
        });
        outcome.unwrap_or_else(|| NOT_SENT.to_owned())
    });
}

pub(super) fn log_release(
    driver: &Driver,
    name: &LockName,
    started: Instant,
    replies: &[IndexedReply<Released>],
) {
    let is_done = replies.iter().all(|(_, reply)| reply.is_ok());
    let verdict = if is_done { "done" } else { "incomplete" };

    let round =
        RoundSummary { lock: Some(name), operation: "clean up", verdict, started, route: Route::InPlace };
    driver.log_round(round, &|node| {
        let describe = |reply: &Released| if reply.was_held { "released" } else { "no tombstone" }.to_owned();
        describe_reply(replies, node, describe).unwrap_or_else(|| NOT_SENT.to_owned())
    });
}
