//! Detects a dead connection by the lack of replies from its server.
//!
//! A connection counts as *silent* if its requests get no reply for `nodeTimeout`, and for at least
//! a second. A silent connection is normally closed.
//!
//! However, a server that is merely slow is also silent for a while, and its late replies can still
//! renew a lock. So a long TTL *excuses* a silence of an eighth of the TTL, up to 10 s. During
//! that time the client keeps testing the server with one new connection at a time. If a new
//! connection gets a reply or is refused, the server is not just slow, and the old connection is
//! closed.
//!
//! While a silence is excused, Redis and memcached nodes fail an acquire whose own TTL is too short
//! to excuse it, as if the connection were closed. The caller then waits for the node, as it would
//! after a disconnect.

mod ttls;

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::OptionFuture;

use super::task::within;
use crate::backend::access::Access;
use crate::backend::fault::Fault;
use crate::env::Env;
use crate::id::millis_up;
use crate::node::{Cause, NodeErrorKind};
pub(crate) use ttls::Ttls;

/// A connection with waiting requests is closed after this time without a reply, or after a longer
/// node timeout.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// The longest silence that a long TTL can excuse.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// Dividing a TTL by this gives the silence that it excuses. That is long enough to wait for a
/// retried renewal, and still leaves time to reconnect.
const TTL_DIVISOR: u32 = 8;
/// The time between two checks of a connection, and the unit in which a silence is measured.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A test connection that hangs is replaced after this time.
const NEW_CONNECTION_INTERVAL: Duration = Duration::from_secs(1);
/// An idle connection is tested after this many checks.
const IDLE_CHECKS: u32 = 20;

/// Completes when a connection has been silent for too long.
///
/// `ping` sends a request and waits for its reply, and fails if the connection has ended.
/// `ping_anew` opens a new connection, and returns whether it gets a reply or is refused.
pub(crate) async fn until_silent<
    F: Future<Output = Result<(), Fault>> + Send,
    N: Future<Output = bool> + Send,
>(
    env: &dyn Env,
    access: &Access,
    ttls: &Ttls,
    has_waiting: impl Fn() -> bool,
    replies: impl Fn() -> u64,
    (ping, ping_anew): (impl Fn() -> F, impl Fn() -> N),
) -> Fault {
    let limit = access.reply_timeout(MIN_SILENCE);
    let mut idle = 0;

    loop {
        // Align the checks of all connections, so that a thread wakes up only once for all of them.
        env.sleep_until(env.now().next_tick(CHECK_INTERVAL)).await;
        idle += 1;

        // Called for its side effect, which records when the recently noted TTLs expire.
        ttls.tolerated_silence(env.now());
        if !has_waiting() && idle < IDLE_CHECKS {
            continue;
        }
        idle = 0;

        // Replies may have arrived but be unread. A ping shows whether the server still replies.
        let mut ping = std::pin::pin!(ping());
        let mut silence = Silence::after(ttls, replies());
        loop {
            match within(env, CHECK_INTERVAL, silence.poll_beside(&mut ping)).await {
                Some(Ok(())) => break,
                Some(Err(failure)) => return failure,
                // Count checks instead of measuring time. If this process was suspended, replies
                // may have arrived that we have not read yet.
                None if replies() == silence.replies => silence.length += CHECK_INTERVAL,
                None => silence = Silence::after(ttls, replies()),
            }

            let tolerated = ttls.tolerated_silence(env.now());
            if silence.length >= limit {
                if silence.is_overtaken || silence.length >= tolerated {
                    return no_reply(silence.length);
                }
                silence.excuse();
            }

            // Start the first test connection one check early, so that its result is known when the
            // limit is reached.
            if tolerated > limit && silence.length + CHECK_INTERVAL >= limit {
                silence.connect_if_due(&ping_anew);
            }
        }
    }
}

fn no_reply(silence: Duration) -> Fault {
    Fault::not_applied(NodeErrorKind::Unreachable, format!("no reply to any request within {silence:?}"))
        .with_cause(Cause::Silent)
}

/// A period without replies, and the test connections that are opened during it.
struct Silence<'a, N> {
    ttls: &'a Ttls,
    /// The number of replies received before the silence began.
    replies: u64,
    length: Duration,
    /// The current test connection. There is only one at a time, because a slow server may also be
    /// short of connections.
    attempt: Option<Pin<Box<N>>>,
    /// The value of `length` when the latest test connection was started.
    attempted_after: Duration,
    /// A new connection has got a reply or was refused, so the server is not merely slow.
    is_overtaken: bool,
}

impl<'a, N: Future<Output = bool>> Silence<'a, N> {
    fn after(ttls: &'a Ttls, replies: u64) -> Self {
        Self {
            ttls,
            replies,
            length: Duration::ZERO,
            attempt: None,
            attempted_after: Duration::ZERO,
            is_overtaken: false,
        }
    }

    /// Publishes that the connection stays open beyond its usual limit.
    fn excuse(&self) {
        self.ttls.replies_before.store(self.replies, Ordering::Relaxed);
        self.ttls.excused_millis.store(millis_up(self.length), Ordering::Relaxed);
        self.ttls.excused.notify_one();
    }

    /// Starts a test connection if none is running. Also replaces one that has been running for too
    /// long, because a connection opened during an outage may hang forever.
    fn connect_if_due(&mut self, ping_anew: impl Fn() -> N) {
        if self.attempt.is_none() || self.length >= self.attempted_after + NEW_CONNECTION_INTERVAL {
            self.attempt = Some(Box::pin(ping_anew()));
            self.attempted_after = self.length;
        }
    }

    /// Drives the test connection while waiting for `ping` to complete.
    async fn poll_beside<T>(&mut self, mut ping: impl Future<Output = T> + Unpin) -> T {
        loop {
            tokio::select! {
                biased;
                result = &mut ping => return result,
                Some(has_reacted) = OptionFuture::from(self.attempt.as_mut()) => {
                    self.attempt = None;
                    if has_reacted {
                        self.is_overtaken = true;
                    }
                }
            }
        }
    }
}

impl<N> Drop for Silence<'_, N> {
    fn drop(&mut self) {
        self.ttls.excused_millis.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use futures::FutureExt as _;

    use super::*;
    use crate::backend::connection::task::sleep;
    use crate::id::{Instant, Ttl};
    use crate::testing::virtual_env::VirtualEnv;

    /// Returns the number of seconds after which a silent connection is closed, given requests with
    /// TTLs of `seconds`. A new connection gets a reply after `anew` milliseconds, or fails at once
    /// if that is `None`.
    fn closed_after(ttls: &Ttls, sim: &VirtualEnv, seconds: &[u64], anew: Option<u64>) -> f64 {
        seconds.iter().for_each(|&ttl| ttls.note(Ttl::new(Duration::from_secs(ttl)).unwrap()));
        let env = sim.env();
        let access = Access { node_timeout: Some(CHECK_INTERVAL), ..Access::default() };
        let start = env.now();
        let ping_anew = || sleep(&*env, Duration::from_millis(anew.unwrap_or(0))).map(|()| anew.is_some());
        sim.block_on(until_silent(&*env, &access, ttls, || true, || 0, (std::future::pending, ping_anew)));
        env.now().saturating_since(start).as_secs_f64()
    }

    #[test]
    fn limit_follows_the_longest_ttl_unless_a_new_connection_replies() {
        for (seconds, anew, limit) in [
            (&[][..], None, 1.0),
            (&[3], None, 1.0),
            (&[3, 30, 3], None, 3.75),
            (&[600], Some(60_000), 10.0),
            (&[600], Some(10), 1.25),
        ] {
            let closed = closed_after(&Ttls::default(), &VirtualEnv::new(1), seconds, anew);
            assert!((limit..=limit + 0.25).contains(&closed), "{seconds:?}: {closed}");
        }
    }

    #[test]
    fn key_of_days_is_soon_forgotten() {
        let ttls = Ttls::default();
        let start = Instant::default();
        ttls.note(Ttl::new(Ttl::MAX).unwrap());

        assert_eq!(ttls.tolerated_silence(start), MAX_SILENCE);
        assert_eq!(ttls.tolerated_silence(start.saturating_add(Duration::from_secs(81))), Duration::ZERO);
    }

    #[test]
    #[cfg(any(feature = "redis", feature = "memcached"))]
    fn server_is_in_use_until_the_last_validity_ends() {
        let access = Access { max_validity: Duration::from_secs(600), ..Access::default() };

        for (ttl, in_use) in [(10, 10), (300, 300), (86_400, 600)] {
            let sim = VirtualEnv::new(1);
            let env = sim.env();
            let ttls = Ttls::new(&access);
            ttls.note(Ttl::new(Duration::from_secs(ttl)).unwrap());
            ttls.tolerated_silence(env.now());

            sim.advance(Duration::from_secs(in_use - 1));
            assert!(ttls.until_in_use(&*env).now_or_never().is_some());
            sim.advance(Duration::from_secs(1));
            assert!(ttls.until_in_use(&*env).now_or_never().is_none());
        }
    }

    #[test]
    fn new_connections_are_tried_until_an_outage_ends() {
        const OUTAGE: Duration = Duration::from_millis(3_400);
        for (do_attempts_hang, max_delay) in [(false, 2 * CHECK_INTERVAL), (true, 5 * CHECK_INTERVAL)] {
            let sim = VirtualEnv::new(1);
            let env = sim.env();
            let access = Access { node_timeout: Some(CHECK_INTERVAL), ..Access::default() };
            let ttls = Ttls::default();
            ttls.note(Ttl::new(Duration::from_secs(120)).unwrap());

            let back_at = env.now().saturating_add(OUTAGE);
            let ping_anew = || async {
                let is_back = env.now() >= back_at;
                if do_attempts_hang && !is_back {
                    return std::future::pending().await;
                }
                is_back
            };
            sim.block_on(until_silent(
                &*env,
                &access,
                &ttls,
                || true,
                || 0,
                (std::future::pending, ping_anew),
            ));

            assert!((back_at..=back_at.saturating_add(max_delay)).contains(&env.now()), "{do_attempts_hang}");
        }
    }

    #[test]
    fn short_ttl_fails_while_a_long_one_excuses_the_silence() {
        let sim = VirtualEnv::new(1);
        let env = sim.env();
        let access = Access { node_timeout: Some(CHECK_INTERVAL), ..Access::default() };
        let [short, long] = [8, 120].map(|seconds| Ttl::new(Duration::from_secs(seconds)).unwrap());
        let ttls = Ttls::default();
        ttls.note(long);

        let pings = (std::future::pending, std::future::pending);
        let mut watch = Box::pin(until_silent(&*env, &access, &ttls, || true, || 7, pings));
        assert_eq!(sim.block_on(within(&*env, MIN_SILENCE, &mut watch)), None);
        assert!(ttls.validate_silence(short, || 7).is_ok(), "the limit is not reached");

        assert_eq!(sim.block_on(within(&*env, MIN_SILENCE, &mut watch)), None);
        assert_eq!(ttls.validate_silence(short, || 7).unwrap_err().kind, NodeErrorKind::Unreachable);
        assert!(ttls.validate_silence(long, || 7).is_ok());
        assert!(ttls.validate_silence(short, || 8).is_ok(), "a reply has arrived");

        drop(watch);
        assert!(ttls.validate_silence(short, || 7).is_ok(), "the next connection starts afresh");
    }

    #[test]
    fn long_ttl_counts_until_its_lock_has_ended() {
        let (ttls, sim) = (Ttls::default(), VirtualEnv::new(1));
        closed_after(&ttls, &sim, &[30], None);
        assert!(closed_after(&ttls, &sim, &[4], None) > 3.5);
        sim.advance(Duration::from_secs(30));
        assert!(closed_after(&ttls, &sim, &[4], None) < 1.5);
    }

    #[test]
    fn slow_server_gets_one_new_connection_at_a_time() {
        let sim = VirtualEnv::new(1);
        let ttls = Ttls::default();
        ttls.note(Ttl::new(Duration::from_secs(120)).unwrap());

        let only_slot = tokio::sync::Mutex::new(());
        let attempts = AtomicU64::new(0);
        let ping_anew = || async {
            let _connection = only_slot.try_lock().expect("an earlier connection is open");
            attempts.fetch_add(1, Ordering::Relaxed);
            std::future::pending().await
        };

        let pings = (std::future::pending, ping_anew);
        sim.block_on(until_silent(&*sim.env(), &Access::default(), &ttls, || true, || 0, pings));
        assert_eq!(attempts.into_inner(), 9);
    }
}
