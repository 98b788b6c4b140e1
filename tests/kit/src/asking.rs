//! Requests to a node of any kind, as the tests of each store write them.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{
    AcquireRequest, ExtendRequest, Fence, Incarnation, Inspection, Mark, MarkRequest, Node, NodeError,
    NodeSetConfig, Raise, RaiseRequest, RefusalReason, ReleaseRequest, Released, Reply,
};
use redlock::{Instant, LockName, OwnerToken, Ttl};

pub type Vote = Result<Reply, NodeError>;

/// For how long counters are kept after their locks.
pub const RETENTION: Duration = Duration::from_secs(600);

pub fn name(name: impl AsRef<[u8]>) -> LockName {
    LockName::new(name).unwrap()
}

pub fn owner(number: u8) -> OwnerToken {
    OwnerToken::from_bytes([number; OwnerToken::BYTES])
}

pub fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub fn ttl(lasts: u64) -> Ttl {
    Ttl::new(millis(lasts)).unwrap()
}

pub fn from_now(after: u64) -> Instant {
    Instant::now().saturating_add(millis(after))
}

/// `lasts` is the TTL in milliseconds.
pub fn acquisition(lock: impl AsRef<[u8]>, number: u8, lasts: u64) -> AcquireRequest {
    AcquireRequest::new(name(lock), owner(number), ttl(lasts), from_now(20_000))
}

pub fn extension(lock: impl AsRef<[u8]>, number: u8, lasts: u64) -> ExtendRequest {
    ExtendRequest::new(name(lock), owner(number), ttl(lasts), from_now(20_000))
}

pub fn raising(lock: impl AsRef<[u8]>, number: u8, to: u64) -> RaiseRequest {
    RaiseRequest::new(name(lock), owner(number), ttl(60_000), from_now(20_000), Raise::new(to, RETENTION))
}

pub fn acquire<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8, lasts: u64) -> Vote {
    block_on(Arc::clone(node).acquire(acquisition(lock, number, lasts)))
}

/// Acquires for a minute with a fencing token, as most callers do.
pub fn fenced<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8, hint: u64, span: u64) -> Vote {
    let mut request = acquisition(lock, number, 60_000);
    request.fence = Some(Fence::new(hint, span, RETENTION));
    block_on(Arc::clone(node).acquire(request))
}

pub fn extend<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8, lasts: u64) -> Vote {
    block_on(Arc::clone(node).extend(extension(lock, number, lasts)))
}

pub fn restore<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8) -> Vote {
    let mut request = extension(lock, number, 60_000);
    request.restore = true;
    block_on(Arc::clone(node).extend(request))
}

pub fn raise<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8, to: u64) -> Vote {
    block_on(Arc::clone(node).raise(raising(lock, number, to)))
}

pub fn release<N: Node + ?Sized>(node: &Arc<N>, lock: &str, number: u8) -> Result<Released, NodeError> {
    release_behind(node, lock, number, None)
}

/// Releases after unanswered requests, which may run until `unsettled`.
pub fn release_behind<N: Node + ?Sized>(
    node: &Arc<N>,
    lock: &str,
    number: u8,
    unsettled: Option<Instant>,
) -> Result<Released, NodeError> {
    block_on(Arc::clone(node).release(ReleaseRequest::new(name(lock), owner(number), unsettled)))
}

pub fn look<N: Node + ?Sized>(node: &Arc<N>, lock: &str) -> Inspection {
    block_on(Arc::clone(node).inspect(name(lock))).unwrap()
}

pub fn is_granted(vote: &Vote) -> bool {
    matches!(vote, Ok(Reply::Granted(_)))
}

/// The counter of a vote, which must be a grant.
#[track_caller]
pub fn counter(vote: Vote) -> u64 {
    match vote {
        Ok(Reply::Granted(grant)) => grant.counter.unwrap(),
        other => panic!("expected a grant, found {other:?}"),
    }
}

/// The remaining TTL in a vote, which must be a refusal for this reason.
#[track_caller]
pub fn refusal(vote: Vote, reason: RefusalReason) -> Option<Duration> {
    match vote {
        Ok(Reply::Refused(refusal)) if refusal.reason == reason => refusal.remaining,
        other => panic!("expected a refusal ({reason:?}), found {other:?}"),
    }
}

/// Ends the quarantine of a new etcd, or of a new prefix on ZooKeeper, as `init` does.
pub fn admit<N: Node + ?Sized>(node: &Arc<N>) -> Result<(), NodeError> {
    let node_set = NodeSetConfig::new(0, 0, 1, 1, Duration::ZERO);
    let init = Mark::Init { incarnation: Incarnation::new(0), floor: 0 };
    block_on(Arc::clone(node).mark(MarkRequest::new(node_set, init))).map(drop)
}
