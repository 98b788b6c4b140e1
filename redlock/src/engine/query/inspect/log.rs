//! Logs the round that inspects a lock.

use super::{LockView, NodeView, Occupancy};
use crate::engine::fleet::Driver;
use crate::engine::fleet::round_log::{NO_REPLY_YET, RoundSummary};
use crate::id::Instant;
use crate::node::Inspection;
use crate::telemetry::log::Route;
use crate::telemetry::rounded;

/// Logs the result and the reply of each node. `started` is `None` if rounds are not logged.
pub(super) fn log_view(driver: &Driver, started: Option<Instant>, view: &LockView) {
    let Some(started) = started else { return };
    let verdict = match view.occupancy() {
        Occupancy::Held(_) => "held",
        Occupancy::Vacant => "vacant",
        Occupancy::Unknown => "unknown",
    };

    let round = RoundSummary {
        lock: Some(&view.name),
        operation: "inspect",
        verdict,
        started,
        route: Route::InPlace,
    };
    driver.log_round(round, &|node| describe(&view.nodes[node]));
}

fn describe(node: &NodeView) -> String {
    if !node.is_awaited {
        return NO_REPLY_YET.to_owned();
    }
    let reply = match &node.answer {
        Ok(reply) => reply,
        Err(error) => return error.message(),
    };

    let content = describe_content(reply);
    match node.rejected() {
        Some(rejected) => format!("{content} ({})", rejected.error.message()),
        None => content,
    }
}

fn describe_content(reply: &Inspection) -> String {
    if !reply.held {
        return "vacant".to_owned();
    }

    match (reply.readers.len(), reply.remaining) {
        (0, Some(remaining)) => format!("held ({:?} left)", rounded(remaining)),
        (0, None) => "held".to_owned(),
        (1, _) => "held by 1 reader".to_owned(),
        (readers, _) => format!("held by {readers} readers"),
    }
}
