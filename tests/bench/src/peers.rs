//! node-redlock, in a process that is driven by lines of JSON, so that its blocks take turns with ours.
//! Its pinned packages are installed under `target/peers`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redlock_testkit::python;
use rustix::fs::{FlockOperation, flock};
use serde::Deserialize;
use serde_json::json;

use super::Result;
use super::contender::OURS;
use super::lines::JsonProcess;
use super::yardstick::{Block, Entry, Subject};

const NAME: &str = "node-redlock";
/// The divisor for node-redlock's cycles in a block.
const SLOWER: usize = 2;

/// The path of the driver, or the reason why it is missing.
#[derive(Debug)]
pub struct Peers(Result<PathBuf>);

impl Peers {
    /// Installs the packages once, unless they are `left_out`.
    pub fn install(left_out: bool) -> Self {
        Self(if left_out { Err("not asked for".into()) } else { install_driver() })
    }

    pub fn entry(&self) -> Option<Entry> {
        let driver = self.0.as_ref().ok()?.clone();
        let start =
            move |urls: Vec<String>| Ok(Box::new(PeerProcess::start(&driver, &urls)?) as Box<dyn Subject>);
        Some(Entry::other(NAME, SLOWER, start).beside(OURS))
    }

    /// A sentence that says why the library was left out.
    pub fn missing(&self) -> Option<String> {
        let why = self.0.as_ref().err()?.to_string();
        Some(format!("**{NAME} was left out**: {}.", why.trim_end_matches('.')))
    }

    pub fn versions(&self) -> String {
        let Ok(driver) = &self.0 else { return String::new() };
        PeerProcess::start(driver, &[])
            .map_or_else(|error| format!("{NAME}: {error}"), |peer| peer.versions.clone())
    }
}

/// The process of `peers/driver.mjs`, which describes the protocol.
struct PeerProcess {
    process: JsonProcess,
    versions: String,
}

#[derive(Deserialize)]
struct Ready {
    versions: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Reply {
    Done { acquire: Vec<u64>, release: Vec<u64>, wall: u64, cpu: u64 },
    Failed { error: String },
}

impl PeerProcess {
    fn start(driver: &Path, urls: &[String]) -> Result<Self> {
        let mut command = Command::new("node");
        command.arg(driver).args(urls);
        let mut process = JsonProcess::start(command.stderr(Stdio::null()), drop)?;
        let Ready { versions } = process.reply()?;
        Ok(Self { process, versions })
    }
}

impl Subject for PeerProcess {
    fn measure(&mut self, tasks: usize, cycles: usize) -> Result<Block> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let prefix = format!("peer:{}", NEXT.fetch_add(1, Ordering::Relaxed));
        self.process.tell(&json!({ "tasks": tasks, "cycles": cycles, "prefix": prefix }))?;
        match self.process.reply()? {
            Reply::Done { acquire, release, wall, cpu } => Block::of(
                acquire.into_iter().zip(release),
                Duration::from_nanos(wall),
                Duration::from_nanos(cpu),
            ),
            Reply::Failed { error } => Err(error.into()),
        }
    }
}

impl Drop for PeerProcess {
    fn drop(&mut self) {
        // It may hang, or have ended by itself.
        self.process.kill();
    }
}

/// Puts the driver beside its packages.
fn install_driver() -> Result<PathBuf> {
    const PACKAGE: &str = include_str!("peers/package.json");
    const LOCK: &str = include_str!("peers/package-lock.json");
    let cache = cache()?;
    let (packages, driver) = (cache.join("node"), cache.join("node/driver.mjs"));
    let lock = File::create(cache.join("node.lock"))?;
    flock(&lock, FlockOperation::LockExclusive)?;
    if fs::read_to_string(packages.join("package-lock.json")).is_ok_and(|lock| lock == LOCK) {
        fs::write(&driver, include_str!("peers/driver.mjs"))?;
        return Ok(driver);
    }
    // Install in a temporary directory, so that an interrupted install is never used.
    let unfinished = tempfile::tempdir_in(&cache)?;
    fs::write(unfinished.path().join("package.json"), PACKAGE)?;
    fs::write(unfinished.path().join("package-lock.json"), LOCK)?;
    fs::write(unfinished.path().join("driver.mjs"), include_str!("peers/driver.mjs"))?;
    let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"];
    python::succeed(Command::new("npm").args(install).current_dir(unfinished.path()))
        .map_err(|said| format!("it needs Node.js with npm and, once, the network: {said}"))?;
    if packages.exists() {
        fs::remove_dir_all(&packages)?;
    }
    fs::rename(unfinished.path(), &packages)?;
    Ok(driver)
}

/// Beside the directory that this program was built into.
fn cache() -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let target = program.ancestors().nth(2).ok_or("no directory for what is installed")?;
    let cache: &Path = &target.join("peers");
    fs::create_dir_all(cache)?;
    Ok(cache.to_owned())
}
