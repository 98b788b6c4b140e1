//! A client's end of its way to a node: what it asks, and which answers it still hears.

use std::sync::Arc;

use redlock::env::Env;
use redlock::node::{
    Abilities, AcquireRequest, ClockReading, Examination, ExtendRequest, Identity, Incarnation, Inspection,
    MarkRequest, MemoryStatus, Node, NodeFuture, RaiseRequest, ReleaseRequest, Released, Reply,
    RevokeRequest, Watch,
};
use redlock::testing::faulty::Op;
use redlock::{LockName, OwnerToken};

use super::event::{Asked, Event};
use super::ledger::Ledger;

/// Hands these methods of [`Node`] on to the node in a field, as they are.
macro_rules! hand_on {
    ($inner:ident: $($method:ident)+) => { $(hand_on!(@$method $inner);)+ };
    (@address $inner:ident) => { fn address(&self) -> &str { self.$inner.address() } };
    (@abilities $inner:ident) => { hand_on!(@get abilities $inner Abilities); };
    (@clock $inner:ident) => { hand_on!(@get clock $inner Option<ClockReading>); };
    (@standing $inner:ident) => { hand_on!(@get standing $inner MemoryStatus); };
    (@incarnation $inner:ident) => { hand_on!(@get incarnation $inner Option<Incarnation>); };
    (@can_revoke $inner:ident) => { hand_on!(@get can_revoke $inner bool); };
    (@probe $inner:ident) => { hand_on!(@ask probe $inner Identity); };
    (@examine $inner:ident) => { hand_on!(@ask examine $inner Examination); };
    (@raise $inner:ident) => { hand_on!(@ask raise $inner Reply, request: RaiseRequest); };
    (@release $inner:ident) => { hand_on!(@ask release $inner Released, request: ReleaseRequest); };
    (@revoke $inner:ident) => { hand_on!(@ask revoke $inner Reply, request: RevokeRequest); };
    (@inspect $inner:ident) => { hand_on!(@ask inspect $inner Inspection, name: LockName); };
    (@watch $inner:ident) => { hand_on!(@ask watch $inner Watch, name: LockName); };
    (@mark $inner:ident) => { hand_on!(@ask mark $inner MemoryStatus, request: MarkRequest); };
    (@get $method:ident $inner:ident $what:ty) => { fn $method(&self) -> $what { self.$inner.$method() } };
    (@ask $method:ident $inner:ident $what:ty $(, $request:ident: $of:ty)?) => {
        fn $method(self: Arc<Self> $(, $request: $of)?) -> NodeFuture<$what> {
            Arc::clone(&self.$inner).$method($($request)?)
        }
    };
}
pub(super) use hand_on;

/// Tells the ledger of acquires and extends, and changes nothing.
#[derive(Debug)]
pub(crate) struct Spy {
    pub(crate) inner: Arc<dyn Node>,
    pub(crate) client: usize,
    pub(crate) node: usize,
    pub(crate) ledger: Arc<Ledger>,
    /// The true time.
    pub(crate) env: Arc<dyn Env>,
}

impl Spy {
    fn overhear(
        self: Arc<Self>,
        op: Op,
        owner: OwnerToken,
        call: impl FnOnce(Arc<dyn Node>) -> NodeFuture<Reply> + Send + 'static,
    ) -> NodeFuture<Reply> {
        Box::pin(async move {
            // On the first poll, which is what sends it.
            let asked = Asked { client: self.client, node: self.node, op, owner, sent: self.env.now() };
            self.ledger.tell(&Event::Asked(&asked));
            let answer = call(Arc::clone(&self.inner)).await;
            self.ledger.tell(&Event::Heard(&asked, &answer));
            answer
        })
    }
}

impl Node for Spy {
    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.overhear(Op::Acquire, request.owner, |node| node.acquire(request))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.overhear(Op::Extend, request.owner, |node| node.extend(request))
    }

    hand_on!(inner: address abilities probe raise release can_revoke revoke inspect watch examine clock standing incarnation mark);
}
