//! Plays the rounds of a cell. In a round, both clients meet one event on new servers.

mod jobs;
mod services;
mod takeover;

use std::iter;
use std::path::PathBuf;

use anyhow::{Result, bail};

use crate::cell::{Cell, Event};
use crate::figures::Figures;
use crate::process::{Build, Player};
use crate::promises;
use crate::starvation::Starvation;
use crate::verdict::{Round, Verdict, breaks_exclusion};

/// On a busy machine, servers can fail to start or to elect a master.
const MAX_SETUP_ATTEMPTS: usize = 3;

pub(crate) struct Drill {
    pub(crate) candidate: Build,
    pub(crate) baseline: Option<Build>,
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

impl Drill {
    /// Plays rounds until the verdict is final.
    pub(crate) fn run(&self, cell: Cell) -> Outcome {
        let mut rounds = Vec::new();
        loop {
            match self.play_round(cell, rounds.len() + 1) {
                Ok(round) => rounds.push(round),
                Err(error) => return Outcome { cell, rounds, verdict: Err(error) },
            }

            let verdict = Verdict::new(cell, &rounds);
            if verdict.is_final() {
                return Outcome { cell, rounds, verdict: Ok(verdict) };
            }

            let doubts: Vec<_> = verdict.doubts.iter().map(|figure| figure.name()).collect();
            eprintln!("{cell}: doubtful after round {} ({})", rounds.len(), doubts.join(", "));
        }
    }

    fn play_round(&self, cell: Cell, round_number: usize) -> Result<Round> {
        // The builds take turns to start first, because that shifts their timers.
        let mut players = self.players(cell, round_number);
        let shift = round_number % players.len();
        players.rotate_left(shift);

        let (mut figures, starvation) = match cell.event {
            Event::Crowd => (jobs::play_crowd(cell, &players)?, None),
            Event::Created => (jobs::play_creation(cell, &players)?, None),
            event if event.is_takeover() => (takeover::play(cell, &players)?, None),
            _ => services::play(cell, &players)?,
        };
        figures.rotate_right(shift);

        let candidate = figures.remove(0);
        if let Some(starvation) = starvation
            && !self.counts_despite_starvation(cell, &candidate)
        {
            bail!(starvation);
        }
        Ok(Round { candidate, baseline: figures.pop() })
    }

    fn counts_despite_starvation(&self, cell: Cell, candidate: &Figures) -> bool {
        // A busy machine is no excuse for two holders.
        if breaks_exclusion(cell, candidate) {
            return true;
        }

        // It blurs a comparison, but makes the absolute limits harder to keep.
        self.baseline.is_none() && promises::are_kept(cell, candidate)
    }

    /// Returns the candidate first.
    fn players(&self, cell: Cell, round_number: usize) -> Vec<Player<'_>> {
        let mut players = Vec::new();
        for (position, build) in iter::once(&self.candidate).chain(&self.baseline).enumerate() {
            let role = if position == 0 { "candidate" } else { "baseline" };
            let file = format!("{cell}.round{round_number}.{role}.log").replace('/', ".");
            players.push(Player { build, prefix: format!("drill{position}"), log: self.logs.join(file) });
        }
        players
    }
}

fn with_retries<T>(cell: Cell, set_up: impl Fn() -> Result<T>) -> Result<T> {
    for _ in 1..MAX_SETUP_ATTEMPTS {
        match set_up() {
            Ok(ready) => return Ok(ready),
            Err(error) => eprintln!("{cell}: starts again, because {error:#}"),
        }
    }
    set_up()
}
