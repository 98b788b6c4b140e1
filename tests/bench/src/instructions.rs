//! What a cycle costs a server in instructions, as callgrind counts them. Times depend on what else the machine does; these hardly do.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::try_join_all;
use redlock::Locks;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisServer, redis_program};

use super::contender::{Connecting, Contender};
use super::figures::counted;
use super::progress::Progress;
use super::section::Section;
use super::table::Table;
use super::{Result, bare_fred};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Cycles that are counted, one at a time or together
    #[arg(long, default_value_t = 3_200, value_parser = clap::value_parser!(u32).range(TOGETHER as i64..))]
    cycles: u32,
}

const TOGETHER: u32 = 64;
const PATIENCE: Duration = Duration::from_secs(60);
type Connect = fn(Vec<String>) -> Connecting;

const CONTENDERS: [(&str, Connect); 3] =
    [("redlock", fenced), ("redlock unfenced", unfenced), ("fred (SET NX)", bare_fred::plain)];

fn fenced(urls: Vec<String>) -> Connecting {
    connect(urls, true)
}

fn unfenced(urls: Vec<String>) -> Connecting {
    connect(urls, false)
}

/// The library with its defaults, but patient: a server that is counted is fifty times slower.
fn connect(urls: Vec<String>, fencing: bool) -> Connecting {
    async move {
        let mut builder = Locks::builder().fencing(fencing).ttl(PATIENCE).node_timeout(PATIENCE);
        for url in urls {
            builder = builder.redis(RedisConfig::from_url(&url)?.connect_timeout(PATIENCE));
        }
        Ok(Arc::new(builder.init().await?) as Arc<dyn Contender>)
    }
    .boxed()
}

pub fn run(effort: &Effort) -> Result<Section> {
    let mut section = Section::new("Instructions a cycle");
    if let Err(error) = Command::new("valgrind").arg("--version").output() {
        return Ok(section.text(format!(
            "Nothing was counted: `valgrind` cannot be started ({error}). `apt-get install valgrind` installs it."
        )));
    }
    let mut table = Table::new(["", "one at a time", "64 together"]);
    let mut progress = Progress::start("instructions".to_owned(), 2 * CONTENDERS.len() as u32);
    for (name, connect) in CONTENDERS {
        let mut cells = vec![name.to_owned()];
        for (together, goal) in [(1, 80_000), (TOGETHER, 45_000)] {
            let rounds = effort.cycles / together;
            let [fewer, more] =
                [rounds / 4, rounds + rounds / 4].map(|rounds| count(connect, together, rounds));
            let instructions = more?.saturating_sub(fewer?) as f64 / f64::from(rounds * together);
            cells.push(format!("{:.1}", instructions / 1_000.0));
            if name == "redlock" {
                let goal = format!(
                    "{}: a cycle costs a server at most {goal} instructions",
                    counted(together as usize, "task")
                );
                section = section.verdict(goal, format!("{instructions:.0}"));
            }
            progress.step();
        }
        table.row(cells);
    }
    Ok(section.table(table).text(format!(
        "The table has the thousands of instructions that a cycle costs one server, {}. callgrind counts two runs that differ by {} cycles. \
         Each task takes a lock of its own again and again. The figures hardly depend on the machine.",
        redis_version()?,
        effort.cycles
    )))
}

/// All instructions of a server on which so many tasks do so many cycles each.
fn count(connect: Connect, tasks: u32, rounds: u32) -> Result<u64> {
    let folder = tempfile::tempdir()?;
    let (program, counted) = (folder.path().join("redis-server"), folder.path().join("counted"));
    let command = format!(
        "#!/bin/sh\nexec valgrind --tool=callgrind --callgrind-out-file='{}' '{}' \"$@\"\n",
        counted.display(),
        redis_program()?.display()
    );
    fs::write(&program, command)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    // What the server does by itself every so often counts least so.
    let server = RedisServer::options().program(program).arg("--hz", "1").start()?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let contender = connect(vec![server.admin_url()]).await?;
        let names: Vec<String> = (0..tasks).map(|task| format!("bench:{task}")).collect();
        for _ in 0..rounds {
            try_join_all(names.iter().map(|name| contender.cycle(name))).await?;
        }
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
    })?;
    drop(runtime);

    // It does not answer any more. callgrind writes when the server ends by itself.
    let _ = server.command(&["SHUTDOWN", "NOSAVE"]);
    let started = Instant::now();
    loop {
        match total(&counted) {
            Ok(Some(total)) => return Ok(total),
            _ if started.elapsed() < Duration::from_secs(30) => std::thread::sleep(Duration::from_millis(20)),
            Ok(None) => return Err("callgrind has not said what it has counted".into()),
            Err(error) => return Err(format!("callgrind has written nothing: {error}").into()),
        }
    }
}

/// The last line of what callgrind writes has the sum.
fn total(counted: &Path) -> io::Result<Option<u64>> {
    let text = fs::read_to_string(counted)?;
    Ok(text.lines().rev().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok()))
}

fn redis_version() -> Result<String> {
    let output = Command::new(redis_program()?).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.split_whitespace().find_map(|word| word.strip_prefix("v="));
    Ok(format!("Redis {}", version.unwrap_or("of an unknown version")))
}
