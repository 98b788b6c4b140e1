//! The stores other than Redis: memcached servers, an etcd or ZooKeeper ensemble, or a directory.

mod inspect;

use std::time::{Duration, SystemTime};

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{ClockStep, EtcdEnsemble, MemcachedServer, ServerError};
use redlock_testkit::child;
use redlock_testkit::network::Protocol;
use redlock_testkit::servers::{Layout, Options, Server, Servers as Store};
use redlock_testkit::support::poll;

use super::text::{failure, server_failure};
use super::{Action, CLOCK_STEPS, Fleet, FleetError, Servers, control, text};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// A killed member of an ensemble restarts with its data, and memcached always starts empty. With a
/// directory, faults can hit only the clients.
#[derive(Debug)]
pub(super) struct StoreFleet {
    layout: Layout,
    store: Store,
    program: String,
}

impl StoreFleet {
    pub(super) fn start(layout: Layout, nodes: usize) -> Result<Self, FleetError> {
        if layout == Layout::Etcd && cfg!(not(feature = "etcd")) {
            return Err(FleetError::NotBuilt { feature: "etcd", hint: ", which needs `protoc`" });
        }

        let subject = subject(layout);
        check_size(layout, nodes).map_err(|detail| failure(subject, detail))?;

        let options = Options {
            is_steady: false,
            may_evict: true,
            has_own_clocks: redlock_testkit::try_clock_shim().is_some(),
            ..Options::default()
        };
        let store = options.start_with_size(layout, nodes).map_err(|error| server_failure(subject, error))?;
        let program = inspect::program(&store).map_err(|error| server_failure(subject, error))?;
        Ok(Self { layout, store, program })
    }

    fn failure(&self, error: impl Into<anyhow::Error>) -> FleetError {
        server_failure(subject(self.layout), error)
    }

    /// Whether most members are running and not paused.
    fn has_majority(&self) -> bool {
        let members = self.store.members();
        let up = members.iter().filter(|member| member.is_running() && !is_paused(**member)).count();
        2 * up > members.len()
    }
}

impl Fleet for StoreFleet {
    fn kind(&self) -> &'static str {
        match self.layout {
            Layout::ThreeMemcached => "memcached",
            layout => layout.table(),
        }
    }

    fn server(&self) -> String {
        self.program.clone()
    }

    fn servers(&self) -> Servers {
        if self.layout.is_ensemble() { Servers::Members } else { Servers::Nodes }
    }

    fn protocol(&self) -> Option<Protocol> {
        (self.layout != Layout::Directory).then_some(Protocol::Bytes)
    }

    fn addresses(&self) -> Vec<String> {
        self.store.addresses()
    }

    fn config(&self, reached_at: &[String]) -> String {
        let table = match self.layout {
            Layout::Directory => self.layout.configuration(&self.addresses()),
            // This is 5.5 ticks of 200 ms.
            Layout::ZooKeeper => self.layout.configuration(reached_at) + "touchDelay = \"1100ms\"\n",
            _ => self.layout.configuration(reached_at),
        };

        let store = self.layout.table();
        format!("[lock]\ndefault = \"{store}\"\n\n{table}prefix = \"{}\"\n", RedisConfig::DEFAULT_PREFIX)
    }

    fn actions(&self) -> Vec<Action> {
        use Action::{Flush, Kill, Pause, Resume, Start, StartEmpty};

        match self.layout {
            Layout::Directory => Vec::new(),
            Layout::Etcd | Layout::ZooKeeper => vec![Kill, Start, Pause, Resume],
            _ => {
                let mut actions = vec![Kill, Start, StartEmpty, Pause, Resume, Flush];
                if redlock_testkit::try_clock_shim().is_some() {
                    actions.extend(CLOCK_STEPS);
                }
                actions
            }
        }
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        self.require(action)?;
        if let Store::Memcached(servers) = &self.store {
            return act_on_memcached(text::pick(self, servers, node)?, action);
        }

        let member = *text::pick(self, &self.store.members(), node)?;
        let launches = control::launches(member, action);
        control::act(member, action)?;

        // No member accepts requests without a majority.
        if launches && self.has_majority() {
            member.wait_until_ready().map_err(|error| server_failure(&member.address(), error))?;
        }
        Ok(())
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let address = text::pick(self, &self.addresses(), node)?.clone();
        inspect::lock_keys(&self.store, node, prefix).map_err(|error| server_failure(&address, error))
    }

    fn leader(&self) -> Result<usize, FleetError> {
        if !self.layout.is_ensemble() {
            return Err(super::no_leader(self.kind()));
        }

        poll(ELECTION_TIMEOUT, || self.store.leader(), Result::is_ok).map_err(|error| self.failure(error))
    }

    fn end_locks(&self) -> Result<(), FleetError> {
        let Store::Etcd(ensemble) = &self.store else { return Err(super::no_revocation(self.kind())) };
        revoke_lock_leases(ensemble).map_err(|error| self.failure(error))
    }
}

/// The name of the whole store in an error.
fn subject(layout: Layout) -> &'static str {
    if layout.is_ensemble() { "the members" } else { "the nodes" }
}

fn check_size(layout: Layout, nodes: usize) -> Result<(), &'static str> {
    match (layout, nodes) {
        (Layout::Directory, 1) | (Layout::ZooKeeper, 1 | 3) => Ok(()),
        (Layout::Directory, _) => Err("locks in files have one directory; expected --nodes 1"),
        (Layout::ZooKeeper, _) => Err("expected --nodes 1 or --nodes 3"),
        (_, 0) => Err("there are none; expected one at least"),
        _ => Ok(()),
    }
}

fn act_on_memcached(server: &MemcachedServer, action: Action) -> Result<(), FleetError> {
    let result = match action {
        Action::ClockForward(by) => server.step_clock(ClockStep::Forward(by)),
        Action::ClockBack(by) => server.step_clock(ClockStep::Back(by)),
        Action::ClockRight => server.set_clock(SystemTime::now()),
        _ => return control::act(server, action),
    };
    result.map_err(|error| server_failure(&server.address(), error))
}

fn revoke_lock_leases(ensemble: &EtcdEnsemble) -> Result<(), ServerError> {
    ensemble.lock_leases()?.into_iter().try_for_each(|lease| ensemble.revoke(lease))
}

fn is_paused(member: &dyn Server) -> bool {
    member.pid().and_then(child::state) == Some('T')
}
