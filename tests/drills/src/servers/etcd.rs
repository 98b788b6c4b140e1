//! An etcd ensemble of three members.

use std::thread::sleep;

use anyhow::{Context as _, Result};
use redlock::testing::servers::{EtcdEnsemble, EtcdMember};
use rustix::process::{Pid, Signal, kill_process};

use super::route::Route;
use super::{RESTART_TIME, Servers, wait_until};
use crate::cell::Event;

pub(super) struct Etcd {
    ensemble: EtcdEnsemble,
    route: Route,
}

impl Etcd {
    pub(super) fn start(event: Event) -> Result<Self> {
        // The disk of a busy machine would decide the figures.
        let ensemble = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).start(3)?;

        // The member that the event hits comes first, so that the clients use it.
        let mut addresses = ensemble.addresses();
        addresses.rotate_left(target(&ensemble, event)?);
        Ok(Self { route: Route::new(addresses, event)?, ensemble })
    }
}

impl Servers for Etcd {
    fn configuration(&self) -> String {
        format!("[lock.etcd]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let member = self.ensemble.member(target(&self.ensemble, event)?);
        match event {
            Event::Killed => member.kill(),
            Event::Frozen | Event::ReplicaVanishes => member.pause()?,
            Event::Restarted => {
                member.kill();
                sleep(RESTART_TIME);
                member.restart()?;
            }
            Event::Failover => shut_down(member)?,
            _ => self.route.cause(event)?,
        }

        // This waits for the end of an election.
        self.ensemble.leader()?;
        Ok(())
    }
}

/// A leader that gets SIGTERM passes its leadership on before it exits.
fn shut_down(member: &EtcdMember) -> Result<()> {
    let pid =
        member.pid().and_then(|pid| Pid::from_raw(pid.cast_signed())).context("the leader has exited")?;
    kill_process(pid, Signal::TERM)?;
    wait_until("the leader had shut down", || !member.is_running())
}

/// The index of the member that the event hits.
fn target(ensemble: &EtcdEnsemble, event: Event) -> Result<usize> {
    let leader = ensemble.leader()?;
    if event == Event::ReplicaVanishes {
        return Ok((leader + 1) % ensemble.len());
    }
    Ok(leader)
}
