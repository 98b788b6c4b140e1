//! Starts and controls the workers of a run.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use redlock_testkit::support::poll;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::log::Log;
use super::options::Options;
use crate::fault;
use crate::history::Event;

/// One worker process for each client. Dropping the pool kills them.
pub struct WorkerPool {
    program: PathBuf,
    members: Vec<Mutex<Member>>,
}

struct Member {
    /// The options of the client's first process.
    options: Options,
    process: Process,
    /// One log for each process that the client has had. The current one is last.
    histories: Vec<Log>,
}

impl Member {
    /// The newest hold that the current process has not ended.
    fn current_hold(&mut self) -> Option<fault::Holder> {
        let log = self.histories.last_mut()?;

        // `events` reports a file that cannot be read.
        log.refresh().ok()?;
        log.held.values().max_by_key(|holder| holder.since).cloned()
    }
}

impl WorkerPool {
    /// Starts a worker for each of these options: `PROGRAM worker OPTIONS`.
    pub fn start(program: &Path, clients: Vec<Options>) -> io::Result<Self> {
        let mut members = Vec::new();
        for options in clients {
            let process = Process::start(program, &options)?;
            let histories = vec![Log::new(options.history.clone())];
            members.push(Mutex::new(Member { options, process, histories }));
        }

        Ok(Self { program: program.to_owned(), members })
    }

    /// Notifies all workers that the faults have ended. A paused worker reads that when it resumes.
    pub fn notify_repaired(&self) -> io::Result<()> {
        for member in &self.members {
            locked(member).process.send_line("calm")?;
        }
        Ok(())
    }

    /// Waits for all workers to exit. Returns those that failed or exceeded the limit.
    pub fn wait(&self, limit: Duration) -> io::Result<Vec<usize>> {
        let started = Instant::now();
        let mut failed = Vec::new();

        for client in 0..self.members.len() {
            let remaining = limit.saturating_sub(started.elapsed());
            let status = poll(remaining, || self.exit_status(client), |status| !matches!(status, Ok(None)))?;
            if !status.is_some_and(|status| status.success()) {
                failed.push(client);
            }
        }
        Ok(failed)
    }

    /// The clients that have exited with an error, which they have printed to stderr.
    pub fn failed(&self) -> io::Result<Vec<usize>> {
        let mut failed = Vec::new();
        for client in 0..self.members.len() {
            if self.exit_status(client)?.is_some_and(|status| !status.success()) {
                failed.push(client);
            }
        }
        Ok(failed)
    }

    /// The events of all workers so far, unsorted.
    pub fn events(&self) -> io::Result<Vec<Event>> {
        let mut events = Vec::new();
        for client in 0..self.members.len() {
            for log in &mut self.member(client)?.histories {
                log.refresh()?;
                events.extend_from_slice(&log.events);
            }
        }
        Ok(events)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| locked(member).process.child.id()).collect()
    }

    /// Returns `None` while the worker runs.
    fn exit_status(&self, client: usize) -> io::Result<Option<ExitStatus>> {
        self.member(client)?.process.child.try_wait()
    }

    fn member(&self, client: usize) -> io::Result<MutexGuard<'_, Member>> {
        let member = self.members.get(client).ok_or_else(|| {
            let message = format!("there is no client {client}, only {}", self.members.len());
            io::Error::new(io::ErrorKind::InvalidInput, message)
        })?;

        Ok(locked(member))
    }
}

impl fault::ClientControl for WorkerPool {
    fn holders(&self) -> Vec<fault::Holder> {
        // Reading the backlog can take longer than a hold, so only the second pass is up to date.
        for member in &self.members {
            locked(member).current_hold();
        }

        self.members.iter().filter_map(|member| locked(member).current_hold()).collect()
    }

    fn pause(&self, client: usize) -> io::Result<()> {
        self.member(client)?.process.pause()
    }

    fn resume(&self, client: usize) -> io::Result<()> {
        self.member(client)?.process.resume()
    }

    fn kill_and_replace(&self, client: usize) -> io::Result<()> {
        let mut member = self.member(client)?;
        member.process.kill();

        let generation = member.histories.len();
        let mut options = member.options.clone();
        options.history.as_mut_os_string().push(format!(".{generation}"));

        // The replacement must not repeat the choices of its predecessor.
        options.seed = options.seed.wrapping_add(1_000_003 * generation as u64);

        member.histories.push(Log::new(options.history.clone()));
        member.process = Process::start(&self.program, &options)?;
        Ok(())
    }
}

fn locked(member: &Mutex<Member>) -> MutexGuard<'_, Member> {
    member.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A process that ends with its parent, even if it is paused.
/// Its own process group keeps Ctrl-C from reaching it.
struct Process {
    child: Child,
    watchdog: Child,
}

/// The script waits for the end of a pipe from this program, which closes even after SIGKILL.
/// A paused worker cannot notice that itself.
const WATCHDOG: &str = r#"read -r end; kill -KILL "$1""#;

impl Process {
    fn start(program: &Path, options: &Options) -> io::Result<Self> {
        let mut child = Command::new(program)
            .arg("worker")
            .args(options.arguments())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()
            .map_err(|error| {
                io::Error::new(error.kind(), format!("cannot start {}: {error}", program.display()))
            })?;

        let watchdog = Command::new("sh")
            .args(["-c", WATCHDOG, "sh", &child.id().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();

        match watchdog {
            Ok(watchdog) => Ok(Self { child, watchdog }),
            Err(error) => {
                let _ = child.kill();
                let _ = child.wait();
                Err(error)
            }
        }
    }

    fn pause(&self) -> io::Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP)?;

        // The signal takes effect a moment later. `NOWAIT` leaves an exit status for `try_wait`.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options)?;
        Ok(())
    }

    fn resume(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::CONT)?)
    }

    fn send_line(&mut self, line: &str) -> io::Result<()> {
        match &mut self.child.stdin {
            Some(pipe) => writeln!(pipe, "{line}"),
            None => Ok(()),
        }
    }

    fn kill(&mut self) {
        // The watchdog ends first, so that it cannot kill a process that reuses the worker's id.
        let _ = self.watchdog.kill();
        let _ = self.watchdog.wait();

        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
