//! A lock between the processes of one machine, without a server. It is kept in a directory.
//!
//! Unlike flock(1) it has a TTL and fencing tokens, and tells its holder when it is lost.
//!
//! ```sh
//! cargo run -p redlock-examples --bin file_lock
//! ```

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::Context as _;
use redlock::Locks;
use redlock::backend::file::FileConfig;
use redlock::blocking;

const WORKERS: u32 = 4;
const ROUNDS: u32 = 25;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => supervise(),
        ["count", folder] => count(Path::new(folder)),
        ["hold", folder] => hold(Path::new(folder)),
        _ => anyhow::bail!("expected no arguments"),
    }
}

/// Opens the locks of a directory. All programs that share the locks must name the same one.
fn open(folder: &Path) -> anyhow::Result<blocking::Locks> {
    let directory = FileConfig::new(folder.join("locks"));
    let locks = Locks::builder().file(directory).ttl(Duration::from_secs(1)).build_blocking()?;
    Ok(locks)
}

/// Starts the other processes, and kills one that holds the lock.
fn supervise() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let counter = folder.path().join("counter");
    fs::write(&counter, "0")?;

    let mut workers = Vec::new();
    for _ in 0..WORKERS {
        workers.push(start("count", folder.path())?);
    }
    for mut worker in workers {
        anyhow::ensure!(worker.wait()?.success(), "a worker has failed");
    }
    println!("{WORKERS} processes, {ROUNDS} rounds each: the counter is {}", fs::read_to_string(&counter)?);

    let mut holder = start("hold", folder.path())?;
    let mut line = String::new();
    let output = holder.stdout.take().context("its output is a pipe")?;
    BufReader::new(output).read_line(&mut line)?;

    holder.kill()?;
    holder.wait()?;
    println!("a holder was killed (SIGKILL), {}", line.trim_end());

    // The lock of a dead holder expires after its TTL, as it would on a server.
    let locks = open(folder.path())?;
    let killed = Instant::now();
    let guard = locks.lock("counter").acquire()?;
    let waited = if killed.elapsed() < Duration::from_secs(2) { "within its TTL of 1 s" } else { "later" };
    let token = guard.fencing_token().map_or(0, |token| token.get());
    println!("the next one has the lock {waited}, token {token}");

    guard.release()?;
    locks.shutdown(Duration::from_secs(1));
    Ok(())
}

fn start(task: &str, folder: &Path) -> anyhow::Result<Child> {
    Ok(Command::new(env::current_exe()?).arg(task).arg(folder).stdout(Stdio::piped()).spawn()?)
}

/// Increments the number in a file under the lock.
fn count(folder: &Path) -> anyhow::Result<()> {
    let locks = open(folder)?;
    let counter = folder.join("counter");

    for _ in 0..ROUNDS {
        let guard = locks.lock("counter").acquire()?;
        let number: u32 = fs::read_to_string(&counter)?.parse()?;
        fs::write(&counter, (number + 1).to_string())?;
        guard.release()?;
    }

    locks.shutdown(Duration::from_secs(1));
    Ok(())
}

/// Acquires the lock and never releases it.
fn hold(folder: &Path) -> anyhow::Result<()> {
    let locks = open(folder)?;
    let guard = locks.lock("counter").acquire()?;
    println!("token {}", guard.fencing_token().map_or(0, |token| token.get()));
    loop {
        thread::park();
    }
}
