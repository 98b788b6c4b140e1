//! Periodic jobs that fail, or cannot run.

use std::future::ready;
use std::time::Duration;

use futures::future::join;
use redlock::{Held, Lock, Locks, StepError};

use super::{Simulated, Stage};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

struct Replica {
    world: Simulated,
    locks: Locks,
    name: String,
}

impl Replica {
    fn new(stage: &Stage) -> Self {
        let world = Simulated::new();
        Self { locks: world.client(stage), world, name: stage.name("report") }
    }

    fn job(&self) -> Lock {
        self.locks.lock(&self.name).once_per(HOUR)
    }

    /// Runs the loop for a minute, and shuts down.
    fn run<W: Future<Output = Result<(), String>>>(&self, job: &Lock, work: impl FnMut(Held) -> W) {
        let shutdown = async {
            self.world.sim.sleep(MINUTE).await;
            self.locks.shutdown(MINUTE).await
        };
        self.world.run(join(job.keep_running(work), shutdown)).0.unwrap();
    }
}

pub(super) fn job_fails(stage: &Stage) {
    let replica = Replica::new(stage);
    replica.run(&replica.job(), |_| ready(Err("the mail server is down".to_owned())));

    let failure = stage.only("periodic job has failed", "lock", &replica.name);
    assert_eq!(failure.field("reason"), "the mail server is down");
}

pub(super) fn job_is_stopped_by_a_shutdown(stage: &Stage) {
    let replica = &Replica::new(stage);
    replica.run(&replica.job(), |held| async move {
        held.stop_requested().await;
        held.long_step(HOUR).await.map(drop).map_err(|error: StepError| error.to_string())
    });

    stage.only("periodic job has ended after a refused step", "lock", &replica.name);
    assert_eq!(stage.said("periodic job has failed", "lock", &replica.name), 0);
}

pub(super) fn job_cannot_reach_its_nodes(stage: &Stage) {
    let replica = Replica::new(stage);
    replica.world.cut_off();
    replica.run(&replica.job().wait_at_most(Duration::from_secs(1)), |_| ready(Ok(())));

    stage.only("periodic job cannot start", "lock", &replica.name);
}

pub(super) fn success_is_not_recorded(stage: &Stage) {
    let replica = Replica::new(stage);
    replica.run(&replica.job().retry_failed(), |_| {
        replica.world.cut_off();
        ready(Ok(()))
    });

    stage.only("periodic job has succeeded, but may run again", "lock", &replica.name);
}

/// The advice makes the job due.
pub(super) fn period_is_shortened(stage: &Stage) {
    let replica = Replica::new(stage);
    let sim = &replica.world.sim;
    drop(sim.block_on(replica.job().acquire()).unwrap());

    let corrected = replica.job().once_per(MINUTE);
    sim.advance(MINUTE);
    assert!(sim.block_on(corrected.try_acquire()).unwrap().is_none());
    stage.only("job waits for a longer period", "lock", &replica.name);

    sim.block_on(corrected.reset_period()).unwrap();
    assert!(sim.block_on(corrected.try_acquire()).unwrap().is_some());
}
