//! A fleet and one client on virtual time. The client's monitor inspects the nodes only when the
//! test says so.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::{Arc, Mutex};
pub(super) use std::time::Duration;

pub(super) use super::server::Call;
use super::server::{Server, State};
use crate::backend::memory::MemoryNode;
use crate::engine::fleet::Driver;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::env::MutexGuard;
use crate::id::Roster;
pub(super) use crate::node::*;
pub(super) use crate::protocol::safety::validation::Rejection;
use crate::protocol::safety::validation::{Servers, validate_reply};
use crate::testing::virtual_env::VirtualEnv;
use crate::{LockGuard, LockName, Locks, LocksBuilder, OwnerToken, Protections, Ttl};

pub(super) const NAME: &str = "job";
pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const TTL: Duration = Duration::from_secs(10);
pub(super) const MAX_TTL: Duration = Duration::from_secs(30);

/// Long enough for background work, and shorter than any timeout.
pub(super) const MOMENT: Duration = Duration::from_millis(20);

/// Far above the tokens that follow the virtual time.
pub(super) const HIGH_TOKEN: u64 = 1 << 50;

/// The total number of stores. Those that are not in the fleet are empty spares.
const STORES: usize = 8;

pub(super) struct Fleet {
    pub(super) locks: Locks,
    pub(super) stores: Vec<Arc<MemoryNode>>,
    servers: Vec<Arc<Server>>,
    pub(super) time: VirtualEnv,
}

pub(super) fn name() -> LockName {
    LockName::new(NAME).unwrap()
}

/// Checks the reason, because one variant of an error stands for many rules.
#[track_caller]
pub(super) fn assert_fails<T>(result: &Result<T, impl Debug>, reason: &str) {
    let Err(error) = result else { panic!("it has succeeded; expected: {reason}") };
    assert!(format!("{error:?}").contains(reason), "{error:?}; expected: {reason}");
}

fn builder_of(time: &VirtualEnv, servers: &[Arc<Server>]) -> LocksBuilder {
    servers.iter().fold(Locks::builder().env(time.env()), |builder, server| builder.node(server.clone()))
}

impl Fleet {
    pub(super) fn new(nodes: usize) -> Self {
        let time = VirtualEnv::new(1);
        let stores: Vec<_> =
            (0..STORES).map(|_| MemoryNode::guarded("store", time.env(), Protections::default())).collect();

        let mut servers = Vec::new();
        for store in 0..STORES {
            servers.push(Arc::new(Server {
                address: format!("node{store}").into(),
                env: time.env(),
                stores: stores.iter().map(|store| store.clone() as _).collect(),
                state: Mutex::new(State { store, ..State::default() }),
            }));
        }

        let locks = time.block_on(builder_of(&time, &servers[..nodes]).init()).unwrap();
        let fleet = Self { locks, stores, servers, time };
        fleet.monitor().restart_guard.close();
        fleet.time.advance(MOMENT);
        fleet.forget_requests();
        fleet
    }

    pub(super) fn builder(&self, nodes: Range<usize>) -> LocksBuilder {
        builder_of(&self.time, &self.servers[nodes])
    }

    pub(super) fn driver(&self) -> &Arc<Driver> {
        &self.locks.client.driver
    }

    pub(super) fn monitor(&self) -> NodeMonitor<'_> {
        NodeMonitor::of(self.driver()).unwrap()
    }

    pub(super) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.time.block_on(work)
    }

    /// Runs the work, and the event after half a [`MOMENT`]. A delayed reply is on its way then.
    pub(super) fn interrupt<T>(&self, work: impl Future<Output = T>, event: impl FnOnce()) -> T {
        let mut work = Box::pin(work);
        self.assert_pending(&mut work, MOMENT / 2);
        event();
        self.run(work)
    }

    pub(super) fn assert_pending(&self, work: &mut (impl Future + Unpin), time: Duration) {
        let first = self.run(futures::future::select(work, self.time.sleep(time)));
        assert!(matches!(first, futures::future::Either::Right(_)), "it has ended within {time:?}");
    }

    /// One inspection of the monitor, and the probes that it requests.
    pub(super) fn inspect(&self) {
        self.run(self.monitor().inspect());
        self.time.advance(MOMENT);
    }

    pub(super) fn acquire(&self) -> LockGuard {
        self.run(self.locks.lock(NAME).retries(0).acquire()).unwrap()
    }

    pub(super) fn server(&self, node: usize) -> MutexGuard<'_, State> {
        self.servers[node].state()
    }

    pub(super) fn fail(&self, nodes: Range<usize>, call: Call) {
        for node in nodes {
            self.server(node).failures.insert(call, NodeErrorKind::Unreachable);
        }
    }

    pub(super) fn delay(&self, nodes: Range<usize>, call: Call, delay: Duration) {
        for node in nodes {
            self.server(node).delays.insert(call, delay);
        }
    }

    pub(super) fn count(&self, node: usize, call: Call) -> usize {
        self.server(node).calls.iter().filter(|&&known| known == call).count()
    }

    pub(super) fn forget_requests(&self) {
        for server in &self.servers {
            server.state().calls.clear();
            server.state().marks.clear();
        }
    }

    pub(super) fn store(&self, index: usize) -> Arc<MemoryNode> {
        Arc::clone(&self.stores[index])
    }

    pub(super) fn marker(&self, store: usize) -> Marker {
        self.stores[store].memory_status().marker().unwrap()
    }

    /// Changes a marker as another client would.
    pub(super) fn mark(&self, store: usize, config: NodeSetConfig, mark: Mark) {
        self.run(self.store(store).mark(MarkRequest::new(config, mark))).unwrap();
    }

    pub(super) fn raise_floor(&self, store: usize, floor: u64) {
        self.mark(store, self.marker(store).node_set, Mark::Raise { floor });
    }

    pub(super) fn roster(&self, store: usize) -> Option<Roster> {
        Roster::parse(&self.run(self.store(store).probe()).unwrap().roster?)
    }

    pub(super) fn set_roster(&self, store: usize, text: &str) {
        let stored = self.run(self.store(store).probe()).unwrap().roster.unwrap();
        self.run(self.store(store).swap_roster(stored, text.into())).unwrap();
    }

    pub(super) fn key(&self, store: usize) -> Inspection {
        self.run(self.store(store).inspect(name())).unwrap()
    }

    /// Stores the key of an owner outside the client, also during a quarantine.
    pub(super) fn grant(&self, node: usize) -> Grant {
        let owner = OwnerToken::from_bytes([7; OwnerToken::BYTES]);
        let mut request =
            ExtendRequest::new(name(), owner, Ttl::new(TTL).unwrap(), self.time.now() + Ttl::MAX);
        request.restore = true;
        request.fence = Some(Raise::new(1, TTL));

        match self.run(Arc::clone(&self.servers[node]).extend(request)).unwrap() {
            Reply::Granted(grant) => grant,
            Reply::Refused(refusal) => panic!("{refusal:?}"),
        }
    }

    /// The client's decision about the reply to an acquire.
    pub(super) fn validate(&self, node: usize, grant: Grant) -> Result<(), Rejection> {
        let mut result = Ok(());
        let reply = self.driver().validate_vote(node, &Ok(Reply::Granted(grant)), false, |evidence| {
            let decision = validate_reply(node, evidence, &mut Servers::default(), &Protections::default());
            result = decision.map(drop);
            decision
        });

        assert_eq!(reply.is_ok(), result.is_ok(), "a rejected grant becomes an error");
        result
    }

    pub(super) fn vote(&self, node: usize) -> Result<(), Rejection> {
        self.validate(node, self.grant(node))
    }
}
