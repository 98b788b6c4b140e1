//! Starts each store on machines of its own. The library's fixtures cannot do that, because they
//! listen on loopback.

mod etcd;
mod memcached;
mod redis;
mod zookeeper;

use anyhow::{Result, bail};
use redlock_testkit::servers::Layout;
use redlock_testkit::support::Certificates;

use super::Fault;
use super::host::DOMAIN;
use super::machine::Machine;
use crate::cell::Cell;

pub(super) trait Store: Send {
    /// The number of machines.
    fn size(&self) -> usize {
        3
    }

    /// The port that clients list.
    fn port(&self) -> u16;

    /// Further lines for the clients' configuration.
    fn client_settings(&self) -> String {
        String::new()
    }

    /// Starts the servers of one machine.
    fn launch(&self, machine: &mut Machine) -> Result<()>;

    /// Introduces new servers to each other, if their configuration does not.
    fn assemble(&self, _machines: &[Machine]) -> Result<()> {
        Ok(())
    }

    fn is_ready(&self, machine: &Machine) -> bool;

    /// Whether this machine has the master or the leader. An independent server is its own master.
    fn is_leader(&self, _machine: &Machine) -> bool {
        true
    }

    /// Whether a promoted server waits for `maxExpiration` before it grants locks.
    fn quarantines_successor(&self) -> bool {
        false
    }
}

pub(super) fn of(cell: Cell, fault: Fault) -> Result<Box<dyn Store>> {
    let certificates = cell.has_tls.then(|| Certificates::for_server(&format!("*.{DOMAIN}")));
    let fails_over = fault.causes_failover();

    Ok(match cell.layout {
        Layout::ThreeRedis => Box::new(redis::Masters { count: 3, certificates }),
        Layout::OneRedis => Box::new(redis::Masters { count: 1, certificates }),
        Layout::Sentinel => Box::new(redis::Sentinel { fails_over }),
        Layout::Cluster => Box::new(redis::Cluster { fails_over }),
        Layout::ThreeMemcached => Box::new(memcached::Memcached),
        Layout::Etcd => Box::new(etcd::Etcd),
        Layout::ZooKeeper => Box::new(zookeeper::ZooKeeper),
        Layout::OneMemcached | Layout::Directory => bail!("{cell} is not a cell of the network drills"),
    })
}
