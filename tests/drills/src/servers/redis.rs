//! Plain Redis servers, and the actions that all layouts of Redis share.

use std::thread::sleep;

use anyhow::{Context as _, Result};
use redlock::testing::servers::{RedisFleet, RedisServer};

use super::route::Route;
use super::{ABSENCE_TIME, RESTART_TIME, Servers, wait_until};
use crate::cell::Event;

pub(super) struct ThreeRedis {
    fleet: RedisFleet,
    route: Route,
}

impl ThreeRedis {
    pub(super) fn start(event: Event) -> Result<Self> {
        let fleet = RedisFleet::start(3)?;
        let route = Route::new(fleet.iter().map(RedisServer::address).collect(), event)?;
        Ok(Self { fleet, route })
    }
}

impl Servers for ThreeRedis {
    fn configuration(&self) -> String {
        format!("[lock.redlock]\nnodes = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let server = self.fleet.server(0);
        match event {
            Event::Killed => server.kill(),
            Event::Frozen => server.pause()?,
            Event::Restarted => restart_with_data(server)?,
            _ => self.route.cause(event)?,
        }
        Ok(())
    }
}

pub(super) struct OneRedis {
    server: RedisServer,
    route: Route,
}

impl OneRedis {
    pub(super) fn start(event: Event) -> Result<Self> {
        let server = RedisServer::start()?;
        let route = Route::new(vec![server.address()], event)?;
        Ok(Self { server, route })
    }
}

impl Servers for OneRedis {
    fn configuration(&self) -> String {
        format!("[lock.redis]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        match event {
            Event::Killed => {
                self.server.kill();
                sleep(ABSENCE_TIME);
                self.server.restart()?;
            }
            Event::Frozen => {
                self.server.pause()?;
                sleep(ABSENCE_TIME);
                self.server.resume()?;
            }
            Event::Restarted => restart_with_data(&self.server)?,
            _ => self.route.cause(event)?,
        }
        Ok(())
    }
}

pub(super) fn restart_with_data(server: &RedisServer) -> Result<()> {
    // A server that shuts down sends no reply.
    let _ = server.command(&["SHUTDOWN", "SAVE"]);
    wait_until("the server had shut down", || !server.is_running())?;

    sleep(RESTART_TIME);
    Ok(server.restart()?)
}

/// Imitates a deleted pod behind a proxy: the replica leaves its master, and its address still accepts connections.
pub(super) fn vanish(replica: &RedisServer, master: &RedisServer) -> Result<()> {
    let link = replica.command(&["CLIENT", "LIST", "TYPE", "master"])?;
    let mut fields = link.text().unwrap_or_default().split(' ');
    let address =
        fields.find_map(|field| field.strip_prefix("laddr=")).context("the replica has no master")?;

    replica.pause()?;
    master.command(&["CLIENT", "KILL", address])?;
    Ok(())
}

pub(super) fn reply_contains(server: &RedisServer, command: &[&str], part: &str) -> bool {
    server.command(command).is_ok_and(|reply| reply.text().is_some_and(|text| text.contains(part)))
}
