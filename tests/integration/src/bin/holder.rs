//! A process that holds locks, for tests that kill it or let several of them contend.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process;
use std::thread;
use std::time::Duration;

use clap::{Parser, Subcommand};
use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::executor::block_on;
use redlock::{Held, Instant, Locks, RunError, blocking};
use redlock_testkit::support::{LIMIT, patient};
use rustix::time::{ClockId, clock_gettime};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Acquires locks, as a test asks it to
#[derive(Parser)]
struct Command {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// Acquires a lock, prints "held", and holds it until stdin ends or the lock is lost; prints
    /// "lost" then
    Hold { name: String, ttl_millis: u64, urls: Vec<String> },
    /// Acquires a lock and works under it until it is lost; says how its clocks stand
    ///
    /// Prints "held", CLOCK_BOOTTIME, the library's clock, CLOCK_BOOTTIME again, CLOCK_MONOTONIC.
    /// For each line of stdin: "look", whether the lock is valid, the library's clock before that;
    /// and, from the work, "step". When it is lost "lost", the library's clock, and until when the
    /// lock was valid. All clocks are in nanoseconds. It ends with stdin.
    Work {
        name: String,
        ttl_millis: u64,
        #[arg(long)]
        no_renewal: bool,
        urls: Vec<String>,
    },
    /// Adds 1 to the number in a file so many times, each time under the lock; prints "done"
    Count { name: String, rounds: u32, file: PathBuf, urls: Vec<String> },
    /// Acquires a lock on the store of a configuration file, and holds it
    ///
    /// Prints "waiting", and then the end of the validity in nanoseconds, again after each renewal.
    /// Prints "lost" when the lock is no longer valid. When stdin ends, it shuts down and exits.
    Configured {
        config: PathBuf,
        name: String,
        #[arg(long)]
        at_least_millis: Option<u64>,
    },
}

fn main() -> Result<()> {
    match Command::parse().what {
        What::Hold { name, ttl_millis, urls } => hold(&name, Duration::from_millis(ttl_millis), urls),
        What::Work { name, ttl_millis, no_renewal, urls } => {
            block_on(work(&name, Duration::from_millis(ttl_millis), no_renewal, urls))
        }
        What::Count { name, rounds, file, urls } => count(&name, rounds, &file, urls),
        What::Configured { config, name, at_least_millis } => {
            hold_configured(&config, &name, at_least_millis.map(Duration::from_millis))
        }
    }
}

fn connect(urls: Vec<String>) -> Result<blocking::Locks> {
    Ok(patient().restart_guard(false).nodes(urls).build_blocking()?)
}

fn hold(name: &str, ttl: Duration, urls: Vec<String>) -> Result<()> {
    let guard = connect(urls)?.lock(name).ttl(ttl).acquire()?;
    println!("held");
    thread::spawn(|| {
        // However stdin ends, the test is over.
        let _ = io::stdin().read_to_end(&mut Vec::new());
        process::exit(0);
    });
    guard.wait_lost();
    println!("lost");
    Ok(())
}

fn hold_configured(config: &Path, name: &str, at_least: Option<Duration>) -> Result<()> {
    let locks = block_on(Locks::from_toml(config))?.blocking();
    let mut lock = locks.lock(name);
    if let Some(time) = at_least {
        lock = lock.hold_at_least(time);
    }

    println!("waiting");
    thread::spawn(move || match lock.acquire() {
        Ok(guard) => print_validities(&guard),
        Err(error) => println!("{error}"),
    });

    io::stdin().read_to_end(&mut Vec::new())?;
    locks.shutdown(LIMIT);
    Ok(())
}

fn print_validities(held: &Held) {
    let mut printed = Instant::default();
    while held.is_valid() {
        let valid_until = held.valid_until();
        if valid_until > printed {
            println!("{}", valid_until.as_nanos());
            printed = valid_until;
        }
        thread::sleep(Duration::from_millis(20));
    }

    println!("lost");
}

async fn work(name: &str, ttl: Duration, no_renewal: bool, urls: Vec<String>) -> Result<()> {
    let builder = patient().restart_guard(false).nodes(urls);
    let locks = builder.build().await?;
    let mut lock = locks.lock(name).ttl(ttl);
    if no_renewal {
        lock = lock.renew_at_most(Duration::from_millis(1));
    }
    let mut view = None;
    let result = lock
        .run(|held| {
            view = Some(held.clone());
            steps(held)
        })
        .await;
    let now = Instant::now().as_nanos();
    match (result, view) {
        (Err(RunError::Lost(_)), Some(held)) => println!("lost {now} {}", held.valid_until().as_nanos()),
        (other, _) => println!("{other:?}"),
    }
    // The reader thread replies until stdin closes, and then ends the process.
    loop {
        thread::park();
    }
}

/// Works endlessly. A separate thread reads stdin and checks the lock's validity.
async fn steps(held: Held) {
    println!(
        "held {} {} {} {}",
        nanos_of(SUSPEND_AWARE),
        Instant::now().as_nanos(),
        nanos_of(SUSPEND_AWARE),
        nanos_of(ClockId::Monotonic)
    );
    let (sender, mut lines) = mpsc::unbounded();
    thread::spawn(move || {
        for _ in io::stdin().lines() {
            let before = Instant::now().as_nanos();
            println!("look {} {before}", held.is_valid());
            // The work may have been cancelled.
            let _ = sender.unbounded_send(());
        }
        // The test is over.
        process::exit(0);
    });
    while lines.next().await.is_some() {
        println!("step");
    }
}

#[cfg(target_os = "linux")]
const SUSPEND_AWARE: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const SUSPEND_AWARE: ClockId = ClockId::Monotonic;

fn nanos_of(clock: ClockId) -> i64 {
    let time = clock_gettime(clock);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

fn count(name: &str, rounds: u32, file: &PathBuf, urls: Vec<String>) -> Result<()> {
    let locks = connect(urls)?;
    let lock = locks.lock(name);
    for _ in 0..rounds {
        let guard = lock.acquire()?;
        let number: u64 = fs::read_to_string(file)?.trim().parse()?;
        thread::yield_now();
        fs::write(file, (number + 1).to_string())?;
        guard.release()?;
    }
    // Exiting without a shutdown would lose the pending releases.
    locks.shutdown(LIMIT);
    println!("done");
    Ok(())
}
