//! Injects scripted or random network and server faults into a node.

mod delivery;
mod fault;
mod link;
mod operations;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};

use crate::env::{Env, MutexGuard, lock};
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::Node;
use delivery::Seen;
use link::Links;

pub use fault::{Delay, Fault};

/// One client's connection to a node, with injected faults.
///
/// A request is in flight from the first poll of its future, and takes effect even if that future
/// is dropped. Requests of one connection arrive in the order in which they were sent, whatever
/// their delays. Give each client a `FaultyNode` of its own, and the world's environment to all of
/// them: a network does not stop when a client does.
pub struct FaultyNode {
    node: Arc<dyn Node>,
    env: Arc<dyn Env>,
    address: Arc<str>,
    script: Mutex<Script>,
    links: Mutex<Links>,
    log: Mutex<Vec<Event>>,
    seen: Mutex<Seen>,
}

/// The operations of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// [`Node::probe`], and [`Node::swap_roster`], which changes what a probe returns.
    Probe,
    /// [`Node::mark`], and [`Node::revoke`], which marks one name.
    Mark,
    /// [`Node::acquire`]
    Acquire,
    /// [`Node::extend`]
    Extend,
    /// [`Node::raise`]
    Raise,
    /// [`Node::release`]
    Release,
    /// [`Node::inspect`], and [`Node::list`], which does so for all names.
    Inspect,
    /// [`Node::examine`]
    Examine,
    /// [`Node::watch`]
    Watch,
    /// The notification of a watch, on its way from the node.
    Notify,
}

/// An operation that reached the node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// When, on the clock of the `FaultyNode`'s environment.
    pub at: Instant,
    /// Which operation.
    pub op: Op,
    /// The lock it was about; `None` for a probe or an examination.
    pub name: Option<LockName>,
    /// The owner it named; `None` for those that name none.
    pub owner: Option<OwnerToken>,
}

#[derive(Default)]
struct Script {
    next: BTreeMap<Op, VecDeque<Fault>>,
    per_op: BTreeMap<Op, Weighted>,
    all: Weighted,
}

/// Faults with their weights.
type Weighted = Vec<(u32, Fault)>;

impl FaultyNode {
    /// Wraps `node`, initially without faults. `env` delays the requests and keeps them running
    /// when nobody waits for them.
    pub fn new(node: Arc<dyn Node>, env: Arc<dyn Env>) -> Arc<Self> {
        Arc::new(Self {
            address: node.address().into(),
            seen: Mutex::new(Seen::of(&*node)),
            node,
            env,
            script: Mutex::default(),
            links: Mutex::new(Links::new()),
            log: Mutex::default(),
        })
    }

    /// Applies this fault to every request from now on, replacing any faults set for all or for
    /// individual operations.
    pub fn set(&self, fault: Fault) {
        self.set_random([(1, fault)]);
    }

    /// Applies this fault to every request of this operation from now on.
    pub fn set_for(&self, op: Op, fault: Fault) {
        self.script().per_op.insert(op, vec![(1, fault)]);
    }

    /// From now on, every request gets one of these faults, drawn by weight from the environment's
    /// random source. Replaces any faults set for all or for individual operations.
    pub fn set_random(&self, faults: impl IntoIterator<Item = (u32, Fault)>) {
        let mut script = self.script();
        script.per_op.clear();
        script.all = faults.into_iter().collect();
    }

    /// Applies this fault to the next request of this operation that does not have a scripted fault
    /// yet. It takes precedence over any fault that was set.
    pub fn next(&self, op: Op, fault: Fault) {
        self.script().next.entry(op).or_default().push_back(fault);
    }

    /// Pauses the server, as SIGSTOP does. Connections are accepted and requests queue up, but none
    /// gets a reply.
    pub fn hang(&self) {
        self.links().hang();
    }

    /// Resumes the server, which runs the queued requests in order.
    pub fn resume(self: &Arc<Self>) {
        let idle = self.links().resume();
        for link in idle {
            self.start_carrying(link);
        }
    }

    /// Breaks the connection, so that waiting callers get
    /// [`Disconnected`](crate::node::NodeErrorKind::Disconnected). Requests in flight still arrive,
    /// and later ones, which use a new connection, may overtake them.
    pub fn break_connection(&self) {
        let broken = self.links().break_current();
        drop(broken);
    }

    /// The operations that have reached the node, in order of arrival.
    pub fn log(&self) -> Vec<Event> {
        lock(&self.log).clone()
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        lock(&self.script)
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        lock(&self.links)
    }

    fn fault_for(&self, op: Op) -> Fault {
        let mut script = self.script();
        if let Some(fault) = script.next.get_mut(&op).and_then(VecDeque::pop_front) {
            return fault;
        }

        let faults = script.per_op.get(&op).unwrap_or(&script.all);
        let total: u64 = faults.iter().map(|(weight, _)| u64::from(*weight)).sum();
        if total == 0 {
            return Fault::none();
        }

        let mut draw = if faults.len() == 1 { 0 } else { self.env.jitter() % total };
        for (weight, fault) in faults {
            let weight = u64::from(*weight);
            if draw < weight {
                return fault.clone();
            }
            draw -= weight;
        }

        Fault::none()
    }
}

impl fmt::Debug for FaultyNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyNode").field("node", &self.node).finish_non_exhaustive()
    }
}
