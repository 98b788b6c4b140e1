//! A quorum of three memcached servers.

use std::thread::sleep;

use anyhow::Result;
use redlock::testing::servers::MemcachedServer;

use super::route::Route;
use super::{RESTART_TIME, Servers};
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
