//! The interface between a round and its servers, which run either on loopback or in a network of
//! their own.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::cell::{Cell, Event};
use crate::network::Network;
use crate::process::Role;
use crate::site::{Sessions, Site};

pub(crate) trait Testbed: Send {
    /// The table of a configuration file that leads a client to the servers.
    fn configuration(&self) -> String;

    /// A command that starts the program on the machine for clients with this role.
    fn command(&self, program: &Path, role: Role) -> Command;

    /// `None` if sessions are not counted here.
    fn sessions(&self) -> Result<Option<Sessions>> {
        Ok(None)
    }

    /// Causes the event, and returns when the servers can grant locks again.
    fn cause_event(&mut self) -> Result<()>;
}

pub(crate) fn start(cell: Cell) -> Result<Box<dyn Testbed>> {
    match cell.event {
        Event::Network(fault) => Ok(Box::new(Network::start(cell, fault)?)),
        _ => Ok(Box::new(Site::start(cell)?)),
    }
}
