//! A run with copies of the user's program as the clients.

use std::ffi::OsString;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, thread};

use humantime::format_duration;

use super::Result;
use super::session::{Clients, Session};
use crate::fault::{Crew, Scope};
use crate::history::{Event, History, RunEvent, Workload};
use crate::program::{Copies, Launcher};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The faults begin this long after the first sign of life, even if some clients have shown none.
const WARM_UP: Duration = Duration::from_secs(2);
/// A program did not run if every copy exits this often without any work.
const MAX_FALSE_STARTS: usize = 2;

struct Program<'a> {
    session: &'a Session<'a>,
    copies: Copies,
}

pub(super) fn run(session: &Session<'_>) -> Result<History> {
    session.progress.phase("starting the program");
    let launchers = (0..session.plan.clients).map(|client| {
        let command = session.options.program.clone();
        launcher(session, &format!("client-{client}"), &session.network.reached_at(client), command)
    });
    let copies = Copies::start(launchers.collect::<Result<_>>()?, session.plan.ttl)?;
    let program = Program { session, copies };
    thread::scope(|scope| {
        let (_running, finished) = mpsc::channel();
        let program = &program;
        scope.spawn(move || program.supervise(&finished));
        program.wait_until_started()?;
        session.inject_faults(program)?;
        program.wait_for_recovery()
    })?;
    // The shutdown is not judged: SIGTERM reaches the holder and its work in no certain order.
    let mut history = program.history()?;
    session.progress.phase("stopping the program");
    program.copies.terminate()?;
    if let Some(command) = &session.options.check {
        let what = check(session, command)?;
        history.events.push(Event::Run { at: redlock::Instant::now().as_nanos(), what });
    }
    Ok(history)
}

impl Program<'_> {
    fn supervise(&self, finished: &Receiver<()>) {
        let mut last = redlock::Instant::now();
        while finished.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let now = redlock::Instant::now();
            if now.saturating_since(last) > POLL_INTERVAL + self.session.plan.ttl / 2 {
                self.copies.record_stall(last.as_nanos(), now.as_nanos());
            }
            last = now;
            self.copies.restart_exited();
        }
    }

    /// Counts the clients that have ever connected to a node. A directory has no connections to observe.
    fn connected(&self) -> usize {
        let Session { network, plan, .. } = self.session;
        let has_connected = |client| (0..plan.nodes).any(|node| network.way(client, node).was_used());
        (0..plan.clients).filter(|&client| plan.nodes == 0 || has_connected(client)).count()
    }

    fn wait_until_started(&self) -> Result<()> {
        let options = self.session.options;
        let (started, mut alive_since) = (Instant::now(), None);
        while !self.session.is_interrupted() {
            self.check_health()?;
            let (has_reported, connected) = (self.copies.hold_count() > 0, self.connected());
            let never_works = self.copies.exits().iter().all(|exits| match connected {
                0 => exits.successful + exits.failed >= MAX_FALSE_STARTS,
                _ => exits.successful == 0 && exits.failed >= MAX_FALSE_STARTS,
            });
            if never_works && !has_reported {
                return Err(self.explain("the program keeps exiting before it reports a hold").into());
            }
            if has_reported || options.check.is_some() && connected > 0 {
                let is_warm = alive_since.get_or_insert_with(Instant::now).elapsed() >= WARM_UP;
                if is_warm || has_reported && connected == options.clients() {
                    return Ok(());
                }
            } else if started.elapsed() >= options.timeout {
                let expected = match connected {
                    0 => "connect to the nodes in REDLOCK_NODES",
                    _ => "send `enter NAME` to CHAOS_REPORT and wait for `ok`; otherwise use --check",
                };
                let timeout = format_duration(options.timeout);
                return Err(self
                    .explain(&format!("no hold within {timeout}: the program must {expected}"))
                    .into());
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(self.explain("interrupted before the first fault").into())
    }

    /// Adds the last exit code and output of the first client to an error.
    fn explain(&self, problem: &str) -> String {
        let (state, output) = match self.copies.exits().swap_remove(0).last {
            Some((code, output)) => (format!("exited with code {code}"), output),
            None => ("was still running".to_owned(), self.copies.output(0)),
        };
        match output.as_str() {
            "" => format!("{problem}\nClient 0 {state}, and printed nothing."),
            _ => format!("{problem}\nClient 0 {state}. Its output:\n  {}", output.replace('\n', "\n  ")),
        }
    }

    /// Waits for one more hold. Liveness stays untested after a signal, or if a holder keeps its lock.
    fn wait_for_recovery(&self) -> Result<()> {
        let session = self.session;
        session.progress.phase("faults repaired; waiting for the clients to recover");
        let calm = redlock::Instant::now();
        let (started, before) = (Instant::now(), self.copies.hold_count());
        let timeout = session.options.timeout + 3 * session.plan.max_ttl;
        while before > 0 && self.copies.hold_count() == before && started.elapsed() < timeout {
            self.check_health()?;
            let is_kept = started.elapsed() > 2 * session.plan.ttl && !self.copies.holders().is_empty();
            if session.is_interrupted() || is_kept && self.copies.hold_count() == before {
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
        }
        session.recorder.run_at(calm, RunEvent::Calm);
        self.check_health()
    }
}

impl Clients for Program<'_> {
    fn crew(&self) -> &dyn Crew {
        &self.copies
    }

    fn check_health(&self) -> Result<()> {
        self.copies.error().map_or(Ok(()), |error| Err(error.into()))
    }

    fn history(&self) -> Result<History> {
        let mut events = self.session.recorder.events();
        self.copies.add_events(&mut events);
        let failed_exits = self.copies.exits().iter().map(|exits| exits.failed).sum();
        let plan = &self.session.plan;
        let wipes_majority = plan.scope == Scope::Majority && plan.kinds.iter().any(|kind| kind.loses_data());
        let workload = Workload::Program { connected: self.connected(), failed_exits, wipes_majority };
        Ok(self.session.history(workload, events))
    }
}

fn check(session: &Session<'_>, command: &str) -> Result<RunEvent> {
    session.progress.phase("running --check");
    let command = ["sh", "-c", command].map(OsString::from).to_vec();
    let mut process = launcher(session, "check", &session.fleet.addresses(), command)?.start()?;
    let timeout = session.options.check_timeout;
    match process.wait(timeout)? {
        None => {
            Err(format!("--check did not finish within {}; see --check-timeout", format_duration(timeout))
                .into())
        }
        // The shell could not find or execute the command, which says nothing about the data.
        Some(126 | 127) => Err(format!("--check could not be started: {}", process.output()).into()),
        Some(code) => Ok(RunEvent::Checked { code: code.into(), output: process.output() }),
    }
}

fn launcher(
    session: &Session<'_>,
    name: &str,
    addresses: &[String],
    command: Vec<OsString>,
) -> Result<Launcher> {
    let nodes = match session.fleet.redis_urls(addresses) {
        Some(urls) => ("REDLOCK_NODES", urls.join(",").into()),
        None => ("REDLOCK_CONFIG", session.write_config(name, addresses)?.into()),
    };
    // Scripts find `redlock-chaos hold` even if the tool is not installed.
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    let path = env::join_paths(env::split_paths(&path).chain(session.tool.parent().map(Into::into)))?;
    let variables = vec![
        nodes,
        ("REDLOCK_MAX_EXPIRATION", format!("{}ms", session.plan.max_ttl.as_millis()).into()),
        ("CHAOS_NODES", addresses.join(",").into()),
        ("CHAOS_TTL_MS", session.plan.ttl.as_millis().to_string().into()),
        ("PATH", path),
    ];
    Ok(Launcher {
        tool: session.tool.to_owned(),
        command,
        variables,
        shows_output: session.options.show_output,
    })
}
