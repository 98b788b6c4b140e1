//! Follows the commands and reports of each client, and catches one at a step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use redlock_testkit::network::{Barrier, Command, Hold, Message, Reply, Stage};

use super::checks::{Check, CheckId, Checks, Phase, Read};
use crate::fault::classify::{
    Access, Outcome, Signature, access, created_key, is_conditional_write, outcome,
};
use crate::fault::{HoldChange, Holder, Injector, locked};

/// The most lock names that are remembered.
const MAX_NAMES: usize = 256;
/// The number of recent holds from which the grant of a script is learned.
const RECENT_HOLDS: usize = 8;
/// A program with long holds has at least one renewal for so many holds.
const HOLDS_PER_RENEWAL: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The reply that completes a majority for an acquire or a renewal.
    Grant,
    /// The same, or the reply that completes a majority of checks which find the lock free.
    GrantOrCheck,
    /// The reply that completes a majority for an acquire.
    FirstGrant,
    /// The first message, on a majority, which shows that a write follows this kind of read.
    Check(CheckId),
    /// The first write after `leave`.
    Release,
    /// The reply that completes a majority for a renewal.
    Renewal,
    /// The first command of an acquire.
    Acquire,
}

/// The meaning of a message for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::fault) enum Role {
    Acquire,
    Check,
    /// The write that follows a check.
    CheckedWrite,
    Grant,
    Renewal,
    Release,
}

impl Role {
    const fn description(self) -> &'static str {
        match self {
            Self::Acquire => "before the acquire",
            Self::Check => "at the check",
            Self::CheckedWrite => "after a check, at the write",
            Self::Grant => "at the grant",
            Self::Renewal => "at the renewal",
            Self::Release => "at the release",
        }
    }
}

/// A client at a step.
#[derive(Debug, Clone)]
pub(super) struct Caught {
    pub(super) client: usize,
    pub(super) at: Instant,
    /// The name of the lock, if it is known.
    pub(super) lock: Option<String>,
    pub(super) role: Role,
    pub(super) description: String,
    /// The number of earlier holds of the lock.
    entries: usize,
}

pub(super) struct Tracker(Arc<Mutex<State>>);

impl Tracker {
    pub(super) fn new(clients: usize, nodes: usize, ttl: Duration) -> Self {
        let client = Client { nodes: vec![Node::default(); nodes], holds: Vec::new(), left: None };
        let clients = vec![client; clients];
        let trap = TrapState::Idle;
        let entries = BTreeMap::new();
        let before_enter = vec![VecDeque::new(); nodes];

        Self(Arc::new(Mutex::new(State {
            ttl,
            clients,
            entries,
            before_enter,
            keys_have_names: false,
            renewals: 0,
            checks: Checks::default(),
            last_holder: None,
            trap,
        })))
    }

    pub(super) fn connect(&self, injector: &Injector<'_>) {
        let for_messages = Arc::clone(&self.0);
        let for_holds = Arc::clone(&self.0);
        injector.network.observe(move |message| locked(&for_messages).on_message(message));
        injector
            .clients
            .watch_holds(Box::new(move |holder, change| locked(&for_holds).on_hold(holder, change)));
    }

    pub(super) fn arm(&self, step: Step) -> Trap {
        let mut state = locked(&self.0);
        for client in &mut state.clients {
            client.left = None;
            client.nodes.iter_mut().for_each(|node| node.is_at_step = false);
        }

        state.trap = TrapState::Armed(step);
        Trap(Arc::clone(&self.0))
    }

    /// The number of holds of the lock that have begun since a client was caught.
    pub(super) fn entries_since(&self, caught: &Caught) -> usize {
        locked(&self.0).entries_of(caught.lock.as_ref()) - caught.entries
    }

    /// The number of holds of all locks.
    pub(super) fn entries(&self) -> usize {
        locked(&self.0).entries_of(None)
    }

    pub(super) fn checks(&self) -> Vec<Check> {
        locked(&self.0).checks.all()
    }

    pub(super) fn last_holder(&self) -> Option<usize> {
        locked(&self.0).last_holder
    }

    /// Whether no hold is open.
    pub(super) fn is_free(&self) -> bool {
        locked(&self.0).clients.iter().all(|client| client.holds.is_empty())
    }

    pub(super) fn has_renewals(&self) -> bool {
        locked(&self.0).renewals > 0
    }

    /// Whether the program renews regularly, and not only the few holds that a fault has extended.
    pub(super) fn has_long_holds(&self) -> bool {
        let state = locked(&self.0);
        let nodes = state.clients.iter().map(Client::used_nodes).max().unwrap_or(0);

        state.renewals * HOLDS_PER_RENEWAL > state.entries_of(None) * nodes
    }
}

/// Waits for a client at a step, and holds its messages back until it is dropped.
pub(super) struct Trap(Arc<Mutex<State>>);

impl Trap {
    pub(super) fn caught(&self) -> Option<Caught> {
        match &locked(&self.0).trap {
            TrapState::Holding { caught, .. } => Some(caught.clone()),
            TrapState::Idle | TrapState::Armed(_) => None,
        }
    }

    /// Whether messages wait for less than half of the caught client's nodes. Those before the
    /// catch have passed.
    pub(super) fn holds_minority(&self) -> bool {
        let state = locked(&self.0);
        let TrapState::Holding { caught, nodes, .. } = &state.trap else { return false };

        2 * nodes.len() < state.clients[caught.client].used_nodes()
    }
}

impl Drop for Trap {
    fn drop(&mut self) {
        locked(&self.0).trap = TrapState::Idle;
    }
}

enum TrapState {
    Idle,
    Armed(Step),
    /// One message is held for each of `nodes`.
    Holding {
        step: Step,
        caught: Caught,
        barrier: Barrier,
        nodes: BTreeSet<usize>,
    },
}

struct State {
    ttl: Duration,
    clients: Vec<Client>,
    /// The number of holds of each lock name.
    entries: BTreeMap<String, usize>,
    /// The last write before each recent `enter`, for each node. The most frequent one is the grant
    /// of a script. A script can differ between nodes, and change when its node restarts.
    before_enter: Vec<VecDeque<Signature>>,
    /// Whether a command has contained the name of a lock. Commands without a name are ignored from
    /// then on.
    keys_have_names: bool,
    /// The number of replies that have confirmed a renewal.
    renewals: usize,
    checks: Checks,
    /// The client of the last `enter`.
    last_holder: Option<usize>,
    trap: TrapState,
}

#[derive(Clone)]
struct Client {
    nodes: Vec<Node>,
    /// The name of each open hold.
    holds: Vec<String>,
    /// The lock that the client has left since the trap was armed.
    left: Option<String>,
}

impl Client {
    fn is_at_step_on_majority(&self) -> bool {
        let at_step = self.nodes.iter().filter(|node| node.is_at_step).count();
        2 * at_step > self.used_nodes()
    }

    fn used_nodes(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_used).count()
    }
}

/// One client's use of a node.
#[derive(Clone, Default)]
struct Node {
    is_used: bool,
    last_write: Option<Signature>,
    last_read: Option<Read>,
    /// Whether the client has just left, or got a key that it may give back without a hold.
    is_releasing: bool,
    /// Whether the client held the lock when it sent its last command.
    is_asked_by_holder: bool,
    /// Whether the last reply is one that the trap waits for.
    is_at_step: bool,
}

impl State {
    fn on_hold(&mut self, holder: &Holder, change: HoldChange) {
        let Some(client) = self.clients.get_mut(holder.client) else { return };
        if change != HoldChange::Entered {
            if let Some(index) = client.holds.iter().position(|name| *name == holder.name) {
                client.holds.swap_remove(index);
            }
            client.left = (change == HoldChange::Left).then(|| holder.name.clone());
            for node in &mut client.nodes {
                node.is_releasing = change == HoldChange::Left;
            }
            return;
        }

        client.holds.push(holder.name.clone());
        self.last_holder = Some(holder.client);

        // Before the first report of a name, commands for other keys cannot be told apart.
        let is_known = self.entries.contains_key(&holder.name);
        for (node, recent) in client.nodes.iter_mut().zip(&mut self.before_enter) {
            node.is_at_step = false;
            if let Some(signature) = node.last_write.take()
                && is_known
            {
                recent.truncate(RECENT_HOLDS - 1);
                recent.push_front(signature);
            }
        }

        if is_known || self.entries.len() < MAX_NAMES {
            *self.entries.entry(holder.name.clone()).or_default() += 1;
        }
    }

    fn on_message(&mut self, message: &Message) -> Option<Hold> {
        let access = access(&message.command);
        if message.stage != Stage::Received || access == Access::None {
            return None;
        }

        let lock = self.lock_of(&message.command);
        if lock.is_none() && self.keys_have_names {
            return None;
        }

        let is_holder =
            self.clients[message.client].holds.iter().any(|name| lock.is_none_or(|lock| lock == name));
        if lock.is_some() && !self.keys_have_names {
            self.keys_have_names = true;
            self.checks.forget_writes();
        }

        let node = &mut self.clients[message.client].nodes[message.node];
        if message.reply.is_none() {
            node.is_asked_by_holder = is_holder;
        }
        if access == Access::Write
            && let Some(reply) = &message.reply
        {
            node.is_used = true;
            node.last_write = Some(Signature::new(&message.command, reply));
        }
        self.renewals += usize::from(self.matches(Step::Renewal, message).is_some());

        self.record_reply(message, is_holder);
        let hold = self.apply_trap(message);
        self.record_request(message);
        hold
    }

    fn record_reply(&mut self, message: &Message, is_holder: bool) {
        let Some(reply) = &message.reply else { return };
        let node = &mut self.clients[message.client].nodes[message.node];
        let is_releasing = mem::replace(&mut node.is_releasing, created_key(&message.command, reply));
        if access(&message.command) != Access::Read {
            return;
        }

        let phase = match (is_holder, is_releasing) {
            (true, _) => Phase::Holding,
            (false, true) => Phase::Releasing,
            (false, false) => Phase::Waiting,
        };
        let lock = self.lock_of(&message.command).cloned().unwrap_or_default();
        let read = self.checks.record_read(phase, &lock, &message.command, reply);
        self.clients[message.client].nodes[message.node].last_read = read;
    }

    fn record_request(&mut self, message: &Message) {
        if message.reply.is_some() {
            return;
        }

        self.checks.record_request(&message.command, self.check_before(message));
        self.clients[message.client].nodes[message.node].last_read = None;
    }

    /// The read on which a request depends.
    fn check_before(&self, request: &Message) -> Option<CheckId> {
        let command = &*request.command;
        let read = self.last_read(request)?;

        // A conditional write has its own check.
        let depends = access(command) == Access::Write
            && read.has_key_of(command)
            && !is_conditional_write(command)
            && self.checks.may_depend(command.script);
        depends.then_some(read.id)
    }

    fn last_read(&self, message: &Message) -> Option<&Read> {
        self.clients[message.client].nodes[message.node].last_read.as_ref()
    }

    /// Matches the reply to a check if that predicts a write, and otherwise the write itself.
    ///
    /// A stall at the reply is better, because the client may also read its clock before the write.
    fn matches_check(&self, id: CheckId, message: &Message) -> Option<Role> {
        if self.checks.predicts_write(id) {
            let is_reply = message.reply.is_some() && self.last_read(message)?.id == id;
            return is_reply.then_some(Role::Check);
        }

        let is_write = message.reply.is_none() && self.check_before(message)? == id;
        is_write.then_some(Role::CheckedWrite)
    }

    /// Catches the first client at the trap's step, and holds one of its messages for each node.
    fn apply_trap(&mut self, message: &Message) -> Option<Hold> {
        if let TrapState::Armed(step) = self.trap {
            let caught = self.catch(step, message)?;
            let barrier = Barrier::default();
            barrier.fault().may_miss("after a stall, it is too late to hold even the first message");
            self.trap = TrapState::Holding { step, caught, barrier, nodes: BTreeSet::new() };
        }

        let TrapState::Holding { step, caught, .. } = &self.trap else { return None };
        // A later grant belongs to another attempt, and would be held for less than a TTL.
        let is_in_time = *step == Step::Release || caught.at.elapsed() < self.ttl / 16;
        let is_held = caught.client == message.client && is_in_time && self.matches(*step, message).is_some();
        if !is_held {
            return None;
        }

        let TrapState::Holding { barrier, nodes, .. } = &mut self.trap else { return None };
        let is_first = nodes.insert(message.node);
        is_first.then(|| barrier.hold())
    }

    fn catch(&mut self, step: Step, message: &Message) -> Option<Caught> {
        let role = self.matches(step, message);
        let client = &mut self.clients[message.client];
        let lock = if step == Step::Release {
            Some(client.left.clone()?)
        } else if step == Step::Acquire {
            self.lock_of(&message.command).cloned()
        } else {
            if role.is_none() && !ends_step(step, message) {
                return None;
            }

            client.nodes[message.node].is_at_step = role.is_some();
            if !client.is_at_step_on_majority() {
                return None;
            }
            self.lock_of(&message.command).cloned()
        };

        let role = role?;
        // The name of a command is the client's own text.
        let description = format!("{} by {}", role.description(), message.command.name.escape_debug());
        let entries = self.entries_of(lock.as_ref());
        Some(Caught { client: message.client, at: Instant::now(), lock, role, description, entries })
    }

    /// Returns the role of a message that belongs to the step.
    fn matches(&self, step: Step, message: &Message) -> Option<Role> {
        let command = &*message.command;
        let is_holder = !self.clients[message.client].holds.is_empty();

        match (step, access(command), message.reply.as_deref()) {
            (Step::Check(id), ..) => self.matches_check(id, message),
            (Step::Release, Access::Write, None) => Some(Role::Release),
            (Step::Acquire, Access::Write, None) if !is_holder => {
                let is_learned =
                    self.learned_grant(message.node).is_some_and(|grant| grant.has_command(command));
                (is_conditional_write(command) || is_learned).then_some(Role::Acquire)
            }
            (Step::Release | Step::Acquire, ..) | (_, _, None) => None,
            (_, Access::Write, Some(reply)) if self.is_grant(message, reply) => {
                (step != Step::Renewal).then_some(Role::Grant)
            }
            (_, Access::Write, Some(reply)) if is_holder && self.is_renewal(message, reply) => {
                (step != Step::FirstGrant).then_some(Role::Renewal)
            }
            (Step::GrantOrCheck, Access::Read, Some(reply)) if outcome(reply) == Outcome::Nothing => {
                self.matches_check(self.last_read(message)?.id, message)
            }
            _ => None,
        }
    }

    /// A script may confirm with any reply, so each one counts while no other client has entered.
    fn is_renewal(&self, message: &Message, reply: &Reply) -> bool {
        let is_script_of_holder = message.command.script.is_some()
            && self.last_holder == Some(message.client)
            && self.clients[message.client].nodes[message.node].is_asked_by_holder;
        outcome(reply) == Outcome::Positive || is_script_of_holder && outcome(reply) != Outcome::Error
    }

    /// A holder may renew with the command or script that it has acquired with.
    fn is_grant(&self, message: &Message, reply: &Reply) -> bool {
        let node = message.node;
        let command = &*message.command;
        created_key(command, reply)
            || !self.clients[message.client].nodes[node].is_asked_by_holder
                && self.learned_grant(node) == Some(&Signature::new(command, reply))
    }

    fn learned_grant(&self, node: usize) -> Option<&Signature> {
        let recent = &self.before_enter[node];
        recent.iter().max_by_key(|one| recent.iter().filter(|other| other == one).count())
    }

    /// The number of holds of a lock, or of all locks.
    fn entries_of(&self, lock: Option<&String>) -> usize {
        let entries = self.entries.iter().filter(|(name, _)| lock.is_none_or(|lock| lock == *name));
        entries.map(|(_, count)| count).sum()
    }

    /// The longest reported name that is a part of an argument other than a script.
    fn lock_of(&self, command: &Command) -> Option<&String> {
        let arguments = command.arguments.iter().skip(command.script.is_some().into());
        let names = self.entries.keys().filter(|name| arguments.clone().any(|word| word.contains(*name)));
        names.max_by_key(|name| name.len())
    }
}

/// Whether a message outside the step shows that its client is no longer at the step on this node.
fn ends_step(step: Step, message: &Message) -> bool {
    // A client may await the reply to each checked write before it asks the next node.
    let is_checked_write = matches!(step, Step::Check(_)) && access(&message.command) == Access::Write;

    message.reply.is_some() && !is_checked_write
}

#[cfg(test)]
mod tests {
    use redlock_testkit::network::Value;

    use super::*;

    fn tracker() -> Tracker {
        Tracker::new(1, 1, Duration::from_secs(600))
    }

    fn send(tracker: &Tracker, commands: &[&str]) {
        send_to(0, tracker, commands);
    }

    /// Passes each command and its reply, which is 1.
    fn send_to(node: usize, tracker: &Tracker, commands: &[&str]) {
        for text in commands {
            let mut arguments: Vec<_> = text.split(' ').map(str::to_owned).collect();
            let name = arguments.remove(0);
            let script = arguments[0].parse().ok();
            let command = Arc::new(Command { name, arguments, script });
            let reply = Arc::new(Reply { is_aggregate: false, values: vec![Value::Integer(1)] });

            for reply in [None, Some(reply)] {
                locked(&tracker.0).on_message(&Message {
                    client: 0,
                    node,
                    connection: 0,
                    at: redlock::Instant::now(),
                    stage: Stage::Received,
                    command: Arc::clone(&command),
                    reply,
                    source: None,
                });
            }
        }
    }

    #[test]
    fn polling_is_no_check() {
        let tracker = tracker();
        send(&tracker, &["PTTL job", "PTTL job", "SET job me NX", "DEL job", "GET job", "INCR polls"]);
        send(&tracker, &["PTTL job", "EVALSHA 7 1 job", "EVALSHA 7 1 job"]);

        assert!(tracker.checks().is_empty());
    }

    #[test]
    fn usual_write_is_caught_at_its_check() {
        let tracker = tracker();
        send(&tracker, &["GET job", "PEXPIRE job 5"]);

        let trap = tracker.arm(Step::Check(tracker.checks()[0].id));
        send(&tracker, &["GET job"]);
        assert_eq!(trap.caught().unwrap().role, Role::Check);
    }

    #[test]
    fn rare_write_is_caught_when_it_is_sent() {
        let tracker = tracker();
        send(&tracker, &["GET job", "GET job", "DEL job"]);

        let trap = tracker.arm(Step::Check(tracker.checks()[0].id));
        send(&tracker, &["GET job", "GET job", "DEL job"]);
        assert_eq!(trap.caught().unwrap().role, Role::CheckedWrite);
    }

    #[test]
    fn write_to_a_bare_majority_is_held_for_a_minority() {
        let tracker = Tracker::new(1, 5, Duration::from_secs(600));
        let delete_on = |node| send_to(node, &tracker, &["GET job", "GET job", "GET job", "DEL job"]);
        (0..5).for_each(delete_on);

        for (nodes, is_minority) in [(3, true), (4, true), (5, false)] {
            let trap = tracker.arm(Step::Check(tracker.checks()[0].id));
            (0..nodes).for_each(delete_on);

            assert!(trap.caught().is_some());
            assert_eq!(trap.holds_minority(), is_minority, "{nodes} nodes");
        }
    }
}
