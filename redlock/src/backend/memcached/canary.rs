//! Detects a `flush_all` that has spared the marker.
//!
//! Since 1.6.25, `flush_all` goes by the time at which an item was last stored or read, and may
//! spare items that were accessed in the same second. The marker is read with every vote, so it may
//! survive a flush that deletes all locks. We therefore store a *canary* item next to it, which is
//! only ever read without updating its access time (the `u` flag). Any flush that deletes a lock
//! deletes the canary too.
//!
//! The canary is stored before its marker, under a key that is unique to the incarnation, so a
//! flush between the two writes is noticed. A canary can also be missing because it was evicted, or
//! because the marker was stored without one. To tell these cases from a flush, we compare the
//! server's flush count with the one in the marker's last field.

use std::sync::Arc;

use super::clock::MAX_END;
use super::codec::{Pipeline, Response};
use super::connection::Connection;
use super::failure::protocol_error;
use super::keys;
use super::link::call;
use super::shard::{Session, Shard};
use super::stats::Stats;
use crate::backend::fault::Fault;
use crate::backend::marker::marker_text::Text;

impl Session {
    /// The key of the canary for the session's marker. `None` if there is no marker, or if this
    /// server does not need a canary.
    pub(super) fn canary(&self) -> Option<Vec<u8>> {
        if !self.quirks.flush_spares_what_is_read {
            return None;
        }

        let marker = self.marker.marker()?;
        Some(keys::canary(marker.incarnation))
    }
}

/// Whether the server has not been flushed since this marker was written. Recreates the canary if
/// it is missing for another reason.
pub(super) async fn is_unflushed(
    shard: &Shard,
    connection: &Arc<Connection>,
    text: &Text,
) -> Result<bool, Fault> {
    let unexpected = || protocol_error("its replies do not match the requests");
    let key = keys::canary(text.marker.incarnation);
    let exchange = call(shard, connection, Pipeline::default().peek(&key).stats()).await?;
    let [canary, Response::Stats(stats)] = exchange.replies.as_slice() else { return Err(unexpected()) };
    if matches!(canary, Response::Item(_)) {
        return Ok(true);
    }

    // The canary may have been evicted, or never stored. Check the flush count instead.
    let known = text.history.parse().unwrap_or(0);
    if flushes(stats) != Some(known) {
        return Ok(false);
    }

    let exchange = call(shard, connection, Pipeline::default().add(&key, "", MAX_END).stats()).await?;
    match exchange.replies.as_slice() {
        // Check the flush count again, because a flush may have come just before the canary was
        // stored.
        [Response::Stored | Response::NotStored, Response::Stats(stats)] => Ok(flushes(stats) == Some(known)),
        [Response::Refused(_), _] => Ok(false),
        _ => Err(unexpected()),
    }
}

/// How often the server was flushed since it was started, or since its statistics were reset.
pub(super) fn flushes(stats: &Stats) -> Option<u64> {
    stats.number("cmd_flush")
}
