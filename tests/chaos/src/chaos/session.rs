//! The parts of a run that do not depend on its clients: nodes, proxies and faults.

use std::cell::{Cell, OnceCell};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::config::Config;
use redlock_testkit::network::{Network, Protocol};
use tempfile::TempDir;

use super::progress::Progress;
use super::{Options, Result, stop};
use crate::diagnosis::Diagnosis;
use crate::fault::{self, ClientControl, Injection, Injector, Plan, Store};
use crate::fleet::{self, Fleet, Servers};
use crate::history::{Event, History, Recorder, Run, RunEvent, Workload};
use crate::oracle::{self, Rule};

const EVALUATION_INTERVAL: Duration = Duration::from_millis(500);

/// The clients of a run.
pub(super) trait Clients {
    fn control(&self) -> &dyn ClientControl;

    /// Returns an error if the run cannot continue.
    fn check_health(&self) -> Result<()>;

    /// Runs just before each fault is injected.
    fn before_fault(&self) {}

    /// Adds the events to the history that only the recorded traffic shows. That takes a while.
    fn inspect_traffic(&self) -> Result<()> {
        Ok(())
    }

    /// The history so far.
    fn history(&self) -> Result<History>;
}

pub(super) struct Session<'a> {
    pub(super) options: &'a Options,
    pub(super) tool: &'a Path,
    pub(super) plan: Plan,
    pub(super) network: Network,
    pub(super) fleet: Box<dyn Fleet>,
    pub(super) folder: TempDir,
    pub(super) recorder: Recorder,
    pub(super) progress: Progress,
    pub(super) diagnosis: Diagnosis,
    interrupted: Arc<OnceLock<Duration>>,
}

impl<'a> Session<'a> {
    pub(super) fn start(options: &'a Options, tool: &'a Path) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let interrupted = stop::on_signals(folder.path().to_owned())?;
        let progress = Progress::start(options.show_output);
        progress.phase("starting the nodes");
        if !options.listen.is_loopback() {
            progress
                .warn(&format!("everyone who reaches {} can use the nodes during the run", options.listen));
        }
        let fleet = fleet::open(&options.fleet, options.nodes())?;
        let network = fleet::start_proxies(&*fleet, options.listen, options.clients())?;
        let kinds = options.kinds(&*fleet)?;
        let protocol = fleet.protocol().unwrap_or(Protocol::Bytes);
        let plan = Plan {
            seed: options.seed.unwrap_or_else(|| rand::random::<u32>().into()),
            scope: options.scope(&kinds)?,
            kinds,
            nodes: network.nodes(),
            store: Store { servers: fleet.servers(), protocol, granularity: Duration::ZERO },
            clients: options.clients(),
            length: options.length,
            ttl: options.ttl(),
            max_ttl: options.longest_ttl(),
            interval: options.fault_interval(options.ttl()),
        };
        let recorder = Recorder::default();
        let diagnosis = Diagnosis::new(plan.clients, &direct_urls(&*fleet));
        if protocol == Protocol::Resp {
            diagnosis.observe(&network);
        }
        let mut session =
            Self { options, tool, plan, network, fleet, folder, recorder, progress, diagnosis, interrupted };
        if !options.uses_existing_servers() {
            // New nodes have no locks, so they need no quarantine.
            let addresses = fleet::direct_addresses(&*session.fleet);
            let path = session.write_config("init", &addresses)?;
            if protocol == Protocol::Resp {
                // The default is too short for an overloaded machine.
                fs::write(&path, fs::read_to_string(&path)? + "connectTimeout = \"30s\"\n")?;
            }
            let config = Config::from_file(path)?;
            let locks = block_on(config.into_builder()?.init())?;
            let granularities = locks.nodes().iter().map(|node| node.abilities().ttl_granularity);
            session.plan.store.granularity = granularities.max().unwrap_or_default();
        }
        Ok(session)
    }

    /// Plans the faults as `--ttl` would, so that the command of the run repeats them.
    ///
    /// The clients keep the settings of the options, because the nodes have stored that `maxExpiration`.
    pub(super) fn resize_faults(&mut self, ttl: Duration) {
        self.plan.ttl = ttl;
        self.plan.max_ttl = self.plan.max_ttl.max(ttl);
        self.plan.interval = self.options.fault_interval(ttl);
    }

    /// Writes a configuration of this library. Its timeout is long, because servers on a busy machine are slow.
    pub(super) fn write_config(&self, name: &str, addresses: &[String]) -> Result<PathBuf> {
        let ttl = millis(self.options.ttl());
        let max_ttl = millis(self.options.longest_ttl());
        let settings = format!(
            "\nexpiration = \"{ttl}ms\"\nmaxExpiration = \"{max_ttl}ms\"\nnodeTimeout = \"{}ms\"\n",
            ttl / 4
        );
        let path = self.folder.path().join(format!("{name}.toml"));
        fs::write(&path, self.fleet.config(addresses) + &settings)?;
        Ok(path)
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.get().is_some()
    }

    /// Injects the faults, repairs them all, and returns them.
    pub(super) fn inject_faults(&self, clients: &dyn Clients) -> Result<Vec<Injection>> {
        let injector = Injector { fleet: &*self.fleet, network: &self.network, clients: clients.control() };
        let injections = fault::schedule(&self.plan);
        let (stop, failure, due) = (AtomicBool::new(false), OnceCell::new(), Cell::new(Instant::now()));
        let late_overlaps = Cell::new(0);
        let record = |event| {
            if matches!(event, RunEvent::Fault { .. }) {
                clients.before_fault();
            }
            self.progress.event(&event);
            self.recorder.run(event);
        };
        let on_tick = |progress: fault::Progress| {
            self.progress.advance(progress.elapsed);
            let is_done = clients.check_health().and_then(|()| self.evaluate(clients, &due, &late_overlaps));
            let is_done = is_done.unwrap_or_else(|error| {
                failure.get_or_init(|| error);
                true
            });
            stop.fetch_or(is_done || self.is_interrupted(), Ordering::SeqCst);
        };
        self.progress.start_faults(self.plan.length);
        let injected = fault::play(&injector, &self.plan, &injections, &record, &stop, &on_tick)?;
        failure.into_inner().map_or(Ok(injected), Err)
    }

    /// Shows the evidence so far, if that is due. Returns whether the faults can end early.
    fn evaluate(
        &self,
        clients: &dyn Clients,
        due: &Cell<Instant>,
        late_overlaps: &Cell<usize>,
    ) -> Result<bool> {
        let Options { fail_fast, until_handovers, .. } = *self.options;
        let started = Instant::now();
        let needs_saving = self.diagnosis.needs_saving();
        let is_needed = fail_fast || until_handovers.is_some() || self.progress.has_bar() || needs_saving;
        if started < due.get() || !is_needed {
            return Ok(false);
        }
        let verdict = oracle::evaluate(&clients.history()?);
        // A long history takes long to check, and the next fault must wait for that.
        due.set(Instant::now() + EVALUATION_INTERVAL.max(started.elapsed() * 30));
        let has_new_overlap = late_overlaps.replace(verdict.figures.late_overlaps) < late_overlaps.get();
        if needs_saving {
            self.save_explanations(clients)?;
        } else if fail_fast && has_new_overlap && !clients.control().reports_validity() {
            clients.inspect_traffic()?;
        }
        // Events that are not written yet may still excuse a violation of the other rules.
        let is_final = |rule| matches!(rule, Rule::MutualExclusion | Rule::TokenOrder | Rule::OncePerPeriod);
        let violations = verdict.violations.iter().filter(|violation| is_final(violation.rule)).count();
        let handovers = verdict.figures.handovers;
        self.progress.evidence(handovers, violations);
        let has_enough = until_handovers.is_some_and(|enough| handovers >= enough);
        Ok(fail_fast && violations > 0 || has_enough && verdict.missing_evidence.is_none())
    }

    /// Explains the violations so far, before their traffic is dropped or their keys are released.
    pub(super) fn save_explanations(&self, clients: &dyn Clients) -> Result<()> {
        clients.inspect_traffic()?;
        let history = clients.history()?;
        self.diagnosis.save(&history, &oracle::evaluate(&history), &direct_urls(&*self.fleet));
        Ok(())
    }

    pub(super) fn history(&self, workload: Workload, events: Vec<Event>) -> History {
        let Self { options, plan, fleet, .. } = self;
        let run = Run {
            command: options.command(plan),
            seed: plan.seed,
            fleet: fleet.kind().to_owned(),
            server: fleet.server(),
            nodes: fleet.addresses(),
            clients: plan.clients,
            restarts_forget: fleet.servers() == Servers::Nodes,
            faults: plan.kinds.iter().map(ToString::to_string).collect(),
            ttl_millis: millis(plan.ttl),
            max_ttl_millis: millis(plan.max_ttl),
            granularity_millis: millis(plan.store.granularity),
            without: options.without.iter().cloned().collect(),
            workload,
            min_handovers: options.min_handovers(),
            interrupted_after_millis: self.interrupted.get().copied().map(millis),
            ended_at: Some(redlock::Instant::now().as_nanos()),
        };
        History::new(run, events)
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The current URLs of Redis nodes, without a proxy. Other stores have none.
pub(super) fn direct_urls(fleet: &dyn Fleet) -> Vec<String> {
    match fleet.sentinels() {
        Some(_) => fleet.addresses().iter().map(|master| format!("redis://{master}")).collect(),
        None => fleet.redis_urls(&fleet.addresses()).unwrap_or_default(),
    }
}
