//! Starts a command under a keeper, pauses and kills it, and collects an excerpt of its output.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use redlock_testkit::support::poll;
use rustix::process::{Pid, Signal, kill_process};

use super::container::{Container, DockerRun};
use super::excerpt::Excerpt;
use super::{keeper, locked, tree};

/// The user's own settings must not lead a program to other nodes than those of the run.
const HIDDEN_VARIABLES: [&str; 7] = [
    "REDLOCK_CONFIG",
    "REDLOCK_NODES",
    "REDLOCK_NODE_SET",
    "REDLOCK_PASSWORD",
    "REDLOCK_PASSWORD_FILE",
    "REDLOCK_USERNAME",
    "REDLOCK_CA_FILE",
];
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a busy engine gets to start or to remove a container.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) enum Invocation {
    Process(Vec<OsString>),
    Container {
        run: DockerRun,
        /// The address on which the proxies listen.
        listen: Ipv4Addr,
        /// The files and directories that the variables refer to.
        mounts: Vec<PathBuf>,
    },
}

pub(crate) struct Launcher {
    /// The path of this tool.
    pub(crate) tool: PathBuf,
    pub(crate) invocation: Invocation,
    pub(crate) variables: Vec<(&'static str, OsString)>,
    pub(crate) shows_output: bool,
}

impl Launcher {
    pub(crate) fn start(&self) -> io::Result<Process> {
        let (mut reader, writer) = io::pipe()?;
        let output = Output { excerpt: Arc::default(), is_shown: self.shows_output };
        let mut sink = output.clone();
        let reader = thread::Builder::new()
            .name("output".to_owned())
            .spawn(move || io::copy(&mut reader, &mut sink))?;

        let mut command = Command::new(&self.tool);
        for name in HIDDEN_VARIABLES {
            command.env_remove(name);
        }
        command.arg("keeper").envs(self.variables.iter().cloned());

        let container = match &self.invocation {
            Invocation::Process(words) => {
                command.arg("--").args(words);
                None
            }
            Invocation::Container { run, listen, mounts } => {
                let container = Container::new(run, format!("redlock-chaos-{:016x}", rand::random::<u64>()));
                // The image has its own PATH.
                let names = self.variables.iter().map(|&(name, _)| name).filter(|&name| name != "PATH");
                let words = run.command(container.name(), *listen, names.chain(HIDDEN_VARIABLES), mounts);
                command.args(["--container", container.name(), "--"]).args(words);
                Some(container)
            }
        };

        // Ctrl-C on the terminal is for the tool alone. A new session would do that too, but Linux
        // would give each copy as much CPU time as all nodes and proxies together.
        command.process_group(0);
        let container_parent = container.as_ref().map(Container::search_parent).transpose()?;
        let keeper = command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        Ok(Process { keeper, container, container_parent, reader, output })
    }
}

/// A tree of processes, or a container. Dropping it kills all of its processes.
pub(crate) struct Process {
    keeper: Child,
    container: Option<Container>,
    container_parent: Option<Arc<OnceLock<Pid>>>,
    reader: JoinHandle<io::Result<u64>>,
    output: Output,
}

impl Process {
    pub(super) fn id(&self) -> u32 {
        self.keeper.id()
    }

    /// The root of the tree, while its id cannot belong to another process.
    fn root(&mut self) -> Option<Pid> {
        matches!(self.keeper.try_wait(), Ok(None)).then(|| Pid::from_child(&self.keeper))
    }

    /// The parent of the processes that do the work. It serves for measurements only, not for
    /// signals.
    pub(super) fn measured_root(&mut self) -> Option<Pid> {
        let keeper = self.root()?;
        self.container_parent.as_ref().map_or(Some(keeper), |parent| parent.get().copied())
    }

    /// Returns when no process runs any more. Waits for a container that is still starting.
    pub(super) fn pause(&mut self) -> io::Result<()> {
        self.wait_for_start();
        self.control(tree::pause, Container::pause)
    }

    /// A signal before the keeper has started the command would miss it.
    fn wait_for_start(&mut self) {
        while self.root().is_some_and(|root| tree::descendants(root).is_empty()) {
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// The command itself. For a container that is `docker run`, which exits with it.
    pub(super) fn main_process(&mut self) -> Option<Pid> {
        tree::main_process(self.root()?)
    }

    /// Sends SIGTERM to the main process alone, and returns that process unless the program has
    /// exited.
    pub(super) fn request_stop(&mut self) -> io::Result<Option<Pid>> {
        self.wait_for_start();
        let main = self.main_process();

        if self.container.is_some() {
            self.control(|_| {}, |container| container.terminate())?;
        } else if let Some(main) = main {
            // The process can exit at any time.
            let _ = kill_process(main, Signal::TERM);
        }
        Ok(main)
    }

    pub(super) fn resume(&mut self) -> io::Result<()> {
        self.control(|root| tree::signal(root, Signal::CONT), Container::resume)
    }

    /// Sends SIGTERM to all processes of a tree, or to the first one of a container.
    pub(super) fn terminate(&mut self) {
        match (self.root(), &mut self.container) {
            (None, _) => {}
            // A container that is not running has no work to finish.
            (Some(_), Some(container)) => drop(container.terminate()),
            (Some(root), None) => {
                // The pause keeps a new child from missing the signal.
                tree::pause(root);
                tree::signal(root, Signal::TERM);
                tree::signal(root, Signal::CONT);
            }
        }
    }

    /// Applies an action unless the program has exited.
    fn control(
        &mut self,
        on_tree: fn(Pid),
        on_container: fn(&mut Container) -> io::Result<()>,
    ) -> io::Result<()> {
        let started = Instant::now();
        while let Some(root) = self.root() {
            let Some(container) = &mut self.container else {
                on_tree(root);
                break;
            };
            match on_container(container) {
                Err(_) if started.elapsed() < ENGINE_TIMEOUT => thread::sleep(Duration::from_millis(50)),
                result => return result,
            }
        }
        Ok(())
    }

    /// Returns the exit code, or `None` if a process still runs after the timeout.
    pub(crate) fn wait(&mut self, timeout: Duration) -> io::Result<Option<u8>> {
        poll(timeout, || self.exit_code(), |code| !matches!(code, Ok(None)))
    }

    /// The exit code, once all output has been read.
    fn exit_code(&mut self) -> io::Result<Option<u8>> {
        let status = self.keeper.try_wait()?;
        if !self.reader.is_finished() {
            return Ok(None);
        }

        Ok(status.map(keeper::exit_code))
    }

    pub(super) fn kill(&mut self) -> io::Result<()> {
        drop(self.keeper.stdin.take());

        let timeout = if self.container.is_some() { ENGINE_TIMEOUT } else { KILL_TIMEOUT };
        if self.wait(timeout)?.is_none() {
            return Err(io::Error::other("a process survived SIGKILL; does it belong to another user?"));
        }

        Ok(())
    }

    /// The first and last lines of stdout and stderr.
    pub(crate) fn output(&self) -> String {
        locked(&self.output.excerpt).text()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("redlock-chaos: below process {}: {error}", self.id());
        }
    }
}

#[derive(Clone)]
struct Output {
    excerpt: Arc<Mutex<Excerpt>>,
    is_shown: bool,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_shown {
            // A closed stderr must not break the program's pipe.
            let _ = io::stderr().write_all(bytes);
        }
        locked(&self.excerpt).push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
