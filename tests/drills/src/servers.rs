//! The servers of each layout, and the events that happen to them.

mod cluster;
mod etcd;
mod memcached;
mod redis;
mod route;
mod sentinel;
mod zookeeper;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cell::{Cell, Event, Layout};

/// The time between the end of a server and its restart.
const RESTART_TIME: Duration = Duration::from_millis(500);
/// No other server can replace a single one, so it returns after this time.
const ABSENCE_TIME: Duration = Duration::from_millis(1_500);
const WAIT_LIMIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

pub(crate) trait Servers {
    /// The table of a configuration file that leads a client to these servers.
    fn configuration(&self) -> String;

    /// Causes the event, and returns when the servers can grant locks again. A distance exists from the start.
    fn cause(&self, event: Event) -> Result<()>;
}

pub(crate) fn start(Cell { layout, event }: Cell) -> Result<Box<dyn Servers>> {
    Ok(match layout {
        Layout::ThreeRedis => Box::new(redis::ThreeRedis::start(event)?),
        Layout::OneRedis => Box::new(redis::OneRedis::start(event)?),
        Layout::Sentinel => Box::new(sentinel::Sentinel::start(event)?),
        Layout::Cluster => Box::new(cluster::Cluster::start(event)?),
        Layout::Memcached => Box::new(memcached::Memcached::start(event)?),
        Layout::OneMemcached => Box::new(memcached::OneMemcached::start(event)?),
        Layout::Etcd => Box::new(etcd::Etcd::start(event)?),
        Layout::ZooKeeper => Box::new(zookeeper::ZooKeeper::start(event)?),
    })
}

fn wait_until(expectation: &str, condition: impl Fn() -> bool) -> Result<()> {
    let start = Instant::now();
    while !condition() {
        ensure!(start.elapsed() < WAIT_LIMIT, "it took more than {WAIT_LIMIT:?} until {expectation}");
        sleep(POLL_INTERVAL);
    }
    Ok(())
}
