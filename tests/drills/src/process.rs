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

use crate::cell::{Cell, Event};
use crate::testbed::Testbed;

/// Waiters poll seldom, which saves CPU time.
const SETTINGS: &str = "acquireInterval = '200ms'";
/// The start of a crowd saturates a small machine. Only the limit of connections may let a job
/// fail.
const CROWD_TIMEOUTS: &str = "nodeTimeout = '5s'\nconnectTimeout = '5s'";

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Init,
    Job,
    Service,
    /// A process on another machine, which waits for the names that the service holds.
    Standby,
    /// A process that leads several elections, and then leaves.
    Leader,
    /// The process that takes over from it.
    Successor,
}

/// One build in one round.
pub(crate) struct Player<'a> {
    pub(crate) build: &'a Build,
    pub(crate) prefix: String,
    pub(crate) log: PathBuf,
}

impl Player<'_> {
    fn command(&self, role: Role, cell: Cell, site: &dyn Testbed) -> Command {
        let mut lines = vec![
            site.configuration(),
            format!("prefix = '{}'", self.prefix),
            format!("expiration = '{:?}'", cell.leader_ttl()),
            format!("maxExpiration = '{:?}'", cell.long_ttl()),
            SETTINGS.to_owned(),
        ];
        if cell.event == Event::Crowd {
            lines.push(CROWD_TIMEOUTS.to_owned());
        }
        if let Some(timeout) = cell.advised_timeout() {
            lines.push(format!("nodeTimeout = '{}ms'", timeout.as_millis()));
        }

        let mut command = site.command(&self.build.program, role);
        command.env("ROLE", format!("{role:?}").to_lowercase());
        command.env("CONFIGURATION", lines.join("\n"));
        command.env("RUST_LIB_BACKTRACE", "0");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Waits until the process reports `state`.
    fn spawn(&self, mut command: Command, state: &str) -> Result<Client> {
        let mut client =
            Client { name: self.build.name.clone(), process: Process::try_spawn(&mut command, drop)? };
        client.wait_for(state)?;
        Ok(client)
    }
}

pub(crate) struct Client {
    name: String,
    process: Process,
}

impl Client {
    /// Prepares new servers for jobs, as `redlock init` does.
    pub(crate) fn init(player: &Player<'_>, cell: Cell, site: &dyn Testbed) -> Result<()> {
        player.spawn(player.command(Role::Init, cell, site), "ended").map(drop)
    }

    /// Starts a job, which connects in the phase `run`.
    pub(crate) fn start_job(
        player: &Player<'_>,
        cell: Cell,
        site: &dyn Testbed,
        number: usize,
    ) -> Result<Self> {
        let mut command = player.command(Role::Job, cell, site);
        command.env("LOCK_NAME", format!("job{number}"));
        command.env("WAITS", cell.jobs_wait().to_string());
        player.spawn(command, "ready")
    }

    /// Starts a client that is no job, and waits until it has connected.
    pub(crate) fn start_service(
        player: &Player<'_>,
        role: Role,
        cell: Cell,
        site: &dyn Testbed,
    ) -> Result<Self> {
        let cautious = cell.cautious_leaders();
        let mut command = player.command(role, cell, site);
        command.env("CAUTIOUS_LEADERS", cautious.count.to_string());
        command.env("CAUTIOUS_TTL_MS", cautious.ttl.as_millis().to_string());
        command.env("CAUTIOUS_MARGIN_MS", cautious.margin.as_millis().to_string());
        command.env("SHARDS", cell.shards().to_string());
        command.env("RUNNING_CLIENTS", cell.running_clients().to_string());
        command.env("SHORT_LOCKS", cell.short_locks().to_string());
        command.env("SHORT_TTL_MS", cell.short_ttl().as_millis().to_string());
        command.env("HAS_STANDBYS", cell.has_standbys().to_string());
        command.env("ASKS_FOR_HELD_NAMES", cell.new_client_asks_for_held_names().to_string());
        command.env("HAS_OLD_WAITER", (cell.event == Event::Emptied).to_string());
        command.env("HAS_WAIT_QUEUE", cell.has_wait_queue().to_string());
        command.env("SPREADS_LEADERS", cell.spreads_leaders().to_string());
        command.env("SHARES_NAMES", (cell.event.is_on_network() || cell.event.is_takeover()).to_string());
        command.env("RELEASES", cell.releases().to_string());
        // A fixed interval would give one client the same disadvantage in each round: a moment when
        // the CPU is busy.
        command.env("CALL_INTERVAL_MS", SysRng.try_next_u32().map(|number| 203 + number % 20)?.to_string());
        player.spawn(command, "connected")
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
}

pub(crate) fn begin_phase(clients: &mut [Client], phase: &str) {
    for client in clients {
        client.begin_phase(phase);
    }
}

/// Waits for the end of these clients. Saves their logs as one, and returns that.
pub(crate) fn finish(clients: impl IntoIterator<Item = Client>, path: &Path) -> Result<String> {
    let mut log = String::new();
    for mut client in clients {
        let ended = client.wait_for("ended");
        let errors = client.process.stderr();
        log += &client.process.stdout();
        log += &errors;
        fs::write(path, &log).with_context(|| format!("cannot write {}", path.display()))?;
        ended?;

        // A task that has panicked reports no more failures, so its figures would look good.
        if errors.contains("panicked") {
            bail!("the client of {} has panicked: {}", client.name, errors.trim());
        }
    }
    Ok(log)
}
