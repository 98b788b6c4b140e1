//! How long `redlock run` takes from its own start to the start of its command.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use redlock::Locks;
use redlock::testing::servers::RedisFleet;

use super::Result;
use super::progress::Progress;
use super::section::Section;
use super::stats;
use super::table::Table;

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Starts of each command, in turn
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub starts: u32,
}

const NODES: usize = 5;
const JOB: [&str; 2] = ["/bin/echo", "x"];

/// A command line that ends in [`JOB`].
struct Side {
    name: String,
    command: Command,
    /// Milliseconds until the first output.
    took: Vec<f64>,
}

impl Side {
    fn new(name: impl Into<String>, words: &[&str]) -> Self {
        let mut words = words.iter().chain(&JOB);
        let mut command = Command::new(words.next().unwrap_or(&JOB[0]));
        command.args(words).stdin(Stdio::null()).stdout(Stdio::piped());
        Self { name: name.into(), command, took: Vec::new() }
    }

    fn start(&mut self) -> Result<()> {
        let started = Instant::now();
        let mut child = self.command.spawn()?;
        let mut first = [0];
        let output = child.stdout.as_mut().map(|stdout| stdout.read_exact(&mut first));
        let took = started.elapsed();
        let status = child.wait()?;
        if output.is_none_or(|read| read.is_err()) || !status.success() {
            return Err(format!("{}: its command printed nothing; {status}", self.name).into());
        }
        self.took.push(took.as_secs_f64() * 1e3);
        Ok(())
    }
}

pub fn run(effort: &Effort) -> Result<Section> {
    let section = Section::new("From the shell to the command");
    let program = std::env::current_exe()?.with_file_name("redlock");
    let Some(redlock) = program.to_str().filter(|_| program.exists()) else {
        return Ok(section.text(
            "Nothing was measured: the command is missing. `cargo build --release -p redlock-cli` builds it.",
        ));
    };
    let fleet = RedisFleet::start(NODES)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    drop(runtime.block_on(Locks::builder().nodes(fleet.admin_urls()).init())?);
    let scratch = tempfile::tempdir()?;
    let file = scratch.path().join("flock");
    let directory = format!("file://{}", scratch.path().display());
    let mut sides = vec![
        Side::new("the command alone", &[]),
        Side::new(format!("redlock run, {NODES} Redis"), &[redlock, "run", "start"]),
        Side::new("redlock run, a directory", &[redlock, "run", "--nodes", &directory, "start"]),
    ];
    sides[1].command.env("REDLOCK_NODES", fleet.admin_urls().join(","));
    if Path::new("/usr/bin/flock").exists() {
        sides.push(Side::new("flock", &["/usr/bin/flock", &file.to_string_lossy()]));
    }
    let mut progress = Progress::start("start", effort.starts);
    for _ in 0..effort.starts {
        sides.iter_mut().try_for_each(Side::start)?;
        progress.step();
    }
    drop(progress);
    let mut table = Table::new(["", "median ms", "90 % within ms"]);
    for side in &sides {
        let most = stats::share(&side.took, 0.9);
        table.row([side.name.clone(), format!("{:.1}", stats::median(&side.took)), format!("{most:.1}")]);
    }
    Ok(section
        .text(format!(
            "The time runs until the first output of the command, `/bin/echo`. Each line was started {} times. Every start \
             connects to all nodes, checks them, takes the lock, and starts two more processes: one that keeps the lock, and the command's.",
            effort.starts
        ))
        .table(table))
}
