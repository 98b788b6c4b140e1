//! A client's process is killed, or is paused beyond its validity and then continues its work.

use std::io::BufReader;
use std::path::PathBuf;
use std::{fs, io};

use futures::executor::block_on;
use redlock::{Locks, Protections};
use redlock_testkit::support::LIMIT;
use tempfile::TempDir;

use super::fixture::token_of;
use super::{Fixture, Result, Scenario, Unplayed, bad, bad_if, scenario};
use crate::fault::ClientControl as _;
use crate::history::{ClientEvent, Event, RunEvent, Write};
use crate::resource::{Resource, ResourceClient, SetKind};
use crate::worker::{Habit, Options, WorkerPool, name_of};

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("paused-client", paused_client)
        .about(
            "a holder is paused beyond its validity, writes afterwards, \
             and overwrites the next holder's update",
        )
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .ttl(1_000)
        .needs_real_time(),
    scenario("file-killed-holder", file_killed_holder)
        .about(
            "the lock file of a killed process blocks the lock permanently, \
             or frees it before its validity ends",
        )
        .source("lock files of every kind: whoever finds one has to guess whether its writer lives")
        .on("file")
        .nodes(1)
        .ttl(2_000),
    scenario("file-stopped-holder", paused_client)
        .about(
            "a holder is paused beyond its validity, writes afterwards, \
             and overwrites the next holder's update",
        )
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .on("file")
        .nodes(1)
        .ttl(1_000)
        .needs_real_time(),
    scenario("leader-stopped", leader_stopped)
        .about(
            "a leader is paused beyond its term, writes afterwards, and overwrites the next leader's update",
        )
        .source("Kleppmann 2016 (the pause of a garbage collector; fencing tokens)")
        .ttl(2_000)
        .needs_real_time(),
];

/// The element that the rival adds to the sets. A stale write would remove it.
const RIVAL_ELEMENT: &str = "ours";

fn paused_client(fixture: &Fixture) -> Result {
    check_paused_worker(fixture, Habit::Careless, acquire)
}

/// The holder or leader that follows the paused one.
struct Rival {
    token: u64,
    is_valid: Box<dyn Fn() -> bool>,
}

fn acquire(locks: &Locks) -> Result<Rival> {
    let guard = block_on(locks.lock(name_of(0)).wait_at_most(LIMIT).acquire())?;
    Ok(Rival { token: token_of(&guard)?, is_valid: Box::new(move || guard.is_valid()) })
}

/// Pauses a worker with this habit while it holds the lock that `take_over` waits for.
fn check_paused_worker(fixture: &Fixture, habit: Habit, take_over: fn(&Locks) -> Result<Rival>) -> Result {
    let process = Process::start(fixture, habit)?;
    let Process { resource, pool, .. } = &process;

    // The worker writes both sets two TTLs later, without checking its lock.
    pool.pause(0)?;

    let other = fixture.client(1)?;
    let rival = take_over(&other)?;
    add_rival_element(resource, rival.token)?;

    pool.resume(0)?;
    let mut writes = None;
    fixture.eventually("the client has written", || {
        writes = first_update(&pool.events()?);
        Ok(writes.is_some())
    })?;
    fixture
        .eventually("the client has heard of its loss", || Ok(pool.events()?.iter().any(is_first_loss)))?;
    if !(rival.is_valid)() {
        return Err(Unplayed::TooSlow("the paused client had resumed").into());
    }

    let RunEvent::Sets { fenced, unfenced } = resource.sets() else {
        return Err("the resource tells no sets".into());
    };

    // The unfenced set must have lost the rival's update. Otherwise the token was not put to the
    // test.
    let unfenced_accepted = matches!(writes, Some((_, Write::Done)));
    if !unfenced_accepted || has_rival_element(&unfenced) {
        return Err("the write that comes too late was not done".into());
    }

    let fenced_refused = matches!(writes, Some((Write::Refused, _)));
    if !fenced_refused || !has_rival_element(&fenced) {
        return bad("a write with an old fencing token was taken, and an update is lost");
    }

    bad_if(
        pool.events()?.iter().any(is_claim_after_validity),
        "a holder is paused beyond its validity, writes afterwards, and overwrites the next holder's update",
    )
}

fn add_rival_element(resource: &Resource, token: u64) -> io::Result<()> {
    let mut client = ResourceClient::connect(resource.path())?;
    for set in [SetKind::Fenced, SetKind::Unfenced] {
        let version = client.read(set, &name_of(0), Some(token))?;
        let version = version.ok_or_else(|| io::Error::other("the token of a holder is refused"))?;
        client.write(set, &name_of(0), Some(token), version, RIVAL_ELEMENT)?;
    }
    Ok(())
}

fn has_rival_element(set: &[String]) -> bool {
    set.iter().any(|element| element == RIVAL_ELEMENT)
}

fn is_first_loss(event: &Event) -> bool {
    matches!(event, Event::Client { what: ClientEvent::Lost { hold: 0, .. }, .. })
}

/// The results of the client's first update, for the fenced and the unfenced set.
fn first_update(events: &[Event]) -> Option<(Write, Write)> {
    events.iter().find_map(|event| match event {
        Event::Client { what: ClientEvent::Added { hold: 0, fenced, unfenced, .. }, .. } => {
            Some((*fenced, *unfenced))
        }
        _ => None,
    })
}

/// Whether the client reports its first lock as valid after the validity has ended.
fn is_claim_after_validity(event: &Event) -> bool {
    let Event::Client { at, what, .. } = event else { return false };

    match what {
        ClientEvent::Acquired { hold: 0, valid_until, .. } | ClientEvent::Holds { hold: 0, valid_until } => {
            at > valid_until
        }
        _ => false,
    }
}

fn file_killed_holder(fixture: &Fixture) -> Result {
    let other = fixture.client(1)?;

    // The worker holds its lock for two TTLs.
    let killed = Process::start(fixture, Habit::Careless)?.kill()?;
    let next = block_on(other.lock(name_of(0)).wait_at_most(LIMIT).acquire());
    let acquired_at = redlock::Instant::now().as_nanos();

    let next = match next {
        Ok(guard) => guard,
        Err(error) => return bad(format!("nobody gets the lock of a process that was killed: {error}")),
    };
    if acquired_at < killed.valid_until {
        return bad("a client acquires a lock within the validity of a killed holder");
    }

    bad_if(Some(token_of(&next)?) <= killed.token, "the next holder has no greater fencing token")
}

fn leader_stopped(fixture: &Fixture) -> Result {
    check_paused_worker(fixture, Habit::Leads, campaign)
}

fn campaign(locks: &Locks) -> Result<Rival> {
    let leadership = block_on(locks.election(name_of(0)).wait_at_most(LIMIT).campaign())?;
    let token = leadership.epoch().get();
    Ok(Rival { token, is_valid: Box::new(move || !leadership.remaining().is_zero()) })
}

/// Client 0 of a fixture, as a worker process. Dropping this kills it.
pub(super) struct Process {
    resource: Resource,
    pool: WorkerPool,
    history: PathBuf,
    // This field must be dropped last.
    _directory: TempDir,
}

impl Process {
    /// Starts a worker with the fixture's safeguards.
    /// Waits until it holds the lock or leads, and has read the resource.
    pub(super) fn start(fixture: &Fixture, habit: Habit) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("redlock-").tempdir()?;
        let resource = Resource::start(directory.path())?;
        let config = directory.path().join("client.toml");
        let history = directory.path().join("history");
        fs::write(&config, fixture.config(0))?;

        let options = Options {
            client: 0,
            config,
            history: history.clone(),
            seed: 1,
            names: 1,
            tasks: 1,
            resource: Some(resource.path().to_owned()),
            without: disabled_safeguard(fixture.protections()),
            stands: false,
            owns: false,
            habit,
        };
        let pool = WorkerPool::start(fixture.program(), vec![options])?;

        // The worker reads both sets.
        fixture.eventually("the client has read what it is about to change", || Ok(resource.reads() >= 2))?;
        Ok(Self { resource, pool, history, _directory: directory })
    }

    /// Sends SIGKILL, and returns the worker's last hold.
    pub(super) fn kill(self) -> Result<RecordedHold> {
        let Self { pool, history, .. } = self;
        drop(pool);

        let file = fs::File::open(&history)?;
        let events = Event::read_lines(BufReader::new(file))?;
        last_hold(&events).ok_or_else(|| "the client has not written down that it holds anything".into())
    }
}

/// The name of the disabled safeguard, if any.
fn disabled_safeguard(protections: Protections) -> Option<String> {
    let name = Protections::NAMES.iter().find(|name| Protections::without(name) == Some(protections))?;
    Some((*name).to_owned())
}

/// A hold or a term, as the history of a worker shows it.
pub(super) struct RecordedHold {
    pub(super) token: Option<u64>,
    /// The end of the validity, in nanoseconds of the monotonic clock.
    pub(super) valid_until: u64,
}

fn last_hold(events: &[Event]) -> Option<RecordedHold> {
    let mut last = None;

    for event in events {
        let Event::Client { what, .. } = event else { continue };
        match *what {
            ClientEvent::Acquired { token, valid_until, .. } => {
                last = Some(RecordedHold { token, valid_until })
            }
            ClientEvent::Holds { valid_until, .. } => {
                if let Some(hold) = &mut last {
                    hold.valid_until = hold.valid_until.max(valid_until);
                }
            }
            _ => {}
        }
    }
    last
}
