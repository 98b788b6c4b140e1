//! A quorum of three memcached servers, or a single one.

use std::thread::sleep;

use anyhow::Result;
use redlock::testing::servers::MemcachedServer;

use super::route::Route;
use super::{ABSENCE_TIME, RESTART_TIME, Servers};
use crate::cell::Event;

pub(super) struct Memcached {
    servers: [MemcachedServer; 3],
    route: Route,
}

impl Memcached {
    pub(super) fn start(event: Event) -> Result<Self> {
        let servers = [MemcachedServer::start()?, MemcachedServer::start()?, MemcachedServer::start()?];
        let route = Route::new(servers.iter().map(MemcachedServer::address).collect(), event)?;
        Ok(Self { servers, route })
    }
}

impl Servers for Memcached {
    fn configuration(&self) -> String {
        let urls: Vec<_> =
            self.route.addresses.iter().map(|address| format!("memcached://{address}")).collect();
        format!("[lock.redlock]\nnodes = {urls:?}")
    }

    fn cause(&self, event: Event) -> Result<()> {
        let server = &self.servers[0];
        match event {
            Event::Killed => server.kill(),
            Event::Frozen => server.pause()?,
            Event::Restarted => {
                server.kill();
                sleep(RESTART_TIME);
                server.restart()?;
            }
            _ => self.route.cause(event)?,
        }
        Ok(())
    }
}

pub(super) struct OneMemcached {
    server: MemcachedServer,
    route: Route,
}

impl OneMemcached {
    pub(super) fn start(event: Event) -> Result<Self> {
        let server = MemcachedServer::start()?;
        let route = Route::new(vec![server.address()], event)?;
        Ok(Self { server, route })
    }
}

impl Servers for OneMemcached {
    fn configuration(&self) -> String {
        format!("[lock.memcache]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        match event {
            Event::Killed | Event::Restarted => {
                self.server.kill();
                sleep(if event == Event::Killed { ABSENCE_TIME } else { RESTART_TIME });
                self.server.restart()?;
            }
            Event::Frozen => {
                self.server.pause()?;
                sleep(ABSENCE_TIME);
                self.server.resume()?;
            }
            _ => self.route.cause(event)?,
        }
        Ok(())
    }
}
