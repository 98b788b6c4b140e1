//! The process of one client.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, bail};
use rand::TryRng as _;
use rand::rngs::SysRng;
use redlock_testkit::child::Process;

use crate::cell::Cell;
use crate::figures::Figures;

/// Waiters poll seldom, which saves CPU time.
const SETTINGS: &str = "expiration = '10s'\nacquireInterval = '200ms'";

/// The client program for one version of the library.
#[derive(Debug, Clone)]
pub(crate) struct Build {
    pub(crate) name: String,
    program: PathBuf,
}

impl FromStr for Build {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, program) = text.split_once('=').context("expected NAME=PROGRAM")?;
        Ok(Self { name: name.to_owned(), program: program.into() })
    }
}

pub(crate) struct Client {
    name: String,
    process: Process,
}

impl Client {
    /// Starts a client with a prefix of its own, and waits until it has connected.
    pub(crate) fn start(build: &Build, position: usize, cell: Cell, store: &str) -> Result<Self> {
        let max_ttl = cell.long_ttl().as_secs();
        let mut command = Command::new(&build.program);
        command.env(
            "CONFIGURATION",
            format!("{store}\nprefix = 'drill{position}'\nmaxExpiration = '{max_ttl}s'\n{SETTINGS}"),
        );
        command.env("SHARDS", cell.shards().to_string());
        command.env("RUNNING_CLIENTS", cell.running_clients().to_string());
        command.env("SHORT_LOCKS", cell.short_locks().to_string());
        command.env("SHORT_TTL_MS", cell.short_ttl().as_millis().to_string());
        command.env("HAS_STANDBYS", cell.has_standbys().to_string());
        // A fixed interval would give one client the same disadvantage in each round: a moment when the CPU is busy.
        command.env("CALL_INTERVAL_MS", SysRng.try_next_u32().map(|number| 203 + number % 20)?.to_string());
        command.env("RUST_LIB_BACKTRACE", "0");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

        let mut client = Self { name: build.name.clone(), process: Process::try_spawn(&mut command, drop)? };
        client.wait_for("connected")?;
        Ok(client)
    }

    pub(crate) fn pid(&self) -> i32 {
        self.process.pid()
    }

    pub(crate) fn begin_phase(&mut self, phase: &str) {
        // If the client has exited, the next wait reports that with its error message.
        let _ = writeln!(self.process.stdin(), "{phase}");
    }

    pub(crate) fn wait_for(&mut self, state: &str) -> Result<()> {
        while let Some(line) =
            self.process.try_line().with_context(|| format!("the client of {} hangs", self.name))?
        {
            if line == state {
                return Ok(());
            }
        }

        let status = self.process.wait();
        bail!("the client of {} has ended early ({status}): {}", self.name, self.process.stderr().trim());
    }

    /// Waits for the end of the log, and saves it.
    pub(crate) fn finish(mut self, path: &Path) -> Result<Figures> {
        let ended = self.wait_for("ended");
        let log = self.process.stdout();
        let errors = self.process.stderr();
        fs::write(path, format!("{log}{errors}"))
            .with_context(|| format!("cannot write {}", path.display()))?;
        ended?;

        // A task that has panicked reports no more failures, so its figures would look good.
        if errors.contains("panicked") {
            bail!("the client of {} has panicked: {}", self.name, errors.trim());
        }
        Figures::from_log(&log)
    }
}
