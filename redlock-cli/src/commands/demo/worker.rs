//! A worker process: one client that the demo controls through pipes.
//!
//! The worker connects, writes `ready`, and begins when it reads the line `go`. When stdin ends,
//! the demo is dead, and the worker exits.

use std::io::{self, BufRead as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::sync::Arc;
use std::{fs, thread};

use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::node::Node;
use redlock::testing::real_env;
use tokio::sync::{mpsc, oneshot};

use super::client::{Client, Workload};
use super::counter::Counter;
use super::event::Event;
use super::fleet::LOGIN;
use super::without::Without;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Increments the demo's counter; started by `redlock demo`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(long)]
    counter: PathBuf,
    #[arg(long)]
    first: u32,
    #[arg(long)]
    contenders: u32,
    #[arg(long)]
    rounds: u32,
    #[arg(long)]
    without: Option<Without>,
    #[arg(required = true)]
    nodes: Vec<String>,
}

/// The arguments that start a worker with this workload.
pub(super) fn command_line(workload: &Workload, nodes: &[String]) -> Vec<String> {
    let mut words = vec![
        "demo-worker".to_owned(),
        format!("--counter={}", workload.counter.file().display()),
        format!("--first={}", workload.first),
        format!("--contenders={}", workload.contenders),
        format!("--rounds={}", workload.rounds),
    ];
    words.extend(workload.without.name().map(|name| format!("--without={name}")));
    words.extend_from_slice(nodes);
    words
}

pub(crate) fn run(args: Args) -> ExitCode {
    let started = watch_stdin(args.counter.clone());
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report_failure(&error.into()),
    };
    match runtime.block_on(contend(args, started)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report_failure(&error),
    }
}

async fn contend(args: Args, started: oneshot::Receiver<()>) -> Result<(), Error> {
    let Args { counter, first, contenders, rounds, without, nodes } = args;
    let without = without.unwrap_or_default();
    let workload = Workload { counter: Counter::open(counter), first, contenders, rounds, without };
    let client = Client::connect(workload, redis_nodes(&nodes, without)?).await?;
    write_event(&Event::Ready)?;
    started.await?;
    let (events, mut reported) = mpsc::unbounded_channel();
    let contending = tokio::spawn(client.contend(events));
    while let Some(event) = reported.recv().await {
        write_event(&event)?;
    }
    Ok(contending.await?)
}

fn redis_nodes(urls: &[String], without: Without) -> Result<Vec<Arc<dyn Node>>, Error> {
    let env = real_env()?;
    let mut nodes: Vec<Arc<dyn Node>> = Vec::new();
    for url in urls {
        let config = RedisConfig::from_url(url)?.username(LOGIN).password(LOGIN);
        nodes.push(RedisNode::start(config, Arc::clone(&env), without.protections())?);
    }
    Ok(nodes)
}

/// Completes the receiver at the first line of stdin, and exits when stdin ends.
fn watch_stdin(counter: PathBuf) -> oneshot::Receiver<()> {
    let (start, started) = oneshot::channel();
    thread::spawn(move || {
        let mut lines = io::stdin().lock().lines();
        if let Some(Ok(_)) = lines.next() {
            let _ = start.send(());
        }
        while let Some(Ok(_)) = lines.next() {}
        remove_counter(&counter);
        process::exit(1)
    });
    started
}

/// The demo removes its directory itself, unless it was killed.
fn remove_counter(counter: &Path) {
    let _ = fs::remove_file(counter);
    let _ = counter.parent().map(fs::remove_dir);
}

fn write_event(event: &Event) -> io::Result<()> {
    writeln!(io::stdout(), "{event}")
}

fn report_failure(error: &Error) -> ExitCode {
    // The pipe is closed if the demo is dead.
    let _ = write_event(&Event::Failed(error.to_string())).and_then(|()| write_event(&Event::Done));
    ExitCode::FAILURE
}
