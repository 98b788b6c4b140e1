//! The maintenance and the outages that are measured.

use std::fmt;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use redlock::Instant;

use super::redis::Upgrade;
use super::servers::{NODES, Servers};
use crate::Result;

const OUTAGE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) enum Event {
    /// Restarts one node after the other.
    Rolling { down: Duration },
    /// A rolling restart with another program.
    Upgrade(Upgrade),
    /// A rolling restart that runs `redlock wait` before it goes on.
    Paced { command: PathBuf },
    /// Kills one node permanently, and stops another for [`OUTAGE`].
    OneDead,
    /// Kills all nodes, and starts them after [`OUTAGE`].
    AllDown,
}

impl Event {
    /// Returns when the last server process was started.
    pub(super) fn carry_out(&self, servers: &dyn Servers) -> Result<Instant> {
        let launch = |nodes: &[usize]| -> Result<Instant> {
            let started = Instant::now();
            servers.launch(nodes)?;
            Ok(started)
        };
        let restart = |node, down| {
            servers.stop(node)?;
            sleep(down);
            launch(&[node])
        };
        let each_node = |step: &dyn Fn(usize) -> Result<Instant>| {
            (0..NODES).try_fold(Instant::now(), |_, node| step(node))
        };
        match self {
            Self::Rolling { down } => each_node(&|node| restart(node, *down)),
            Self::Upgrade(upgrade) => {
                servers.install(&upgrade.program)?;
                each_node(&|node| restart(node, Duration::ZERO))
            }
            Self::Paced { command } => each_node(&|node| {
                let started = restart(node, Duration::ZERO)?;
                servers.wait(command).map(|()| started)
            }),
            Self::OneDead => {
                servers.server(0).kill();
                // etcd may have to elect another leader.
                sleep(2 * OUTAGE);
                restart(1, OUTAGE)
            }
            Self::AllDown => {
                let all: Vec<usize> = (0..NODES).collect();
                all.iter().for_each(|&node| servers.server(node).kill());
                sleep(OUTAGE);
                launch(&all)
            }
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rolling { down: Duration::ZERO } => f.write_str("rolling restart"),
            Self::Rolling { down } => write!(f, "rolling restart, each down for {down:?}"),
            Self::Upgrade(Upgrade { from, to, .. }) => write!(f, "rolling upgrade from {from} to {to}"),
            Self::Paced { .. } => f.write_str("rolling restart, paced by `redlock wait`"),
            Self::OneDead => write!(f, "one dead, another down for {OUTAGE:?}"),
            Self::AllDown => write!(f, "all down for {OUTAGE:?}"),
        }
    }
}
