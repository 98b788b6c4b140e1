//! A built-in client: a process that uses this library and records its events.
//!
//! Each task acquires, holds and releases locks until it reads `calm` from stdin. It then acquires
//! every lock once more, and ends. The worker can also campaign in an election, and use an
//! uncontested lock. Its tasks may hand locks over to each other. The worker exits at once if stdin
//! closes: its parent has died.

mod candidate;
mod control;
mod hold;
mod leads;
mod log;
mod options;
mod pool;
mod starvation;
mod turns;
mod update;

use std::error::Error;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{io, process, thread};

use futures::executor::block_on;
use redlock::config::Config;
use redlock::{BuildError, Locks, LocksBuilder, Protections};

use crate::history::{ClientEvent, HistoryFile, Journal};
use crate::resource::ResourceClient;
use candidate::Candidate;
use control::Control;
pub(crate) use leads::DELAY;
pub use options::{Habit, Options, name_of};
pub use pool::WorkerPool;
use turns::Turns;

/// The time limit for building `Locks`. Faults also occur while a client starts.
const BUILD_TIMEOUT: Duration = Duration::from_secs(60);

/// The time limit for the last releases.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a worker until it reads `calm`, or stdin closes.
pub fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let control = Control::start()?;
    let journal = Journal::new(options.client, Arc::new(HistoryFile::create(&options.history)?));
    journal.note(ClientEvent::Started { pid: process::id() })?;
    starvation::watch(journal.clone())?;

    let locks = block_on(build(builder(options)?))?;
    let next_hold = Arc::new(AtomicU64::new(0));
    let (sender, results) = mpsc::channel();
    let mut threads = 0;

    for task in 0..options.tasks as u64 {
        let resource = options.resource.as_deref().map(ResourceClient::connect).transpose()?;
        if options.habit == Habit::Leads {
            leads::lead(options, &locks, &journal, resource, &control)?;
            continue;
        }

        let next_hold = Arc::clone(&next_hold);
        let turns =
            Turns::new(options, task, next_hold, locks.clone(), journal.clone(), resource, control.clone());
        spawn_task(format!("task-{task}"), &sender, || turns.run())?;
        threads += 1;
    }

    if options.owns {
        let task = options.tasks as u64;
        let next_hold = Arc::clone(&next_hold);
        let turns =
            Turns::new(options, task, next_hold, locks.clone(), journal.clone(), None, control.clone());
        spawn_task("own-lock".to_owned(), &sender, || turns.run_uncontested())?;
        threads += 1;
    }

    if options.stands {
        let candidate = Candidate::new(&locks, options.seed, next_hold, journal.clone(), control);
        spawn_task("candidate".to_owned(), &sender, || candidate.run())?;
        threads += 1;
    }

    // A thread that panics sends no result, so the channel must close.
    drop(sender);
    for _ in 0..threads {
        results.recv().map_err(|_| "a task has panicked")??;
    }

    block_on(locks.shutdown(SHUTDOWN_TIMEOUT));
    journal.note(ClientEvent::Ended)?;
    Ok(())
}

/// Runs a task on its own thread, because the work under a lock blocks. Sends the result to
/// `sender`.
fn spawn_task<F: Future<Output = io::Result<()>>>(
    name: String,
    sender: &mpsc::Sender<io::Result<()>>,
    work: impl FnOnce() -> F + Send + 'static,
) -> io::Result<()> {
    let sender = sender.clone();
    thread::Builder::new().name(name).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let result = runtime.and_then(|runtime| runtime.block_on(work()));

        // The receiver is gone only if another task has failed.
        let _ = sender.send(result);
    })?;
    Ok(())
}

fn builder(options: &Options) -> Result<LocksBuilder, Box<dyn Error>> {
    let builder = Config::from_file(&options.config)?.into_builder()?.start_without_quorum();
    let Some(name) = &options.without else { return Ok(builder) };

    let protections = Protections::without(name).ok_or_else(|| {
        format!("there is no safeguard `{name}`; expected one of {}", Protections::NAMES.join(", "))
    })?;

    Ok(builder.protections(protections))
}

async fn build(builder: LocksBuilder) -> Result<Locks, BuildError> {
    let started = Instant::now();
    loop {
        match builder.clone().build().await {
            // A retry cannot fix the configuration.
            Err(error @ BuildError::Misconfigured { .. }) => return Err(error),
            Err(_) if started.elapsed() < BUILD_TIMEOUT => thread::sleep(Duration::from_millis(200)),
            result => return result,
        }
    }
}
