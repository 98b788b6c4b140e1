//! Counts the instructions of a cycle with callgrind, in a server and in the client. Unlike times,
//! they hardly depend on the load of the machine.

use std::fs;
use std::hint::black_box;
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::try_join_all;
use redlock::Locks;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisFleet, RedisServer, redis_program};
use redlock_testkit::support::{LIMIT, poll};

use super::Result;
use super::contender::{Connecting, Contender, Reader};
use super::layout::FLOOR_LEAD;
use super::progress::Progress;
use super::section::Section;
use super::table::Table;

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Cycles that are counted, one at a time or together
    #[arg(long, default_value_t = 3_200, value_parser = clap::value_parser!(u32).range(TOGETHER as i64..))]
    cycles: u32,
    /// Count only the first rows of the table
    #[arg(long, default_value_t = CONTENDERS.len())]
    rows: usize,
    /// Count only the client, and fail if a typical cycle takes 2 % more instructions than this
    #[arg(long)]
    baseline: Option<u32>,
}

const TOGETHER: u32 = 64;
/// Leaves room for the noise of [`typical_cycle`], and still catches a loss of 3 %.
const TOLERANCE: f64 = 1.02;
const PATIENCE: Duration = Duration::from_secs(60);
type Connect = fn(Vec<String>) -> Connecting;
type Count = fn(Load) -> Result<u64>;

const COLUMNS: [(u32, Count); 3] = [(1, count_server), (TOGETHER, count_server), (TOGETHER, count_client)];

const CONTENDERS: [(&str, Connect); 3] =
    [("redlock", fenced), ("redlock unfenced", unfenced), ("redlock shared", shared)];

fn fenced(urls: Vec<String>) -> Connecting {
    connect(urls, true, |locks| locks)
}

fn unfenced(urls: Vec<String>) -> Connecting {
    connect(urls, false, |locks| locks)
}

fn shared(urls: Vec<String>) -> Connecting {
    connect(urls, true, Reader)
}

/// The library with its defaults, but patient: a server that is counted is fifty times slower.
fn connect<C: Contender>(urls: Vec<String>, fencing: bool, wrap: fn(Locks) -> C) -> Connecting {
    async move {
        let mut builder = Locks::builder().fencing(fencing).ttl(PATIENCE).node_timeout(PATIENCE);
        for url in urls {
            builder = builder.redis(RedisConfig::from_url(&url)?.connect_timeout(PATIENCE));
        }
        Ok(Arc::new(wrap(builder.init().await?)) as Arc<dyn Contender>)
    }
    .boxed()
}

pub fn run(effort: &Effort) -> Result<Section> {
    let section = Section::new("Instructions a cycle");
    if let Some(baseline) = effort.baseline {
        return Ok(section.text(compare(typical_cycle(effort)?, baseline)?));
    }
    if let Err(error) = Command::new("valgrind").arg("--version").output() {
        return Ok(section.text(format!(
            "Nothing was counted: `valgrind` cannot be started ({error}). `apt-get install valgrind` installs it."
        )));
    }
    // An unoptimised client says nothing about the library, and takes minutes under callgrind.
    let columns = if cfg!(debug_assertions) { &COLUMNS[..2] } else { &COLUMNS[..] };
    let headings = ["", "a server, 1 task", "a server, 64 tasks", "the client, 64 tasks"];
    let mut table = Table::new(headings.into_iter().take(1 + columns.len()));
    let contenders = CONTENDERS.into_iter().take(effort.rows);
    let mut progress = Progress::start("instructions".to_owned(), (columns.len() * contenders.len()) as u32);
    for (contender, (name, _)) in contenders.enumerate() {
        let mut cells = vec![name.to_owned()];
        for &(together, count) in columns {
            let instructions = per_cycle(effort, contender, together, count)?;
            cells.push(format!("{:.1}", instructions / 1_000.0));
            progress.step();
        }
        table.row(cells);
    }
    Ok(section.table(table).text(format!(
        "The table has the thousands of instructions that a cycle costs one server ({}), and a client of five. callgrind counts two runs that differ by {} cycles. \
         Each task takes a lock of its own again and again. The figures hardly depend on the machine.",
        redis_version()?,
        effort.cycles
    )))
}

/// Counts two runs. Their difference leaves out the start.
fn per_cycle(effort: &Effort, contender: usize, tasks: u32, count: Count) -> Result<f64> {
    let rounds = effort.cycles / tasks;
    let [fewer, more] = [rounds / 4, rounds + rounds / 4]
        .map(|rounds| count(Load { contender, tasks, rounds, urls: Vec::new() }));
    Ok(more?.saturating_sub(fewer?) as f64 / f64::from(rounds * tasks))
}

/// The client's instructions for a cycle, in the round at the lower quartile.
///
/// The total of a run varies by a few percent. It includes the background work of the elapsed time,
/// and an extra wake-up whenever a busy machine splits a batch. Both only make some rounds dearer.
/// Run this on one CPU with the batch scheduler, as `.ci/run` does, so that few batches are split.
fn typical_cycle(effort: &Effort) -> Result<f64> {
    let load = Load { contender: 0, tasks: TOGETHER, rounds: effort.cycles / TOGETHER + 1, urls: Vec::new() };
    let parts = count_client_in_parts(load)?;

    // The first part is the start of the process, and the last one includes its end.
    let [_, rounds @ .., _] = &parts[..] else { return Err("callgrind has not counted the rounds".into()) };
    let mut rounds = rounds.to_vec();
    rounds.sort_unstable();

    let typical = rounds.get(rounds.len() / 4).ok_or("callgrind has not counted the rounds")?;
    Ok(*typical as f64 / f64::from(TOGETHER))
}

fn compare(counted: f64, baseline: u32) -> Result<String, String> {
    let text = format!("A cycle costs the client {counted:.0} instructions, and the baseline is {baseline}.");
    if counted < f64::from(baseline) * TOLERANCE {
        return Ok(text);
    }
    Err(format!(
        "{text} Find the cause with callgrind. Raise the baseline only for a new compiler or processor."
    ))
}

/// The cycles of one counted run.
#[derive(Clone, Debug, clap::Args)]
pub struct Load {
    /// The row of the table
    contender: usize,
    tasks: u32,
    /// Cycles of each task
    rounds: u32,
    urls: Vec<String>,
}

impl Load {
    pub fn run(&self) -> Result<()> {
        let (_, connect) = CONTENDERS.get(self.contender).ok_or("there is no such contender")?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let contender = connect(self.urls.clone()).await?;
            tokio::time::sleep(FLOOR_LEAD).await;
            let names: Vec<String> = (0..self.tasks).map(|task| format!("bench:{task}")).collect();
            for _ in 0..self.rounds {
                // callgrind begins a new count at each call of `getppid`, which nothing else uses.
                black_box(parent_id());
                try_join_all(names.iter().map(|name| contender.cycle(name))).await?;
            }
            Ok(())
        })
    }
}

/// All instructions of a client process that runs the load on five servers.
fn count_client(load: Load) -> Result<u64> {
    Ok(count_client_in_parts(load)?.iter().sum())
}

/// As [`count_client`], with one count for the start of the process, and one for each round.
fn count_client_in_parts(load: Load) -> Result<Vec<u64>> {
    let fleet = RedisFleet::start(5)?;
    let counted = tempfile::NamedTempFile::new()?;
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", &format!("--callgrind-out-file={}", counted.path().display())])
        .args(["--dump-before=getppid", "--combine-dumps=yes"])
        .arg(std::env::current_exe()?)
        .arg("instructions-client")
        .args([load.contender.to_string(), load.tasks.to_string(), load.rounds.to_string()])
        .args(fleet.admin_urls())
        .output()
        .map_err(|error| format!("`valgrind` cannot be started: {error}"))?;
    if !output.status.success() {
        return Err(format!("the counted client failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }

    Ok(totals(counted.path())?)
}

/// All instructions of a server under the load.
fn count_server(load: Load) -> Result<u64> {
    let folder = tempfile::tempdir()?;
    let (program, counted) = (folder.path().join("redis-server"), folder.path().join("counted"));
    symlink(redis_program()?, folder.path().join("real-server"))?;
    let command = r#"#!/bin/sh
        exec valgrind --tool=callgrind --callgrind-out-file="${0%/*}/counted" "${0%/*}/real-server" "$@""#;
    fs::write(&program, command)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    // `--hz 1` keeps Redis's background work out of the count.
    let server = RedisServer::options().program(program).arg("--hz", "1").start()?;

    Load { urls: vec![server.admin_url()], ..load }.run()?;

    // It does not reply any more. callgrind writes when the server ends by itself.
    let _ = server.command(&["SHUTDOWN", "NOSAVE"]);
    poll(LIMIT, || totals(&counted).map(|mut totals| totals.pop()), |total| matches!(total, Ok(Some(_))))
        .map_err(|error| format!("callgrind has written nothing: {error}"))?
        .ok_or_else(|| "callgrind has not said what it has counted".into())
}

/// The sum of each part of callgrind's output.
fn totals(counted: &Path) -> io::Result<Vec<u64>> {
    let text = fs::read_to_string(counted)?;
    Ok(text.lines().filter_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok()).collect())
}

fn redis_version() -> Result<String> {
    let output = Command::new(redis_program()?).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().find_map(|word| word.strip_prefix("v="));
    Ok(format!("Redis {}", version.unwrap_or("of an unknown version")))
}

#[test]
fn two_percent_more_instructions_fail() {
    assert!(compare(1_019.0, 1_000).is_ok() && compare(1_021.0, 1_000).is_err());
}
