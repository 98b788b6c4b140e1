//! The known failures of Redlock, by name, on real servers.
//!
//! Each scenario is a sequence of events that breaks another lock library, or this one without a
//! safeguard. The lock then has two holders, is lost, or blocks all clients. With all safeguards,
//! every scenario passes.
//!
//! A function named `check_*` returns the [`Finding`] about the lock.
//! An `Err` only means that the scenario could not finish.

mod aof;
mod clocks;
mod elections;
mod ensembles;
mod fixture;
mod fleets;
mod handing_over;
mod holders;
mod majorities;
mod members;
mod memory;
mod messages;
mod node_sets;
mod periods;
mod processes;
mod readers;
mod replies;
mod sharing;
mod steps;
mod tokens;
mod topologies;

use std::error::Error;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use redlock::{Lock, LockGuard, Locks, Protections};
use redlock_testkit::rivals;
use redlock_testkit::support::{LIMIT, LONG};

use crate::fleet;
use fixture::{Fixture, NAME};

/// An error that kept a scenario from finishing. This says nothing about the lock.
pub type SceneError = Box<dyn Error + Send + Sync>;

/// The result of a scenario.
type Result<T = Finding, E = SceneError> = std::result::Result<T, E>;

/// The errors of the scenario's setup and timing.
#[derive(Debug, thiserror::Error)]
pub enum Unplayed {
    /// Scenarios inject faults into servers, so they refuse the user's own.
    #[error("scenarios stop, flush and overwrite their nodes; expected --fleet process or --fleet docker")]
    Strangers,
    /// A precondition was not met within the time limit.
    #[error("not within {LIMIT:?}: {0}; is the machine overloaded?")]
    NotWithin(&'static str),
    /// A lock ended before it could be put to the test.
    #[error("the lock ended before {0}: the machine is too slow for this; try again when it has less to do")]
    TooSlow(&'static str),
}

/// A failure that is known by name.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    /// The failure of a lock without the safeguard, in one sentence.
    pub about: &'static str,
    pub source: &'static str,
    /// The scenario fails without any one of these safeguards, which are among
    /// [`Protections::NAMES`].
    pub kills: &'static [&'static str],
    /// The required kind of fleet, if any.
    pub on: Option<&'static str>,
    /// Whether a step must end before a lock expires or a node times out. Such a scenario needs a
    /// quiet machine, so its tests are in the second tier.
    pub needs_real_time: bool,
    /// Whether its tests include one on Docker containers.
    pub suits_containers: bool,
    nodes: usize,
    /// The TTL of the locks, which is also `maxExpiration`.
    ttl: Duration,
    play: Play,
}

#[derive(Debug, Clone, Copy)]
enum Play {
    /// The scenario gets a fleet with proxies.
    OnFixture(fn(&Fixture) -> Result),
    /// The scenario starts its own servers.
    Standalone(fn(Protections) -> Result),
}

/// A scenario on three Redis nodes, with a TTL of four seconds.
const fn scenario(name: &'static str, play: fn(&Fixture) -> Result) -> Scenario {
    Scenario {
        name,
        about: "",
        source: "",
        kills: &[],
        on: None,
        needs_real_time: false,
        suits_containers: true,
        nodes: 3,
        ttl: Duration::from_secs(4),
        play: Play::OnFixture(play),
    }
}

/// A scenario that starts its own servers.
const fn standalone(name: &'static str, play: fn(Protections) -> Result) -> Scenario {
    Scenario {
        name,
        about: "",
        source: "",
        kills: &[],
        on: Some("its own"),
        needs_real_time: false,
        suits_containers: false,
        nodes: 0,
        ttl: Duration::ZERO,
        play: Play::Standalone(play),
    }
}

impl Scenario {
    const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    const fn source(self, source: &'static str) -> Self {
        Self { source, ..self }
    }

    const fn kills(self, kills: &'static [&'static str]) -> Self {
        Self { kills, ..self }
    }

    const fn on(self, kind: &'static str) -> Self {
        Self { on: Some(kind), ..self.not_in_containers() }
    }

    /// For a fault that containers lack, or to which they add nothing.
    const fn not_in_containers(self) -> Self {
        Self { suits_containers: false, ..self }
    }

    const fn needs_real_time(self) -> Self {
        Self { needs_real_time: true, ..self }
    }

    const fn nodes(self, nodes: usize) -> Self {
        Self { nodes, ..self }
    }

    const fn ttl(self, millis: u64) -> Self {
        Self { ttl: Duration::from_millis(millis), ..self }
    }

    /// Makes the scenario independent of the machine's speed: no lock or quarantine ends, and no
    /// healthy node times out.
    const fn patient(self) -> Self {
        Self { ttl: LONG, ..self }
    }

    /// Runs the scenario on a new fleet of one of [`KINDS`], unless it needs other servers.
    /// `program` is the path of `redlock-chaos`, which runs the clients that need their own
    /// process.
    pub fn play(&self, fleet: &str, program: &Path, protections: Protections) -> Result<Outcome> {
        if !KINDS.contains(&fleet) {
            return Err(Unplayed::Strangers.into());
        }

        let started = Instant::now();
        let finding = match self.play {
            Play::OnFixture(play) => {
                let fleet = fleet::open(self.on.unwrap_or(fleet), self.nodes)?;
                let fixture = Fixture::start(fleet, self.ttl, protections, program)?;
                play(&fixture)?
            }
            Play::Standalone(play) => play(protections)?,
        };
        Ok(Outcome { finding, took: started.elapsed() })
    }
}

/// Whether a scenario passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    Good,
    Bad(String),
}

impl Finding {
    pub const fn is_good(&self) -> bool {
        matches!(self, Self::Good)
    }
}

/// The result of a scenario, and its duration including the start of the servers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "as the type says")]
pub struct Outcome {
    pub finding: Finding,
    pub took: Duration,
}

/// The fleets for scenarios that need no particular store.
pub const KINDS: [&str; 2] = ["process", "docker"];

/// Every scenario, ordered by theme.
pub fn all() -> impl Iterator<Item = &'static Scenario> {
    let themes = [
        processes::SCENARIOS,
        memory::SCENARIOS,
        aof::SCENARIOS,
        node_sets::SCENARIOS,
        members::SCENARIOS,
        fleets::SCENARIOS,
        clocks::SCENARIOS,
        messages::SCENARIOS,
        replies::SCENARIOS,
        holders::SCENARIOS,
        tokens::SCENARIOS,
        handing_over::SCENARIOS,
        majorities::SCENARIOS,
        topologies::SCENARIOS,
        ensembles::SCENARIOS,
        elections::SCENARIOS,
        sharing::SCENARIOS,
        steps::SCENARIOS,
        readers::SCENARIOS,
        periods::SCENARIOS,
    ];

    themes.into_iter().flatten()
}

fn bad(description: impl Into<String>) -> Result {
    Ok(Finding::Bad(description.into()))
}

fn bad_if(is_bad: bool, description: impl Into<String>) -> Result {
    if is_bad { bad(description) } else { Ok(Finding::Good) }
}

/// Holds the lock without renewal, injects a fault, and checks that a second client is refused.
fn check_exclusion_after(fixture: &Fixture, inject_fault: impl FnOnce() -> Result<()>) -> Result {
    let locks = fixture.client(0)?;
    let other = fixture.client(1)?;
    let guard = fixture.acquire_unrenewed(&locks)?;

    if fixture.is_patient() {
        fixture.await_lock_everywhere()?;

        inject_fault()?;
        fixture.await_connections(&other)?;

        return check_refused(fixture, &guard, &other.lock(NAME));
    }

    inject_fault()?;
    if !guard.is_valid() {
        return Err(Unplayed::TooSlow("the nodes had failed").into());
    }

    check_refused_until_expiry(&guard, &other)
}

/// Whether the rival is refused. The held lock must be renewed, or the fixture patient.
fn check_refused(fixture: &Fixture, held: &LockGuard, rival: &Lock) -> Result {
    match fixture.keep_trying(rival) {
        Some(second) => check_no_overlap(held, &second),
        None => Ok(Finding::Good),
    }
}

/// Fails if the other client acquires the lock before the guard expires.
fn check_refused_until_expiry(guard: &LockGuard, other: &Locks) -> Result {
    let overlaps = rivals::gets_in(guard, other);
    let left = guard.remaining();
    bad_if(overlaps, format!("two clients hold the lock: the first one is valid for another {left:.0?}"))
}

/// Fails if both guards are valid now.
fn check_no_overlap(one: &LockGuard, other: &LockGuard) -> Result {
    let left = one.remaining();
    let description = format!("two clients believe that they hold the lock, one for another {left:.0?}");
    bad_if(one.is_valid() && other.is_valid(), description)
}

/// Returns the result of a client's thread.
fn join_client<T>(client: JoinHandle<T>) -> Result<T> {
    client.join().map_err(|_| "a client has panicked".into())
}

/// Runs a client on its own thread. Returns `None` after a timeout.
fn run_with_timeout<T: Send + 'static>(
    fixture: &Fixture,
    client: impl FnOnce() -> T + Send + 'static,
) -> Result<Option<T>> {
    let client = thread::spawn(client);

    match fixture.eventually("a client comes to an end", || Ok(client.is_finished())) {
        Ok(()) => join_client(client).map(Some),
        Err(error) if error.is::<Unplayed>() => Ok(None),
        Err(error) => Err(error),
    }
}
