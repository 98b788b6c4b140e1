//! A wrapper that adds one defect to a correct node.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use redlock::LockName;
use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Inspection,
    MarkRequest, MemoryStatus, NamePage, Node, NodeError, NodeFuture, PeriodRecord, PeriodRequest,
    PeriodScope, QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};

/// The context of a defect.
#[derive(Clone)]
pub(crate) struct Place {
    /// The node without the defect.
    pub(crate) node: Arc<dyn Node>,
    /// The table behind it.
    pub(crate) table: Arc<MemoryNode>,
    pub(crate) env: Arc<dyn Env>,
}

impl Place {
    pub(crate) async fn sleep(&self, millis: u64) {
        self.env.sleep_until(self.env.now().saturating_add(Duration::from_millis(millis))).await;
    }
}

/// A request to a node. Those that the library has no single type for have one here.
pub(crate) trait Ask: Clone + Send + Sync + 'static {
    type Answer: Send + 'static;
    fn ask(self, node: Arc<dyn Node>) -> NodeFuture<Self::Answer>;
    fn defect(wrong: &Wrong) -> &OnceLock<Defect<Self>>;
}

type Defect<Q> = Arc<dyn Fn(Place, Q) -> NodeFuture<<Q as Ask>::Answer> + Send + Sync>;
type Says = Arc<dyn Fn(&mut Abilities) + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Probe;
#[derive(Clone)]
pub(crate) struct Examine;
#[derive(Clone)]
pub(crate) struct List;
#[derive(Clone)]
pub(crate) struct Look(pub(crate) LockName);
#[derive(Clone)]
pub(crate) struct Wait(pub(crate) LockName);
#[derive(Clone)]
pub(crate) struct Period(pub(crate) PeriodScope, pub(crate) PeriodRequest);

macro_rules! requests {
    ($($operation:ident($($given:ident: $type:ty),*) -> $answer:ty, $request:ty: $made:expr, $send:expr;)+) => {
        /// The defects of a node. Operations without one pass through.
        #[derive(Clone, Default)]
        pub(crate) struct Wrong {
            $($operation: OnceLock<Defect<$request>>,)+
            abilities: Option<Says>,
            prints: &'static str,
            tells_no_time: bool,
            /// The table's safeguard that is switched off.
            pub(crate) lacks: Option<&'static str>,
            pub(crate) is_unmarked: bool,
        }

        $(impl Ask for $request {
            type Answer = $answer;

            fn ask(self, node: Arc<dyn Node>) -> NodeFuture<$answer> {
                let send: fn(Arc<dyn Node>, Self) -> NodeFuture<$answer> = $send;
                send(node, self)
            }

            fn defect(wrong: &Wrong) -> &OnceLock<Defect<Self>> {
                &wrong.$operation
            }
        })+

        impl NodeWrapper for WrongNode {
            fn inner(&self) -> &Arc<dyn Node> {
                &self.place.node
            }

            fn abilities(&self) -> Abilities {
                let mut abilities = self.place.node.abilities();
                self.wrong.abilities.iter().for_each(|change| change(&mut abilities));
                abilities
            }

            fn clock(&self) -> Option<ClockReading> {
                self.place.node.clock().filter(|_| !self.wrong.tells_no_time)
            }

            $(fn $operation(self: Arc<Self>, $($given: $type),*) -> NodeFuture<$answer> {
                self.ask($made)
            })+
        }
    };
}

requests! {
    probe() -> Identity, Probe: Probe, |node, _| node.probe();
    acquire(it: AcquireRequest) -> Reply, AcquireRequest: it, |node, it| node.acquire(it);
    leave_queue(it: QueuePlace) -> (), QueuePlace: it, |node, it| node.leave_queue(it);
    watch_blocker(it: Blocker) -> Watch, Blocker: it, |node, it| node.watch_blocker(it);
    extend(it: ExtendRequest) -> Reply, ExtendRequest: it, |node, it| node.extend(it);
    raise(it: RaiseRequest) -> Reply, RaiseRequest: it, |node, it| node.raise(it);
    release(it: ReleaseRequest) -> Released, ReleaseRequest: it, |node, it| node.release(it);
    revoke(it: RevokeRequest) -> Reply, RevokeRequest: it, |node, it| node.revoke(it);
    period(scope: PeriodScope, it: PeriodRequest) -> Option<PeriodRecord>, Period: Period(scope, it),
        |node, it| node.period(it.0, it.1);
    list_periods(scope: PeriodScope) -> NamePage, PeriodScope: scope, |node, scope| node.list_periods(scope);
    list() -> NamePage, List: List, |node, _| node.list();
    inspect(name: LockName) -> Inspection, Look: Look(name), |node, look| node.inspect(look.0);
    watch(name: LockName) -> Watch, Wait: Wait(name), |node, wait| node.watch(wait.0);
    examine() -> Examination, Examine: Examine, |node, _| node.examine();
    mark(it: MarkRequest) -> MemoryStatus, MarkRequest: it, |node, it| node.mark(it);
}

impl Wrong {
    /// Replaces the handler for requests of this type.
    pub(crate) fn on<Q: Ask, F>(self, defect: impl Fn(Place, Q) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Q::Answer, NodeError>> + Send + 'static,
    {
        let defect: Defect<Q> = Arc::new(move |at, request| Box::pin(defect(at, request)));
        assert!(Q::defect(&self).set(defect).is_ok(), "one defect a request");
        self
    }

    /// Modifies requests of this type.
    pub(crate) fn asks<Q: Ask>(self, change: impl Fn(&mut Q) + Send + Sync + 'static) -> Self {
        self.on(move |at, mut request: Q| {
            change(&mut request);
            request.ask(at.node)
        })
    }

    /// Modifies the replies to requests of this type.
    pub(crate) fn says<Q: Ask>(self, change: impl Fn(&mut Q::Answer) + Send + Sync + 'static) -> Self {
        let change = Arc::new(change);
        self.on(move |at, request: Q| {
            let (asked, change) = (request.ask(at.node), Arc::clone(&change));
            async move {
                let mut answer = asked.await?;
                change(&mut answer);
                Ok(answer)
            }
        })
    }

    pub(crate) fn can(self, change: impl Fn(&mut Abilities) + Send + Sync + 'static) -> Self {
        Self { abilities: Some(Arc::new(change)), ..self }
    }

    pub(crate) fn prints(self, prints: &'static str) -> Self {
        Self { prints, ..self }
    }

    pub(crate) fn lacking(self, protection: &'static str) -> Self {
        Self { lacks: Some(protection), ..self }
    }

    pub(crate) fn without_marker(self) -> Self {
        Self { is_unmarked: true, ..self }
    }

    pub(crate) fn tells_no_time(self) -> Self {
        Self { tells_no_time: true, ..self }
    }
}

pub(crate) struct WrongNode {
    pub(crate) place: Place,
    pub(crate) wrong: Wrong,
}

impl WrongNode {
    fn ask<Q: Ask>(&self, request: Q) -> NodeFuture<Q::Answer> {
        match Q::defect(&self.wrong).get() {
            Some(defect) => defect(self.place.clone(), request),
            None => request.ask(Arc::clone(&self.place.node)),
        }
    }
}

impl fmt::Debug for WrongNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WrongNode({}{})", self.place.node.address(), self.wrong.prints)
    }
}
