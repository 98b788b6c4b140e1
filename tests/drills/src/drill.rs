//! Plays the rounds of a cell. In a round, the clients of all builds live through one event on the same new servers.

use std::iter;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::cell::Cell;
use crate::exceptions::PRICES;
use crate::process::{Build, Client};
use crate::servers::{self, Servers};
use crate::starvation::Starvation;
use crate::verdict::{Round, Verdict, breaks_exclusion};

/// The time under full load before the event.
const WARM_UP_TIME: Duration = Duration::from_secs(2);
/// On a busy machine, servers can fail to start or to elect a master.
const MAX_SETUP_ATTEMPTS: usize = 3;

pub(crate) struct Drill {
    pub(crate) candidate: Build,
    pub(crate) baselines: Vec<Build>,
    pub(crate) logs: PathBuf,
}

pub(crate) struct Outcome {
    pub(crate) cell: Cell,
    pub(crate) rounds: Vec<Round>,
    pub(crate) verdict: Result<Verdict>,
}

impl Outcome {
    pub(crate) fn was_starved(&self) -> bool {
        self.verdict.as_ref().is_err_and(|error| error.is::<Starvation>())
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.verdict.as_ref().is_ok_and(|verdict| !verdict.has_failed())
    }
}

/// A round whose event has happened.
struct Stage {
    clients: Vec<Client>,
    _servers: Box<dyn Servers>,
}

impl Drill {
    /// Plays rounds until the verdict is final.
    pub(crate) fn run(&self, cell: Cell) -> Outcome {
        let baselines: Vec<_> = self.baselines.iter().map(|build| build.name.as_str()).collect();
        let mut rounds = Vec::new();
        loop {
            match self.play_round(cell, rounds.len() + 1) {
                Ok(round) => rounds.push(round),
                Err(error) => return Outcome { cell, rounds, verdict: Err(error) },
            }

            let verdict = Verdict::new(cell, &baselines, PRICES, &rounds);
            if verdict.is_final() {
                return Outcome { cell, rounds, verdict: Ok(verdict) };
            }

            let doubts: Vec<_> = verdict.doubts.iter().map(|figure| figure.name()).collect();
            eprintln!("{cell}: doubtful after round {} ({})", rounds.len(), doubts.join(", "));
        }
    }

    fn play_round(&self, cell: Cell, round_number: usize) -> Result<Round> {
        let mut stage = self.set_up(cell, round_number)?;
        begin_phase(&mut stage.clients, "join");
        sleep(cell.event.observation_time());
        let starvation = Starvation::detect(stage.clients.iter().map(Client::pid), cell.max_cpu_wait());
        begin_phase(&mut stage.clients, "end");

        let mut figures = Vec::new();
        for (position, client) in stage.clients.into_iter().enumerate() {
            let role = if position == 0 { "candidate".to_owned() } else { format!("baseline{position}") };
            let file = format!("{cell}.round{round_number}.{role}.log").replace('/', ".");
            figures.push(client.finish(&self.logs.join(file))?);
        }

        // A busy machine is no excuse for two holders.
        let candidate = figures.remove(0);
        if let Some(starvation) = starvation
            && !breaks_exclusion(cell, &candidate)
        {
            bail!(starvation);
        }
        Ok(Round { candidate, baselines: figures })
    }

    fn set_up(&self, cell: Cell, round_number: usize) -> Result<Stage> {
        for _ in 1..MAX_SETUP_ATTEMPTS {
            match self.try_set_up(cell, round_number) {
                Ok(stage) => return Ok(stage),
                Err(error) => eprintln!("{cell}: starts again, because {error:#}"),
            }
        }
        self.try_set_up(cell, round_number)
    }

    fn try_set_up(&self, cell: Cell, round_number: usize) -> Result<Stage> {
        let servers = servers::start(cell)?;
        let mut clients = self.start_clients(cell, round_number, &servers.configuration())?;

        begin_phase(&mut clients, "hold");
        for client in &mut clients {
            client.wait_for("holding")?;
        }
        begin_phase(&mut clients, "call");
        sleep(WARM_UP_TIME);

        servers.cause(cell.event)?;
        Ok(Stage { clients, _servers: servers })
    }

    /// Returns the candidate first. But the builds take turns to start first, because that shifts their timers.
    fn start_clients(&self, cell: Cell, round_number: usize, store: &str) -> Result<Vec<Client>> {
        let mut builds: Vec<_> = iter::once(&self.candidate).chain(&self.baselines).collect();
        let shift = round_number % builds.len();
        builds.rotate_left(shift);

        let mut clients = Vec::new();
        for (position, build) in builds.into_iter().enumerate() {
            clients.push(Client::start(build, position, cell, store)?);
        }

        clients.rotate_right(shift);
        Ok(clients)
    }
}

fn begin_phase(clients: &mut [Client], phase: &str) {
    for client in clients {
        client.begin_phase(phase);
    }
}
