use std::sync::Mutex;

use futures::FutureExt as _;

use super::*;
use crate::backend::connection::fixture::local;
use crate::testing::virtual_env::VirtualEnv;

const SECOND: Duration = Duration::from_secs(1);

/// A connection to a server that is down, on virtual time.
struct Outage {
    sim: VirtualEnv,
    node: Arc<str>,
    state: Arc<Connectivity<()>>,
    server: Arc<Mutex<Server>>,
}

#[derive(Default)]
struct Server {
    is_up: bool,
    /// Whether each attempt fails at a remembered address, as after the server has moved.
    has_moved: bool,
    attempts: usize,
}

impl Outage {
    /// Starts an outage in which each attempt fails with `kind` after `takes`, and runs it until
    /// the backoff is at its maximum.
    fn new(seed: u64, kind: NodeErrorKind, takes: Duration) -> Self {
        let sim = VirtualEnv::new(seed);
        let outage =
            Self { sim, node: "a".into(), state: Arc::new(Connectivity::new()), server: Arc::default() };
        let (env, state, server) = (outage.sim.env(), Arc::clone(&outage.state), Arc::clone(&outage.server));
        let telemetry = Link::new(&outage.node);
        outage.sim.env().spawn(Box::pin(async move {
            let dialer = Dialer::new(&Default::default(), Default::default(), &env).unwrap();
            let connection = || async {
                server.lock().unwrap().attempts += 1;
                if server.lock().unwrap().is_up {
                    state.set(ConnectionState::Connected(Arc::new(())));
                    std::future::pending::<()>().await;
                }
                env.sleep_until(env.now().saturating_add(takes)).await;
                if server.lock().unwrap().has_moved {
                    dialer.on_failed_fallback(&local(1));
                }
                Fault::not_applied(kind, "connection refused")
            };
            keep_connected(&dialer, &telemetry, &state, connection).await;
        }));
        outage.sim.advance(60 * SECOND);
        outage
    }

    fn refused(seed: u64) -> Self {
        Self::new(seed, NodeErrorKind::Unreachable, Duration::ZERO)
    }

    /// Counts the connection attempts in 100 s. If `is_needed`, a caller requests a reconnect every
    /// 10 ms.
    fn attempts(&self, is_needed: bool) -> usize {
        self.server.lock().unwrap().attempts = 0;
        for _ in 0..10_000 {
            drop(is_needed.then(|| self.state.reconnect(&self.node)));
            self.sim.advance(SECOND / 100);
        }
        self.server.lock().unwrap().attempts
    }
}

#[test]
fn pauses_double_up_to_a_limit_with_full_jitter() {
    for (failures, longest) in [(0, 50), (1, 100), (5, 1_600), (6, 2_000), (u32::MAX, 2_000)] {
        let longest = Duration::from_millis(longest);
        assert_eq!(pause(failures, longest.as_nanos() as u64), Duration::ZERO);
        assert_eq!(pause(failures, longest.as_nanos() as u64 - 1), longest - Duration::from_nanos(1));
    }
}

#[test]
fn one_call_ends_the_pause() {
    for seed in 0..20 {
        let outage = Outage::refused(seed);
        outage.server.lock().unwrap().is_up = true;
        drop(outage.state.reconnect(&outage.node));
        outage.sim.advance(EARLY_PAUSE_STEP);
        assert!(outage.state.now().session().is_some(), "seed {seed}");
        assert_eq!(outage.state.reconnect(&outage.node).now_or_never(), Some(Ok(())));
    }
}

#[test]
fn waiting_caller_keeps_pauses_short() {
    for seed in 0..20 {
        let outage = Outage::refused(seed);
        let mut connected = outage.state.reconnect(&outage.node);
        let env = outage.sim.env();
        assert_eq!(outage.sim.block_on(within(&*env, 30 * SECOND, &mut connected)), None);
        outage.server.lock().unwrap().is_up = true;
        assert_eq!(
            outage.sim.block_on(within(&*env, MAX_EARLY_PAUSE, connected)),
            Some(Ok(())),
            "seed {seed}"
        );
    }
}

#[test]
fn attempts_are_limited_and_slow_down_without_callers() {
    let outage = Outage::refused(1);
    let [needed, unneeded] = [true, false].map(|is_needed| outage.attempts(is_needed));
    assert!((250..450).contains(&needed), "{needed}");
    assert!(unneeded < 130, "{unneeded}");
}

#[test]
fn slow_server_gets_no_early_attempts() {
    let attempts = Outage::new(1, NodeErrorKind::Unreachable, 2 * SECOND).attempts(true);
    assert!(attempts < 38, "{attempts}");
}

#[test]
fn wait_at_a_remembered_address_does_not_count_as_overload() {
    let outage = Outage::new(1, NodeErrorKind::Unreachable, 2 * SECOND);
    outage.server.lock().unwrap().has_moved = true;

    let attempts = outage.attempts(true);
    assert!(attempts > 40, "{attempts}");
}

#[test]
fn wrong_password_gets_no_early_attempts() {
    let outage = Outage::new(1, NodeErrorKind::Denied, Duration::ZERO);
    assert!(outage.attempts(true) < 130);
    let outcome = outage.state.reconnect(&outage.node).now_or_never();
    assert_eq!(outcome.unwrap().unwrap_err().kind, NodeErrorKind::Denied);
}

#[test]
fn opened_connection_replaces_only_a_refusal() {
    for (cause, is_kept) in [(Cause::Refused, false), (Cause::Silent, true)] {
        let state = Connectivity::<()>::new();
        state.set(ConnectionState::Disconnected(
            Fault::not_applied(NodeErrorKind::Unreachable, "down").with_cause(cause),
        ));
        state.on_opened();
        assert_eq!(state.first().now_or_never().unwrap().unwrap_err().cause == cause, is_kept);
    }
}
