//! Notices that a connection is dead, because its server stays silent.
//!
//! A slow server is silent for a while too. So the limit grows with the TTL of the locks on the connection.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::access::Access;
use super::failure::Failure;
use super::task::within;
use crate::env::{Env, lock};
use crate::id::{Instant, Ttl};
use crate::node::NodeErrorKind;

/// A connection with waiting requests is closed after this time without a reply, or after a longer node timeout.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// A long TTL raises the limit up to here. New acquires fail for as long as a dead connection stays.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// The limit is this part of the TTL. That covers the wait of a repeated renewal, and leaves time to connect again.
const PART_OF_TTL: u32 = 8;
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// An idle connection is tested after this many checks.
const IDLE_CHECKS: u32 = 20;

/// The shortest TTL among the recent votes of a node.
pub(crate) struct Ttls {
    /// The shortest one since the last check, in milliseconds, or `u64::MAX`.
    new: AtomicU64,
    /// The shortest one before, and the time at which its lock has ended unless it was renewed.
    known: Mutex<(Duration, Instant)>,
}

impl Default for Ttls {
    fn default() -> Self {
        Self { new: AtomicU64::new(u64::MAX), known: Mutex::default() }
    }
}

impl Ttls {
    #[inline]
    pub(crate) fn note(&self, ttl: Ttl) {
        self.new.fetch_min(ttl.as_millis_up(), Ordering::Relaxed);
    }

    fn tolerated_silence(&self, now: Instant) -> Duration {
        let (ttl, ends) = &mut *lock(&self.known);
        let new = self.new.swap(u64::MAX, Ordering::Relaxed);
        if new != u64::MAX && (Duration::from_millis(new) <= *ttl || now > *ends) {
            *ttl = Duration::from_millis(new);
            *ends = now.saturating_add(*ttl);
        }
        (*ttl / PART_OF_TTL).min(MAX_SILENCE)
    }
}

/// Completes when a connection has become silent. `ping` sends a request and waits for its reply. It
/// fails when the connection has ended.
pub(crate) async fn until_silent<F: Future<Output = Result<(), Failure>>>(
    env: &dyn Env,
    access: &Access,
    ttls: &Ttls,
    has_waiting: impl Fn() -> bool,
    replies: impl Fn() -> u64,
    ping: impl Fn() -> F,
) -> Failure {
    let limit = || access.reply_timeout(MIN_SILENCE).max(ttls.tolerated_silence(env.now()));
    let mut idle = 0;
    loop {
        // All connections are checked at the same moments, so that the threads wake up once.
        env.sleep_until(env.now().next_tick(CHECK_EVERY)).await;
        idle += 1;
        // This dates the TTLs since the last check.
        limit();
        if !has_waiting() && idle < IDLE_CHECKS {
            continue;
        }
        idle = 0;
        // Replies may have arrived but be unread. A ping shows whether the server still replies.
        let mut ping = std::pin::pin!(ping());
        let (mut silent, mut seen) = (Duration::ZERO, replies());
        loop {
            match within(env, CHECK_EVERY, &mut ping).await {
                Some(Ok(())) => break,
                Some(Err(failure)) => return failure,
                None => {
                    // Checks are counted and not time: after a pause of this process the replies may be here,
                    // unread.
                    let now = replies();
                    silent = if now == seen { silent + CHECK_EVERY } else { Duration::ZERO };
                    seen = now;
                    let limit = limit();
                    if silent >= limit {
                        let detail = format!("no reply to any request within {limit:?}");
                        return Failure::new(NodeErrorKind::Unreachable, detail);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::virtual_env::VirtualEnv;

    /// The seconds after which a connection without replies is closed, if it has votes with these TTLs.
    fn closed_after(ttls: &Ttls, sim: &VirtualEnv, seconds: &[u64]) -> f64 {
        seconds.iter().for_each(|&ttl| ttls.note(Ttl::new(Duration::from_secs(ttl)).unwrap()));
        let (env, access) = (sim.env(), Access { node_timeout: Some(CHECK_EVERY), ..Access::default() });
        let start = env.now();
        sim.block_on(until_silent(&*env, &access, ttls, || true, || 0, std::future::pending));
        env.now().saturating_since(start).as_secs_f64()
    }

    #[test]
    fn limit_follows_the_shortest_ttl() {
        for (seconds, limit) in
            [(&[][..], 1.0), (&[3], 1.0), (&[30], 3.75), (&[30, 3, 30], 1.0), (&[600], 10.0)]
        {
            let closed = closed_after(&Ttls::default(), &VirtualEnv::new(1), seconds);
            assert!((limit..=limit + 0.25).contains(&closed), "{seconds:?}: {closed}");
        }
    }

    #[test]
    fn short_ttl_counts_until_its_lock_has_ended() {
        let (ttls, sim) = (Ttls::default(), VirtualEnv::new(1));
        closed_after(&ttls, &sim, &[4]);
        assert!(closed_after(&ttls, &sim, &[30]) < 1.5);
        sim.advance(Duration::from_secs(4));
        assert!(closed_after(&ttls, &sim, &[30]) > 3.5);
    }
}
