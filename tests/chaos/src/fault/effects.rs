//! Observes whether each fault reaches the program. Other faults are no evidence.
//!
//! A fault of a node or a proxy needs traffic through an affected proxy, to a node that serves lock
//! commands. A fault of a client needs a client that has used the nodes or reported, and that stops
//! working.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock_testkit::network::{Message, Network, Protocol, Proxy, Stage};

use super::classify::{Access, Outcome, access, outcome};
use super::limits::Place;
use super::{FaultKind, Injection, Injector, Plan, ReportLine, locked};
use crate::history::{FaultId, RunEvent, Target, nanos};

/// A stopped client can have commands in buffers, but those arrive at a node in fewer bursts.
const BURSTS_OF_RUNNING_CLIENT: usize = 5;
/// The least time between the starts of two bursts.
const BURST_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Effects<'a> {
    network: &'a Network,
    plan: &'a Plan,
    observed: Arc<Mutex<Observed>>,
    unconfirmed: Mutex<Vec<Unconfirmed>>,
}

struct Unconfirmed {
    injection: Injection,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The fault is in effect until the deadline. Its proxies had carried `traffic` at its start.
    Waiting {
        traffic: u64,
        deadline: u64,
    },
    /// The fault has hit its target, which may still turn out to have no part in the locking.
    Hit,
    Missed,
}

/// The observations of the proxies and of the report server.
struct Observed {
    /// For each node, whether it has executed a command that reads or changes a key.
    serves_locks: Vec<bool>,
    clients: Vec<Client>,
    /// The faults during which their client kept working, and that are not recorded yet.
    evaded: Vec<RunEvent>,
}

#[derive(Clone, Default)]
struct Client {
    has_worked: bool,
    /// The highest number of a connection to a proxy so far.
    last_connection: Option<u64>,
    /// The current pause, or the last kill.
    stop: Option<Stop>,
}

#[derive(Clone)]
struct Stop {
    id: FaultId,
    /// The time by which all processes had stopped.
    at: u64,
    /// `None` for a pause, which stops all connections.
    killed: Option<Generation>,
    /// The bursts by node. Starved proxies may each pass one buffered command on, at different
    /// times.
    bursts: BTreeMap<usize, Bursts>,
}

#[derive(Clone, Copy, Default)]
struct Bursts {
    count: usize,
    latest: u64,
}

/// The limits between the connections of a killed client and those of its replacement.
#[derive(Clone, Copy)]
struct Generation {
    opened_before: u64,
    last_connection: Option<u64>,
}

impl<'a> Effects<'a> {
    /// Returns `None` for the built-in clients, which cannot bypass a fault.
    pub(super) fn observe(injector: &'a Injector<'a>, plan: &'a Plan) -> Option<Self> {
        // Only RESP is parsed. Any traffic counts for other protocols.
        let is_opaque = plan.store.protocol != Protocol::Resp || plan.nodes == 0;
        let observed = Arc::new(Mutex::new(Observed {
            serves_locks: vec![is_opaque; plan.nodes],
            clients: vec![Client { has_worked: is_opaque, ..Client::default() }; plan.clients],
            evaded: Vec::new(),
        }));

        let for_lines = Arc::clone(&observed);
        let for_messages = Arc::clone(&observed);
        if !injector.clients.watch_lines(Box::new(move |line| locked(&for_lines).on_line(line))) {
            return None;
        }
        injector.network.observe(move |message| {
            locked(&for_messages).on_message(message);
            None
        });

        Some(Self { network: injector.network, plan, observed, unconfirmed: Mutex::default() })
    }

    /// Runs `inject`, and watches its fault from then on.
    pub(super) fn begin(
        &self,
        injection: &Injection,
        inject: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        let state = self.initial_state(injection);
        let stopped = stopped_client(injection);
        let mut killed = None;
        if let Some(client) = stopped {
            let client = &mut locked(&self.observed).clients[client];
            if injection.kind == FaultKind::ClientKill {
                killed = Some(Generation { opened_before: now(), last_connection: client.last_connection });
            }
            // The replacement of a stalled client runs before the stall is repaired.
            client.stop = None;
        }

        inject()?;

        if let Some(client) = stopped {
            let stop = Stop { id: injection.id, at: now(), killed, bursts: BTreeMap::new() };
            locked(&self.observed).clients[client].stop = Some(stop);
        }
        locked(&self.unconfirmed).push(Unconfirmed { injection: injection.clone(), state });
        Ok(())
    }

    fn initial_state(&self, injection: &Injection) -> State {
        match injection.kind {
            FaultKind::Reset if self.any_proxy(injection, |proxy| proxy.connections() > 0) => State::Hit,
            FaultKind::Reset => State::Missed,
            kind if Place::of(kind) == Place::Client => State::Hit,
            kind => {
                let deadline = if kind.lasts() { u64::MAX } else { self.deadline(kind) };
                State::Waiting { traffic: self.traffic(injection), deadline }
            }
        }
    }

    /// Must precede the repair of a fault.
    pub(super) fn end(&self, injection: &Injection) {
        if let Some(client) = stopped_client(injection) {
            locked(&self.observed).clients[client].stop.take_if(|stop| stop.id == injection.id);
        }

        for fault in locked(&self.unconfirmed).iter_mut().filter(|one| one.injection.id == injection.id) {
            self.update(fault);
            if let State::Waiting { deadline, .. } = &mut fault.state {
                if injection.kind.may_lose_data() {
                    *deadline = self.deadline(injection.kind);
                } else {
                    fault.state = State::Missed;
                }
            }
        }
    }

    /// Records the observations since the last call.
    pub(super) fn record(&self, record: &dyn Fn(RunEvent)) {
        let mut events = Vec::new();
        locked(&self.unconfirmed).retain_mut(|fault| {
            self.update(fault);
            let is_confirmed = fault.state == State::Hit && self.is_used(&fault.injection);
            if is_confirmed {
                events.push(RunEvent::TookEffect { id: fault.injection.id });
            }
            !is_confirmed && fault.state != State::Missed
        });

        events.append(&mut locked(&self.observed).evaded);
        events.into_iter().for_each(record);
    }

    fn update(&self, fault: &mut Unconfirmed) {
        let State::Waiting { traffic, deadline } = fault.state else { return };

        let is_hit = match fault.injection.kind {
            FaultKind::ReplyLost => self.any_proxy(&fault.injection, |proxy| !proxy.is_losing_a_reply()),
            _ => self.traffic(&fault.injection) > traffic,
        };

        if is_hit {
            fault.state = State::Hit;
        } else if now() > deadline {
            fault.state = State::Missed;
        }
    }

    /// Whether the target of a fault takes part in the locking.
    fn is_used(&self, injection: &Injection) -> bool {
        let observed = locked(&self.observed);
        match injection.target {
            Target::Client(client) if Place::of(injection.kind) == Place::Client => {
                observed.clients[client].has_worked
            }
            _ => self.proxies(injection).any(|(_, node)| observed.serves_locks[node]),
        }
    }

    /// The end of the effect of a fault that is over now.
    fn deadline(&self, kind: FaultKind) -> u64 {
        let quarantine = if kind.may_lose_data() { self.plan.max_ttl } else { Duration::ZERO };
        now().saturating_add(nanos(self.plan.ttl + quarantine))
    }

    fn traffic(&self, injection: &Injection) -> u64 {
        self.proxies(injection).map(|(client, node)| self.network.proxy(client, node).traffic()).sum()
    }

    fn any_proxy(&self, injection: &Injection, test: fn(&Proxy) -> bool) -> bool {
        self.proxies(injection).any(|(client, node)| test(self.network.proxy(client, node)))
    }

    fn proxies(&self, injection: &Injection) -> impl Iterator<Item = (usize, usize)> {
        injection.links(self.network.clients(), self.network.nodes()).into_iter()
    }
}

impl Observed {
    fn on_line(&mut self, line: &ReportLine) {
        let client = &mut self.clients[line.client];
        client.has_worked = true;

        if let Some(stop) = client.stop.take_if(|stop| stop.is_evaded_by(line)) {
            self.evaded.push(RunEvent::Evaded { id: stop.id, client: line.client });
        }
    }

    fn on_message(&mut self, message: &Message) {
        if message.stage != Stage::Received || access(&message.command) == Access::None {
            return;
        }

        let client = &mut self.clients[message.client];
        if let Some(reply) = &message.reply {
            let is_executed = outcome(reply) != Outcome::Error;
            self.serves_locks[message.node] |= is_executed;
            client.has_worked |= is_executed;
            return;
        }

        client.last_connection = client.last_connection.max(Some(message.connection));
        let Some(stop) = &mut client.stop else { return };
        let bursts = stop.record_command(message);
        if bursts >= BURSTS_OF_RUNNING_CLIENT {
            self.evaded.push(RunEvent::Evaded { id: stop.id, client: message.client });
            client.stop = None;
        }
    }
}

impl Stop {
    fn is_evaded_by(&self, line: &ReportLine) -> bool {
        match self.killed {
            Some(generation) => line.connected_at < generation.opened_before && line.at > self.at,
            // The sender has read a reply during its pause.
            None => line.last_ok > self.at,
        }
    }

    /// Returns the number of bursts that the command's node has got from the stopped processes.
    fn record_command(&mut self, message: &Message) -> usize {
        let at = message.at.as_nanos();
        let is_stopped =
            self.killed.is_none_or(|generation| Some(message.connection) <= generation.last_connection);

        let bursts = self.bursts.entry(message.node).or_default();
        if is_stopped && at > bursts.latest + nanos(BURST_INTERVAL) {
            *bursts = Bursts { count: bursts.count + 1, latest: at };
        }
        bursts.count
    }
}

fn stopped_client(injection: &Injection) -> Option<usize> {
    match injection.target {
        // A program may go on working after SIGTERM.
        _ if injection.kind == FaultKind::ClientStop => None,
        Target::Client(client) if injection.kind.signals_client() => Some(client),
        _ => None,
    }
}

fn now() -> u64 {
    redlock::Instant::now().as_nanos()
}

#[cfg(test)]
mod tests {
    use redlock_testkit::network::Command;

    use super::*;

    /// Whether a paused client has evaded its pause, if each node gets one command, 200 ms after
    /// the last.
    fn has_evaded(nodes: impl IntoIterator<Item = usize>) -> bool {
        let stop = Stop { id: 0, at: 0, killed: None, bursts: BTreeMap::new() };
        let clients = vec![Client { stop: Some(stop), ..Client::default() }];
        let mut observed = Observed { serves_locks: vec![true; 5], clients, evaded: Vec::new() };
        for (node, step) in nodes.into_iter().zip(1..) {
            let command = Command { name: "DEL".to_owned(), arguments: vec!["job".to_owned()], script: None };
            observed.on_message(&Message {
                client: 0,
                node,
                connection: 0,
                at: redlock::Instant::from_nanos(step * 200_000_000),
                stage: Stage::Received,
                command: Arc::new(command),
                reply: None,
                source: None,
            });
        }
        !observed.evaded.is_empty()
    }

    #[test]
    fn one_buffered_command_for_each_node_is_no_evaded_pause() {
        assert!(!has_evaded(0..5));
        assert!(has_evaded([0; 5]));
    }
}
