//! The servers of a run, and the actions that inject faults into them.
//!
//! Every store can run as local processes. Redis can also run in containers, behind sentinels, or
//! elsewhere.

mod backup;
mod client;
mod control;
#[cfg(feature = "docker")]
pub mod docker;
mod error;
mod open;
mod process;
mod sentinel;
mod store;
mod text;
mod urls;

pub use client::ask;
pub use error::FleetError;
pub use open::{KINDS, nodes_by_default, open};
pub use process::ProcessFleet;
pub use sentinel::SentinelFleet;
pub use urls::UrlFleet;

use std::fmt;
use std::io;
use std::mem::discriminant;
use std::net::Ipv4Addr;
use std::time::Duration;

use fred::types::Value;
use redlock_testkit::network::{Network, Protocol, SentinelGroup};

/// The role of a fleet's servers in a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Servers {
    /// Independent nodes, of which a lock needs a majority.
    /// A restarted node may have lost its locks, so it grants nothing for a while.
    Nodes,
    /// Members of one store, which is the only node of a lock and works while a majority of them
    /// does. A restarted member keeps its data, and catches up with the others.
    Members,
}

/// A set of servers. Each is called a node here, even as a member of an ensemble.
/// Dropping a fleet leaves no process, container, file or key behind.
pub trait Fleet: Send + Sync + fmt::Debug {
    /// The name of this kind of fleet, such as `process`.
    fn kind(&self) -> &'static str;

    /// The program of the servers and its version, as far as known.
    fn server(&self) -> String;

    fn servers(&self) -> Servers {
        Servers::Nodes
    }

    /// The wire protocol, or `None` for a store without a network.
    fn protocol(&self) -> Option<Protocol> {
        Some(Protocol::Resp)
    }

    /// The address of each node: `HOST:PORT`, or a path. Only a failover by sentinels changes it.
    fn addresses(&self) -> Vec<String>;

    /// The servers and sentinels of a fleet whose only node is the master that the sentinels name.
    fn sentinels(&self) -> Option<SentinelGroup> {
        None
    }

    /// The TOML configuration of a client that reaches the nodes, or their sentinels, at these
    /// addresses. The table of the store comes last, so the caller can append settings.
    fn config(&self, reached_at: &[String]) -> String;

    /// The URLs of Redis nodes at these addresses, with a user that any lock library can work with.
    fn redis_urls(&self, _reached_at: &[String]) -> Option<Vec<String>> {
        None
    }

    /// The supported actions. Their parameters are placeholders.
    fn actions(&self) -> Vec<Action> {
        Vec::new()
    }

    /// Whether the fleet supports this action, whatever its parameter is.
    fn can(&self, action: Action) -> bool {
        self.actions().iter().any(|supported| discriminant(supported) == discriminant(&action))
    }

    /// Fails unless the fleet supports this action.
    fn require(&self, action: Action) -> Result<(), FleetError> {
        if !self.can(action) {
            return Err(FleetError::Unsupported { fleet: self.kind(), action });
        }
        Ok(())
    }

    /// Performs an action, and waits for its effect. A node that was started accepts commands then.
    fn act(&self, _node: usize, action: Action) -> Result<(), FleetError> {
        Err(FleetError::Unsupported { fleet: self.kind(), action })
    }

    /// A node's keys under this prefix, apart from the library's internal ones.
    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError>;

    /// Waits until the ensemble has a leader, and returns it.
    fn leader(&self) -> Result<usize, FleetError> {
        Err(no_leader(self.kind()))
    }

    /// Deletes all locks without notifying their holders.
    fn end_locks(&self) -> Result<(), FleetError> {
        Err(no_revocation(self.kind()))
    }

    /// Sends a command with all permissions. Only Redis servers that the tool has started support
    /// it.
    fn command(&self, node: usize, _command: &[&str]) -> Result<Value, FleetError> {
        Err(FleetError::Failed {
            node: self.addresses().get(node).cloned().unwrap_or_default(),
            detail: format!("nodes of a {} fleet take no commands of an operator's", self.kind()),
        })
    }
}

fn no_leader(kind: &str) -> FleetError {
    text::failure("the nodes", &format!("in a fleet of kind `{kind}` none leads the others"))
}

fn no_revocation(kind: &str) -> FleetError {
    text::failure("the nodes", &format!("in a fleet of kind `{kind}` locks are ended by their holders"))
}

/// Starts a proxy on `host` for each client and node. A store without a network gets none.
pub fn start_proxies(fleet: &dyn Fleet, host: Ipv4Addr, clients: usize) -> io::Result<Network> {
    if let Some(group) = fleet.sentinels() {
        return Network::start_with_sentinels(host, &group, clients);
    }

    match fleet.protocol() {
        Some(protocol) => Network::start_on(host, protocol, &fleet.addresses(), clients),
        None => Network::start_on(host, Protocol::Bytes, &[], clients),
    }
}

/// The addresses for [`Fleet::config`] of a client that bypasses the proxies.
pub fn direct_addresses(fleet: &dyn Fleet) -> Vec<String> {
    match fleet.sentinels() {
        Some(group) => group.sentinels.iter().map(ToString::to_string).collect(),
        None => fleet.addresses(),
    }
}

/// An operation on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Sends SIGKILL. A dead node is not affected.
    Kill,
    /// Starts a dead node with its files.
    Start,
    /// Starts a dead node without its files.
    StartEmpty,
    /// Restarts the node without its latest writes, like a power loss with `appendfsync everysec`.
    LosePower,
    /// Sends SIGSTOP. The kernel still accepts connections.
    Pause,
    Resume,
    /// Deletes its keys without a restart.
    Flush,
    /// A replica copies its data, and then misses all further writes.
    /// Any other action than `Promote` removes it.
    Lag,
    /// A lagging replica replaces it, at the same address or through the sentinels.
    /// Without `Lag`, the replica misses a moment of writes.
    Promote,
    /// The sentinels promote a replica that has all data.
    /// The old master accepts writes for some seconds more.
    SwitchOver,
    /// Starts a replica, and waits until that has all data.
    Attach,
    /// Removes that replica, if there is one.
    Detach,
    /// Fetches all of its data, as a new replica does, and disconnects.
    BackUp,
    /// Lowers the memory limit, so that the node refuses writes.
    Fill,
    /// Removes that limit.
    Free,
    ClockForward(Duration),
    ClockBack(Duration),
    /// Resets the wall clock to the machine's time.
    ClockRight,
    /// Sets the error of the clock's rate, in parts per million. 0 restores the normal rate.
    ClockRate(i32),
}

/// The actions of every fleet whose clocks can jump.
pub const CLOCK_STEPS: [Action; 3] =
    [Action::ClockForward(Duration::ZERO), Action::ClockBack(Duration::ZERO), Action::ClockRight];
