//! Wraps a node, for example to log or count its requests.
//!
//! Most methods of [`Node`] are optional. A wrapper that implements `Node` itself and omits one
//! silently loses that feature, which can be the restart guard. A [`NodeWrapper`] forwards every
//! method that it does not override, including those of later versions.
//!
//! ```
//! use std::sync::Arc;
//! use std::sync::atomic::{AtomicU64, Ordering};
//!
//! use redlock::Locks;
//! use redlock::node::wrapper::NodeWrapper;
//! use redlock::node::{AcquireRequest, Node, NodeFuture, Reply};
//!
//! #[derive(Debug)]
//! struct Counted(Arc<dyn Node>, AtomicU64);
//!
//! impl NodeWrapper for Counted {
//!     fn inner(&self) -> &Arc<dyn Node> {
//!         &self.0
//!     }
//!
//!     fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
//!         self.1.fetch_add(1, Ordering::Relaxed);
//!         self.0.clone().acquire(request)
//!     }
//! }
//!
//! # #[cfg(not(feature = "memory"))] fn main() {}
//! # #[cfg(feature = "memory")] #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // The first builder starts the nodes. Give both builders the same settings.
//! let node = Locks::builder().memory().build().await?.nodes()[0].clone();
//! let counted = Arc::new(Counted(node, AtomicU64::new(0)));
//! let locks = Locks::builder().node(counted.clone()).build().await?;
//!
//! locks.lock("report").acquire().await?.release().await?;
//! assert_eq!(counted.1.load(Ordering::Relaxed), 1);
//! # Ok(())
//! # }
//! ```

use std::fmt;
use std::sync::Arc;

use super::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeFuture, NodeRequest, PeriodRecord,
    PeriodRequest, PeriodScope, QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest,
    Watch,
};
use crate::id::{Instant, LockName};

/// Defines [`NodeWrapper`] and its implementation of [`Node`] from one list of methods.
macro_rules! define_wrapper {
    (
        getters { $(fn $getter:ident() -> $value:ty;)+ }
        requests { $(fn $request:ident($($argument:ident: $type:ty),*) -> $reply:ty;)+ }
    ) => {
        /// A [`Node`] that forwards to another one. Override only the methods that you need; the
        /// contract of `Node` applies to them.
        ///
        /// Where both traits are imported, call a wrapper's own method as `Node::address(self)`.
        pub trait NodeWrapper: Send + Sync + fmt::Debug + 'static {
            /// The wrapped node.
            fn inner(&self) -> &Arc<dyn Node>;

            /// Sends each request whose method is not overridden. Override this to intercept all of
            /// them, for example to time them. Notifications and the later pages of a list do not
            /// pass through here.
            fn forward<T: Send + 'static>(
                self: Arc<Self>,
                request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static,
            ) -> NodeFuture<T> {
                request(Arc::clone(self.inner()))
            }

            /// Hands the request back, because [`Node::submit`] of the wrapped node would bypass
            /// this wrapper's `acquire`, `extend`, `raise` and `release`. That costs one task for
            /// each request.
            fn submit(self: Arc<Self>, request: NodeRequest, _give_up_at: Instant) -> Option<NodeRequest> {
                Some(request)
            }

            $(#[doc = concat!("Forwards [`Node::", stringify!($getter), "`].")]
            fn $getter(&self) -> $value {
                self.inner().$getter()
            })+

            $(#[doc = concat!("Forwards [`Node::", stringify!($request), "`].")]
            fn $request(self: Arc<Self>, $($argument: $type),*) -> NodeFuture<$reply> {
                self.forward(move |node| node.$request($($argument),*))
            })+
        }

        impl<W: NodeWrapper> Node for W {
            fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
                NodeWrapper::submit(self, request, give_up_at)
            }

            $(fn $getter(&self) -> $value {
                NodeWrapper::$getter(self)
            })+

            $(fn $request(self: Arc<Self>, $($argument: $type),*) -> NodeFuture<$reply> {
                NodeWrapper::$request(self, $($argument),*)
            })+
        }
    };
}

define_wrapper! {
    getters {
        fn address() -> &str;
        fn abilities() -> Abilities;
        fn clock() -> Option<ClockReading>;
        fn memory_status() -> MemoryStatus;
        fn incarnation() -> Option<Incarnation>;
        fn reconnect() -> Option<NodeFuture<()>>;
    }
    requests {
        fn probe() -> Identity;
        fn acquire(request: AcquireRequest) -> Reply;
        fn extend(request: ExtendRequest) -> Reply;
        fn raise(request: RaiseRequest) -> Reply;
        fn release(request: ReleaseRequest) -> Released;
        fn revoke(request: RevokeRequest) -> Reply;
        fn list() -> NamePage;
        fn inspect(name: LockName) -> Inspection;
        fn watch(name: LockName) -> Watch;
        fn leave_queue(place: QueuePlace) -> ();
        fn watch_blocker(blocker: Blocker) -> Watch;
        fn period(scope: PeriodScope, request: PeriodRequest) -> Option<PeriodRecord>;
        fn list_periods(scope: PeriodScope) -> NamePage;
        fn examine() -> Examination;
        fn mark(request: MarkRequest) -> MemoryStatus;
        fn swap_roster(expected: Vec<u8>, new: Vec<u8>) -> Vec<u8>;
    }
}
