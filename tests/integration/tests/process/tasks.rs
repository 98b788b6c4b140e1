//! Panics on the library's threads.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::Health;
use redlock::testing::real_env;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::isolated;
use redlock_testkit::support::{LIMIT, connect, eventually, patient};

struct Panicking;

impl Wake for Panicking {
    fn wake(self: Arc<Self>) {
        panic!("the test's waker");
    }
}

/// Polls a future, so that the thread that completes it panics. Returns whether it is pending.
fn arm(future: &mut (impl Future + Unpin)) -> bool {
    future.poll_unpin(&mut Context::from_waker(&Waker::from(Arc::new(Panicking)))).is_pending()
}

#[test]
fn panicked_task_fails_health_and_readiness() {
    isolated(|| {
        let fleet = RedisFleet::start(1).unwrap();
        let locks = connect(&fleet);
        let (leader, standby) = (locks.election("a"), locks.election("b"));
        let _leadership = block_on(leader.campaign()).unwrap();
        fleet.server(0).pause().unwrap();
        let mut acquire = Box::pin(locks.lock("c").acquire());
        assert!(arm(&mut acquire));
        fleet.server(0).resume().unwrap();

        eventually("the leader is unhealthy", || leader.health() == Health::Panicked);
        assert_eq!(standby.health(), Health::Panicked);
        let readiness = block_on(locks.readiness());
        assert!(!readiness.is_ready() && readiness.needs_people());
        for text in [readiness.to_string(), leader.why_cannot_win().unwrap()] {
            assert!(text.contains("background task"), "{text}");
        }
    });
}

#[test]
fn callers_task_does_not_affect_health() {
    isolated(|| {
        let locks = block_on(patient().memory().build()).unwrap();
        locks.env().spawn(Box::pin(async { panic!("the test's task") }));
        // This call runs after the panicking task.
        assert!(block_on(locks.readiness()).is_ready());
        assert!(locks.election("a").health().is_ok());
    });
}

#[test]
fn timers_outlast_a_panicking_waker() {
    let env = real_env().unwrap();
    let sleep = |millis| env.sleep_until(env.now().saturating_add(Duration::from_millis(millis)));
    let _armed = std::iter::repeat_with(|| sleep(50)).find_map(|mut timer| arm(&mut timer).then_some(timer));
    let (sender, rung) = std::sync::mpsc::channel();
    env.spawn(sleep(200).map(move |()| sender.send(()).unwrap()).boxed());
    rung.recv_timeout(LIMIT).unwrap();
}
