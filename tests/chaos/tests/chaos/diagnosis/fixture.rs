//! A forged history with its traffic. Times are in milliseconds, and the TTL is one second.

use std::sync::Arc;

use redlock::Instant;
use redlock_chaos::diagnosis::{CauseKind, Diagnosis, Explanation};
use redlock_chaos::history::History;
use redlock_testkit::network::{Command, Message, Reply, Stage, Value};

use crate::oracle::forge::{Forge, MILLI};

/// All three nodes reply `OK`.
pub(super) const ALL: &str = "OK OK OK";

pub(super) struct Fixture {
    pub(super) forge: Forge,
    pub(super) messages: Vec<Message>,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let mut forge = Forge::new(3);
        forge.run.ttl_millis = 1_000;
        Self { forge, messages: Vec::new() }
    }

    pub(super) fn hold(&mut self, client: usize, from: u64, to: u64, token: u64) {
        self.valid_hold(client, from, to, token, to);
    }

    /// A hold whose client reports a validity. The token is also its id.
    pub(super) fn valid_hold(&mut self, client: usize, from: u64, to: u64, token: u64, valid_until: u64) {
        self.forge.acquires(from, client, token, token, valid_until);
        self.forge.holds(to, client, token, valid_until);
        self.forge.releases(to, client, token);
    }

    /// Sends a command to each node. The reply `?` never comes.
    pub(super) fn send(&mut self, at: u64, client: usize, command: &str, replies: &str) {
        self.send_slowly(at, at, client, command, replies);
    }

    /// Sends a command to which the nodes reply later.
    pub(super) fn send_slowly(&mut self, at: u64, replied: u64, client: usize, command: &str, replies: &str) {
        let words: Vec<_> = command.split(' ').map(str::to_owned).collect();
        let source = (words[0] == "EVAL").then(|| Arc::from(words[1].as_str()));
        let script = words[0].starts_with("EVAL").then(|| words[1].len() as u64);
        for (node, reply) in replies.split(' ').enumerate() {
            let command =
                Arc::new(Command { name: words[0].clone(), arguments: words[1..].to_vec(), script });
            let value = match reply {
                "?" => None,
                "OK" => Some(Value::Status("OK".to_owned())),
                "nil" => Some(Value::Nil),
                _ => Some(reply.parse().map_or_else(|_| Value::Text(reply.to_owned()), Value::Integer)),
            };
            let reply = value.map(|value| Arc::new(Reply { is_aggregate: false, values: vec![value] }));
            let (at, connection, source) = (Instant::from_nanos(at * MILLI), node as u64, source.clone());
            let sent = Message {
                client,
                node,
                connection,
                at,
                stage: Stage::Received,
                command,
                reply: None,
                source,
            };
            self.messages.push(sent.clone());
            if reply.is_some() {
                self.messages.push(Message { stage: Stage::Forwarded, ..sent.clone() });
                let sent = Message { at: Instant::from_nanos(replied * MILLI), ..sent };
                self.messages.push(Message { reply: reply.clone(), ..sent.clone() });
                self.messages.push(Message { stage: Stage::Forwarded, reply, ..sent });
            }
        }
    }

    pub(super) fn history(&self) -> History {
        History::new(self.forge.run.clone(), self.forge.events.clone())
    }

    pub(super) fn diagnosis(&self) -> Diagnosis {
        let diagnosis = Diagnosis::with_capacity(3, &[], 300_000);
        self.messages.iter().for_each(|message| diagnosis.record(message));
        diagnosis
    }

    /// Explains the first violation.
    pub(super) fn explain(&self) -> Explanation {
        self.diagnosis().explain(&self.history(), &self.forge.verdict(), &[]).remove(&0).expect("a violation")
    }

    #[track_caller]
    pub(super) fn expect(&self, kind: CauseKind, text: &str) {
        let cause = self.explain().cause.unwrap_or_else(|| panic!("expected {kind:?}"));
        assert!(
            cause.kind == kind && cause.text.contains(text),
            "expected {kind:?} with {text:?}: {cause:?}"
        );
    }
}
