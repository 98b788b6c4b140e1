//! The runtime on which a contender is called.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use redlock_testkit::load::Load;
use tokio::runtime::{Builder, Runtime};

use super::{Result, contender::Contender, harness::Block, usage::process_cpu};

/// Worker threads of the caller's multi-thread runtime.
pub const WORKERS: usize = 2;

/// What kind of code calls the lock.
#[derive(Clone, Copy, Debug)]
pub enum Caller {
    /// Tasks on a runtime with one thread.
    CurrentThread,
    /// Tasks on a runtime with [`WORKERS`] threads.
    MultiThread,
}

/// The threads of one contender; they sleep while others are measured.
pub struct Place {
    caller: Runtime,
}

impl Place {
    pub fn new(caller: Caller) -> Result<Self> {
        let caller = match caller {
            Caller::CurrentThread => Builder::new_current_thread().enable_all().build()?,
            Caller::MultiThread => {
                Builder::new_multi_thread().worker_threads(WORKERS).enable_all().build()?
            }
        };
        Ok(Self { caller })
    }

    /// Runs `future` as a task and waits for it.
    pub fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.caller.block_on(async { tokio::spawn(future).await? })
    }

    /// Has `tasks` concurrent callers do `cycles` cycles altogether and waits for all of them.
    pub fn measure(&self, contender: &Arc<dyn Contender>, tasks: usize, cycles: usize) -> Result<Block> {
        let each = (cycles / tasks).max(1);
        let (cpu, started) = (process_cpu(), Instant::now());
        let contender = Arc::clone(contender);
        let load = Load::start(self.caller.handle(), tasks, each, move |_, _| cycle(Arc::clone(&contender)));
        let samples = self.caller.block_on(load.join())?;
        let (wall, cpu) = (started.elapsed(), process_cpu().saturating_sub(cpu));
        Block::of(samples, wall, cpu)
    }
}

/// The nanoseconds of the acquire and of the release of a new name.
async fn cycle(contender: Arc<dyn Contender>) -> Result<(u64, u64)> {
    static NEXT_NAME: AtomicU64 = AtomicU64::new(0);
    let name = format!("bench:{}", NEXT_NAME.fetch_add(1, Ordering::Relaxed));
    let started = Instant::now();
    let held = contender.cycle(&name).await?;
    Ok((nanos(held - started), nanos(held.elapsed())))
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
