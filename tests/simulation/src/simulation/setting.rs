//! The initial state of a run: its nodes, its clients and their configurations.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use super::faults::Trouble;
use super::operators::Procedure;
use super::workload::{Feature, Operation, Traffic};

/// The world of one run, as its plan has drawn it.
#[derive(Debug, Clone)]
pub(crate) struct Setting {
    pub(crate) nodes: usize,
    /// The number of extra servers, which are in no client's list until the set changes.
    pub(crate) spare: usize,
    pub(crate) procedures: Vec<Procedure>,
    /// If not empty, only the clocks of these nodes are set: ahead for an even node, and back for
    /// an odd one.
    pub(crate) wrong_clocks: Vec<usize>,
    /// The time by which all clocks of the other fleet are behind.
    pub(crate) other_fleet_lag: Duration,
    pub(crate) names: usize,
    /// The operations that tasks draw from, with their weights.
    pub(crate) operations: Vec<(u64, Operation)>,
    pub(crate) features: Vec<Feature>,
    /// The name of the group that locks leave, with [`Feature::Groups`].
    pub(crate) old_group: &'static str,
    /// Whether [`super::health`] knows all faults of the plan. Otherwise no node counts as healthy.
    pub(crate) tracks_health: bool,
    /// The longest TTL, which is also the length of a quarantine.
    pub(crate) longest_ttl: Duration,
    /// Whether the run starts with `init`, which skips the first quarantine.
    pub(crate) init: bool,
    /// Whether nodes keep all their data, and their clocks are never set.
    pub(crate) nodes_keep: bool,
    /// Whether nodes notify waiters of a release. Otherwise waiters poll.
    pub(crate) tells: bool,
    /// The rate error of each node's clock, in parts per million. Empty if all are exact.
    pub(crate) node_rates: Vec<i32>,
    /// The requests a second that each node can run; empty: any number.
    pub(crate) capacities: Vec<u32>,
    pub(crate) clients: Vec<Profile>,
    /// The number of clients that join late. They are the last in the list.
    pub(crate) late: usize,
    pub(crate) network: Network,
    /// A node that is down until the faults end.
    pub(crate) dead_node: Option<usize>,
    /// The faults other than those of single messages, with their weights.
    pub(crate) troubles: Vec<(u64, Trouble)>,
    /// The number of such faults in a run.
    pub(crate) steps: usize,
    /// The time after the repairs by which every client must be able to acquire.
    pub(crate) recovery: Duration,
}

impl Setting {
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(crate) fn does(&self, operation: Operation) -> bool {
        self.operations.iter().any(|(_, known)| *known == operation)
    }

    pub(crate) fn suffers(&self, trouble: Trouble) -> bool {
        self.troubles.iter().any(|(_, known)| *known == trouble)
    }

    /// The most time that the workload states for a long step.
    pub(crate) fn longest_step(&self) -> Duration {
        if self.has(Feature::LongSteps) { self.longest_ttl * 5 / 2 } else { Duration::ZERO }
    }

    /// The longest takeover delay that outlasts the longest TTL.
    pub(crate) fn longest_delay(&self) -> Duration {
        if self.has(Feature::LongDelays) { self.longest_ttl * 20 } else { Duration::ZERO }
    }

    pub(crate) fn has_procedure(&self, procedure: Procedure) -> bool {
        self.procedures.contains(&procedure)
    }

    /// The number of servers.
    pub(crate) fn servers(&self) -> usize {
        let has_stand_in =
            self.has_procedure(Procedure::EditList) || self.has_procedure(Procedure::MoveAddress);
        self.stand_in() + usize::from(has_stand_in) + self.other_fleet().len()
    }

    /// The servers of a second fleet. A run that has them has no spare ones.
    pub(crate) fn other_fleet(&self) -> Range<usize> {
        let exists = self.has_procedure(Procedure::MixList) || self.has_procedure(Procedure::BlueGreen);
        self.nodes..self.nodes * if exists { 2 } else { 1 }
    }

    /// The server whose own address is in no list that a command issues.
    pub(crate) fn stand_in(&self) -> usize {
        self.nodes + self.spare
    }

    /// The size below which operators do not shrink a list. Wrong clocks must stay a minority.
    pub(crate) fn fewest_nodes(&self) -> usize {
        (2 * self.wrong_clocks.len() + 1).max(self.nodes.min(2))
    }

    /// The names of the operations, features and faults that are on.
    pub(crate) fn switches(&self) -> Vec<String> {
        let operations = self.operations.iter().map(|(_, operation)| format!("{operation:?}"));
        let features = self.features.iter().map(|feature| format!("{feature:?}"));
        let faults = self.troubles.iter().map(|(_, trouble)| format!("{trouble:?}"));
        let procedures = self.procedures.iter().map(|procedure| format!("{procedure:?}"));
        let network = format!("{:?}Network", self.network);
        operations.chain(features).chain(faults).chain(procedures).chain([network]).collect()
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, dead_node, longest_ttl, tells, .. } = self;
        writeln!(f, "{nodes} nodes, down: {dead_node:?}, max_ttl: {longest_ttl:?}, notifications: {tells}")?;
        writeln!(f, "capacities: {:?}", self.capacities)?;
        writeln!(f, "switches: {}", self.switches().join(" "))?;
        self.clients
            .iter()
            .enumerate()
            .try_for_each(|(client, profile)| writeln!(f, "client {client}: {profile:?}"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// One process, which starts even without a quorum.
    Service,
    /// A new process for each operation, like a command.
    OneOperation,
}

/// The faults of single messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Network {
    Slow,
    /// Now and then a reply is lost, too.
    Forgetful,
    /// Messages are lost, refused, delayed and duplicated.
    Bad,
}

/// A client: its clock, its configuration and its habits.
#[derive(Debug, Clone)]
pub(crate) struct Profile {
    pub(crate) lifetime: Lifetime,
    /// The one-way latency to each node. If empty, each message takes up to 3 ms.
    pub(crate) distances: Vec<Duration>,
    pub(crate) fencing: bool,
    pub(crate) wait_queue: bool,
    pub(crate) rate_ppm: i32,
    /// The number of concurrent tasks.
    pub(crate) tasks: usize,
    /// The most rounds that it has in flight; `None` for the default.
    pub(crate) max_rounds: Option<usize>,
    /// The TTL that its `Locks` has as a default.
    pub(crate) usual_ttl: Duration,
    pub(crate) node_timeout: Option<Duration>,
    pub(crate) drift_factor: f64,
    pub(crate) acquire_interval: Duration,
    pub(crate) retries: Option<u32>,
    pub(crate) renew_limit: Option<Duration>,
    /// The most handoffs of one lease.
    pub(crate) handoff: u32,
    /// The one name that it asks for; `None`: mostly the first one.
    pub(crate) name: Option<usize>,
    /// The TTLs of its locks, in milliseconds.
    pub(crate) ttl: Range<u64>,
    /// How long it waits for a lock, in milliseconds.
    pub(crate) wait: Range<u64>,
    /// The usual and the occasional limit of the hold time, in milliseconds.
    pub(crate) hold: (u64, u64),
    /// The longest pause between two operations, in milliseconds.
    pub(crate) think: u64,
    /// The most operations of each task.
    pub(crate) rounds: usize,
    /// The calls by which its old process is compared with a new one.
    pub(crate) traffic: Traffic,
}

impl Profile {
    /// The node timeout of a lock with this TTL.
    pub(crate) fn node_timeout_for(&self, ttl: Duration) -> Duration {
        self.node_timeout.unwrap_or((ttl / 20).clamp(Duration::from_millis(50), Duration::from_millis(500)))
    }

    pub(crate) fn new(ttl: Range<u64>) -> Self {
        Self {
            lifetime: Lifetime::Service,
            distances: Vec::new(),
            fencing: true,
            wait_queue: true,
            rate_ppm: 0,
            tasks: 1,
            max_rounds: None,
            usual_ttl: Duration::from_millis(500),
            node_timeout: None,
            drift_factor: 0.01,
            acquire_interval: Duration::from_millis(20),
            retries: None,
            renew_limit: None,
            handoff: 64,
            name: None,
            ttl,
            wait: 10..3_000,
            hold: (500, 3_000),
            think: 50,
            rounds: 6,
            traffic: Traffic {
                calls: 8,
                interval: Duration::from_millis(30),
                wait: Duration::from_millis(300),
            },
        }
    }
}
