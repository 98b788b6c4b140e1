//! Candidates that can be cut off, stopped and killed.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::virtual_env::ClientEnv;
use redlock::{Election, Instant, Leadership, Locks, LocksBuilder, Overrun};

use crate::world::{Client, MS, World};

pub(crate) const TTL: Duration = Duration::from_secs(4);

/// The election of all these tests.
pub(crate) const NAME: &str = "chief";

/// A process: its environment, its links to the nodes, and its candidate.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) env: Arc<ClientEnv>,
    pub(crate) links: Vec<Arc<FaultyNode>>,
    pub(crate) locks: Locks,
    pub(crate) election: Election,
}

impl World {
    pub(crate) fn process(&self) -> Process {
        self.process_with(|builder| builder, |election| election)
    }

    /// A process with a round trip of 2 ms to every node.
    pub(crate) fn process_with(
        &self,
        locks: impl FnOnce(LocksBuilder) -> LocksBuilder,
        election: impl FnOnce(Election) -> Election,
    ) -> Process {
        let Client { env, links, locks } =
            self.start(self.equal_links(1), |builder| locks(builder.ttl(TTL)).build());
        let election = election(locks.election(NAME));
        Process { env, links, locks, election }
    }

    /// A process, and the calls of its overrun hook with their times.
    pub(crate) fn watched_process(
        &self,
        settings: impl FnOnce(Election) -> Election,
    ) -> (Process, Receiver<(Overrun, Instant)>) {
        let (report, overruns) = channel();
        let clock = self.sim.env();
        let hook = move |overrun: &Overrun| report.send((overrun.clone(), clock.now())).unwrap();

        (self.process_with(|builder| builder, |election| settings(election).on_overrun(hook)), overruns)
    }

    pub(crate) fn campaign(&self, process: &Process) -> Leadership {
        self.sim.block_on(process.election.campaign()).unwrap()
    }
}

impl Process {
    /// No request reaches a node any more.
    pub(crate) fn cut_off(&self) {
        self.links.iter().for_each(|link| link.set(Fault::drop_request()));
    }

    pub(crate) fn reconnect(&self) {
        self.links.iter().for_each(|link| link.set(Fault::delay(MS, MS)));
    }
}
