//! Learns which reads of a program are checks: the client's next command writes the key that it has
//! read.
//!
//! The key can change its owner between the two commands. A read that only polls has no such write.

use std::collections::BTreeSet;

use redlock_testkit::network::{Command, Reply};

use crate::fault::classify::{Signature, first_key};

/// The most kinds of reads that are remembered.
const MAX_KINDS: usize = 32;
/// The most scripts that are remembered.
const MAX_SCRIPTS: usize = 256;

/// Identifies a kind of read.
pub(super) type CheckId = usize;

/// The state of a client at a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Waiting,
    Holding,
    Releasing,
}

/// A kind of read that a write has followed.
#[derive(Clone, Copy)]
pub(in crate::fault) struct Check {
    pub(super) id: CheckId,
    pub(super) phase: Phase,
}

/// A read that no other command of its client has followed on its node.
#[derive(Clone)]
pub(super) struct Read {
    pub(super) id: CheckId,
    key: String,
}

impl Read {
    pub(super) fn has_key_of(&self, command: &Command) -> bool {
        command.arguments.contains(&self.key)
    }
}

#[derive(PartialEq, Eq)]
struct Kind {
    phase: Phase,
    signature: Signature,
    /// The key without the name of its lock.
    pattern: String,
}

struct Counts {
    kind: Kind,
    reads: usize,
    writes: usize,
    /// The scripts of those writes. `None` stands for plain commands.
    scripts: BTreeSet<Option<u64>>,
}

#[derive(Default)]
pub(super) struct Checks {
    kinds: Vec<Counts>,
    /// The scripts that clients also call without a read, such as an acquire that follows a poll.
    independent: BTreeSet<u64>,
}

impl Checks {
    pub(super) fn record_read(
        &mut self,
        phase: Phase,
        lock: &str,
        command: &Command,
        reply: &Reply,
    ) -> Option<Read> {
        let key = first_key(command)?.clone();
        let kind = Kind { phase, signature: Signature::new(command, reply), pattern: key.replace(lock, "") };

        let id = self.kinds.iter().position(|counts| counts.kind == kind).unwrap_or(self.kinds.len());
        if id == MAX_KINDS {
            return None;
        }
        if id == self.kinds.len() {
            self.kinds.push(Counts { kind, reads: 0, writes: 0, scripts: BTreeSet::new() });
        }

        self.kinds[id].reads += 1;
        Some(Read { id, key })
    }

    /// Records a request, with the read that precedes it if the request writes that key.
    pub(super) fn record_request(&mut self, command: &Command, read: Option<CheckId>) {
        let Some(id) = read else {
            if self.independent.len() < MAX_SCRIPTS {
                self.independent.extend(command.script);
            }
            return;
        };

        let counts = &mut self.kinds[id];
        counts.writes += 1;
        if counts.scripts.len() < MAX_SCRIPTS {
            counts.scripts.insert(command.script);
        }
    }

    /// Whether a write with this script, or without any, may depend on a read.
    pub(super) fn may_depend(&self, script: Option<u64>) -> bool {
        script.is_none_or(|script| !self.independent.contains(&script))
    }

    /// Drops the checks so far, once it is known that their keys belong to no lock.
    pub(super) fn forget_writes(&mut self) {
        for counts in &mut self.kinds {
            counts.writes = 0;
            counts.scripts.clear();
        }
    }

    fn is_check(&self, counts: &Counts) -> bool {
        counts.scripts.iter().any(|&script| self.may_depend(script))
    }

    /// Whether the reply already shows that a write will follow. A stale key, say, looks like any
    /// other.
    pub(super) fn predicts_write(&self, id: CheckId) -> bool {
        // The latest read has had no time for its write.
        2 * self.kinds[id].writes >= self.kinds[id].reads
    }

    pub(super) fn all(&self) -> Vec<Check> {
        let checks = self.kinds.iter().enumerate().filter(|(_, counts)| self.is_check(counts));
        checks.map(|(id, counts)| Check { id, phase: counts.kind.phase }).collect()
    }
}
