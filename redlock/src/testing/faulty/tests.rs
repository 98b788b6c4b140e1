//! Each fault, over a table in memory, on virtual time. That a link without faults keeps a node's
//! contract is shown by the conformance suite.

use std::time::Duration;

use futures::future::{Either, FutureExt, select};

use super::*;
use crate::backend::memory::MemoryNode;
use crate::id::Ttl;
use crate::node::{
    AcquireRequest, Effect, Grant, NodeErrorKind, NodeFuture, RefusalReason, ReleaseRequest, Released, Reply,
};
use crate::testing::virtual_env::VirtualEnv;

struct Fixture {
    sim: VirtualEnv,
    memory: Arc<MemoryNode>,
    node: Arc<FaultyNode>,
}

const A: OwnerToken = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
const B: OwnerToken = OwnerToken::from_bytes([2; OwnerToken::BYTES]);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn name() -> LockName {
    LockName::new("x").unwrap()
}

fn fixture() -> Fixture {
    let sim = VirtualEnv::new(1);
    let memory = MemoryNode::new("memory", sim.env());
    let node = FaultyNode::new(memory.clone(), sim.env());
    Fixture { memory, node, sim }
}

impl Fixture {
    fn acquire(&self, owner: OwnerToken) -> NodeFuture<Reply> {
        let deadline = self.sim.now().saturating_add(ms(5_000));
        let ttl = Ttl::new(ms(60_000)).unwrap();
        self.node.clone().acquire(AcquireRequest::new(name(), owner, ttl, deadline))
    }

    fn release(&self, owner: OwnerToken) -> NodeFuture<Released> {
        self.node.clone().release(ReleaseRequest::new(name(), owner, None))
    }

    fn is_held(&self) -> bool {
        self.memory.is_held_by_anyone(&name())
    }

    /// The operations that reached the node, and how many milliseconds after the start.
    fn log(&self) -> Vec<(u128, Op)> {
        let after = |event: Event| (event.at.saturating_since(VirtualEnv::START).as_millis(), event.op);
        self.node.log().into_iter().map(after).collect()
    }

    /// Drives a request for a minute; it must not complete.
    fn assert_no_reply<T>(&self, request: &mut NodeFuture<T>) {
        let limit = self.sim.sleep(ms(60_000));
        let replied = self.sim.block_on(async { matches!(select(request, limit).await, Either::Left(_)) });
        assert!(!replied);
    }
}

fn granted() -> Reply {
    Reply::Granted(Grant::default())
}

/// Sends a request without waiting for its reply.
fn send<T>(mut request: NodeFuture<T>) -> NodeFuture<T> {
    assert!((&mut request).now_or_never().is_none(), "the reply comes later");
    request
}

#[test]
fn without_faults_requests_pass_at_once() {
    let fixture = fixture();
    assert_eq!(fixture.node.address(), "memory");
    assert_eq!(fixture.sim.block_on(fixture.acquire(A)).unwrap(), granted());
    assert!(fixture.sim.block_on(fixture.node.clone().inspect(name())).unwrap().held);
    assert!(fixture.sim.block_on(fixture.release(A)).unwrap().was_held);
    assert!(fixture.sim.block_on(fixture.node.clone().probe()).is_ok());

    assert_eq!(fixture.log(), [(0, Op::Acquire), (0, Op::Inspect), (0, Op::Release), (0, Op::Probe)]);
    let first = &fixture.node.log()[0];
    assert_eq!((first.name.clone(), first.owner), (Some(name()), Some(A)));
    assert_eq!(fixture.sim.tasks(), 0);
}

#[test]
fn delays_apply_to_request_and_reply() {
    let fixture = fixture();
    fixture.node.set(Fault::delay(ms(30), ms(20)));
    let request = send(fixture.acquire(A));

    fixture.sim.advance(ms(29));
    assert!(!fixture.is_held());

    fixture.sim.advance(ms(2));
    assert!(fixture.is_held());

    assert_eq!(fixture.sim.block_on(request).unwrap(), granted());
    assert_eq!(fixture.sim.now().saturating_since(VirtualEnv::START), ms(50));
}

#[test]
fn a_slow_reply_does_not_hold_up_the_next_request() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::delay(ms(0), ms(500)));
    let acquire = send(fixture.acquire(A));

    assert!(fixture.sim.block_on(fixture.release(A)).unwrap().was_held);
    assert_eq!(fixture.sim.now(), VirtualEnv::START);
    assert_eq!(fixture.sim.block_on(acquire).unwrap(), granted());
}

#[test]
fn lost_request_has_no_effect() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::drop_request());

    let mut request = fixture.acquire(A);
    fixture.assert_no_reply(&mut request);
    assert_eq!(fixture.log(), []);
    assert_eq!(fixture.sim.block_on(fixture.acquire(B)).unwrap(), granted(), "the next one passes");
}

#[test]
fn a_lost_reply_leaves_the_effect() {
    let fixture = fixture();
    fixture.node.set_for(Op::Acquire, Fault::drop_reply().with_delay(ms(10), ms(10)));

    let mut request = fixture.acquire(A);
    fixture.assert_no_reply(&mut request);
    assert_eq!(fixture.log(), [(10, Op::Acquire)]);
    assert!(fixture.sim.block_on(fixture.release(A)).is_ok(), "other operations pass");
}

#[test]
fn resumed_server_runs_queued_requests() {
    let fixture = fixture();
    fixture.node.set(Fault::delay(ms(10), ms(10)));
    let earlier = send(fixture.acquire(A));

    fixture.node.hang();
    let mut release = fixture.release(A);
    drop(send(fixture.acquire(B)));
    fixture.assert_no_reply(&mut release);
    assert_eq!(fixture.log(), []);

    fixture.node.resume();
    assert!(!fixture.sim.block_on(release).unwrap().was_held);
    let stale = Reply::Refused(crate::node::Refusal::new(RefusalReason::Stale, None));
    assert_eq!(fixture.sim.block_on(earlier).unwrap(), stale, "a minute is past its deadline");

    let order: Vec<_> = fixture.node.log().iter().map(|event| (event.op, event.owner)).collect();
    assert_eq!(order, [(Op::Acquire, Some(A)), (Op::Acquire, Some(B)), (Op::Release, Some(A))]);
}

#[test]
fn errors_have_their_kind_and_effect() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::refuse());
    fixture.node.next(Op::Acquire, Fault::fail(NodeErrorKind::ReadOnly, Effect::None));
    fixture.node.next(Op::Acquire, Fault::fail_after_effect(NodeErrorKind::Timeout));

    let kinds = || {
        let error = fixture.sim.block_on(fixture.acquire(A)).unwrap_err();
        (error.kind, error.effect)
    };

    assert_eq!(kinds(), (NodeErrorKind::Unreachable, Effect::None));
    assert_eq!(kinds(), (NodeErrorKind::ReadOnly, Effect::None));
    assert!(!fixture.is_held());
    assert_eq!(kinds(), (NodeErrorKind::Timeout, Effect::Unknown));
    assert!(fixture.is_held());
}

#[test]
fn a_duplicate_runs_past_a_release() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::duplicate(ms(100)));
    assert_eq!(fixture.sim.block_on(fixture.acquire(A)).unwrap(), granted());
    assert!(fixture.sim.block_on(fixture.release(A)).unwrap().was_held);

    fixture.sim.advance(ms(101));
    assert!(fixture.is_held());
    assert_eq!(fixture.log(), [(0, Op::Acquire), (0, Op::Release), (100, Op::Acquire)]);
}

#[test]
fn immediate_duplicate_precedes_queued_release() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::duplicate(ms(0)));
    fixture.node.hang();
    let _acquire = send(fixture.acquire(A));
    let release = send(fixture.release(A));

    fixture.node.resume();
    assert!(fixture.sim.block_on(release).unwrap().was_held);
    fixture.sim.advance(ms(1));
    assert!(!fixture.is_held());
    assert_eq!(fixture.log(), [(0, Op::Acquire), (0, Op::Acquire), (0, Op::Release)]);
}

#[test]
fn new_connection_overtakes_broken_one() {
    let fixture = fixture();
    fixture.node.next(Op::Acquire, Fault::delay(ms(50), ms(0)));
    let acquire = send(fixture.acquire(A));
    fixture.node.break_connection();

    let error = fixture.sim.block_on(acquire).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Disconnected, Effect::Unknown));
    assert!(!fixture.sim.block_on(fixture.release(A)).unwrap().was_held);

    fixture.sim.advance(ms(51));
    assert!(fixture.is_held());
    assert_eq!(fixture.log(), [(0, Op::Release), (50, Op::Acquire)]);

    fixture.node.break_connection();
    fixture.node.break_connection();
    assert_eq!(fixture.node.links().connections(), 0, "connections with nothing to deliver are forgotten");
}

#[test]
fn random_faults_come_by_weight_and_repeat_with_the_seed() {
    let outcomes = |seed| {
        let sim = VirtualEnv::new(seed);
        let node = FaultyNode::new(MemoryNode::new("memory", sim.env()), sim.env());
        node.set_random([(3, Fault::delay(ms(0)..ms(10), ms(0))), (1, Fault::refuse())]);
        (0..400).map(|_| sim.block_on(node.clone().probe()).is_ok()).collect::<Vec<_>>()
    };

    let first = outcomes(3);
    assert_eq!(first, outcomes(3));
    assert_ne!(first, outcomes(4));

    let passed = first.iter().filter(|&&ok| ok).count();
    assert!((250..350).contains(&passed), "{passed} of 400 with three chances in four");
}
