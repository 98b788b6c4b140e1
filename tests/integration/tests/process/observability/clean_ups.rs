//! A cancelled clean-up is logged, and the advice lets it finish. These run on virtual time.

use std::cell::Cell;
use std::future::pending;
use std::io;
use std::time::Duration;

use futures::future::join;
use redlock::{Election, Locks, Term};

use super::simulated::Simulated;
use super::stage::Stage;

const CANCELLED: &str = "clean-up of leader was cancelled";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const CLEAN_UP: Duration = Duration::from_secs(4);

#[derive(Clone, Copy)]
enum Event {
    Shutdown { timeout: Duration },
    Outage,
    Revocation,
}

const SHUTDOWN: Event = Event::Shutdown { timeout: MINUTE };

struct Leader {
    world: Simulated,
    locks: Locks,
    stage: Stage,
    name: String,
}

impl Leader {
    fn new() -> Self {
        let stage = Stage::new();
        let world = Simulated::new();
        let locks = world.client(&stage);
        let name = stage.name("chief-tidy");
        Self { world, locks, stage, name }
    }

    /// Causes the event once the candidate leads, and then ends the election.
    async fn cause(&self, event: Event, election: &Election) {
        self.world.sim.sleep(SECOND).await;
        match event {
            Event::Shutdown { timeout } => {
                self.locks.shutdown(timeout).await;
            }
            Event::Outage => {
                self.world.cut_off();
                self.world.sim.sleep(MINUTE).await;
            }
            Event::Revocation => {
                let retire = async {
                    self.world.sim.sleep(self.locks.ttl() / 2).await;
                    election.retire();
                };
                join(self.locks.revoke(&self.name), retire).await.0.unwrap();
            }
        }
        election.retire();
    }
}

/// Runs a leader with a clean-up. If that is cancelled, returns the advice of the only warning.
fn clean_up(event: Event, settings: fn(Election) -> Election) -> Result<(), String> {
    let leader = &Leader::new();
    let election = settings(leader.locks.election(&leader.name));
    let is_done = &Cell::new(false);
    let work = |term: Term| async move {
        term.stop_requested().await;
        leader.world.sim.sleep(CLEAN_UP).await;
        is_done.set(true);
        io::Result::Ok(())
    };

    leader.world.run(join(election.keep_running(work), leader.cause(event, &election))).0.unwrap();

    let warnings = leader.stage.events(CANCELLED, "election", &leader.name);
    assert_eq!(warnings.len(), usize::from(!is_done.get()), "{warnings:?}");
    warnings.first().map_or(Ok(()), |warning| Err(warning.field("advice").to_owned()))
}

#[test]
fn clean_up_outlasts_the_grace() {
    let advice = clean_up(SHUTDOWN, |election| election.grace(SECOND)).unwrap_err();
    assert!(advice.contains("set grace to 1.5 times the clean-up"), "{advice}");

    clean_up(SHUTDOWN, |election| election.grace(CLEAN_UP * 3 / 2)).unwrap();
}

#[test]
fn clean_up_outlasts_the_margin() {
    let advice = clean_up(Event::Outage, |election| election).unwrap_err();
    assert_eq!(
        advice,
        "set stop_margin to 1.5 times the clean-up time, and ttl to 4 times the clean-up time"
    );

    clean_up(Event::Outage, |election| election.stop_margin(CLEAN_UP * 3 / 2).ttl(CLEAN_UP * 4)).unwrap();
}

#[test]
fn clean_up_outlasts_the_shutdown() {
    let defaults: fn(Election) -> Election = |election| election;
    for settings in [defaults, |election| election.ttl(SECOND).grace(MINUTE)] {
        let advice = clean_up(Event::Shutdown { timeout: SECOND }, settings).unwrap_err();
        assert_eq!(advice, "give shutdown twice as long as the clean-up takes");

        clean_up(Event::Shutdown { timeout: 2 * CLEAN_UP }, settings).unwrap();
    }
}

#[test]
fn clean_up_follows_a_stall() {
    let advice =
        clean_up(SHUTDOWN, |election| election.ttl(SECOND).grace(MINUTE).heartbeat_timeout(SECOND / 2));
    assert!(advice.unwrap_err().contains("raise heartbeat_timeout"));

    clean_up(SHUTDOWN, |election| election.ttl(SECOND).grace(MINUTE).heartbeat_timeout(MINUTE)).unwrap();
}

#[test]
fn clean_up_gets_no_time_after_a_loss() {
    let advice = clean_up(Event::Revocation, |election| election.grace(MINUTE)).unwrap_err();
    assert!(advice.contains("there is no time to clean up"), "{advice}");
}

#[test]
fn work_without_clean_up_is_dropped_quietly() {
    for event in [SHUTDOWN, Event::Outage, Event::Revocation] {
        let leader = Leader::new();
        let election = leader.locks.election(&leader.name);
        let running = election.keep_running(|_| pending::<io::Result<()>>());

        leader.world.run(join(running, leader.cause(event, &election))).0.unwrap();
        assert_eq!(leader.stage.said("candidate leads", "election", &leader.name), 1);
        assert_eq!(leader.stage.said(CANCELLED, "election", &leader.name), 0);
    }
}
