//! A round with short jobs. Each is a process that connects, takes a free lock of its own, and
//! exits.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::with_retries;
use crate::cell::{CROWD_SIZE, Cell};
use crate::figures::Figures;
use crate::process::{self, Client, Player};
use crate::site::{Sessions, Site};
use crate::testbed::Testbed as _;

/// The time for which a new store stays in each unfinished state.
const STEP_TIME: Duration = Duration::from_millis(1_500);
/// The time for ZooKeeper to close the sessions of processes that have exited. An abandoned session
/// lasts far longer.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The builds take turns, because they would take each other's connections.
pub(super) fn play_crowd(cell: Cell, players: &[Player<'_>]) -> Result<Vec<Figures>> {
    let site = with_retries(cell, || Site::start(cell))?;
    players.iter().map(|player| run_crowd(cell, &site, player)).collect()
}

fn run_crowd(cell: Cell, site: &Site, player: &Player<'_>) -> Result<Figures> {
    with_retries(cell, || Client::init(player, cell, site))?;
    let sessions_before = settled_sessions(site)?;

    let mut jobs = Vec::new();
    for number in 0..CROWD_SIZE {
        jobs.push(Client::start_job(player, cell, site, number)?);
    }
    process::begin_phase(&mut jobs, "run");
    let mut figures = Figures::from_jobs(&process::finish(jobs, &player.log)?);

    figures.count_sessions(sessions_before, settled_sessions(site)?);
    Ok(figures)
}

fn settled_sessions(site: &Site) -> Result<Option<Sessions>> {
    if site.sessions()?.is_some_and(|sessions| sessions.open > 0) {
        sleep(SETTLE_TIME);
    }
    site.sessions()
}

/// Each build starts one job in each state of the new store.
pub(super) fn play_creation(cell: Cell, players: &[Player<'_>]) -> Result<Vec<Figures>> {
    let (_site, jobs) = with_retries(cell, || create_store(cell, players))?;

    let mut figures = Vec::new();
    for (player, jobs) in players.iter().zip(jobs) {
        figures.push(Figures::from_jobs(&process::finish(jobs, &player.log)?));
    }
    Ok(figures)
}

fn create_store(cell: Cell, players: &[Player<'_>]) -> Result<(Site, Vec<Vec<Client>>)> {
    let site = Site::start(cell)?;
    let mut jobs: Vec<_> = players.iter().map(|_| Vec::new()).collect();

    site.create(&mut || {
        for (player, jobs) in players.iter().zip(&mut jobs) {
            let mut job = Client::start_job(player, cell, &site, jobs.len())?;
            job.begin_phase("run");
            jobs.push(job);
        }
        sleep(STEP_TIME);
        Ok(())
    })?;
    Ok((site, jobs))
}
