//! Tests exact limits and internals, on virtual time. The conformance suite checks the contract
//! of `Node`.

#![cfg(feature = "testing")]

mod guard;

use std::time::Duration;

use futures::FutureExt;

use super::*;
use crate::id::{OwnerToken, Ttl};
use crate::node::{Grant, Refusal};
use crate::testing::virtual_env::VirtualEnv;

struct Bench {
    clock: VirtualEnv,
    node: Arc<MemoryNode>,
}

const TTL: Duration = Duration::from_secs(10);
const A: OwnerToken = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
const B: OwnerToken = OwnerToken::from_bytes([2; OwnerToken::BYTES]);

fn bench() -> Bench {
    let clock = VirtualEnv::new(1);
    Bench { node: MemoryNode::start("memory".into(), clock.env(), Default::default()), clock }
}

fn name(text: &str) -> LockName {
    LockName::new(text).unwrap()
}

/// The reply, which must come on the first poll.
fn at_once<T>(future: NodeFuture<T>) -> T {
    future.now_or_never().expect("it completes on the first poll").expect("it does not fail")
}

impl Bench {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn in_time(&self) -> Instant {
        self.now().saturating_add(Duration::from_secs(1))
    }

    fn acquire(&self, owner: OwnerToken) -> Reply {
        self.acquire_for(owner, TTL)
    }

    fn acquire_for(&self, owner: OwnerToken, ttl: Duration) -> Reply {
        let ttl = Ttl::new(ttl).unwrap();
        at_once(self.node.clone().acquire(AcquireRequest::new(name("x"), owner, ttl, self.in_time())))
    }

    fn extend_for(&self, owner: OwnerToken, ttl: Duration) -> Reply {
        let ttl = Ttl::new(ttl).unwrap();
        at_once(self.node.clone().extend(ExtendRequest::new(name("x"), owner, ttl, self.in_time())))
    }

    fn release(&self, owner: OwnerToken, unsettled: Option<Instant>) -> Released {
        at_once(self.node.clone().release(ReleaseRequest::new(name("x"), owner, unsettled)))
    }

    fn inspect(&self) -> Inspection {
        at_once(self.node.clone().inspect(name("x")))
    }
}

fn granted() -> Reply {
    Reply::Granted(Grant::default())
}

/// The refusal for a lock that `A` holds.
fn held(remaining: Duration) -> Reply {
    Reply::Refused(Refusal::new(RefusalReason::Held, Some(remaining)).of_owner((&A).into()))
}

fn refusal(reason: RefusalReason) -> Reply {
    Reply::Refused(Refusal::new(reason, None))
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn lock_expires_exactly_at_its_ttl() {
    let bench = bench();
    bench.acquire(A);
    bench.clock.advance(TTL - Duration::from_nanos(1));
    assert_eq!(bench.acquire(B), held(Duration::from_nanos(1)));
    bench.clock.advance(Duration::from_nanos(1));
    assert_eq!(bench.inspect(), Inspection::new(false, None));
    assert!(!bench.release(A, None).was_held);
    assert_eq!(bench.acquire(B), granted());
}

#[test]
fn deadline_is_exact() {
    let bench = bench();
    let ttl = Ttl::new(TTL).unwrap();
    let (now, past) = (bench.now(), bench.now().saturating_sub(Duration::from_nanos(1)));
    let acquire = |at| at_once(bench.node.clone().acquire(AcquireRequest::new(name("x"), A, ttl, at)));
    let extend = |at| at_once(bench.node.clone().extend(ExtendRequest::new(name("x"), A, ttl, at)));
    assert_eq!(acquire(past), refusal(RefusalReason::Stale));
    assert!(!bench.inspect().held);
    assert_eq!(acquire(now), granted(), "the deadline itself is in time");
    bench.clock.advance(SECOND);
    assert_eq!(extend(now), refusal(RefusalReason::Stale));
    assert_eq!(bench.inspect().remaining, Some(TTL - SECOND));
}

#[test]
fn release_settles_only_after_the_deadline() {
    let bench = bench();
    let deadline = bench.now();
    assert_eq!(bench.release(A, Some(deadline)), Released::new(false, false), "one could still be run now");
    bench.clock.advance(Duration::from_nanos(1));
    assert_eq!(bench.release(A, Some(deadline)), Released::new(false, true));
}

#[test]
fn names_that_expire_do_not_fill_the_memory() {
    let bench = bench();
    let ttl = Ttl::new(Ttl::MIN).unwrap();
    for number in 0..100_000_u32 {
        let request = AcquireRequest::new(name(&number.to_string()), A, ttl, bench.in_time());
        assert_eq!(bench.node.acquire_now(&request), granted());
        bench.clock.advance(Duration::from_micros(10));
    }
    // About a thousand locks are held at any one time.
    let table = lock(&bench.node.table);
    assert!(table.records.len() <= 2_048, "{} records", table.records.len());
    assert!(table.records.capacity() <= 8_192, "room for {}", table.records.capacity());
}

#[test]
fn identity_and_debug_omit_the_table() {
    let bench = bench();
    assert_eq!(bench.node.address(), "memory");
    let counter_bound = Some(bench.now().as_nanos() / 1_000 + 1_000_000);
    assert_eq!(
        at_once(bench.node.clone().probe()),
        Identity { ceiling: counter_bound, ..Identity::default() }
    );
    bench.acquire(A);
    assert_eq!(format!("{:?}", bench.node), "MemoryNode { address: \"memory\", .. }");
}

#[test]
fn a_crash_forgets_every_lock() {
    let bench = bench();
    bench.acquire(A);
    assert_eq!(bench.node.len(), 1);
    bench.node.crash_losing_memory();
    assert!(bench.node.is_empty());
    assert_eq!(bench.acquire(B), granted());
}

#[test]
fn watch_follows_extensions() {
    let bench = bench();
    bench.acquire(A);
    let mut watch = at_once(bench.node.clone().watch(name("x")));
    assert!((&mut watch).now_or_never().is_none());
    bench.extend_for(A, 2 * TTL);
    bench.clock.advance(TTL);
    assert!((&mut watch).now_or_never().is_none());
    bench.clock.advance(TTL);
    at_once(watch);
}

#[test]
fn sweep_keeps_a_held_lock_without_a_counter() {
    let bench = bench();
    assert_eq!(bench.acquire(A), granted());

    let ttl = Ttl::new(TTL).unwrap();
    for number in 0..MIN_SWEEP_RECORDS {
        let request = AcquireRequest::new(name(&number.to_string()), B, ttl, bench.in_time());
        at_once(bench.node.clone().acquire(request));
    }

    assert_eq!(bench.acquire(B), held(TTL));
}
