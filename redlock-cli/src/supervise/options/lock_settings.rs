//! The settings of the lock that decide how a command ends.
//!
//! They come from the configuration, which only the library reads. It has no getters for them, so
//! they are inferred here. The tests `run::endings` fail if that stops working.

use std::time::Duration;

use redlock::config::parse_duration;
use redlock::{AcquireError, Locks};

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LockSettings {
    pub(crate) has_takeover_delay: bool,
    /// The value of `renewLimit`. It is only used in a message.
    pub(crate) renew_limit: Option<Duration>,
}

impl LockSettings {
    /// The defaults of a client. Sends no request.
    pub(crate) async fn of(locks: &Locks) -> Self {
        Self { has_takeover_delay: has_takeover_delay(locks).await, renew_limit: renew_limit(locks) }
    }
}

/// The longest TTL leaves no room for a delay. Without one, the request is refused for its lack of
/// permits instead, so it never reaches a node.
async fn has_takeover_delay(locks: &Locks) -> bool {
    let refusal = locks.semaphore("any", 0).ttl(locks.max_ttl()).try_acquire().await;
    matches!(refusal, Err(AcquireError::TtlAboveMax { .. }))
}

fn renew_limit(locks: &Locks) -> Option<Duration> {
    let description = format!("{:?}", locks.lock("any"));
    let (_, rest) = description.split_once("renew_limit: Some(")?;
    let (limit, _) = rest.split_once(')')?;

    parse_duration(limit).ok()
}
