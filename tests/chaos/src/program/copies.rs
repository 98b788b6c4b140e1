//! Supervises the copies of a program. A copy that exits is started again, as a service manager
//! would do.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, mem};

use redlock_testkit::network::Network;
use rustix::process::Pid;

use super::process::{Launcher, Process};
use super::reports::Prolong;
use super::server::Server;
use super::usage::{Overdue, Recovery};
use super::{REPORT_VARIABLE, Sampler, holds, locked, now, tree};
use crate::fault::{ClientControl, HoldChange, HoldWatcher, Holder, LineWatcher, Prolongation};
use crate::history::{ClientEvent, Event, HoldId};

/// The least time between two starts of a copy that fails.
const RESTART_INTERVAL: Duration = Duration::from_millis(200);
/// The time between SIGTERM and SIGKILL at the end of a run.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

pub(crate) struct Copies {
    members: Vec<Mutex<Member>>,
    server: Server,
    starvation: Mutex<Vec<Event>>,
    ttl: Duration,
}

/// The exits of one copy, apart from injected kills.
#[derive(Clone, Default)]
pub(crate) struct Exits {
    pub(crate) successful: usize,
    pub(crate) failed: usize,
    pub(crate) last_failure: Option<u8>,
    /// The code and the output of the last exit.
    pub(crate) last: Option<(u8, String)>,
}

/// The key of an open hold on one node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HeldKey {
    pub(crate) hold: HoldId,
    pub(crate) node: usize,
    pub(crate) name: String,
}

struct Member {
    client: usize,
    launcher: Launcher,
    process: Process,
    started: Instant,
    state: State,
    exits: Exits,
    events: Vec<Event>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    Paused,
    /// This main process has got SIGTERM.
    Stopping(Pid),
}

impl Copies {
    pub(crate) fn start(launchers: Vec<Launcher>, ttl: Duration, listen: Ipv4Addr) -> io::Result<Self> {
        tree::check_support()?;
        let server = Server::start(ttl)?;

        let mut members = Vec::new();
        for (client, mut launcher) in launchers.into_iter().enumerate() {
            launcher.variables.push((REPORT_VARIABLE, server.listen(listen, client)?.to_string().into()));
            launcher.variables.push(("CHAOS_CLIENT", client.to_string().into()));

            let (process, event) = launch(client, &launcher)?;
            let started = Instant::now();
            let exits = Exits::default();
            let events = vec![event];
            members.push(Mutex::new(Member {
                client,
                launcher,
                process,
                started,
                state: State::Running,
                exits,
                events,
            }));
        }

        Ok(Self { members, server, starvation: Mutex::default(), ttl })
    }

    /// Sets the TTL by which holds are extended and evaluated. The environment of the copies stays.
    pub(crate) fn set_ttl(&mut self, ttl: Duration) {
        self.ttl = ttl;
        self.server.set_ttl(ttl);
    }

    /// Follows the Redis traffic, so that no reply is delayed beyond the TTL of its lock.
    pub(crate) fn observe(&self, network: &Network) {
        let reports = Arc::clone(&self.server.reports);
        network.observe(move |message| {
            locked(&reports).grants.record(message);
            None
        });
    }

    pub(crate) fn record_foreign_renewal(&self, hold: HoldId, at: u64) {
        locked(&self.server.reports).holds[hold as usize].renewed_foreign_key(at);
    }

    pub(crate) fn record_grown_ttl(&self, hold: HoldId, ttl: Duration) {
        locked(&self.server.reports).holds[hold as usize].ttl_grew(now(), ttl);
    }

    /// The keys of the open holds of at least this age, as far as the traffic shows them. Older
    /// ones come first.
    pub(crate) fn held_keys(&self, min_age: Duration) -> Vec<HeldKey> {
        let reports = locked(&self.server.reports);

        let mut keys = Vec::new();
        for (&index, holder) in &reports.holders {
            if holder.age() >= min_age
                && let Some((node, name)) = reports.grants.key_of(holder.client, &holder.name)
            {
                keys.push(HeldKey { hold: index as HoldId, node, name: name.clone() });
            }
        }
        keys
    }

    pub(crate) fn restart_exited(&self) {
        // A copy that is locked is being paused or killed.
        for mut member in self.members.iter().filter_map(|member| member.try_lock().ok()) {
            if let Err(error) = member.restart_if_exited() {
                locked(&self.server.reports)
                    .fail(format!("cannot restart client {}: {error}", member.client));
            }
        }
    }

    /// Records that this machine stood still, which counts as a pause of every client.
    pub(crate) fn record_stall(&self, from: u64, to: u64) {
        for (client, member) in self.members.iter().enumerate() {
            locked(member).events.push(Event::Client { at: to, client, what: ClientEvent::Starved { from } });
        }
    }

    /// Records the time that each client has waited for a CPU, if a sample is due.
    pub(crate) fn record_starvation(&self, sampler: &mut Sampler) {
        if !sampler.is_due() {
            return;
        }

        // A copy that is locked is being paused or killed. Waiting for it would look like a stall
        // of the machine.
        let roots = self.members.iter().map(|member| Some(member.try_lock().ok()?.process.measured_root()));
        let Some(roots) = roots.collect::<Option<Vec<_>>>() else { return };

        for (client, starved) in sampler.sample(&roots).into_iter().enumerate() {
            let event =
                starved.map(|(from, at)| Event::Client { at, client, what: ClientEvent::Starved { from } });
            locked(&self.starvation).extend(event);
        }
    }

    /// The time that a client has waited for a CPU so far.
    pub(crate) fn starved_time(&self, of: usize) -> Duration {
        let starvation = locked(&self.starvation);
        let waits = starvation.iter().filter_map(|event| match *event {
            Event::Client { at, client, what: ClientEvent::Starved { from } } if client == of => {
                Some(at - from)
            }
            _ => None,
        });
        Duration::from_nanos(waits.sum())
    }

    /// The first malformed report or failed restart.
    pub(crate) fn error(&self) -> Option<String> {
        locked(&self.server.reports).error.clone()
    }

    /// The greatest value of `valid` so far, or zero.
    pub(crate) fn max_validity(&self) -> Duration {
        locked(&self.server.reports).max_validity
    }

    pub(crate) fn has_second_line(&self) -> bool {
        locked(&self.server.reports).has_second_line
    }

    pub(crate) fn overdue(&self, recovery: Recovery) -> Vec<Overdue> {
        locked(&self.server.reports).usage.overdue(recovery, redlock::Instant::now().as_nanos())
    }

    pub(crate) fn has_overlap(&self) -> bool {
        locked(&self.server.reports).has_overlap()
    }

    pub(crate) fn exits(&self) -> Vec<Exits> {
        self.members.iter().map(|member| locked(member).exits.clone()).collect()
    }

    /// The output of the current process of a client.
    pub(crate) fn output(&self, client: usize) -> String {
        locked(&self.members[client]).process.output()
    }

    /// Adds the events of the clients to those of the run.
    pub(crate) fn add_events(&self, events: &mut Vec<Event>) {
        let reported = locked(&self.server.reports).holds.clone();
        self.members.iter().for_each(|member| events.extend_from_slice(&locked(member).events));
        events.extend_from_slice(&locked(&self.starvation));

        holds::add_events(&reported, self.ttl, events);
    }

    /// Sends SIGTERM to all processes, and kills those that outlast the grace period.
    pub(crate) fn terminate(self) -> io::Result<()> {
        self.members.iter().for_each(|member| locked(member).process.terminate());

        let started = Instant::now();
        for member in &self.members {
            locked(member).process.wait(GRACE_PERIOD.saturating_sub(started.elapsed()))?;
        }
        Ok(())
    }
}

impl ClientControl for Copies {
    fn pause(&self, client: usize) -> io::Result<()> {
        let mut member = locked(&self.members[client]);
        member.state = State::Paused;
        member.process.pause()
    }

    fn resume(&self, client: usize) -> io::Result<()> {
        let mut member = locked(&self.members[client]);
        member.state = State::Running;
        member.process.resume()
    }

    fn kill_and_replace(&self, client: usize) -> io::Result<()> {
        let mut member = locked(&self.members[client]);
        member.process.kill()?;

        member.state = State::Running;
        locked(&self.server.reports).stopping.remove(&client);
        member.restart()
    }

    fn request_stop(&self, client: usize) -> io::Result<()> {
        let mut member = locked(&self.members[client]);
        locked(&self.server.reports).stopping.insert(client);

        if let Some(main) = member.process.request_stop()? {
            member.state = State::Stopping(main);
        }
        Ok(())
    }

    fn is_stopping(&self, client: usize) -> bool {
        let mut member = locked(&self.members[client]);
        let State::Stopping(main) = member.state else { return false };

        member.process.main_process() == Some(main)
    }

    fn holders(&self) -> Vec<Holder> {
        locked(&self.server.reports).holders.values().cloned().collect()
    }

    fn hold_count(&self) -> usize {
        locked(&self.server.reports).holds.len()
    }

    fn working_holders(&self) -> Vec<Holder> {
        let reports = locked(&self.server.reports);
        let working = reports.holders.iter().filter(|&(&index, _)| !reports.holds[index].is_delayed(now()));
        working.map(|(_, holder)| holder.clone()).collect()
    }

    fn has_confirmed_hold(&self) -> bool {
        let reports = locked(&self.server.reports);
        reports.holders.keys().any(|&index| reports.holds[index].has_duration())
    }

    fn reports_releases(&self) -> bool {
        locked(&self.server.reports).has_releases
    }

    fn watch_holds(&self, watcher: HoldWatcher) {
        let mut reports = locked(&self.server.reports);

        // The first leader has entered before the faults begin.
        for holder in reports.holders.values() {
            watcher(holder, HoldChange::Entered);
        }
        reports.watcher = Some(watcher);
    }

    fn watch_lines(&self, watcher: LineWatcher) -> bool {
        locked(&self.server.reports).line_watcher = Some(watcher);
        true
    }

    fn reports_tokens(&self) -> bool {
        locked(&self.server.reports).has_tokens
    }

    fn reports_validity(&self) -> bool {
        locked(&self.server.reports).has_validities
    }

    fn request_prolongation(&self, request: &Prolongation) {
        locked(&self.server.reports).prolong = Prolong::Requested { ttl: self.ttl, request: request.clone() };
    }

    fn is_hold_prolonged(&self) -> bool {
        matches!(locked(&self.server.reports).prolong, Prolong::Granted(_))
    }

    fn finish_prolongation(&self) -> Option<Holder> {
        match mem::replace(&mut locked(&self.server.reports).prolong, Prolong::Idle) {
            Prolong::Granted(holder) => Some(holder),
            _ => None,
        }
    }
}

impl Member {
    fn restart_if_exited(&mut self) -> io::Result<()> {
        let Some(code) = self.process.wait(Duration::ZERO)? else { return Ok(()) };
        if self.state != State::Running || code != 0 && self.started.elapsed() < RESTART_INTERVAL {
            return Ok(());
        }

        if code == 0 {
            self.exits.successful += 1;
        } else {
            self.exits.failed += 1;
            self.exits.last_failure = Some(code);
        }
        self.exits.last = Some((code, self.process.output()));

        self.restart()
    }

    fn restart(&mut self) -> io::Result<()> {
        let (process, event) = launch(self.client, &self.launcher)?;
        self.process = process;
        self.started = Instant::now();
        self.events.push(event);
        Ok(())
    }
}

fn launch(client: usize, launcher: &Launcher) -> io::Result<(Process, Event)> {
    // The start must precede the first report in the history.
    let at = now();
    let process = launcher.start()?;
    let what = ClientEvent::Started { pid: process.id() };
    Ok((process, Event::Client { at, client, what }))
}
