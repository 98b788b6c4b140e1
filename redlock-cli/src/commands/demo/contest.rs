//! One run of the demo: it starts the contenders, kills nodes on the way, and records what happens.
use std::fmt;
use std::time::Duration;

use redlock::Instant;
use tokio::time;

use super::clients::{Clients, Update};
use super::event::{Event, Hold};
use super::fleet::Fleet;
use super::screen::{Screen, Tone, count};
use super::view::{UP, View};
use super::votes::Votes;

/// Further problems are counted, but not printed.
const MAX_PRINTED_PROBLEMS: usize = 10;
/// The longest time between two updates of the view.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// The settings of a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    pub(super) contenders: u32,
    /// Increments of each contender.
    pub(super) rounds: u32,
    /// Increments of all contenders together.
    pub(super) increments: u64,
    /// Nodes to kill on the way.
    pub(super) kills: usize,
    /// After this time the run is given up.
    pub(super) limit: Duration,
}

/// The progress of a run.
#[derive(Debug)]
pub(super) struct Contest {
    plan: Plan,
    /// When the contenders began.
    started: Option<Instant>,
    pub(super) holds: Vec<Hold>,
    /// By node.
    pub(super) votes: Vec<Votes>,
    /// How many nodes were killed. They are killed in their order.
    pub(super) killed: usize,
    pub(super) problems: usize,
    clients: Vec<ClientState>,
    /// Increments by contender.
    made_by: Vec<u32>,
    last_holder: Option<LastHolder>,
}

/// The current or last holder.
#[derive(Debug, Clone, Copy)]
struct LastHolder {
    client: usize,
    contender: u32,
    token: u64,
    holds_now: bool,
}

/// How far a client is.
#[derive(Debug, Clone, Copy, Default)]
struct ClientState {
    ready: bool,
    /// The client has finished and has sent its votes.
    done: bool,
    ended: bool,
    increments: u64,
}

impl Contest {
    pub(super) fn new(plan: Plan, nodes: usize, clients: usize) -> Self {
        Self {
            plan,
            started: None,
            holds: Vec::new(),
            votes: vec![Votes::default(); nodes],
            killed: 0,
            problems: 0,
            clients: vec![ClientState::default(); clients],
            made_by: vec![0; plan.contenders as usize],
            last_holder: None,
        }
    }

    /// Follows the run until all clients have ended or the time is up.
    pub(super) async fn run(&mut self, clients: &mut Clients, fleet: &Fleet, screen: &mut Screen) {
        let limit = time::sleep(self.plan.limit);
        let mut ticks = time::interval(REFRESH_INTERVAL);
        tokio::pin!(limit);
        while !self.clients.iter().all(|client| client.ended) {
            tokio::select! {
                Some((client, update)) = clients.next() => self.record(client, update, clients, screen),
                // The view shows the time, which passes even if nothing happens.
                _ = ticks.tick() => {}
                () = &mut limit => {
                    self.time_is_up(clients, screen);
                    break;
                }
            }

            // All contenders begin together, so that they really compete.
            if self.started.is_none() && self.clients.iter().all(|client| client.ready || client.ended) {
                self.started = Some(Instant::now());
                clients.begin().await;
            }

            self.kill_due_nodes(fleet, screen);
            if self.started.is_some() {
                screen.progress(self.made(), self.plan.increments, self.elapsed(), || {
                    self.view(clients, fleet)
                });
            }
        }
        screen.remove_view();
    }

    fn view(&self, clients: &Clients, fleet: &Fleet) -> View {
        let done = self.made_by.iter().filter(|made| **made >= self.plan.rounds).count();
        View {
            elapsed: self.elapsed(),
            increments: (self.made(), self.plan.increments),
            contenders: (done as u64, self.plan.contenders.into()),
            holder: self.last_holder.filter(|holder| holder.holds_now).map(|holder| {
                (format!("contender {} in {}", holder.contender, clients.name(holder.client)), holder.token)
            }),
            nodes: (0..self.votes.len())
                .map(|node| if node < self.killed { fleet.killed_state() } else { UP })
                .collect(),
        }
    }

    /// Whether every client has sent its votes.
    pub(super) fn has_all_votes(&self) -> bool {
        self.clients.iter().all(|client| client.done)
    }

    /// From the start of the contenders to the end of the last hold.
    pub(super) fn duration(&self) -> Duration {
        let last = self.holds.iter().map(|hold| hold.end).max();
        last.zip(self.started).map(|(last, started)| last.saturating_since(started)).unwrap_or_default()
    }

    fn made(&self) -> u64 {
        self.holds.len() as u64
    }

    fn elapsed(&self) -> Duration {
        self.started.map(|started| Instant::now().saturating_since(started)).unwrap_or_default()
    }

    fn record(&mut self, client: usize, update: Update, clients: &Clients, screen: &mut Screen) {
        if let Err(problem) = self.apply(client, update) {
            self.problem(format_args!("{}: {problem}", clients.name(client)), screen);
        }
    }

    /// Applies a client's update. The error is the problem that it shows.
    fn apply(&mut self, client: usize, update: Update) -> Result<(), String> {
        let progress = &mut self.clients[client];
        match update {
            Update::Event(Event::Failed(why)) | Update::InvalidLine(why) => return Err(why),
            Update::Event(Event::Ready) => progress.ready = true,
            Update::Event(Event::Holding { contender, token }) => {
                self.last_holder = Some(LastHolder { client, contender, token, holds_now: true });
            }
            Update::Event(Event::Hold(hold)) => self.record_hold(client, hold),
            Update::Event(Event::Votes(node, votes)) => match self.votes.get_mut(node) {
                Some(sum) => *sum += votes,
                None => return Err(format!("counted votes of node {node}, counted from 0; there is none")),
            },
            Update::Event(Event::Done) => progress.done = true,
            Update::Ended(why) => {
                progress.ended = true;
                if let Some(why) = why {
                    return Err(format!("{why}, {} made", count(progress.increments, "increment")));
                }
            }
        }

        Ok(())
    }

    fn record_hold(&mut self, client: usize, hold: Hold) {
        self.clients[client].increments += 1;
        // Contenders are numbered from 1.
        if let Some(made) = self.made_by.get_mut((hold.contender as usize).wrapping_sub(1)) {
            *made += 1;
        }

        // The report of the next holder may have come first.
        if let Some(holder) = &mut self.last_holder
            && holder.contender == hold.contender
        {
            holder.holds_now = false;
        }
        self.holds.push(hold);
    }

    fn problem(&mut self, what: impl fmt::Display, screen: &mut Screen) {
        self.problems += 1;
        if self.problems <= MAX_PRINTED_PROBLEMS {
            screen.event(self.elapsed(), Tone::Bad, what);
        }
    }

    /// Spreads the kills over the run. Two nodes are killed after a quarter and a half of the
    /// increments.
    fn kill_due_nodes(&mut self, fleet: &Fleet, screen: &mut Screen) {
        while self.killed < self.plan.kills {
            let parts = self.plan.kills as u64 + 2;
            let due = self.plan.increments * (self.killed as u64 + 1) / parts;
            if self.made() < due.max(1) {
                return;
            }
            fleet.kill(self.killed);
            self.killed += 1;

            let state = fleet.killed_state();
            let made = self.made();
            let all = self.plan.increments;
            let what = format!("node {} {state} after {made} of {all} increments", self.killed);
            screen.event(self.elapsed(), Tone::Warning, what);
        }
    }

    fn time_is_up(&mut self, clients: &Clients, screen: &mut Screen) {
        let limit = self.plan.limit.as_secs();
        for client in 0..self.clients.len() {
            let ClientState { ended, increments, .. } = self.clients[client];
            if !ended {
                let made = count(increments, "increment");
                let name = clients.name(client);
                self.problem(format_args!("{name}: not finished after {limit} s, {made} made"), screen);
            }
        }
    }
}
