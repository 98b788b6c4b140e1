//! The clients of a run, each in a worker process or in this process.

use std::env;
use std::io;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::client::{Client, Workload};
use super::event::Event;
use super::fleet::{Fleet, InProcess};
use super::worker;

/// Clients that run until they have finished or this value is dropped.
pub(super) struct Clients {
    handles: Vec<Handle>,
    updates: UnboundedReceiver<(usize, Update)>,
    /// Dropping it ends the clients: a worker process is killed together with the task that reads
    /// its output.
    tasks: JoinSet<()>,
}

/// A message from a client.
#[derive(Debug)]
pub(super) enum Update {
    /// The client has reported an event.
    Event(Event),
    /// A worker wrote a line that is no event.
    InvalidLine(String),
    /// The client has ended. The reason is there if it ended before it was done.
    Ended(Option<String>),
}

struct Handle {
    name: String,
    pid: Option<u32>,
    start: Start,
}

/// How to tell a client that its contenders may begin.
enum Start {
    /// A line on the worker's stdin.
    Process(ChildStdin),
    /// A message to the task. `None` once it is sent.
    Task(Option<oneshot::Sender<()>>),
}

type UpdateSender = UnboundedSender<(usize, Update)>;

impl Clients {
    /// Starts one client for each workload. Their contenders wait for [`Clients::begin`].
    pub(super) fn start(workloads: Vec<Workload>, fleet: &Fleet) -> io::Result<Self> {
        let (sender, updates) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        let mut handles = Vec::with_capacity(workloads.len());
        for (index, workload) in workloads.into_iter().enumerate() {
            let sender = sender.clone();
            handles.push(match fleet {
                Fleet::Redis(servers) => {
                    Handle::process(index, &workload, &servers.admin_urls(), sender, &mut tasks)?
                }
                Fleet::InProcess(nodes) => Handle::task(index, workload, nodes, sender, &mut tasks),
            });
        }

        Ok(Self { handles, updates, tasks })
    }

    pub(super) fn len(&self) -> usize {
        self.handles.len()
    }

    /// The process ids of the workers. Empty if the clients are in this process.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.handles.iter().filter_map(|handle| handle.pid).collect()
    }

    pub(super) fn name(&self, index: usize) -> &str {
        &self.handles[index].name
    }

    /// Lets all contenders begin.
    pub(super) async fn begin(&mut self) {
        for handle in &mut self.handles {
            match &mut handle.start {
                // Whoever reads a worker's output notices if it has ended.
                Start::Process(pipe) => drop(pipe.write_all(b"go\n").await),
                Start::Task(start) => drop(start.take().map(|start| start.send(()))),
            }
        }
    }

    /// Ends the clients that still run.
    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }

    /// The next update, with the index of its client. `None` once all clients have ended.
    pub(super) async fn next(&mut self) -> Option<(usize, Update)> {
        self.updates.recv().await
    }
}

impl Handle {
    fn process(
        index: usize,
        workload: &Workload,
        urls: &[String],
        sender: UpdateSender,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<Self> {
        let mut child = Command::new(env::current_exe()?)
            .args(worker::command_line(workload, urls))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Its own process group keeps Ctrl-C away from it. The demo handles that.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let lost = || io::Error::other("a worker has no pipes");
        let stdin = child.stdin.take().ok_or_else(lost)?;
        let stdout = child.stdout.take().ok_or_else(lost)?;

        let pid = child.id();
        tasks.spawn(async move {
            let ended = forward(index, child, stdout, &sender).await;
            let _ = sender.send((index, Update::Ended(ended)));
        });
        let name = format!("worker {} (pid {})", index + 1, pid.unwrap_or_default());
        Ok(Self { name, pid, start: Start::Process(stdin) })
    }

    fn task(
        index: usize,
        workload: Workload,
        nodes: &InProcess,
        sender: UpdateSender,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let (start, started) = oneshot::channel();
        let nodes = nodes.seen_by(index);
        tasks.spawn(async move {
            let ended = run_here(index, Client::connect(workload, nodes), started, &sender).await;
            let _ = sender.send((index, Update::Ended(ended)));
        });

        let name = format!("client {}", index + 1);
        Self { name, pid: None, start: Start::Task(Some(start)) }
    }
}

/// Forwards a worker's output until its process has ended. Returns the reason if that was too
/// early.
async fn forward(
    index: usize,
    mut child: Child,
    stdout: ChildStdout,
    sender: &UpdateSender,
) -> Option<String> {
    let mut lines = BufReader::new(stdout).lines();
    let mut is_done = false;
    let read_error = loop {
        let line = match lines.next_line().await {
            Ok(Some(line)) => line,
            Ok(None) => break None,
            Err(error) => break Some(error),
        };

        let update = match line.parse::<Event>() {
            Ok(event) => Update::Event(event),
            Err(error) => Update::InvalidLine(error.to_string()),
        };
        if matches!(update, Update::Event(Event::Done)) {
            is_done = true;
        }
        let _ = sender.send((index, update));
    };

    let status = child.wait().await;
    if is_done {
        return None;
    }
    if let Some(error) = read_error {
        return Some(format!("could not be read: {error}"));
    }

    match status {
        Ok(status) => Some(format!("ended early ({status})")),
        Err(error) => Some(format!("could not be waited for: {error}")),
    }
}

/// Runs a client in this process. Returns the reason if it ended too early.
async fn run_here(
    index: usize,
    connecting: impl Future<Output = Result<Client, redlock::BuildError>>,
    started: oneshot::Receiver<()>,
    sender: &UpdateSender,
) -> Option<String> {
    let client = match connecting.await {
        Ok(client) => client,
        Err(error) => return Some(error.to_string()),
    };
    let send = |event| sender.send((index, Update::Event(event)));
    let _ = send(Event::Ready);
    // An error means that the demo ended before the contenders could begin.
    started.await.ok()?;
    let (events, mut reported) = mpsc::unbounded_channel();
    let forwarding = async {
        while let Some(event) = reported.recv().await {
            let _ = send(event);
        }
    };
    tokio::join!(client.contend(events), forwarding);
    None
}
