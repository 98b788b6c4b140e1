//! Detects a `flush_all` that has spared the marker.
//!
//! Since 1.6.25 `flush_all` goes by the time at which an item was last stored or read, and may spare items of
//! the same second. The marker is read with every vote, so it may survive while all locks are lost. Therefore
//! a canary item lies beside it, which is only ever read without a trace (`u`). Every flush that takes a lock
//! takes the canary as well.
//!
//! The canary is stored before its marker, under a key that belongs to this incarnation alone, so a flush between
//! the two is noticed. A canary may also be missing because it was evicted, or because an older client that
//! knows of none has written the marker. In these cases the server's count of flushes decides, which the last
//! field of the marker holds.

use std::sync::Arc;

use super::clock::MAX_END;
use super::codec::{Pipeline, Response};
use super::connection::Connection;
use super::failure::protocol_error;
use super::keys;
use super::link::{call, number};
use super::shard::{Session, Shard};
use crate::backend::common::failure::Failure;
use crate::backend::common::marker_text::Text;

impl Session {
    /// The key of the canary of the session's incarnation. `None`: there is no marker, or it is enough alone.
    pub(super) fn canary(&self) -> Option<Vec<u8>> {
        if !self.quirks.flush_spares_what_is_read {
            return None;
        }

        let marker = self.marker.marker()?;
        Some(keys::canary(marker.incarnation))
    }
}

/// Whether nothing was flushed since this marker was made. A canary that is missing for another reason is
/// replaced.
pub(super) async fn is_unflushed(
    shard: &Shard,
    connection: &Arc<Connection>,
    text: &Text,
) -> Result<bool, Failure> {
    let unexpected = || protocol_error("its replies do not match the requests");
    let key = keys::canary(text.marker.incarnation);
    let exchange = call(shard, connection, Pipeline::default().peek(&key).stats()).await?;
    let [canary, Response::Stats(stats)] = exchange.replies.as_slice() else { return Err(unexpected()) };
    if matches!(canary, Response::Item(_)) {
        return Ok(true);
    }

    // The canary may have been evicted, or never written by an older client. So the count of flushes decides.
    let known = text.history.parse().unwrap_or(0);
    if flushes(stats) != Some(known) {
        return Ok(false);
    }

    let exchange = call(shard, connection, Pipeline::default().add(&key, "", MAX_END).stats()).await?;
    match exchange.replies.as_slice() {
        // Flushes are counted again, since one may have come just before the canary was stored.
        [Response::Stored | Response::NotStored, Response::Stats(stats)] => Ok(flushes(stats) == Some(known)),
        [Response::Refused(_), _] => Ok(false),
        _ => Err(unexpected()),
    }
}

/// How often the server was flushed since it was started, or since its statistics were reset.
pub(super) fn flushes(stats: &[(String, String)]) -> Option<u64> {
    number(stats, "cmd_flush")
}
