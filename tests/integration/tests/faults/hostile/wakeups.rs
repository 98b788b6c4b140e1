//! False replies on the notification connection cost time, but never a lock.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::join_all;
use redlock::Locks;
use redlock::backend::redis::RedisConfig;
use redlock::node::Node;
use redlock::testing::servers::RedisServer;
use redlock_testkit::armed::ArmedFault;
use redlock_testkit::hostile::{HostileServer, Request, Treatment, is};
use redlock_testkit::network::{Barrier, Network};
use redlock_testkit::support::{LONG, eventually, patient, redis_config};

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_no_panic, count_panics, ends, environment, name, start, start_with};

/// The requests that set up a watch.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    /// A read on the connection for votes, while the one for notifications opens.
    EarlyRead,
    Hello,
    Tracking,
    /// The read that asks for a notification.
    TrackedRead,
}

impl Step {
    const ALL: [Self; 4] = [Self::EarlyRead, Self::Hello, Self::Tracking, Self::TrackedRead];

    fn matches(self, request: &Request) -> bool {
        match self {
            Self::EarlyRead => is(request, "PTTL"),
            Self::Hello => is(request, "HELLO"),
            Self::Tracking => is(request, "CLIENT TRACKING"),
            // Only `echo.lua` takes one key and a decimal call id.
            Self::TrackedRead => {
                is(request, "EVALSHA") && request.len() == 5 && request[4].parse::<i64>().is_ok()
            }
        }
    }

    fn falsify(self, network: &Network, treatment: Treatment) -> ArmedFault {
        if self == Self::EarlyRead {
            hold_hello_until_early_read(network);
        }
        network
            .proxy(0, 0)
            .falsify(move |request| if self.matches(request) { treatment.clone() } else { Treatment::Pass })
    }
}

/// A client skips the early read if its connection for notifications is open already.
fn hold_hello_until_early_read(network: &Network) {
    let barrier = Barrier::default();
    barrier.fault().may_miss("the read usually comes first anyway");

    let barrier = Mutex::new(Some(barrier));
    network.observe(move |message| {
        let mut barrier = barrier.lock().unwrap();
        if message.command.name == "PTTL" {
            *barrier = None;
        }
        if message.command.name != "HELLO" {
            return None;
        }
        barrier.as_ref().map(Barrier::hold)
    });
}

fn behind_proxy(server: &RedisServer) -> (Network, RedisConfig) {
    let network = Network::start(&[server.address()], 1).unwrap();
    let url = server.url().replace(&server.address(), &network.proxy(0, 0).reached_at());
    (network, redis_config(&url))
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn waiter_acquires_despite_malformed_notifications() {
    count_panics();
    let real = RedisServer::start().unwrap();
    let holder = block_on(patient().restart_guard(false).ttl(LONG).nodes([real.url()]).build()).unwrap();
    let replaced = lies().into_iter().step_by(2).map(Treatment::Replace);
    let appended = lies().into_iter().skip(1).step_by(2).map(Treatment::Append);
    let treatments: Vec<_> = replaced.chain(appended).chain(silences()).chain([LATE]).collect();

    // The cases run concurrently, because many cost a whole timeout.
    for batch in treatments.chunks(6) {
        thread::scope(|scope| {
            for treatment in batch {
                for step in &Step::ALL {
                    scope.spawn(|| assert_waiter_acquires(&real, &holder, *step, treatment));
                }
            }
        });
    }
    assert_no_panic();
}

fn assert_waiter_acquires(real: &RedisServer, holder: &Locks, step: Step, treatment: &Treatment) {
    let case = format!("{treatment} at {step:?}");

    // Each case needs a new client, because failed wake-ups are retried only after a delay.
    let (network, config) = behind_proxy(real);
    let locks = block_on(patient().restart_guard(false).ttl(LONG).redis(config).build()).unwrap();
    let name = format!("{:?}", thread::current().id());
    let guard = block_on(holder.lock(&name).acquire()).unwrap();

    let fault = step.falsify(&network, treatment.clone());
    let lock = locks.lock(&name);
    let waiter = thread::spawn(move || block_on(lock.acquire()));
    eventually(&format!("{case} arrives"), || fault.has_fired());
    assert!(!waiter.is_finished(), "{case} has ended the wait");

    block_on(guard.release()).unwrap();
    eventually(&format!("the waiter acquires despite {case}"), || waiter.is_finished());
    assert!(waiter.join().unwrap().expect(&case).is_valid());

    network.proxy(0, 0).be_honest();
    ends(locks.env(), "shutting down", locks.shutdown(Duration::from_secs(20)));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn watch_ends_cleanly_after_malformed_replies() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    real.command(&["SET", "redlock:a", "theirs", "PX", "600000"]).unwrap();
    for step in Step::ALL {
        let connect = |lie| {
            let (network, config) = behind_proxy(&real);
            let node = start_with(config, &env);
            ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
            (node, step.falsify(&network, Treatment::Replace(lie)), network)
        };
        let (nodes, faults, networks): (Vec<_>, Vec<_>, Vec<_>) = lies().into_iter().map(connect).collect();

        // The watches start together, because many lies cost a whole timeout.
        drop(ends(&env, "watching", join_all(nodes.iter().map(|node| Arc::clone(node).watch(name("a"))))));
        faults.iter().for_each(ArmedFault::wait);

        drop(nodes);
        eventually("no connection is left", || {
            networks.iter().all(|network| network.proxy(0, 0).connections() == 0)
        });
        assert_no_panic();
    }
}

#[test]
fn a_watch_ends_when_its_node_is_dropped() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    // Only the watch of a held name waits for the connection for wake-ups.
    real.command(&["SET", "redlock:a", "theirs"]).unwrap();
    let silence = server.on("CLIENT TRACKING", Treatment::SilentAfter(0));
    let node = start(&server, &env);
    ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
    let mut watch = Arc::clone(&node).watch(name("a"));
    assert!((&mut watch).now_or_never().is_none());
    silence.wait();
    drop(node);
    assert!(ends(&env, "watching", watch).is_err());
}
