//! A round in which a process that leads several elections leaves, and another one takes over.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::with_retries;
use crate::cell::{Cell, Event};
use crate::figures::Figures;
use crate::history;
use crate::process::{self, Client, Player, Role};
use crate::site::Site;
use crate::testbed::Testbed as _;

/// The time for the successor to join all wait queues.
const QUEUE_TIME: Duration = Duration::from_secs(2);

/// The builds take turns, so that neither delays the takeovers of the other.
pub(super) fn play(cell: Cell, players: &[Player<'_>]) -> Result<Vec<Figures>> {
    players.iter().map(|player| take_over(cell, player)).collect()
}

fn take_over(cell: Cell, player: &Player<'_>) -> Result<Figures> {
    let mut site = with_retries(cell, || Site::start(cell))?;
    let mut leader = Client::start_service(player, Role::Leader, cell, &site)?;
    site.bypass_gateway();
    let successor = Client::start_service(player, Role::Successor, cell, &site)?;
    sleep(QUEUE_TIME);

    site.cause_event()?;
    leader.begin_phase(match cell.event {
        Event::LeaderResigns => "resign",
        Event::LeaderDies => "die",
        _ => "stay",
    });

    let successor_log = process::finish([successor], &player.log.with_extension("successor.log"))?;
    leader.begin_phase("end");
    let leader_log = process::finish([leader], &player.log)?;

    let takeovers = history::takeovers(&leader_log, &successor_log)?;
    Figures::from_takeovers(&history::merge(&leader_log, &successor_log)?, &takeovers)
}
