//! The meaning of Redis commands and replies for a lock. Nothing here is specific to one lock
//! library.

use std::cmp::Ordering;

use redlock_testkit::network::{Command, Reply, Value};

/// Commands that neither read nor change a key.
const HOUSEKEEPING: [&str; 22] = [
    "ACL", "AUTH", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "DISCARD", "ECHO", "FUNCTION", "HELLO", "INFO",
    "MULTI", "PING", "QUIT", "ROLE", "SCRIPT", "SELECT", "SENTINEL", "TIME", "UNWATCH", "WAIT", "WATCH",
];
/// Commands that read a key, as far as locks use them.
const READS: [&str; 13] = [
    "EVALSHA_RO",
    "EVAL_RO",
    "EXISTS",
    "FCALL_RO",
    "GET",
    "HEXISTS",
    "HGET",
    "HGETALL",
    "MGET",
    "PTTL",
    "SCAN",
    "TTL",
    "TYPE",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    None,
    Read,
    /// Any other command, including a script.
    Write,
}

pub(super) fn access(command: &Command) -> Access {
    match command.name.as_str() {
        name if HOUSEKEEPING.contains(&name) || name.ends_with("SUBSCRIBE") => Access::None,
        name if READS.contains(&name) => Access::Read,
        _ => Access::Write,
    }
}

/// The keys of a script follow its text and their number.
pub(super) fn first_key(command: &Command) -> Option<&String> {
    command.arguments.get(if command.script.is_some() { 2 } else { 0 })
}

/// A reply without the details that differ from one acquire to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Nil, 0 or an empty aggregate.
    Nothing,
    Positive,
    Negative,
    Text,
    Error,
}

pub(super) fn outcome(reply: &Reply) -> Outcome {
    match reply.values.first() {
        None | Some(Value::Nil) => Outcome::Nothing,
        Some(Value::Integer(number)) => match number.cmp(&0) {
            Ordering::Less => Outcome::Negative,
            Ordering::Equal => Outcome::Nothing,
            Ordering::Greater => Outcome::Positive,
        },
        Some(Value::Status(_)) => Outcome::Positive,
        Some(Value::Text(_)) => Outcome::Text,
        Some(Value::Error(_)) => Outcome::Error,
    }
}

/// A command and its reply, without keys and values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Signature {
    name: String,
    script: Option<u64>,
    is_aggregate: bool,
    outcome: Outcome,
}

impl Signature {
    pub(super) fn new(command: &Command, reply: &Reply) -> Self {
        let name = command.name.clone();
        let script = command.script;
        Self { name, script, is_aggregate: reply.is_aggregate, outcome: outcome(reply) }
    }

    pub(super) fn has_command(&self, command: &Command) -> bool {
        self.name == command.name && self.script == command.script
    }
}

/// Whether a command creates a key only if it is missing.
pub(super) fn is_conditional_write(command: &Command) -> bool {
    match command.name.as_str() {
        "SET" => command.arguments.iter().skip(2).any(|word| word.eq_ignore_ascii_case("NX")),
        name => matches!(name, "SETNX" | "HSETNX" | "MSETNX"),
    }
}

pub(super) fn created_key(command: &Command, reply: &Reply) -> bool {
    is_conditional_write(command) && outcome(reply) == Outcome::Positive
}
