//! The recorded traffic with its meaning for locks.

use std::collections::{HashMap, HashSet};
use std::ops::Deref;

use redlock_testkit::network::Value;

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

    /// The command in words, such as `DEL` or `a script`.
    pub(super) fn means(&self) -> &str {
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
        write!(f, "`{}`", self.name)?;
        if self.database == 0 { Ok(()) } else { write!(f, " in database {}", self.database) }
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
        let (results, mut accesses) = (results(exchanges), Vec::new());
        for (index, (exchange, result)) in exchanges.iter().zip(results).enumerate() {
            accesses.extend(operations(exchange).into_iter().map(|operation| Access {
                index,
                exchange,
                operation,
                status: status(exchange, &operation, result),
                result,
                owner: None,
            }));
        }
        let starts_empty = timeline.run.fleet != "urls" && dropped_until.iter().all(|&time| time == 0);
        replay(&mut accesses, &timeline, starts_empty);
        Self { timeline, exchanges, accesses, dropped_until }
    }

    /// The name of the lock for each key that contains one.
    pub(super) fn locks_by_key(&self) -> HashMap<&'a str, &'a str> {
        let names = self.timeline.holds.iter().map(|hold| hold.name).collect();
        let keys: HashSet<_> = self.accesses.iter().map(|access| access.operation.key).collect();
        keys.into_iter().filter_map(|key| Some((key, lock_of(key, &names)?))).collect()
    }

    /// The trace without the holds and accesses of other locks.
    pub(super) fn of_lock(&self, name: &str) -> Self {
        let (locks, mut timeline) = (self.locks_by_key(), self.timeline.clone());
        timeline.holds.retain(|hold| hold.name == name);
        let accesses = self.accesses.iter().filter(|access| locks.get(access.operation.key) == Some(&name));
        Self { timeline, accesses: accesses.cloned().collect(), ..*self }
    }

    pub(super) fn is_complete_since(&self, time: u64) -> bool {
        self.dropped_until.iter().all(|&dropped| dropped <= time)
    }

    pub(super) fn has_all_of(&self, client: usize, since: u64) -> bool {
        self.dropped_until.get(client).is_some_and(|&dropped| dropped <= since)
    }

    /// The accesses that were sent in an interval, including its bounds.
    pub(super) fn between(&self, from: u64, to: u64) -> &[Access<'a>] {
        let end = self.accesses.partition_point(|access| access.sent <= to);
        &self.accesses[self.accesses[..end].partition_point(|access| access.sent < from)..end]
    }

    /// The number of nodes that vote on a key. A program may keep a lock on one of the nodes only.
    pub(super) fn voters(&self, key: Key<'_>) -> usize {
        let mut nodes = self.accesses.iter().filter(|access| access.key() == key).map(|access| access.node);
        let first = nodes.next();
        if nodes.all(|node| Some(node) == first) { 1 } else { self.timeline.run.nodes.len() }
    }

    /// The key that a client set for a hold. Without its name in a key, only a key with a TTL or `NX` counts.
    pub(super) fn lock_key(&self, hold: &Hold<'_>) -> Option<Key<'_>> {
        let has_one_name = self.timeline.holds.iter().all(|other| other.name == hold.name);
        let rank = |access: &Access<'_>| {
            let has_name = access.operation.key.contains(hold.name);
            let is_conditional = !matches!(access.operation.effect, Effect::Overwrite(_));
            let expires = access.operation.ttl() != Some(Ttl::None);
            let is_plausible = has_name || has_one_name && (expires || is_conditional && !access.is_script());
            // Two long keys can have the same excerpt.
            let is_whole = !access.operation.key.ends_with(UNKNOWN);
            let brevity = if has_name { usize::MAX - access.operation.key.len() } else { 0 };
            (is_plausible && is_whole).then_some((has_name, is_conditional, brevity, expires))
        };
        let previous = self.timeline.hold_before(hold.client, hold.entered).map_or(0, |hold| hold.entered);
        [previous, 0].into_iter().find_map(|from| {
            let own = self.between(from, hold.entered).iter().filter(|access| access.client == hold.client);
            let own = own
                .filter(|one| one.is_acquire() || one.is_script() && one.operation.effect == Effect::Unknown);
            let ranked = own.filter_map(|access| Some((rank(access)?, access)));
            ranked.max_by_key(|(rank, _)| *rank).map(|(_, access)| access.key())
        })
    }
}

fn operations(exchange: &Exchange) -> Vec<Operation<'_>> {
    let words: Vec<&str> = exchange.command.arguments.iter().map(String::as_str).collect();
    if exchange.reply.as_ref().is_some_and(|reply| reply.is_unknown_command()) {
        return Vec::new();
    }
    let (Some(_), [_, count, rest @ ..]) = (exchange.command.script, &words[..]) else {
        return Operation::parse(&exchange.command.name, &words).into_iter().collect();
    };
    let (keys, values) = rest.split_at(count.parse().unwrap_or(0).min(rest.len()));
    let unknown = |&key| Operation { key, effect: Effect::Unknown, value: None, checks_owner: false };
    let known = exchange.script.as_ref().and_then(|script| script.operations(keys, values));
    known.unwrap_or_else(|| keys.iter().map(unknown).collect())
}

/// The first value of each reply. A queued command gets its value from the reply to `EXEC`.
fn results(exchanges: &[Exchange]) -> Vec<Option<&Value>> {
    let mut results = vec![None; exchanges.len()];
    let mut queued = HashMap::<u64, Vec<usize>>::new();
    for (index, exchange) in exchanges.iter().enumerate() {
        let values = exchange.reply.as_ref().map_or(&[][..], |reply| &reply.values);
        match (exchange.command.name.as_str(), values) {
            ("MULTI" | "DISCARD", _) => drop(queued.remove(&exchange.connection)),
            ("EXEC", _) => {
                let commands = queued.remove(&exchange.connection).unwrap_or_default();
                let is_aborted = exchange.reply.as_ref().is_some_and(|reply| !reply.is_aggregate);
                for (position, &command) in commands.iter().enumerate() {
                    let value = values.get(position).filter(|_| values.len() == commands.len());
                    results[command] = if is_aborted { Some(&Value::Nil) } else { value };
                }
            }
            (_, [Value::Status(status)]) if status == "QUEUED" => {
                queued.entry(exchange.connection).or_default().push(index);
            }
            _ => results[index] = values.first(),
        }
    }
    results
}

fn status(exchange: &Exchange, operation: &Operation<'_>, result: Option<&Value>) -> Status {
    if exchange.reply.is_none() {
        return Status::NoReply;
    }
    let mut options = exchange.command.arguments.iter().skip(2);
    let returns_old_value = exchange.command.name == "GETSET"
        || exchange.command.name == "SET" && options.any(|word| word.eq_ignore_ascii_case("GET"));
    match (operation.effect, result) {
        (_, Some(Value::Error(_))) => Status::Error,
        (_, None) | (Effect::Unknown, _) => Status::Unknown,
        (Effect::Overwrite(_), _) if exchange.script.is_some() => Status::Applied,
        (Effect::Create(_), Some(Value::Nil)) if returns_old_value => Status::Applied,
        (Effect::Create(_), _) if returns_old_value => Status::Refused,
        (Effect::Overwrite(_), _) if returns_old_value => Status::Applied,
        (Effect::Read | Effect::Increment, _) => Status::Applied,
        (_, Some(Value::Nil | Value::Integer(0))) => Status::Refused,
        _ => Status::Applied,
    }
}
