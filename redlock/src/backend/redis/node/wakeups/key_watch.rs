//! Watches a key by reading it. Each read subscribes to a notification of the key's next change.

use std::sync::Arc;
use std::time::Duration;

use fred::bytes_utils::Str;
use fred::interfaces::Resp3Frame;
use futures::future::{Either, select};

use super::{User, watch_error};
use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::{has_reason, refused_by_server};
use crate::backend::redis::codec::reply;
use crate::backend::redis::config::acl;
use crate::backend::redis::transport::connection::Outcome;
use crate::backend::redis::transport::fred_client::Client;
use crate::backend::watchers::Watcher;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind};

/// How often a watched key is read even without a notification, plus up to 50 % jitter. This
/// catches changes that notifications miss, such as a late expiry or a `FLUSHALL`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of reads that a waiter may make without a pause.
const MAX_BURST_READS: u32 = 10;
/// The pause between further reads.
const READ_SPACING: Duration = Duration::from_millis(20);

/// The known state of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyState {
    /// The key does not exist.
    Free,
    /// Held, with the remaining TTL if the key expires.
    Held(Option<Duration>),
}

impl KeyState {
    /// Reads the reply of `echo.lua`: the call id, and the result of `PTTL`.
    fn read(frame: &Resp3Frame) -> Option<Self> {
        let Resp3Frame::Array { data, .. } = frame else { return None };
        let [_, Resp3Frame::Number { data: millis, .. }] = data[..] else { return None };
        Some(Self::of_pttl(millis))
    }

    pub(super) fn of_pttl(millis: i64) -> Self {
        match millis {
            -2 => Self::Free,
            _ => Self::Held(u64::try_from(millis).ok().map(Duration::from_millis)),
        }
    }
}

/// Limits the sustained rate of reads, while allowing short bursts.
#[derive(Default)]
struct RateLimiter {
    /// The time at which the latest read is allowed. Each read advances it by at least
    /// `READ_SPACING`.
    spent: Instant,
}

impl RateLimiter {
    /// Counts a read, and returns when it may be made.
    fn take(&mut self, now: Instant) -> Instant {
        let burst_start = now.saturating_sub(READ_SPACING * MAX_BURST_READS);
        self.spent = self.spent.max(burst_start).saturating_add(READ_SPACING);
        self.spent
    }
}

/// Watches one key for one waiter.
pub(super) struct KeyWatch {
    node: Arc<str>,
    key: Vec<u8>,
    client: Arc<Client>,
    watcher: Watcher<Vec<u8>, ()>,
    rate_limiter: RateLimiter,
    user: User,
}

impl KeyWatch {
    pub(super) fn new(node: Arc<str>, key: Vec<u8>, client: Arc<Client>, user: User) -> Self {
        let watcher = user.0.watchers.watch(key.clone());
        Self { node, key, client, watcher, rate_limiter: RateLimiter::default(), user }
    }

    /// Reads the key, which requests a notification of its next change.
    pub(super) async fn read(&mut self) -> Result<KeyState, NodeError> {
        // Discard old notifications before sending the read. Doing so afterwards could discard a
        // new one too.
        self.watcher.skip_earlier();

        let state = &self.user.0.node_state;
        let Some(session) = state.session() else {
            let why = Fault::not_applied(NodeErrorKind::Unreachable, "the main connection has ended");
            return Err(watch_error(&self.node, &why));
        };
        let frame =
            self.request_ttl(&session.hashes.echo).await.map_err(|why| watch_error(&self.node, &why))?;

        if let Some(text) = reply::error(&frame) {
            // Only the connection for votes loads scripts.
            if has_reason(&text, "NOSCRIPT") {
                session.connection.on_missing_script();
            }
            return Err(refused_by_server(&self.node, "watch", &text, || acl::rule(&state.config)));
        }

        KeyState::read(&frame).ok_or_else(|| {
            let why = Fault::not_applied(NodeErrorKind::Protocol, "its reply to PTTL is not a number");
            watch_error(&self.node, &why)
        })
    }

    /// Calls `echo.lua` with the key. Closes the connection if the server does not reply in time.
    async fn request_ttl(&self, echo_hash: &Str) -> Result<Resp3Frame, Fault> {
        let state = &self.user.0.node_state;
        let call = std::pin::pin!(self.client.call_echo(echo_hash, &self.key));
        let timeout = state.config.server.access.connect_timeout;
        let timer = state.env.sleep_until(state.env.now().saturating_add(timeout));

        let Either::Left((outcome, _)) = select(call, timer).await else {
            self.client.control.send(ControlRequest::Close);
            return Err(timed_out(timeout));
        };

        match outcome {
            Outcome::Replied(frame) => Ok(frame),
            Outcome::NotSent(why) => Err(why),
            Outcome::Lost(why) => Err(Fault::not_applied(NodeErrorKind::Disconnected, why)),
            Outcome::GivenUp(waited) => Err(timed_out(waited)),
        }
    }

    /// Reads the key again, at a limited rate.
    pub(super) async fn read_again(&mut self) -> Result<KeyState, NodeError> {
        let env = &self.user.0.node_state.env;
        let allowed_at = self.rate_limiter.take(env.now());
        env.sleep_until(allowed_at).await;
        self.read().await
    }

    /// Completes at the next notification.
    pub(super) async fn notified(&mut self) {
        self.watcher.changed().await;
    }

    /// Returns `true` on a notification, or `false` when the key has expired or a routine read is
    /// due.
    pub(super) async fn changed(&mut self, left: Option<Duration>) -> bool {
        let env = Arc::clone(&self.user.0.node_state.env);
        let half = u64::try_from(POLL_INTERVAL.as_nanos() / 2).unwrap_or(u64::MAX);
        let routine = POLL_INTERVAL.saturating_add(Duration::from_nanos(env.jitter() % half));
        // Add a millisecond, so that the key has expired by the time it is read.
        let expired = left.map_or(Duration::MAX, |left| left.saturating_add(Duration::from_millis(1)));
        let timer = env.sleep_until(env.now().saturating_add(expired.min(routine)));
        matches!(select(std::pin::pin!(self.notified()), timer).await, Either::Left(_))
    }
}

fn timed_out(timeout: Duration) -> Fault {
    Fault::not_applied(NodeErrorKind::Timeout, format!("no reply within {timeout:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inspections_are_rate_limited_after_a_burst() {
        let at = |millis: u64| Instant::from_nanos(1_000_000_000_000 + millis * 1_000_000);
        let mut rate_limiter = RateLimiter::default();
        for now in [0, 10_000] {
            assert!((0..10).all(|_| rate_limiter.take(at(now)) <= at(now)));
            assert_eq!(
                [rate_limiter.take(at(now)), rate_limiter.take(at(now))],
                [at(now + 20), at(now + 40)]
            );
        }
    }

    #[test]
    fn only_minus_two_is_free() {
        let seen = |left| {
            let data = [0, left].map(|data| Resp3Frame::Number { data, attributes: None }).into();
            KeyState::read(&Resp3Frame::Array { data, attributes: None })
        };
        assert_eq!(seen(-2), Some(KeyState::Free));
        for endless in [-1, -3, i64::MIN] {
            assert_eq!(seen(endless), Some(KeyState::Held(None)));
        }
        assert_eq!(seen(7), Some(KeyState::Held(Some(Duration::from_millis(7)))));
        assert_eq!(KeyState::read(&Resp3Frame::Null), None);
    }
}
