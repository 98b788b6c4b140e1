//! The servers of a cell on loopback, the route to them, and the events that happen to both.

mod cluster;
mod disk;
mod maintenance;
mod redis;
mod route;
mod sentinel;
mod zookeeper;

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use redlock_testkit::network::Direction;
use redlock_testkit::servers::{Layout, Options, Servers};

use crate::cell::{CONNECTION_LIMIT, Cell, Event, SLOW_FLUSH_TIME};
use crate::process::Role;
use crate::testbed::Testbed;
use disk::Disk;
pub(crate) use maintenance::Maintenance;
use route::Route;
pub(crate) use zookeeper::Sessions;

/// The time between the end of a server and its restart.
const RESTART_TIME: Duration = Duration::from_millis(500);
/// No other server can replace a single one, so it returns after this time.
const ABSENCE_TIME: Duration = Duration::from_millis(1_500);
const SLOW_DISK_TIME: Duration = Duration::from_secs(12);
const DISK_STALL_TIME: Duration = Duration::from_millis(3_500);
/// More writes than all clients make in a round after their quarantine.
const EARLIER_WRITES: usize = 1_000;

/// A callback for each unfinished state of a new store. The creation continues when it returns.
type OnStep<'a> = &'a mut dyn FnMut() -> Result<()>;

pub(crate) struct Site {
    cell: Cell,
    servers: Servers,
    route: Route,
    disk: Disk,
}

impl Site {
    pub(crate) fn start(cell: Cell) -> Result<Self> {
        let disk = Disk::default();
        let start = || options(cell).start(cell.layout);
        let servers = if options(cell).flushes_writes { disk.attach(start)? } else { start()? };

        // An idle client can tell that etcd was emptied only while the revision is below the old
        // one.
        if cell.event == Event::Emptied
            && let Servers::Etcd(ensemble) = &servers
        {
            for _ in 0..EARLIER_WRITES {
                ensemble.put("earlier", "write")?;
            }
        }

        let route = match &servers {
            Servers::Sentinel(group) => sentinel::route(group, cell.event)?,
            Servers::Cluster(members) => cluster::route(members, cell.event)?,
            _ => route_to_members(&servers, cell)?,
        };
        Ok(Self { cell, servers, route, disk })
    }

    /// Removes the store, and creates it again step by step.
    pub(crate) fn create(&self, on_step: OnStep<'_>) -> Result<()> {
        self.servers.erase_all()?;

        match &self.servers {
            Servers::Sentinel(group) => sentinel::create(group, on_step)?,
            Servers::Cluster(members) => cluster::create(members, on_step)?,
            _ => {
                for member in self.servers.members() {
                    on_step()?;
                    member.launch()?;
                }
            }
        }

        on_step()?;
        self.servers.wait_until_ready()
    }

    /// Leads the clients that start from now on directly to the servers.
    pub(crate) fn bypass_gateway(&mut self) {
        self.route.addresses = self.servers.addresses();
    }

    fn restart_leader(&self) -> Result<()> {
        let leader = self.servers.members()[self.servers.leader()?];
        leader.stop()?;
        sleep(RESTART_TIME);

        leader.launch()?;
        self.servers.wait_until_ready()
    }

    /// Takes one member out of a quorum, and waits for the end of an election.
    fn fail_member(&self) -> Result<()> {
        let index = target(&self.servers, self.cell.event)?;
        let member = self.servers.members()[index];
        match self.cell.event {
            Event::Killed | Event::ElectionKilled => member.kill(),
            Event::Failover | Event::FailoverRelease => member.terminate()?,
            _ => member.pause()?,
        }

        match &self.servers {
            Servers::ZooKeeper(ensemble) => zookeeper::leave(ensemble, index, &self.route, self.cell.event),
            servers => servers.leader().map(drop),
        }
    }

    fn interrupt_single_server(&self) -> Result<()> {
        let server = self.servers.members()[0];
        if self.cell.event == Event::Frozen {
            server.pause()?;
            sleep(ABSENCE_TIME);
            return server.resume();
        }

        server.kill();
        sleep(ABSENCE_TIME);
        server.launch()
    }
}

impl Testbed for Site {
    fn configuration(&self) -> String {
        let mut table = self.cell.layout.configuration(&self.route.addresses);
        if self.cell.layout == Layout::ThreeRedis && self.cell.event.restarts_from_disk() {
            table += "trustAof = true\n";
        }

        format!("{table}restartGuard = {}\n", self.cell.has_restart_guard())
    }

    fn sessions(&self) -> Result<Option<Sessions>> {
        let Servers::ZooKeeper(ensemble) = &self.servers else { return Ok(None) };
        Sessions::count(ensemble).map(Some)
    }

    fn command(&self, program: &Path, _: Role) -> Command {
        Command::new(program)
    }

    fn cause_event(&mut self) -> Result<()> {
        use Event::*;

        match (self.cell.event, &self.servers) {
            // A distance exists from the start.
            (Nothing | Distant | ReplicaDistant | SentinelDistant, _) => Ok(()),
            (event @ (Gateway | ShorterOutage | Outage), _) => {
                self.route.interrupt(event);
                Ok(())
            }
            (SlowDisk | SlowDiskDefaults, _) => self.disk.slow_down(SLOW_FLUSH_TIME, SLOW_DISK_TIME),
            (StalledDisk, _) => self.disk.slow_down(DISK_STALL_TIME, DISK_STALL_TIME),
            // The client itself resigns or dies.
            (LeaderResigns | LeaderDies, _) => Ok(()),
            (LeaderCutOff, _) => {
                self.route.proxies().for_each(|proxy| proxy.cut(Direction::Both));
                Ok(())
            }
            (Maintenance(kind), servers) => {
                let limit = format!("maxExpiration = '{:?}'", self.cell.long_ttl());
                let configuration = self.configuration() + &limit;
                self.disk.attach(|| kind.carry_out(servers, &configuration))
            }
            (Restarted, _) => self.restart_leader(),
            (Emptied, servers) => {
                servers.erase_all()?;
                sleep(RESTART_TIME);
                servers.restart()
            }
            (event, Servers::Sentinel(group)) => sentinel::cause(group, event),
            (event, Servers::Cluster(members)) => cluster::cause(members, event),
            (_, servers) if servers.is_quorum() => self.fail_member(),
            _ => self.interrupt_single_server(),
        }
    }
}

fn options(cell: Cell) -> Options {
    let event = cell.event;
    let hits_all_members = event.slows_disk() || event.has_jobs() || event == Event::Emptied;
    Options {
        has_cluster_replica: !hits_all_members,
        is_steady: hits_all_members,
        flushes_writes: event.slows_disk() || event.restarts_from_disk(),
        has_default_elections: event.is_election() || event.restarts_from_disk(),
        connection_limit: (event == Event::Crowd).then_some(CONNECTION_LIMIT),
        longest_session: zookeeper::longest_session(cell),
        ..Options::default()
    }
}

fn route_to_members(servers: &Servers, cell: Cell) -> Result<Route> {
    // The member that the event hits comes first, so that the clients of etcd use it.
    let mut addresses = servers.addresses();
    addresses.rotate_left(target(servers, cell.event)?);

    match cell.layout {
        Layout::ZooKeeper => zookeeper::route(addresses, cell.event),
        _ => Route::new(addresses, cell.event),
    }
}

/// The index of the member that the event hits.
fn target(servers: &Servers, event: Event) -> Result<usize> {
    match event {
        Event::ReplicaVanishes | Event::MemberFrozen => servers.follower(),
        _ => servers.leader(),
    }
}
