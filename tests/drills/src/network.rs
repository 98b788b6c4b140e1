//! A real network for one round. Each server, the two clients and a name server have a machine of
//! their own.
//!
//! Unlike a proxy, it loses packets below TCP. The clients meet the kernel's retransmissions and
//! the resolver's timeouts.

mod fault;
mod host;
mod machine;
mod name_server;
mod namespace;
mod store;
mod switch;

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use redlock_testkit::servers::{Layout, wait_until};

use crate::cell::Cell;
use crate::process::Role;
use crate::testbed::Testbed;
pub(crate) use fault::Fault;
use host::Host;
use machine::Machine;
use name_server::NameServer;
use store::Store;
use switch::Switch;

/// Just below the 2 s that leaders are promised to survive.
const SHORT_TIME: Duration = Duration::from_millis(1_800);
/// A leader that cannot renew is stopped within this time.
const TROUBLE_TIME: Duration = Duration::from_secs(10);
/// Outlasts every TTL. TCP retransmits after about 13 and 26 s, so a client that relies on that
/// recovers too late.
const LONG_TIME: Duration = Duration::from_secs(15);
const LOSS_PERCENT: u8 = 5;

pub(crate) struct Network {
    cell: Cell,
    fault: Fault,
    /// The server that a fault hits comes first, so that the clients of etcd use it.
    servers: Vec<Machine>,
    service: Machine,
    standby: Machine,
    name_server: NameServer,
    store: Box<dyn Store>,
    switch: Switch,
}

impl Network {
    pub(crate) fn start(cell: Cell, fault: Fault) -> Result<Self> {
        let switch = Switch::new()?;
        let name_server = NameServer::start(&switch, fault)?;
        let service = Machine::new(Host::SERVICE, &switch)?;
        let standby = Machine::new(Host::STANDBY, &switch)?;

        let store = store::of(cell, fault)?;
        let mut servers = start_servers(&*store, &switch)?;
        let leader =
            servers.iter().position(|server| store.is_leader(server)).context("the store has no leader")?;
        servers.rotate_left(leader);
        if fault == Fault::IsolatedFollower {
            servers.rotate_left(1);
        }

        Ok(Self { cell, fault, servers, service, standby, name_server, store, switch })
    }

    fn address(&self, host: Host) -> String {
        // Host names are the harder case, so only one layout does without them.
        let needs_names = self.cell.has_tls || matches!(self.fault, Fault::NewAddresses(_));
        if self.cell.layout == Layout::ThreeRedis && !needs_names {
            return format!("{}:{}", host.ip(), self.store.port());
        }
        format!("{}:{}", host.name(), self.store.port())
    }

    fn begin_fault(&mut self) -> Result<()> {
        let target = self.servers[0].host;
        let mut others: Vec<_> = self.servers[1..].iter().map(|server| server.host).collect();

        match self.fault {
            Fault::ShortCut => self.switch.cut_for(Host::SERVICE, SHORT_TIME),
            Fault::LongCut => self.switch.cut(&[Host::SERVICE], &Host::ALL),
            Fault::OneWayCut => self.switch.cut_one_way(&Host::ALL, &[Host::SERVICE]),
            Fault::PacketLoss => self.switch.lose(LOSS_PERCENT),
            Fault::ForgottenFlows => self.forget_flows(),
            Fault::DeadNameServer => {
                self.switch.cut(&[Host::NAME_SERVER], &[Host::SERVICE, Host::STANDBY])?;
                self.forget_flows()
            }
            Fault::NewAddresses(_) => {
                self.name_server.publish(&[])?;
                self.switch.cut(&Host::SERVERS, &[Host::SERVICE, Host::STANDBY])
            }
            Fault::IsolatedFollower | Fault::IsolatedLeader => self.switch.cut(&[target], &others),
            Fault::PowerLoss => self.servers[0].power_off(&self.switch),
            Fault::Partition => {
                others.push(Host::STANDBY);
                self.switch.cut(&[target, Host::SERVICE], &others)
            }
        }
    }

    /// Ends a transient fault when its time is up. After a lasting one, waits for the remaining
    /// servers to take over.
    fn await_recovery(&mut self) -> Result<()> {
        let start = Instant::now();
        let duration = match self.fault {
            Fault::ForgottenFlows | Fault::IsolatedFollower => return Ok(()),
            Fault::PowerLoss if self.servers.len() == 1 => {
                self.servers[0].reboot(&self.switch)?;
                self.store.launch(&mut self.servers[0])?;
                wait_until_ready(&*self.store, &self.servers)?;
                SHORT_TIME
            }
            Fault::PowerLoss | Fault::IsolatedLeader => return self.await_failover(),
            Fault::Partition => {
                self.await_failover()?;

                // Two holders can only show if the new master grants locks before the partition
                // ends.
                if self.store.quarantines_successor() { 2 * LONG_TIME } else { LONG_TIME }
            }
            Fault::NewAddresses(_) => {
                // The old addresses stay silent.
                sleep(SHORT_TIME);
                return self.name_server.publish(&Host::SERVERS.map(|host| (host, host.spare_ip())));
            }
            Fault::ShortCut => SHORT_TIME,
            Fault::DeadNameServer | Fault::PacketLoss => TROUBLE_TIME,
            Fault::LongCut | Fault::OneWayCut => LONG_TIME,
        };

        sleep(duration.saturating_sub(start.elapsed()));
        self.switch.heal()
    }

    fn await_failover(&self) -> Result<()> {
        let others = &self.servers[1..];
        wait_until("another server had taken over", || {
            others.iter().any(|other| self.store.is_leader(other))
        })?;
        wait_until_ready(&*self.store, others)
    }

    fn forget_flows(&self) -> Result<()> {
        self.switch.forget(Host::SERVICE, &self.service.ports("-t")?)
    }
}

impl Testbed for Network {
    fn configuration(&self) -> String {
        let addresses: Vec<_> = self.servers.iter().map(|server| self.address(server.host)).collect();
        let layout = self.cell.layout;

        // A quarantine would hide how soon the clients of a single node recover. Sentinel needs one
        // to stay safe in a partition.
        let is_guarded = layout.is_fleet() || layout == Layout::Sentinel;
        let settings = format!("restartGuard = {is_guarded}\n{}", self.store.client_settings());
        let table = layout.configuration(&addresses) + &settings;
        if self.cell.has_tls { table.replace("redis://", "rediss://") } else { table }
    }

    fn command(&self, program: &Path, role: Role) -> Command {
        let machine = if role == Role::Standby { &self.standby } else { &self.service };
        machine.command(program)
    }

    fn cause_event(&mut self) -> Result<()> {
        self.begin_fault()?;
        self.await_recovery()?;

        // Check that the fault dropped packets. Otherwise every build would pass.
        wait_until("the fault had dropped a packet", || {
            self.switch.dropped_packets().is_ok_and(|count| count > 0)
        })
    }
}

fn start_servers(store: &dyn Store, switch: &Switch) -> Result<Vec<Machine>> {
    let hosts = &Host::SERVERS[..store.size()];
    let mut servers = hosts.iter().map(|&host| Machine::new(host, switch)).collect::<Result<Vec<_>>>()?;
    servers.iter_mut().try_for_each(|server| store.launch(server))?;

    // The output of a server that has exited explains more than the timeout.
    let ready = store.assemble(&servers).and_then(|()| wait_until_ready(store, &servers));
    servers.iter_mut().try_for_each(Machine::check_processes)?;
    ready.map(|()| servers)
}

fn wait_until_ready(store: &dyn Store, servers: &[Machine]) -> Result<()> {
    for server in servers {
        wait_until(&format!("{} was ready", server.host.name()), || store.is_ready(server))?;
    }
    Ok(())
}
