//! The parts of a run that do not depend on its clients: nodes, proxies and faults.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::executor::block_on;
use redlock::config::Config;
use redlock_testkit::network::{Network, Protocol};
use tempfile::TempDir;

use super::monitor::RunMonitor;
use super::options::DEFAULT_LENGTH;
use super::progress::Progress;
use super::stop::Interruption;
use super::{Options, Result, stop};
use crate::diagnosis::Diagnosis;
use crate::fault::sizing::{FULL_RUN_TTLS, MAX_AWAITED_VALIDITY};
use crate::fault::{self, Checklist, ClientControl, Course, Injection, Injector, Plan, Player, Store};
use crate::fleet::{self, Fleet, Servers};
use crate::history::{Event, History, Omission, OmissionReason, Recorder, Run, Workload};
use crate::oracle;
use crate::text::option_value;

/// The clients of a run.
pub(super) trait Clients {
    fn control(&self) -> &dyn ClientControl;

    /// Returns an error if the run cannot continue.
    fn check_health(&self) -> Result<()>;

    /// The longest reported validity, or zero.
    fn max_validity(&self) -> Duration {
        Duration::ZERO
    }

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
    interrupted: Arc<OnceLock<Interruption>>,
    /// The faults that the run has left out. They are known once the faults have ended.
    omissions: OnceLock<Vec<Omission>>,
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
            seed: options.draw_seed(),
            scope: options.scope(&kinds)?,
            kinds,
            nodes: network.nodes(),
            store: Store { servers: fleet.servers(), protocol, granularity: Duration::ZERO },
            clients: options.clients(),
            length: options.length.unwrap_or(DEFAULT_LENGTH),
            ttl: options.ttl(),
            max_ttl: options.longest_ttl(),
            interval: options.fault_interval(options.ttl()),
        };

        let recorder = Recorder::default();
        let diagnosis = Diagnosis::new(plan.clients, &direct_urls(&*fleet));
        if protocol == Protocol::Resp {
            diagnosis.observe(&network);
        }

        let mut session = Self {
            options,
            tool,
            plan,
            network,
            fleet,
            folder,
            recorder,
            progress,
            diagnosis,
            interrupted,
            omissions: OnceLock::new(),
        };
        if !options.uses_existing_servers() {
            session.initialise_nodes()?;
        }

        Ok(session)
    }

    /// New nodes have no locks, so they need no quarantine.
    fn initialise_nodes(&mut self) -> Result<()> {
        let path = self.write_config("init", &fleet::direct_addresses(&*self.fleet))?;
        if self.plan.store.protocol == Protocol::Resp {
            // The default is too short for an overloaded machine.
            fs::write(&path, fs::read_to_string(&path)? + "connectTimeout = \"30s\"\n")?;
        }

        let locks = block_on(Config::from_file(path)?.into_builder()?.init())?;
        let granularities = locks.nodes().iter().map(|node| node.abilities().ttl_granularity);
        self.plan.store.granularity = granularities.max().unwrap_or_default();
        Ok(())
    }

    /// Plans the faults as `--ttl` would, so that the command of the run repeats them.
    ///
    /// The clients keep the settings of the options, because the nodes have stored that
    /// `maxExpiration`.
    pub(super) fn resize_faults(&mut self, ttl: Duration) {
        self.plan.ttl = ttl;
        self.plan.max_ttl = self.plan.max_ttl.max(ttl);
        self.plan.interval = self.options.fault_interval(ttl);
    }

    /// Writes a configuration of this library. Its timeout is long, because servers on a busy
    /// machine are slow.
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

    /// The longest wait for a hold while no fault is in effect.
    pub(super) fn recovery_timeout(&self, validity: Duration) -> Duration {
        let mut expiry = 3 * self.plan.max_ttl;
        if validity <= MAX_AWAITED_VALIDITY {
            // A validity is a little below its TTL.
            expiry = expiry.max(validity + validity / 10);
        }

        self.options.timeout + expiry + self.options.once_per.unwrap_or_default()
    }

    /// Injects a random schedule into the built-in clients, repairs all faults, and returns them.
    pub(super) fn inject_schedule(&self, clients: &dyn Clients) -> Result<Vec<Injection>> {
        self.progress.start_clock(&clients.history()?);

        let monitor = RunMonitor::new(self, clients);
        self.announce_fixed_length();

        let injected = fault::play(
            &self.injector(clients),
            &self.plan,
            &fault::schedule(&self.plan),
            &|event| monitor.record(event),
            &monitor.stop,
            &|progress| monitor.on_tick(progress),
        )?;

        let has_ended_early = monitor.stop.load(Ordering::SeqCst);
        let reason = if has_ended_early { OmissionReason::EndedEarly } else { OmissionReason::NoTime };
        self.omissions.get_or_init(|| fault::omissions(&self.plan, None, &self.recorder.events(), reason));
        monitor.finish()?;
        Ok(injected)
    }

    /// Injects the faults into a program, and repairs them all.
    pub(super) fn inject_checklist(&self, clients: &dyn Clients) -> Result<()> {
        self.progress.start_clock(&clients.history()?);

        let monitor = RunMonitor::new(self, clients);
        let course = self.options.course();
        if course == Course::Complete {
            let length = fault::expected_length(&self.plan);
            self.progress.note(&format!(
                "testing every fault with a TTL of {} should take about {}; --for sets a limit",
                option_value(self.plan.ttl),
                option_value(length)
            ));
            monitor.start_estimate(length);
            self.progress.start_faults(length, "injecting faults");
        } else {
            self.announce_fixed_length();
        }

        let reason = Checklist::new(
            Player::new(
                &self.injector(clients),
                &self.plan,
                &|event| monitor.record(event),
                &monitor.stop,
                &|progress| monitor.on_tick(progress),
            ),
            &monitor,
        )
        .run(course)?;

        let mut omissions =
            fault::omissions(&self.plan, Some(clients.control()), &self.recorder.events(), reason);
        if self.is_too_short_for(clients.max_validity()) {
            omissions.push(Omission { fault: "lock-expiry".to_owned(), reason: OmissionReason::NoTime });
        }
        self.omissions.get_or_init(|| omissions);
        monitor.finish()
    }

    fn announce_fixed_length(&self) {
        self.progress.start_faults(
            self.plan.length,
            &format!("injecting faults for {}", option_value(self.plan.length)),
        );
    }

    fn injector<'s>(&'s self, clients: &'s dyn Clients) -> Injector<'s> {
        Injector { fleet: &*self.fleet, network: &self.network, clients: clients.control() }
    }

    /// Whether --for has kept the faults shorter than the program's locks.
    fn is_too_short_for(&self, validity: Duration) -> bool {
        self.options.fitted_ttl(validity).is_none() && self.complete_ttl(validity) > self.plan.ttl
    }

    /// The TTL that would size the faults without --for.
    fn complete_ttl(&self, validity: Duration) -> Duration {
        self.options.fitted_ttl_within(validity, MAX_AWAITED_VALIDITY).unwrap_or(self.plan.ttl)
    }

    /// The length of a run that leaves no fault out.
    fn complete_length(&self, workload: Workload) -> Duration {
        let Workload::Program(program) = workload else {
            return (self.plan.max_ttl * FULL_RUN_TTLS).max(2 * self.plan.length);
        };

        let ttl = self.complete_ttl(Duration::from_millis(program.max_validity_millis));
        fault::expected_length(&Plan {
            ttl,
            max_ttl: self.plan.max_ttl.max(ttl),
            length: DEFAULT_LENGTH,
            ..self.plan.clone()
        })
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
            interrupted_after_millis: self.interrupted.get().map(|signal| millis(signal.after)),
            is_terminated: self.interrupted.get().is_some_and(|signal| !signal.is_ctrl_c),
            omissions: self.omissions.get().cloned().unwrap_or_default(),
            complete_length_millis: self
                .omissions
                .get()
                .map_or(0, |_| millis(self.complete_length(workload))),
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
