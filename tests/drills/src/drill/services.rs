//! A round with services: clients that run before the event, and live through it.

use std::panic::resume_unwind;
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::Result;

use super::with_retries;
use crate::cell::Cell;
use crate::figures::Figures;
use crate::history;
use crate::process::{self, Client, Player, Role, begin_phase};
use crate::site::Sessions;
use crate::starvation::Starvation;
use crate::testbed::{self, Testbed};

/// The time under full load before the event.
const WARM_UP_TIME: Duration = Duration::from_secs(2);

/// A round whose event has happened.
struct Stage {
    clients: Vec<Client>,
    /// One for each client on a real network, and none on loopback.
    standbys: Vec<Client>,
    /// One for all clients, or one for each.
    sites: Vec<Box<dyn Testbed>>,
    sessions_before: Vec<Option<Sessions>>,
}

pub(super) fn play(cell: Cell, players: &[Player<'_>]) -> Result<(Vec<Figures>, Option<Starvation>)> {
    let mut stage = with_retries(cell, || set_up(cell, players))?;
    begin_phase(&mut stage.clients, "join");
    sleep(cell.observation_time());

    let starvation = Starvation::detect(stage.clients.iter().map(Client::pid), cell.max_cpu_wait());
    let sessions_after = count_sessions(cell, &stage.sites)?;

    begin_phase(&mut stage.clients, "wake");
    for client in &mut stage.clients {
        client.wait_for("awake")?;
    }
    begin_phase(&mut stage.clients, "end");
    begin_phase(&mut stage.standbys, "end");

    let mut figures = Vec::new();
    let mut standbys = stage.standbys.into_iter();
    for (player, client) in players.iter().zip(stage.clients) {
        figures.push(finish(player, client, standbys.next())?);
    }
    for (index, after) in sessions_after.into_iter().enumerate() {
        figures[index].count_sessions(stage.sessions_before[index], after);
    }
    Ok((figures, starvation))
}

fn finish(player: &Player<'_>, client: Client, standby: Option<Client>) -> Result<Figures> {
    let mut log = process::finish([client], &player.log)?;
    if let Some(standby) = standby {
        let standby_log = process::finish([standby], &player.log.with_extension("standby.log"))?;
        log = history::merge(&log, &standby_log)?;
    }
    Figures::from_log(&log)
}

fn set_up(cell: Cell, players: &[Player<'_>]) -> Result<Stage> {
    let site_count = if cell.separates_builds() { players.len() } else { 1 };
    let mut sites = (0..site_count).map(|_| testbed::start(cell)).collect::<Result<Vec<_>>>()?;

    let mut clients = Vec::new();
    let mut standbys = Vec::new();
    for (player, site) in players.iter().zip(sites.iter().cycle()) {
        clients.push(Client::start_service(player, Role::Service, cell, site.as_ref())?);
        if cell.event.is_on_network() {
            standbys.push(Client::start_service(player, Role::Standby, cell, site.as_ref())?);
        }
    }

    begin_phase(&mut clients, "hold");
    for client in &mut clients {
        client.wait_for("holding")?;
    }
    begin_phase(&mut standbys, "call");
    begin_phase(&mut clients, "call");
    sleep(WARM_UP_TIME);

    let sessions_before = count_sessions(cell, &sites)?;
    begin_phase(&mut clients, "event");
    cause_event(&mut sites)?;
    Ok(Stage { clients, standbys, sites, sessions_before })
}

fn cause_event(sites: &mut [Box<dyn Testbed>]) -> Result<()> {
    thread::scope(|scope| {
        let threads: Vec<_> = sites.iter_mut().map(|site| scope.spawn(|| site.cause_event())).collect();
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Empty if the builds share their servers, because a session does not name its build.
fn count_sessions(cell: Cell, sites: &[Box<dyn Testbed>]) -> Result<Vec<Option<Sessions>>> {
    if !cell.separates_builds() {
        return Ok(Vec::new());
    }
    sites.iter().map(|site| site.sessions()).collect()
}
