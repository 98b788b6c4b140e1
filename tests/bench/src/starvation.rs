//! How late a periodic renewal runs while the caller's runtime is blocked.

use std::{
    convert::Infallible,
    hint,
    sync::{Arc, Barrier, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use tokio::{runtime::Handle, time::MissedTickBehavior};

use super::{
    Result,
    bare_fred::Held,
    place::{Caller, Io, Place, WORKERS},
    progress::Progress,
    stats,
};

const PERIOD: Duration = Duration::from_millis(100);

/// How much to measure.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(skip)] // Others of the same name flatten it.
pub struct Effort {
    /// How often the caller's threads are kept busy, in each arrangement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    repeats: u32,
    /// For how long
    #[arg(long, default_value = "2s", value_parser = humantime::parse_duration)]
    busy: Duration,
}

impl Effort {
    /// Before and after the busy time.
    fn margin(self) -> Duration {
        self.busy / 4
    }
}

/// Who calls, who does the I/O, and how many threads the caller's runtime has, all of which are blocked.
type Case = (&'static str, Caller, Io, usize);

const CASES: [Case; 4] = [
    ("caller's current-thread runtime", Caller::CurrentThread, Io::Callers, 1),
    ("caller's multi-thread runtime", Caller::MultiThread, Io::Callers, WORKERS),
    ("own thread, current-thread caller", Caller::CurrentThread, Io::OwnThread, 1),
    ("own thread, multi-thread caller", Caller::MultiThread, Io::OwnThread, WORKERS),
];

/// Renews every 100 ms where each case says, blocks every thread of the caller's runtime, and reports the
/// largest time between two confirmed renewals.
pub fn measure(urls: &[String], effort: Effort) -> Result<String> {
    let (mut worst, mut idle) = (Vec::new(), Vec::new());
    let mut progress =
        Progress::start("renewals while the caller is busy", CASES.len() * effort.repeats as usize);
    for case in CASES {
        progress.doing(case.0);
        let mut blocked = Vec::new();
        for _ in 0..effort.repeats {
            let gaps = Gaps::measure(case, urls.to_vec(), effort)?;
            blocked.push(gaps.blocked);
            idle.push(gaps.idle);
            progress.step();
        }
        worst.push(format!("{:.0} ms ({})", stats::share(&blocked, 1.0), case.0));
    }
    Ok(format!(
        "The thread keeps locks alive. Renewals are {:.0} ms apart while the caller is idle. With all its threads busy for {:?}, the longest \
         gap is {}.",
        stats::median(&idle),
        effort.busy,
        worst.join(", ")
    ))
}

/// Largest gaps in milliseconds.
struct Gaps {
    idle: f64,
    blocked: f64,
}

impl Gaps {
    fn measure((_, caller, io, workers): Case, urls: Vec<String>, effort: Effort) -> Result<Self> {
        let place = Place::new(caller, io)?;
        let held = place.on_io(async move { Held::acquire(urls, &format!("starved:{}", unique())).await })?;
        let (Some(io), Some(caller)) = (place.io_runtime(), place.caller_runtime()) else {
            return Err("no runtime".into());
        };
        let renewed = Arc::new(Mutex::new(Vec::new()));
        let renewal = io.spawn(renew(held, renewed.clone()));
        caller.block_on(async { tokio::time::sleep(effort.margin()).await });
        let busy_from = Instant::now();
        caller.block_on(block_all(workers, effort.busy, caller.handle()))?;
        caller.block_on(async { tokio::time::sleep(effort.margin()).await });
        if renewal.is_finished() {
            let Err(error) = caller.block_on(renewal)?;
            return Err(error);
        }
        renewal.abort();
        let renewed = renewed.lock().unwrap_or_else(PoisonError::into_inner);
        let largest = |from: usize, to: usize| {
            let gaps = renewed.get(from..to).unwrap_or_default().windows(2).map(|pair| pair[1] - pair[0]);
            gaps.max().map_or(f64::NAN, |gap| gap.as_secs_f64() * 1e3)
        };
        let first_busy = renewed.partition_point(|&at| at < busy_from);
        Ok(Self {
            idle: largest(0, first_busy),
            blocked: largest(first_busy.saturating_sub(1), renewed.len()),
        })
    }
}

async fn renew(held: Held, renewed: Arc<Mutex<Vec<Instant>>>) -> Result<Infallible> {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        held.extend().await?;
        renewed.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
    }
}

/// Every worker is inside a busy loop at the same time.
async fn block_all(workers: usize, busy: Duration, runtime: &Handle) -> Result<()> {
    let all_here = Arc::new(Barrier::new(workers));
    let spin = move |all_here: Arc<Barrier>| async move {
        all_here.wait();
        let until = Instant::now() + busy;
        while Instant::now() < until {
            hint::spin_loop();
        }
    };
    let busy: Vec<_> = (0..workers).map(|_| runtime.spawn(spin(all_here.clone()))).collect();
    for task in busy {
        task.await?;
    }
    Ok(())
}

fn unique() -> String {
    format!("{:?}:{:?}", thread::current().id(), Instant::now())
}
