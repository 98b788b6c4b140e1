//! A run with the built-in clients, which test this library.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use super::session::{Clients, Session};
use super::{Options, Result};
use crate::fault::{self, Figures, Injection};
use crate::fleet::{Action, Fleet};
use crate::history::{History, RunEvent, Target, Workload};
use crate::program::Sampler;
use crate::resource::Resource;
use crate::worker::{self, Habit, WorkerPool};

/// The time for the clients to acquire every lock once more and exit, apart from quarantines.
const EXIT_TIMEOUT: Duration = Duration::from_secs(90);

struct Workers<'a> {
    session: &'a Session<'a>,
    pool: WorkerPool,
}

pub(super) fn run(session: &Session<'_>) -> Result<History> {
    thread::scope(|scope| {
        let (_running, finished) = mpsc::channel();
        scope.spawn(move || Sampler::start().watch_proxies(&session.recorder, &finished));
        run_workers(session)
    })
}

fn run_workers(session: &Session<'_>) -> Result<History> {
    let Session { options, fleet, plan, progress, recorder, .. } = session;
    let resource = Resource::start(session.folder.path())?;

    progress.phase("starting the clients");
    let clients = (0..plan.clients).map(|client| worker_options(session, client, &resource));
    let workers =
        Workers { session, pool: WorkerPool::start(session.tool, clients.collect::<Result<_>>()?)? };
    let injected = session.inject_schedule(&workers)?;

    progress.phase("faults repaired; every client acquires every lock once more");
    recorder.run(RunEvent::FaultsRepaired);
    workers.pool.notify_repaired()?;
    // The liveness rule reports a client that does not exit.
    workers.pool.wait(EXIT_TIMEOUT + 3 * plan.max_ttl)?;
    let mut events = workers.pool.events()?;
    drop(workers);

    progress.phase("checking for leftover keys");
    outlast_wrong_clocks(&**fleet, &injected)?;
    for (node, key) in keys_left(&**fleet, options, plan.store.granularity)? {
        recorder.run(RunEvent::LeftKey { node, key });
    }

    recorder.run(resource.sets());
    events.extend(recorder.events());
    Ok(session.history(Workload::BuiltIn, events))
}

fn worker_options(session: &Session<'_>, client: usize, resource: &Resource) -> Result<worker::Options> {
    let options = session.options;
    Ok(worker::Options {
        client,
        config: session.write_config(&format!("client-{client}"), &session.network.reached_at(client))?,
        history: session.folder.path().join(format!("client-{client}.jsonl")),
        seed: session.plan.seed.wrapping_add(client as u64),
        names: options.names as usize,
        resource: Some(resource.path().to_owned()),
        without: options.without.clone(),
        tasks: options.tasks as usize,
        stands: !options.no_election,
        owns: true,
        habit: Habit::Mixed,
    })
}

impl Clients for Workers<'_> {
    fn control(&self) -> &dyn fault::ClientControl {
        &self.pool
    }

    fn check_health(&self) -> Result<()> {
        match self.pool.failed()?.first() {
            Some(client) => Err(format!("client {client} exited with the error above").into()),
            None => Ok(()),
        }
    }

    fn history(&self) -> Result<History> {
        let mut events = self.pool.events()?;
        events.extend(self.session.recorder.events());
        Ok(self.session.history(Workload::BuiltIn, events))
    }
}

/// Advances the clocks that have jumped, because a jump can extend a lock by its own length.
fn outlast_wrong_clocks(fleet: &dyn Fleet, injections: &[Injection]) -> Result<()> {
    for injection in injections {
        if let Target::Node(node) = injection.target
            && let Figures::Jump { by, .. } = &injection.figures
        {
            fleet.act(node, Action::ClockForward(*by))?;
        }
    }
    Ok(())
}

/// The lock keys that remain after all locks must have expired.
fn keys_left(fleet: &dyn Fleet, options: &Options, granularity: Duration) -> Result<Vec<(usize, String)>> {
    // Killed clients release nothing. Their keys last longer on a node with a slow clock, and up to
    // three seconds longer on a node that counts in seconds.
    let timeout = 2 * options.longest_ttl() + 3 * granularity + Duration::from_secs(5);
    let started = Instant::now();

    loop {
        let mut left = Vec::new();
        for node in 0..fleet.addresses().len() {
            let keys = fleet.lock_keys(node, options.prefix())?;
            left.extend(keys.into_iter().map(|key| (node, key)));
        }

        if left.is_empty() || started.elapsed() > timeout {
            return Ok(left);
        }
        thread::sleep(Duration::from_millis(50));
    }
}
