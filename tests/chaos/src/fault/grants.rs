//! Bounds the age of a lock from the Redis traffic, for a program that reports no validity.
//!
//! The replies of scripts have no fixed meaning, so the last call with each kind of reply may have
//! been the acquire.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use redlock_testkit::network::{Command, Message, Stage};

use super::classify::{Access, Outcome, access, created_key, first_key, is_conditional_write, outcome};
use crate::history::nanos;

/// The most kinds of writes that are kept for a client and a node.
const MAX_WRITES: usize = 64;

/// The writes of each client since its last hold, by client and node.
#[derive(Default)]
pub(crate) struct Grants(BTreeMap<(usize, usize), Writes>);

#[derive(Default)]
struct Writes {
    latest: Vec<Write>,
    /// Whether the next write follows `leave`, and so is the release.
    expects_release: bool,
}

struct Write {
    command: Arc<Command>,
    at: u64,
    /// `None` once the lock's holder has left. The call was then refused if it is repeated,
    /// whatever its reply.
    outcome: Option<Outcome>,
}

impl Write {
    /// The command with its script and its first key.
    fn kind(&self) -> (&str, Option<u64>, Option<&String>) {
        (&self.command.name, self.command.script, first_key(&self.command))
    }

    fn names(&self, lock: &str) -> bool {
        self.command.arguments.iter().any(|word| word.contains(lock))
    }
}

impl Grants {
    pub(crate) fn record(&mut self, message: &Message) {
        let Some(reply) = &message.reply else { return };
        let command = &message.command;
        if message.stage != Stage::Received
            || access(command) != Access::Write
            || outcome(reply) == Outcome::Error
        {
            return;
        }

        let writes = self.0.entry((message.client, message.node)).or_default();
        let is_release = std::mem::take(&mut writes.expects_release);
        let may_be_grant = created_key(command, reply) || !is_release && !is_conditional_write(command);
        if !may_be_grant {
            return;
        }

        let new =
            Write { command: Arc::clone(command), at: message.at.as_nanos(), outcome: Some(outcome(reply)) };
        writes
            .latest
            .retain(|old| old.kind() != new.kind() || old.outcome.is_some() && old.outcome != new.outcome);
        writes.latest.truncate(MAX_WRITES - 1);
        writes.latest.insert(0, new);
    }

    /// Forgets the writes of a hold that has ended.
    pub(crate) fn forget(&mut self, client: usize, name: &str, has_left: bool) {
        if has_left {
            let all = self.0.values_mut().flat_map(|writes| &mut writes.latest);
            for write in all.filter(|write| write.names(name)) {
                write.outcome = None;
            }
        }

        for (_, writes) in self.0.range_mut((client, 0)..(client + 1, 0)) {
            *writes = Writes { latest: Vec::new(), expects_release: has_left };
        }
    }

    /// A node on which a holder has written the key of its lock, and that key.
    pub(crate) fn key_of(&self, client: usize, name: &str) -> Option<(usize, &String)> {
        self.0.range((client, 0)..(client + 1, 0)).find_map(|(&(_, node), writes)| {
            let keys = writes.latest.iter().filter_map(|write| first_key(&write.command));

            // Longer keys with the name are counters and queues.
            let key = keys.filter(|key| key.contains(name)).min_by_key(|key| key.len())?;
            Some((node, key))
        })
    }

    pub(crate) fn has_traffic(&self) -> bool {
        !self.0.is_empty()
    }

    /// The earliest time at which a client can have been granted a lock that it holds `now`.
    pub(crate) fn earliest(&self, client: usize, name: &str, now: u64, ttl: Duration) -> Option<u64> {
        let all = self.0.range((client, 0)..(client + 1, 0)).flat_map(|(_, writes)| &writes.latest);
        let recent = all.filter(|write| now.saturating_sub(write.at) < nanos(ttl));

        // Keys without the lock's name count only if none has it.
        recent.min_by_key(|write| (!write.names(name), write.at)).map(|write| write.at)
    }
}
