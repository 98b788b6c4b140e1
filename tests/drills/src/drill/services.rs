//! A round with services: clients that run before the event, and live through it.

use std::panic::resume_unwind;
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::Result;

use super::with_retries;
use crate::cell::Cell;
use crate::figures::Figures;
use crate::process::{self, Client, Player, begin_phase};
use crate::site::{Sessions, Site};
use crate::starvation::Starvation;

/// The time under full load before the event.
const WARM_UP_TIME: Duration = Duration::from_secs(2);

/// A round whose event has happened.
struct Stage {
    clients: Vec<Client>,
    /// One for all clients, or one for each.
    sites: Vec<Site>,
    sessions_before: Vec<Option<Sessions>>,
}

pub(super) fn play(cell: Cell, players: &[Player<'_>]) -> Result<(Vec<Figures>, Option<Starvation>)> {
    let mut stage = with_retries(cell, || set_up(cell, players))?;
    begin_phase(&mut stage.clients, "join");
    sleep(cell.observation_time());

    let starvation = Starvation::detect(stage.clients.iter().map(Client::pid), cell.max_cpu_wait());
    let sessions_after = count_sessions(cell, &stage.sites)?;
    begin_phase(&mut stage.clients, "end");

    let mut figures = Vec::new();
    for (player, client) in players.iter().zip(stage.clients) {
        figures.push(Figures::from_log(&process::finish([client], &player.log)?)?);
    }
    for (index, after) in sessions_after.into_iter().enumerate() {
        figures[index].count_sessions(stage.sessions_before[index], after);
    }
    Ok((figures, starvation))
}

fn set_up(cell: Cell, players: &[Player<'_>]) -> Result<Stage> {
    let site_count = if cell.separates_builds() { players.len() } else { 1 };
    let sites = (0..site_count).map(|_| Site::start(cell)).collect::<Result<Vec<_>>>()?;

    let mut clients = Vec::new();
    for (player, site) in players.iter().zip(sites.iter().cycle()) {
        clients.push(Client::start_service(player, cell, site)?);
    }

    begin_phase(&mut clients, "hold");
    for client in &mut clients {
        client.wait_for("holding")?;
    }
    begin_phase(&mut clients, "call");
    sleep(WARM_UP_TIME);

    let sessions_before = count_sessions(cell, &sites)?;
    begin_phase(&mut clients, "event");
    cause_event(&sites)?;
    Ok(Stage { clients, sites, sessions_before })
}

fn cause_event(sites: &[Site]) -> Result<()> {
    thread::scope(|scope| {
        let threads: Vec<_> = sites.iter().map(|site| scope.spawn(|| site.cause_event())).collect();
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Empty if the builds share their servers, because a session does not name its build.
fn count_sessions(cell: Cell, sites: &[Site]) -> Result<Vec<Option<Sessions>>> {
    if !cell.separates_builds() {
        return Ok(Vec::new());
    }
    sites.iter().map(Site::sessions).collect()
}
