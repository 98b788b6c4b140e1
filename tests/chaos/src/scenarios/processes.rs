//! A client's process is killed, or is paused beyond its validity and then continues its work.

use std::io::BufReader;
use std::path::PathBuf;
use std::{fs, io};

use futures::executor::block_on;
use redlock::{Locks, Protections};
use redlock_testkit::support::LIMIT;
use tempfile::TempDir;

use super::scene::token_of;
use super::{Result, Scenario, Scene, Unplayed, bad, bad_if, scenario};
use crate::fault::ClientControl as _;
use crate::history::{ClientEvent, Event, RunEvent, Write};
use crate::resource::{Resource, ResourceClient, SetKind};
use crate::worker::{Habit, Options, WorkerPool, name_of};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("paused-client", paused_client)
        .about("a holder is paused beyond its validity, writes afterwards, and overwrites the next holder's update")
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .ttl(1_000),
    scenario("file-killed-holder", file_killed_holder)
        .about("the lock file of a killed process blocks the lock permanently, or frees it before its validity ends")
        .source("lock files of every kind: whoever finds one has to guess whether its writer lives")
        .on("file").nodes(1).ttl(2_000),
    scenario("file-stopped-holder", paused_client)
        .about("a holder is paused beyond its validity, writes afterwards, and overwrites the next holder's update")
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .on("file").nodes(1).ttl(1_000),
    scenario("leader-stopped", leader_stopped)
        .about("a leader is paused beyond its term, writes afterwards, and overwrites the next leader's update")
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .ttl(2_000),
];

const OURS: &str = "ours";

pub(super) fn paused_client(scene: &Scene) -> Result {
    course(scene, Habit::Careless, acquire)
}

pub(super) struct Rival {
    pub(super) token: u64,
    pub(super) is_valid: Box<dyn Fn() -> bool>,
}

fn acquire(locks: &Locks) -> Result<Rival> {
    let guard = block_on(locks.lock(name_of(0)).wait_at_most(LIMIT).acquire())?;
    Ok(Rival { token: token_of(&guard)?, is_valid: Box::new(move || guard.is_valid()) })
}

/// Pauses a worker with this habit while it holds the lock that `rival` waits for.
pub(super) fn course(scene: &Scene, habit: Habit, rival: fn(&Locks) -> Result<Rival>) -> Result {
    let process = Process::start(scene, habit)?;
    let Process { resource, pool, .. } = &process;
    // The worker writes both sets two TTLs later, without checking its lock.
    pool.pause(0)?;

    let other = scene.locks(1)?;
    let rival = rival(&other)?;
    add_ours(resource, rival.token)?;

    pool.resume(0)?;
    let mut writes = None;
    scene.eventually("the client has written", || {
        writes = write_of(&pool.events()?);
        Ok(writes.is_some())
    })?;
    scene.eventually("the client has heard of its loss", || {
        let events = pool.events()?;
        Ok(events
            .iter()
            .any(|event| matches!(event, Event::Client { what: ClientEvent::Lost { hold: 0, .. }, .. })))
    })?;
    if !(rival.is_valid)() {
        return Err(Unplayed::TooSlow("the paused client had resumed").into());
    }
    let RunEvent::Sets { fenced, unfenced } = resource.sets() else {
        return Err("the resource tells no sets".into());
    };
    if writes.map(|(_, unfenced)| unfenced) != Some(Write::Done) || has_ours(&unfenced) {
        return Err("the write that comes too late was not done".into());
    }
    let refused = writes.map(|(fenced, _)| fenced) == Some(Write::Refused);
    if !refused || !has_ours(&fenced) {
        return bad("a write with an old fencing token was taken, and an update is lost");
    }
    bad_if(
        believes_after_waking(&pool.events()?),
        "a holder is paused beyond its validity, writes afterwards, and overwrites the next holder's update",
    )
}

fn add_ours(resource: &Resource, token: u64) -> io::Result<()> {
    let mut client = ResourceClient::connect(resource.path())?;
    for set in [SetKind::Fenced, SetKind::Unfenced] {
        let version = client.read(set, &name_of(0), Some(token))?;
        let version = version.ok_or_else(|| io::Error::other("the token of a holder is refused"))?;
        client.write(set, &name_of(0), Some(token), version, OURS)?;
    }
    Ok(())
}

fn has_ours(set: &[String]) -> bool {
    set.iter().any(|element| element == OURS)
}

/// The results of the client's first update.
fn write_of(events: &[Event]) -> Option<(Write, Write)> {
    events.iter().find_map(|event| match event {
        Event::Client { what: ClientEvent::Added { hold: 0, fenced, unfenced, .. }, .. } => {
            Some((*fenced, *unfenced))
        }
        _ => None,
    })
}

/// Whether the client reported its first lock as valid after the validity had ended.
fn believes_after_waking(events: &[Event]) -> bool {
    let holds = |event: &Event| match event {
        Event::Client {
            at,
            what:
                ClientEvent::Acquired { hold: 0, valid_until, .. } | ClientEvent::Holds { hold: 0, valid_until },
            ..
        } => Some((*at, *valid_until)),
        _ => None,
    };
    events.iter().filter_map(holds).any(|(at, valid_until)| at > valid_until)
}

fn file_killed_holder(scene: &Scene) -> Result {
    let other = scene.locks(1)?;
    // The worker holds its lock for two TTLs.
    let (token, promised) = Process::start(scene, Habit::Careless)?.kill()?;
    let next = block_on(other.lock(name_of(0)).wait_at_most(LIMIT).acquire());
    let acquired = redlock::Instant::now().as_nanos();
    match next {
        Err(error) => bad(format!("nobody gets the lock of a process that was killed: {error}")),
        Ok(_) if acquired < promised => {
            bad("a client acquires a lock within the validity of a killed holder")
        }
        Ok(next) => bad_if(Some(token_of(&next)?) <= token, "the next holder has no greater fencing token"),
    }
}

fn leader_stopped(scene: &Scene) -> Result {
    course(scene, Habit::Leads, campaign)
}

fn campaign(locks: &Locks) -> Result<Rival> {
    let leadership = block_on(locks.election(name_of(0)).wait_at_most(LIMIT).campaign())?;
    let token = leadership.epoch().get();
    Ok(Rival { token, is_valid: Box::new(move || !leadership.remaining().is_zero()) })
}

/// Client 0 of a scene, as a worker process. Dropping this kills it.
pub(super) struct Process {
    pub(super) resource: Resource,
    pub(super) pool: WorkerPool,
    history: PathBuf,
    // This field must be dropped last.
    _directory: TempDir,
}

impl Process {
    /// Starts a worker with the scene's safeguards. Waits until it holds the lock or leads, and has read the resource.
    pub(super) fn start(scene: &Scene, habit: Habit) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("redlock-").tempdir()?;
        let resource = Resource::start(directory.path())?;
        let (config, history) = (directory.path().join("client.toml"), directory.path().join("history"));
        fs::write(&config, scene.config(0))?;
        let options = Options {
            client: 0,
            config,
            history: history.clone(),
            seed: 1,
            names: 1,
            tasks: 1,
            resource: Some(resource.path().to_owned()),
            without: without(scene.protections()),
            stands: false,
            owns: false,
            habit,
        };
        let pool = WorkerPool::start(scene.program(), vec![options])?;
        // The worker reads both sets.
        scene.eventually("the client has read what it is about to change", || Ok(resource.reads() >= 2))?;
        Ok(Self { resource, pool, history, _directory: directory })
    }

    /// Sends SIGKILL. Returns the worker's last fencing token and the end of its validity.
    pub(super) fn kill(self) -> Result<(Option<u64>, u64)> {
        let Self { pool, history, .. } = self;
        drop(pool);
        let file = fs::File::open(&history)?;
        let events = Event::read_lines(BufReader::new(file))?;
        held(&events).ok_or_else(|| "the client has not written down that it holds anything".into())
    }
}

/// The name of the disabled safeguard, if any.
fn without(protections: Protections) -> Option<String> {
    let is_it = |name: &&&str| Protections::without(name) == Some(protections);
    Protections::NAMES.iter().find(is_it).map(|&name| name.to_owned())
}

/// The fencing token of a hold, and the end of its validity.
fn held(events: &[Event]) -> Option<(Option<u64>, u64)> {
    let mut held = None;
    for event in events {
        match event {
            Event::Client { what: ClientEvent::Acquired { token, valid_until, .. }, .. } => {
                held = Some((*token, *valid_until));
            }
            Event::Client { what: ClientEvent::Holds { valid_until: later, .. }, .. } => {
                if let Some((_, valid_until)) = &mut held {
                    *valid_until = (*valid_until).max(*later);
                }
            }
            _ => {}
        }
    }
    held
}
