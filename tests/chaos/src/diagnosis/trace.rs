//! The recorded traffic with its meaning for locks.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::ops::Deref;

use redlock_testkit::network::{Command, Value};

use super::blocked::lock_of;
use super::log::{Exchange, Snapshot};
use super::operation::{Effect, Operation, Ttl, UNKNOWN};
use super::replay::replay;
use super::timeline::{Hold, Timeline};

/// The result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Applied,
    Refused,
    Error,
    NoReply,
    /// The meaning of the reply is unknown.
    Unknown,
}

/// The part of an exchange that concerns one key.
#[derive(Debug, Clone)]
pub(super) struct Access<'a> {
    /// The index of the exchange in the trace.
    pub(super) index: usize,
    exchange: &'a Exchange,
    pub(super) operation: Operation<'a>,
    pub(super) status: Status,
    /// The reply, or its first value. For a command in a transaction it comes from `EXEC`.
    pub(super) result: Option<&'a Value>,
    /// The client whose key a write found, if that is known.
    pub(super) owner: Option<usize>,
}

impl Deref for Access<'_> {
    type Target = Exchange;

    fn deref(&self) -> &Exchange {
        self.exchange
    }
}

impl Access<'_> {
    pub(super) fn is_script(&self) -> bool {
        self.command.script.is_some()
    }

    /// Whether the access can acquire a lock.
    pub(super) fn is_acquire(&self) -> bool {
        self.operation.sets_key()
    }

    pub(super) fn is_grant(&self) -> bool {
        self.is_acquire() && self.status == Status::Applied
    }

    pub(super) fn is_delete(&self) -> bool {
        self.operation.effect == Effect::Delete
    }

    /// Whether it names the same value as a grant, or none.
    pub(super) fn may_have_value_of(&self, grant: &Access<'_>) -> bool {
        self.operation.value.is_none() || self.operation.value == grant.operation.value
    }

    /// The end of the TTL that it sets, if that is known and finite.
    pub(super) fn expires_at(&self) -> Option<u64> {
        let ttl = self.operation.ttl_nanos()?;
        Some(self.executed().saturating_add(ttl))
    }

    /// The command in words, such as `DEL` or `a script`.
    pub(super) fn command_name(&self) -> &str {
        if self.is_script() { "a script" } else { &self.command.name }
    }

    pub(super) fn key(&self) -> Key<'_> {
        Key { database: self.database, name: self.operation.key }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key<'a> {
    pub(super) database: u32,
    pub(super) name: &'a str,
}

impl std::fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.database {
            0 => write!(f, "`{}`", self.name),
            database => write!(f, "`{}` in database {database}", self.name),
        }
    }
}

pub(super) struct Trace<'a> {
    pub(super) timeline: Timeline<'a>,
    pub(super) exchanges: &'a [Exchange],
    /// The accesses in the order in which they were sent.
    pub(super) accesses: Vec<Access<'a>>,
    dropped_until: &'a [u64],
}

impl<'a> Trace<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, timeline: Timeline<'a>) -> Self {
        let Snapshot { exchanges, dropped_until } = snapshot;
        let results = results(exchanges);

        let mut accesses = Vec::new();
        for (index, exchange) in exchanges.iter().enumerate() {
            let result = results[index];
            for operation in operations(exchange) {
                let status = status(exchange, &operation, result);
                accesses.push(Access { index, exchange, operation, status, result, owner: None });
            }
        }

        // The user's own servers, and dropped commands, may have left keys that the trace does not
        // show.
        let starts_empty = timeline.run.fleet != "urls" && dropped_until.iter().all(|&time| time == 0);
        replay(&mut accesses, &timeline, starts_empty);

        Self { timeline, exchanges, accesses, dropped_until }
    }

    /// The name of the lock for each key that contains one.
    pub(super) fn locks_by_key(&self) -> HashMap<&'a str, &'a str> {
        let names = self.timeline.holds.iter().map(|hold| hold.name).collect();
        let keys: HashSet<_> = self.accesses.iter().map(|access| access.operation.key).collect();

        let mut locks = HashMap::new();
        for key in keys {
            if let Some(name) = lock_of(key, &names) {
                locks.insert(key, name);
            }
        }

        locks
    }

    /// The trace without the holds and accesses of other locks.
    pub(super) fn of_lock(&self, name: &str) -> Self {
        let mut timeline = self.timeline.clone();
        timeline.holds.retain(|hold| hold.name == name);

        let locks = self.locks_by_key();
        let accesses = self.accesses.iter().filter(|access| locks.get(access.operation.key) == Some(&name));
        Self { timeline, accesses: accesses.cloned().collect(), ..*self }
    }

    pub(super) fn is_complete_since(&self, time: u64) -> bool {
        self.dropped_until.iter().all(|&dropped| dropped <= time)
    }

    /// Whether the log has kept every command of a client since a time.
    pub(super) fn has_all_of(&self, client: usize, since: u64) -> bool {
        self.dropped_until.get(client).is_some_and(|&dropped| dropped <= since)
    }

    /// The accesses that were sent in an interval, including its bounds.
    pub(super) fn between(&self, from: u64, to: u64) -> &[Access<'a>] {
        let end = self.accesses.partition_point(|access| access.sent <= to);
        let start = self.accesses[..end].partition_point(|access| access.sent < from);
        &self.accesses[start..end]
    }

    /// The accesses of one client in an interval.
    pub(super) fn sent_by(
        &self,
        client: usize,
        from: u64,
        to: u64,
    ) -> impl DoubleEndedIterator<Item = &Access<'a>> {
        self.between(from, to).iter().filter(move |access| access.client == client)
    }

    /// The accesses of one client to a key in an interval, on all nodes.
    pub(super) fn on_key(
        &self,
        client: usize,
        key: Key<'_>,
        from: u64,
        to: u64,
    ) -> impl DoubleEndedIterator<Item = &Access<'a>> {
        self.sent_by(client, from, to).filter(move |access| access.key() == key)
    }

    /// The accesses of all clients to a key in an interval, on one node.
    pub(super) fn on_node(
        &self,
        node: usize,
        key: Key<'_>,
        from: u64,
        to: u64,
    ) -> impl DoubleEndedIterator<Item = &Access<'a>> {
        self.between(from, to).iter().filter(move |access| access.node == node && access.key() == key)
    }

    /// The number of nodes that vote on a key. A program may keep a lock on one of the nodes only.
    pub(super) fn voters(&self, key: Key<'_>) -> usize {
        let mut nodes = self.accesses.iter().filter(|access| access.key() == key).map(|access| access.node);
        let first = nodes.next();
        let is_on_one_node = nodes.all(|node| Some(node) == first);

        if is_on_one_node { 1 } else { self.timeline.run.nodes.len() }
    }

    /// Whether a key on this many nodes leaves no majority for another client.
    pub(super) fn prevents_majority(&self, key: Key<'_>, nodes: usize) -> bool {
        2 * nodes >= self.voters(key)
    }

    /// The key that a client set for a hold.
    pub(super) fn lock_key(&self, hold: &Hold<'_>) -> Option<Key<'_>> {
        // A process can pass a lock between its tasks, so the acquire may precede the previous
        // hold.
        let previous_entry = self.timeline.previous_entry(hold);
        self.lock_key_since(hold, previous_entry).or_else(|| self.lock_key_since(hold, 0))
    }

    fn lock_key_since(&self, hold: &Hold<'_>, since: u64) -> Option<Key<'_>> {
        let is_only_lock = self.timeline.holds.iter().all(|other| other.name == hold.name);

        self.sent_by(hold.client, since, hold.entered)
            .filter(|access| may_acquire_lock(access, hold.name, is_only_lock))
            .max_by_key(|access| KeyRank::of(&access.operation, hold.name))
            .map(Access::key)
    }
}

/// How much a key looks like that of a lock. An earlier field outweighs the later ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct KeyRank {
    has_name: bool,
    is_conditional: bool,
    /// Prefer the shortest key that contains the lock's name. Longer ones are counters or queues.
    brevity: Reverse<usize>,
    expires: bool,
}

impl KeyRank {
    fn of(operation: &Operation<'_>, lock_name: &str) -> Self {
        let has_name = operation.key.contains(lock_name);

        Self {
            has_name,
            is_conditional: !matches!(operation.effect, Effect::Overwrite(_)),
            brevity: Reverse(if has_name { operation.key.len() } else { 0 }),
            expires: operation.ttl() != Some(Ttl::None),
        }
    }
}

fn may_acquire_lock(access: &Access<'_>, lock_name: &str, is_only_lock: bool) -> bool {
    let is_unknown_script = access.is_script() && access.operation.effect == Effect::Unknown;
    if !access.is_acquire() && !is_unknown_script {
        return false;
    }

    // Two long keys can have the same excerpt.
    if access.operation.key.ends_with(UNKNOWN) {
        return false;
    }

    let rank = KeyRank::of(&access.operation, lock_name);
    if rank.has_name {
        return true;
    }

    // Without the name, only a key with a TTL or `NX` counts, and only if it cannot belong to
    // another lock.
    let has_nx = rank.is_conditional && !access.is_script();
    is_only_lock && (rank.expires || has_nx)
}

fn operations(exchange: &Exchange) -> Vec<Operation<'_>> {
    if exchange.is_unknown_command() {
        return Vec::new();
    }

    let words: Vec<&str> = exchange.command.arguments.iter().map(String::as_str).collect();
    if exchange.command.script.is_some()
        && let [_script, key_count, rest @ ..] = &words[..]
    {
        let key_count = key_count.parse().unwrap_or(0).min(rest.len());
        let (keys, values) = rest.split_at(key_count);
        return script_operations(exchange, keys, values);
    }

    Operation::parse(&exchange.command.name, &words).into_iter().collect()
}

fn script_operations<'a>(exchange: &'a Exchange, keys: &[&'a str], values: &[&'a str]) -> Vec<Operation<'a>> {
    if let Some(script) = &exchange.script
        && let Some(operations) = script.operations(keys, values)
    {
        return operations;
    }

    keys.iter().copied().map(Operation::unknown).collect()
}

/// The first value of each reply. A queued command gets its value from the reply to `EXEC`.
fn results(exchanges: &[Exchange]) -> Vec<Option<&Value>> {
    let mut results = vec![None; exchanges.len()];
    let mut queued_by_connection = HashMap::<u64, Vec<usize>>::new();

    for (index, exchange) in exchanges.iter().enumerate() {
        let values = exchange.reply.as_ref().map(|reply| reply.values.as_slice()).unwrap_or_default();

        match (exchange.command.name.as_str(), values) {
            ("MULTI" | "DISCARD", _) => {
                queued_by_connection.remove(&exchange.connection);
            }
            ("EXEC", _) => {
                let queued = queued_by_connection.remove(&exchange.connection).unwrap_or_default();
                for (position, &command) in queued.iter().enumerate() {
                    results[command] = result_in_transaction(exchange, position, queued.len());
                }
            }
            (_, [Value::Status(status)]) if status == "QUEUED" => {
                queued_by_connection.entry(exchange.connection).or_default().push(index);
            }
            _ => results[index] = values.first(),
        }
    }

    results
}

fn result_in_transaction(exec: &Exchange, position: usize, commands: usize) -> Option<&Value> {
    let reply = exec.reply.as_ref()?;

    let is_aborted = !reply.is_aggregate;
    if is_aborted {
        return Some(&Value::Nil);
    }

    // The positions match only if each command has exactly one value.
    if reply.values.len() != commands {
        return None;
    }

    reply.values.get(position)
}

/// The status that the reply alone suggests. [`replay`] corrects it for scripts.
fn status(exchange: &Exchange, operation: &Operation<'_>, result: Option<&Value>) -> Status {
    if exchange.reply.is_none() {
        return Status::NoReply;
    }

    let Some(result) = result else { return Status::Unknown };
    if let Value::Error(_) = result {
        return Status::Error;
    }

    let is_applied = match operation.effect {
        Effect::Unknown => return Status::Unknown,
        Effect::Read | Effect::Increment => true,
        Effect::Overwrite(_) if exchange.script.is_some() || returns_old_value(&exchange.command) => true,
        Effect::Create(_) if returns_old_value(&exchange.command) => *result == Value::Nil,
        _ => !matches!(result, Value::Nil | Value::Integer(0)),
    };

    if is_applied { Status::Applied } else { Status::Refused }
}

fn returns_old_value(command: &Command) -> bool {
    match command.name.as_str() {
        "GETSET" => true,
        "SET" => command.arguments.iter().skip(2).any(|option| option.eq_ignore_ascii_case("GET")),
        _ => false,
    }
}
