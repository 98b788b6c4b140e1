//! Remembers the TTLs of a node's recent requests.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::{MAX_SILENCE, TTL_DIVISOR, no_reply};
use crate::backend::access::Access;
use crate::backend::fault::Fault;
use crate::env::{Env, lock};
use crate::id::{Instant, Ttl};

/// Tracks the longest TTL among a node's recent requests, which determines how long its connection
/// may stay silent, and whether its server may have a lock of this client.
#[derive(Default)]
pub(crate) struct Ttls {
    /// The longest TTL since the last check, in milliseconds.
    new: AtomicU64,
    /// The longest TTL from earlier checks, and when its lock expires unless it is renewed.
    known: Mutex<(Duration, Instant)>,
    /// The limit of a TTL in `last_end`. A key can last longer, but no holder relies on that.
    max_validity: Duration,
    /// When the last validity from earlier checks ends, unless its lock is renewed.
    last_end: Mutex<Instant>,
    /// Notified at each check that finds a new TTL.
    used: Notify,
    /// The length of the current silence in milliseconds, if only a long TTL keeps the connection
    /// open. Otherwise 0.
    pub(super) excused_millis: AtomicU64,
    /// The number of replies that the connection had received when the silence began.
    pub(super) replies_before: AtomicU64,
    /// Notified at each check while the silence is excused.
    pub(super) excused: Notify,
}

impl Ttls {
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn new(access: &Access) -> Self {
        Self { max_validity: access.max_validity, ..Self::default() }
    }

    #[inline]
    pub(crate) fn note(&self, ttl: Ttl) {
        self.new.fetch_max(ttl.as_millis_up(), Ordering::Relaxed);
    }

    /// Fails if the connection has been silent for longer than `ttl` by itself would excuse.
    /// `replies` returns the number of replies that the connection has received.
    #[inline]
    pub(crate) fn validate_silence(&self, ttl: Ttl, replies: impl FnOnce() -> u64) -> Result<(), Fault> {
        let millis = self.excused_millis.load(Ordering::Relaxed);
        if millis == 0 {
            return Ok(());
        }

        // A reply ends the silence immediately, even though the periodic check has not seen it yet.
        let has_ended = replies() != self.replies_before.load(Ordering::Relaxed);
        let silence = Duration::from_millis(millis);
        if has_ended || silence < ttl.get() / TTL_DIVISOR {
            return Ok(());
        }

        Err(no_reply(silence))
    }

    /// Whether only a long TTL kept the silent connection open at the latest check.
    #[cfg(feature = "redis")]
    pub(crate) fn is_silence_excused(&self) -> bool {
        self.excused_millis.load(Ordering::Relaxed) > 0
    }

    /// Completes when only a long TTL keeps a silent connection open. This can be a sign that a
    /// failover has replaced the server.
    #[cfg(feature = "redis")]
    pub(crate) async fn until_silence_is_excused(&self) {
        self.excused.notified().await;
    }

    /// Completes when the server may have a lock of this client, because a recent request for one
    /// has not expired yet.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) async fn until_in_use(&self, env: &dyn Env) {
        loop {
            let last_end = *lock(&self.last_end);
            if env.now() < last_end {
                return;
            }
            self.used.notified().await;
        }
    }

    fn record_use(&self, end: Instant) {
        let mut last_end = lock(&self.last_end);
        *last_end = end.max(*last_end);
        drop(last_end);

        self.used.notify_one();
    }

    /// Processes the TTLs noted since the last call, and returns the longest silence that the
    /// TTLs in use can excuse.
    pub(super) fn tolerated_silence(&self, now: Instant) -> Duration {
        let new = Duration::from_millis(self.new.swap(0, Ordering::Relaxed));
        if !new.is_zero() {
            self.record_use(now.saturating_add(new.min(self.max_validity)));
        }

        // A longer TTL excuses no more, and each renewal notes it again. Without this limit, a key
        // of days would be remembered for days after its release.
        let new = new.min(MAX_SILENCE * TTL_DIVISOR);

        // A shorter TTL only replaces a longer one after the lock with the longer TTL has expired.
        let (ttl, ends) = &mut *lock(&self.known);
        if new >= *ttl || now > *ends {
            *ttl = new;
            *ends = now.saturating_add(new);
        }

        *ttl / TTL_DIVISOR
    }
}
