//! The processes of the clients, and their calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redlock::Instant;
use redlock::env::Env as _;

use super::{Hold, Scene};
use crate::simulation::call::{Action, Call, Method, Request, Target};
use crate::simulation::sets::List;
use crate::simulation::spy::Group;

#[derive(Debug)]
pub(crate) struct ProcessState {
    pub(crate) client: usize,
    pub(crate) list: List,
    pub(crate) role: Role,
    pub(crate) phase: Phase,
    /// The shutdown that ends first.
    pub(crate) drain: Option<Drain>,
    /// Its `Locks` is gone, with or without a shutdown.
    pub(crate) is_dropped: bool,
    /// Its groups are changing, so it takes grouped locks in the old group too.
    pub(crate) has_old_group: bool,
    pub(crate) started: Instant,
    /// The servers that have shown it an admitted marker in a probe.
    pub(crate) probed: BTreeSet<usize>,
    /// The time at which each server first replied to its preflight checks.
    pub(crate) examined: BTreeMap<usize, Instant>,
    pub(crate) last_request: Option<Instant>,
    /// By group and server.
    pub(crate) silences: BTreeMap<(Group, usize), Silence>,
}

/// The times of a shutdown, by the clock of its process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Drain {
    pub(crate) halfway: Instant,
    pub(crate) deadline: Instant,
}

/// The periods in which a server has left all probes and all requests about locks of one client
/// without a reply.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    since: Option<Instant>,
    /// The end of the latest one that was too long for a reconnect.
    ended: Option<Instant>,
}

impl Silence {
    /// The half second that a shutdown promises, on a fast clock.
    const RECONNECT: Duration = Duration::from_millis(497);

    pub(crate) fn on_request(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    pub(crate) fn on_reply(&mut self, now: Instant) {
        (self.ended, self.since) = (self.last_dead_at(now), None);
    }

    /// The latest time at which the client had reason to take the server for dead.
    pub(crate) fn last_dead_at(&self, now: Instant) -> Option<Instant> {
        if self.since.is_some_and(|since| now >= since + Self::RECONNECT) { Some(now) } else { self.ended }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Member,
    /// The process only runs queries.
    Reader,
    /// The process disagrees with the fleet about `max_ttl`.
    Misconfigured,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// `shutdown` was called.
    Closing,
    /// `shutdown` has returned.
    Closed,
}

impl Scene {
    pub(crate) fn open_calls(&self) -> impl Iterator<Item = (usize, &Call)> {
        self.open_calls.iter().map(|&call| (call, &self.calls[call]))
    }

    /// The calls in the queue of a process, the earliest first.
    pub(crate) fn waiters(&self, process: usize, target: &Target) -> impl Iterator<Item = (usize, &Call)> {
        self.open_calls().filter(move |(_, call)| {
            call.process == process && call.request().and_then(Request::queue) == Some(target)
        })
    }

    pub(crate) fn cancel_next_waiter(&mut self, process: usize, target: &Target) {
        let next = self.waiters(process, target).next().map(|(call, _)| call);
        if let Some(call) = next {
            self.calls[call].cancels_on_wake = true;
        }
    }

    /// Adds a process, and returns its number.
    pub(crate) fn spawn(&mut self, client: usize, role: Role) -> usize {
        let (phase, started, list) = (Phase::Running, self.now, self.sets.configured[client].clone());
        self.processes.push(ProcessState {
            client,
            list,
            role,
            phase,
            drain: None,
            started,
            is_dropped: false,
            probed: BTreeSet::new(),
            examined: BTreeMap::new(),
            has_old_group: false,
            last_request: None,
            silences: BTreeMap::new(),
        });
        self.processes.len() - 1
    }

    /// Adds a call, and returns its number.
    pub(crate) fn begin(&mut self, process: usize, action: Action) -> usize {
        if let Action::Shutdown(timeout) = action {
            self.on_shutdown(process, timeout);
        }

        self.open_calls.push(self.calls.len());
        self.calls.push(Call {
            process,
            client: self.processes[process].client,
            action,
            began: self.now,
            ended: None,
            stalled_until: None,
            step_down_at: None,
            cancels_on_wake: false,
            is_dropped: false,
            has_withdrawn: false,
            is_forced: false,
            holds: 0,
        });
        self.calls.len() - 1
    }

    /// Records that a replica is dropped while this call waits for its next turn.
    pub(crate) fn drop_previous_turn(&mut self, call: usize) {
        let Some(turn) = self.turn_before(call) else { return };
        let number = turn.call;
        self.calls[number].is_dropped = true;
    }

    /// The turn of `Lock::keep_running` with which this call has begun.
    pub(crate) fn turn_before(&self, call: usize) -> Option<&Hold> {
        let is_turn = |hold: &Hold| self.request_of(hold).method == Method::KeepRunning;
        self.holds.iter().rfind(|hold| hold.next_call == call && is_turn(hold))
    }

    fn on_shutdown(&mut self, process: usize, timeout: Duration) {
        let state = &mut self.processes[process];
        state.phase = state.phase.max(Phase::Closing);

        let now = self.envs[state.client].now();
        let drain = Drain { halfway: now + timeout / 2, deadline: now + timeout };
        state.drain = state.drain.filter(|earlier| earlier.deadline <= drain.deadline).or(Some(drain));

        // A work token can outlast its call, so calls that have ended count too.
        for call in 0..self.calls.len() {
            if self.calls[call].process == process {
                self.request_step_down(call);
            }
        }
    }

    /// Starts the grace of this call's leader, unless it has begun.
    pub(crate) fn request_step_down(&mut self, call: usize) {
        let call = &mut self.calls[call];
        call.step_down_at.get_or_insert(self.envs[call.client].now());
    }

    pub(super) fn on_end(&mut self, number: usize) {
        self.open_calls.retain(|&call| call != number);
        let call = &mut self.calls[number];
        call.ended = Some(self.now);
        match call.action {
            Action::Shutdown(_) => self.processes[call.process].phase = Phase::Closed,
            // The process knows the markers that were written during the call.
            Action::Init => self.processes[call.process].started = self.now,
            _ => {}
        }
    }
}
