//! A run with copies of the user's program as the clients.

mod growth;
mod recovery;
mod ttl_advice;

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, thread};

use humantime::format_duration;
use redlock_testkit::network::Protocol;

use super::Result;
use super::commands::CommandCounter;
use super::monitor::final_violations;
use super::session::{Clients, Session, millis};
use crate::fault::{ClientControl, Refusals, Scope};
use crate::history::{Event, History, ProgramRun, RunEvent, Workload};
use crate::program::{Copies, DockerRun, Invocation, Launcher, Sampler, time_to_stop};
use crate::text::readable;
use crate::{fleet, oracle};

/// Parts of the messages with which programs report that they cannot reach a server.
const NETWORK_WORDS: [&str; 7] =
    ["conn", "refused", "unreachable", "route", "timed out", "timeout", "docker"];
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The faults begin this long after the first sign of life, even if some clients have shown none.
const WARM_UP: Duration = Duration::from_secs(2);
/// A program did not run if every copy exits this often without any work.
const MAX_FALSE_STARTS: usize = 2;
/// The time that --fail-fast gives overlapping holders to report once more.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(1);

struct Program<'a> {
    session: &'a Session<'a>,
    copies: &'a Copies,
    commands: CommandCounter,
    /// Observed from the end of the faults on.
    refusals: OnceLock<Refusals>,
}

pub(super) fn run(session: &mut Session<'_>) -> Result<History> {
    session.progress.phase("starting the program");
    let launchers = (0..session.plan.clients).map(|client| {
        let command = session.options.program.clone();
        let addresses = session.network.reached_at(client);
        launcher(session, &format!("client-{client}"), &addresses, command)
    });
    let mut copies =
        Copies::start(launchers.collect::<Result<_>>()?, session.plan.ttl, session.options.listen)?;
    copies.observe(&session.network);

    let mut sampler = Sampler::start();
    Program::new(session, &copies).supervised(&mut sampler, Program::wait_until_started)?;

    if let Some(ttl) = session.options.fitted_ttl(copies.max_validity()) {
        session.resize_faults(ttl);
        copies.set_ttl(ttl);
    }

    let program = Program::new(session, &copies);
    program.supervised(&mut sampler, |program| {
        if program.connected() == 0 {
            session.progress.warn(&format!(
                "the program reports holds, but has not connected to {}; the run cannot pass until it does",
                program.servers()
            ));
        }

        session.inject_checklist(program)?;
        if !program.fails_fast()? {
            program.wait_for_recovery()?;
            // The last pause no longer excuses an overlap after this time.
            program.wait_for_stale_holders(time_to_stop(session.plan.ttl) + session.plan.ttl)?;
        }
        session.save_explanations(program)
    })?;

    // The shutdown is not evaluated: SIGTERM reaches the holder and its work in no certain order.
    let mut observed = program.observed();
    let mut events = program.events();
    session.progress.phase("stopping the program");
    copies.terminate()?;

    if let Some(command) = &session.options.check {
        match check(session, command)? {
            Some(what) => events.push(Event::Run { at: redlock::Instant::now().as_nanos(), what }),
            None => observed.is_check_interrupted = true,
        }
    }

    Ok(session.history(Workload::Program(observed), events))
}

impl<'a> Program<'a> {
    fn new(session: &'a Session<'a>, copies: &'a Copies) -> Self {
        Self { session, copies, commands: CommandCounter::default(), refusals: OnceLock::new() }
    }

    /// Runs a phase, while other threads restart the copies, and measure their waits for a CPU and
    /// their TTLs.
    fn supervised(&self, sampler: &mut Sampler, phase: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        thread::scope(|scope| {
            let (_running, finished) = mpsc::channel();
            scope.spawn(move || self.supervise(sampler, &finished));

            let (_watching, finished) = mpsc::channel();
            scope.spawn(move || self.watch_ttls(&finished));

            phase(self)
        })
    }

    fn supervise(&self, sampler: &mut Sampler, finished: &Receiver<()>) {
        let mut last = redlock::Instant::now();
        while finished.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let now = redlock::Instant::now();
            if now.saturating_since(last) > POLL_INTERVAL + self.session.plan.ttl / 2 {
                self.copies.record_stall(last.as_nanos(), now.as_nanos());
            }

            self.copies.record_starvation(sampler);
            last = now;
            self.copies.restart_exited();
        }
    }

    /// Counts the clients that have ever connected to a node. A directory has no connections to
    /// observe.
    fn connected(&self) -> usize {
        let Session { network, plan, .. } = self.session;
        if plan.nodes == 0 {
            return plan.clients;
        }

        (0..plan.clients)
            .filter(|&client| (0..plan.nodes).any(|node| network.proxy(client, node).was_used()))
            .count()
    }

    fn wait_until_started(&self) -> Result<()> {
        let options = self.session.options;
        let started = Instant::now();
        let mut alive_since = None;

        while !self.session.is_interrupted() {
            self.check_health()?;
            let has_reported = self.copies.hold_count() > 0;
            let connected = self.connected();
            if self.keeps_exiting(connected) && !has_reported {
                return Err(self.explain("the program keeps exiting before it reports a hold").into());
            }

            if has_reported || options.check.is_some() && connected > 0 {
                let is_warm = alive_since.get_or_insert_with(Instant::now).elapsed() >= WARM_UP;
                // The line after `enter` may be a validity, which sizes the faults.
                let is_ttl_known = options.has_fixed_ttl() || self.copies.has_second_line();
                if is_warm || has_reported && is_ttl_known && connected == options.clients() {
                    return Ok(());
                }
            } else if started.elapsed() >= options.timeout {
                return Err(self.explain(&self.missing_hold(connected)).into());
            }
            thread::sleep(POLL_INTERVAL);
        }

        Err(self.explain("interrupted before the first fault").into())
    }

    fn keeps_exiting(&self, connected: usize) -> bool {
        self.copies.exits().iter().all(|exits| match connected {
            0 => exits.successful + exits.failed >= MAX_FALSE_STARTS,
            _ => exits.successful == 0 && exits.failed >= MAX_FALSE_STARTS,
        })
    }

    /// The error for a program that reports nothing in time.
    fn missing_hold(&self, connected: usize) -> String {
        let timeout = self.session.options.timeout;
        let expected = match connected {
            0 => &format!("connect to {}", self.servers()),
            _ => "send `enter NAME` to CHAOS_REPORT and wait for `ok`; otherwise use --check",
        };
        let problem = format!("no hold within {}: the program must {expected}", format_duration(timeout));

        let starved = self.copies.starved_time(0);
        if starved <= timeout / 5 {
            return problem;
        }

        format!("{problem}\nThe machine is overloaded: client 0 waited {} for a CPU.", readable(starved))
    }

    fn servers(&self) -> &'static str {
        match self.session.fleet.sentinels() {
            Some(_) => "the sentinels in CHAOS_SENTINELS",
            None => "the nodes in REDLOCK_NODES",
        }
    }

    fn connection_advice(&self) -> String {
        let options = self.session.options;
        match DockerRun::parse(&options.program) {
            Ok(Some(_)) => DockerRun::connection_advice(options.listen),
            _ => format!(
                "No client has connected to the proxies on {}. To test a container, make `docker run IMAGE` \
                 itself the program, without a script around it.",
                options.listen
            ),
        }
    }

    /// Adds the last exit code and output of the first client to an error, and advice if no client
    /// has connected.
    fn explain(&self, problem: &str) -> String {
        let last = self.copies.exits().swap_remove(0).last;
        let may_be_network = last.as_ref().is_none_or(|(code, output)| may_be_network_error(*code, output));
        let (state, output) = match last {
            Some((code @ 129..=159, output)) => {
                (format!("exited with code {code} (signal {})", code - 128), output)
            }
            Some((code, output)) => (format!("exited with code {code}"), output),
            None => ("was still running".to_owned(), self.copies.output(0)),
        };

        // The library's own advice is for permanent nodes, and would mislead here.
        if let Some(advice) = ttl_advice::for_output(&output, self.session.options) {
            return advice;
        }

        let text = match output.as_str() {
            "" => format!("{problem}\nClient 0 {state}, and printed nothing."),
            _ => format!("{problem}\nClient 0 {state}. Its output:\n  {}", output.replace('\n', "\n  ")),
        };
        if may_be_network && self.connected() == 0 {
            return format!("{text}\n{}", self.connection_advice());
        }

        text
    }

    /// Whether --fail-fast has its violation, so that the run need not wait for the clients to
    /// recover.
    fn fails_fast(&self) -> Result<bool> {
        if !self.session.options.fail_fast {
            return Ok(false);
        }

        // The next report of a holder can still withdraw its validity.
        self.wait_for_stale_holders(LAST_REPORT_TIMEOUT)?;
        let verdict = oracle::evaluate(&self.history()?);
        Ok(!final_violations(self.session.options, &verdict).is_empty())
    }

    /// Waits until overlapping holds have ended.
    fn wait_for_stale_holders(&self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        while self.copies.has_overlap() && Instant::now() < deadline && !self.session.is_interrupted() {
            self.check_health()?;
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn events(&self) -> Vec<Event> {
        let mut events = self.session.recorder.events();
        self.copies.add_events(&mut events);
        events
    }

    fn observed(&self) -> ProgramRun {
        let plan = &self.session.plan;
        let exits = self.copies.exits();

        ProgramRun {
            connected: self.connected(),
            failed_exits: exits.iter().map(|exits| exits.failed).sum(),
            failed_exit_code: exits.iter().find_map(|exits| exits.last_failure),
            successful_exits: exits.iter().map(|exits| exits.successful).sum(),
            wipes_majority: plan.scope == Scope::Majority && plan.kinds.iter().any(|kind| kind.loses_data()),
            commands: self.commands.count(),
            is_check_interrupted: false,
            reports_validity: self.copies.reports_validity(),
            max_validity_millis: millis(self.copies.max_validity()),
            is_ttl_fitted: plan.ttl != self.session.options.ttl(),
            until_handovers: self.session.options.until_handovers,
            recovery_timeout_millis: millis(self.recovery_timeout()),
            is_lock_stuck: self
                .refusals
                .get()
                .is_some_and(|all| all.prevent_quorum(self.recovery_timeout() / 2)),
            once_per_millis: self.session.options.once_per.map(millis),
        }
    }
}

impl Clients for Program<'_> {
    fn control(&self) -> &dyn ClientControl {
        self.copies
    }

    fn check_health(&self) -> Result<()> {
        self.copies.error().map_or(Ok(()), |error| Err(error.into()))
    }

    fn max_validity(&self) -> Duration {
        self.copies.max_validity()
    }

    fn before_fault(&self) {
        let Session { options, fleet, network, .. } = self.session;
        if options.check.is_some() && fleet.protocol() == Some(Protocol::Resp) {
            self.commands.start(network);
        }
    }

    fn inspect_traffic(&self) -> Result<()> {
        for (hold, at) in self.session.diagnosis.foreign_renewals(&self.history()?) {
            self.copies.record_foreign_renewal(hold, at);
        }
        Ok(())
    }

    fn history(&self) -> Result<History> {
        Ok(self.session.history(Workload::Program(self.observed()), self.events()))
    }
}

/// A program that fails for a reason of its own, such as a missing script, needs no advice on the
/// network.
fn may_be_network_error(code: u8, output: &str) -> bool {
    let output = output.to_lowercase();
    match code {
        0 => true,
        // Shells and Docker use these codes for a program that they could not start, or that a
        // signal has ended.
        125..=127 | 129..=159 => false,
        _ => output.is_empty() || NETWORK_WORDS.iter().any(|word| output.contains(word)),
    }
}

/// Returns `None` if a signal ends the check. After an earlier signal, the check is part of
/// finishing the run.
fn check(session: &Session<'_>, command: &str) -> Result<Option<RunEvent>> {
    let was_interrupted = session.is_interrupted();
    session.progress.phase("running --check");
    let command = ["sh", "-c", command].map(OsString::from).to_vec();
    let mut process =
        launcher(session, "check", &fleet::direct_addresses(&*session.fleet), command)?.start()?;

    let started = Instant::now();
    let timeout = session.options.check_timeout;
    loop {
        match process.wait(POLL_INTERVAL)? {
            // The shell could not find or execute the command, which says nothing about the data.
            Some(126 | 127) => {
                return Err(format!("--check could not be started: {}", process.output()).into());
            }
            Some(code) => return Ok(Some(RunEvent::Checked { code: code.into(), output: process.output() })),
            None if session.is_interrupted() && !was_interrupted => return Ok(None),
            None if started.elapsed() >= timeout => {
                let timeout = format_duration(timeout);
                return Err(format!("--check did not finish within {timeout}; see --check-timeout").into());
            }
            None => {}
        }
    }
}

fn launcher(
    session: &Session<'_>,
    name: &str,
    addresses: &[String],
    command: Vec<OsString>,
) -> Result<Launcher> {
    let Session { options, fleet, tool, .. } = session;

    // Scripts find `redlock-chaos hold` even if the tool is not installed.
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    let path = env::join_paths(env::split_paths(&path).chain(tool.parent().map(Into::into)))?;
    let mut variables = vec![
        ("REDLOCK_MAX_EXPIRATION", format!("{}ms", options.longest_ttl().as_millis()).into()),
        ("CHAOS_TTL_MS", options.ttl().as_millis().to_string().into()),
        ("PATH", path),
    ];

    let list = OsString::from(addresses.join(","));
    match fleet.sentinels() {
        Some(group) => {
            variables.extend([("CHAOS_SENTINELS", list), ("CHAOS_MASTER_NAME", group.master_name.into())])
        }
        None => variables.push(("CHAOS_NODES", list)),
    }

    // Nodes without a network are directories.
    let mut mounts = Vec::new();
    if fleet.protocol().is_none() {
        mounts.extend(fleet.addresses().into_iter().map(PathBuf::from));
    }

    match fleet.redis_urls(addresses) {
        Some(urls) => variables.push(("REDLOCK_NODES", urls.join(",").into())),
        None => {
            let config = session.write_config(name, addresses)?;
            variables.push(("REDLOCK_CONFIG", config.clone().into()));
            mounts.push(config);
        }
    }

    let invocation = match DockerRun::parse(&command)? {
        Some(run) => Invocation::Container { run, listen: options.listen, mounts },
        None => Invocation::Process(command),
    };
    Ok(Launcher { tool: tool.to_path_buf(), invocation, variables, shows_output: options.show_output })
}
