//! The service under maintenance: replicas that elect a leader and serve locked requests.
//!
//! Each replica has its own `Locks`, and so its own threads and connections.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use redlock::{Instant, Locks, Term};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::history::{History, Outcome, hold};
use super::servers::{Servers, until};
use crate::Result;

pub(super) const REPLICAS: usize = 3;
/// The locks are few, so that replicas compete for them.
pub(super) const NAMES: usize = 4;
pub(super) const WORK: Duration = Duration::from_millis(20);

#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<History>>);

impl Recorder {
    fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Replicas {
    runtime: Runtime,
    tasks: JoinSet<()>,
    recorder: Recorder,
    ttl: Duration,
    /// When the service had its leader.
    ready: Instant,
}

impl Replicas {
    /// Returns when the service has a leader. `wait` limits each request.
    pub(super) fn start(servers: &dyn Servers, rate: u32, wait: Duration) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let first = runtime.block_on(servers.builder().init())?;
        let ttl = first.ttl();
        let mut replicas = vec![first];
        while replicas.len() < REPLICAS {
            replicas.push(runtime.block_on(servers.builder().build())?);
        }
        let (mut tasks, recorder) = (JoinSet::new(), Recorder::default());
        for locks in &replicas {
            tasks.spawn_on(campaign(locks.clone(), recorder.clone()), runtime.handle());
        }
        until("a replica leads", || Ok(recorder.history().leaders > 0))?;
        let ready = Instant::now();
        tasks.spawn_on(serve(replicas, rate, wait, recorder.clone()), runtime.handle());
        Ok(Self { runtime, tasks, recorder, ttl, ready })
    }

    /// Lets the service run, until any moment between two renewals.
    pub(super) fn warm_up(&self) {
        thread::sleep(self.ttl.mul_f64(rand::random_range(0.3..0.65)));
    }

    /// Waits for the first lock since the nodes have `returned`, and for one TTL, in which a failed
    /// renewal shows.
    pub(super) fn finish(mut self, returned: Instant) -> Result<Outcome> {
        until("a request gets its lock", || Ok(self.recorder.history().next_lock(returned).is_some()))
            .map_err(|error| {
                format!("{error}; the last failure: {:?}", self.recorder.history().errors.last())
            })?;
        thread::sleep(self.ttl);
        let ended = Instant::now();
        self.runtime.block_on(self.tasks.shutdown());
        self.recorder.history().outcome(self.ready..ended, returned)
    }
}

async fn campaign(locks: Locks, recorder: Recorder) {
    let lead = |term: Term| {
        recorder.history().leaders += 1;
        let leading = Leading { term, since: Instant::now(), recorder: recorder.clone() };
        async move {
            leading.term.stop_requested().await;
            drop(leading);
            ControlFlow::<()>::Continue(())
        }
    };
    if let Err(error) = locks.election("leader").run(lead).await {
        recorder.history().campaign_error = Some(error.to_string());
    }
}

/// Records a term when its work ends, in whatever way.
struct Leading {
    term: Term,
    since: Instant,
    recorder: Recorder,
}

impl Drop for Leading {
    fn drop(&mut self) {
        let term = hold("leader", self.since, self.term.valid_until(), self.term.epoch().get());
        self.recorder.history().terms.extend(term);
    }
}

/// Starts requests at a fixed rate, however long they take.
async fn serve(replicas: Vec<Locks>, rate: u32, wait: Duration, recorder: Recorder) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / rate);
    let mut requests = JoinSet::new();
    for locks in replicas.iter().cycle() {
        ticks.tick().await;
        let (locks, recorder) = (locks.clone(), recorder.clone());
        requests.spawn(async move {
            let outcome = request(&locks, wait, &recorder).await;
            let mut history = recorder.history();
            history.requests += 1;
            history.errors.extend(outcome.err().map(|error| error.to_string()));
        });
        while requests.try_join_next().is_some() {}
    }
}

async fn request(locks: &Locks, wait: Duration, recorder: &Recorder) -> Result<()> {
    let name = format!("request:{}", rand::random_range(0..NAMES));
    let lock = locks.lock(&name);
    let guard = match wait {
        Duration::ZERO => lock.try_acquire().await?,
        wait => Some(lock.wait_at_most(wait).acquire().await?),
    };
    // "Held by another" is a valid result of a single attempt.
    let Some(guard) = guard else { return Ok(()) };
    let since = Instant::now();
    tokio::time::sleep(WORK).await;
    let is_valid = guard.is_valid();
    let token = guard.fencing_token().ok_or("a lock has no fencing token")?.get();
    let hold = hold(&name, since, guard.valid_until(), token);
    recorder.history().holds.extend(hold);
    guard.finish().await;
    if is_valid { Ok(()) } else { Err("the lock was lost during the work".into()) }
}
