//! The wording of the findings about a Redis server that need more than one line.

use std::fmt;

use super::permissions;
use crate::backend::redis::codec::failure::{NEEDED_REPLICAS, RESTORE_COMMANDS};
use crate::id::Readable;
use crate::node::{Code, Detail, Finding, NodeErrorKind};

pub(super) fn has_replicas(count: u64) -> Finding {
    let text = match count {
        1 => "has a replica, which may miss the latest locks if it is promoted".to_owned(),
        _ => format!("has {count} replicas, which may miss the latest locks if they are promoted"),
    };
    Code::HasReplicas
        .warning(text)
        .with_advice("remove the replicas and any automatic failover: use independent masters")
}

pub(super) fn loading() -> Finding {
    Code::Loading
        .warning("is still loading its data")
        .with_advice("run `redlock wait`, which returns once it has loaded")
        .blocking(NodeErrorKind::NotReady)
}

/// The server refuses every write for lack of replicas. `reason` is its own error message.
pub(super) fn refuses_without_replicas(reason: &str) -> Finding {
    Code::RefusesWrites
        .error(format!("refuses every write, and so every lock ({NEEDED_REPLICAS}): {reason}"))
        .with_advice(advice_on_replicas())
        .with_detail(Detail::RefusesWrites { reason: reason.to_owned(), is_caused_by_setting: true })
}

/// The server lacks replicas, but its version still lets scripts write.
pub(super) fn lacks_replicas() -> Finding {
    Code::MissingReplicas
        .warning(format!(
            "lacks the replicas that {NEEDED_REPLICAS} requires; from Redis 7.0 on it would refuse all locks"
        ))
        .with_advice(advice_on_replicas())
}

fn advice_on_replicas() -> String {
    format!(
        "bring its replicas back; or set {NEEDED_REPLICAS} to 0 there, but only if no replica can ever replace it"
    )
}

pub(super) fn memory_nearly_full(used: u64, maxmemory: u64) -> Finding {
    let finding = Code::MemoryNearlyFull
        .warning(format!(
            "uses {} of {} (maxmemory); when full, it refuses or evicts locks",
            Bytes(used),
            Bytes(maxmemory)
        ))
        .with_advice("raise maxmemory, move other data elsewhere, or lower fencingRetention if you use many lock names");
    if used < maxmemory {
        return finding;
    }

    // The test write can miss this: it reaches only one master of a Cluster, and is skipped if its
    // key exists.
    let reason = "memory is full (maxmemory)".to_owned();
    finding.with_detail(Detail::CannotGrant { kind: NodeErrorKind::ReadOnly, reason })
}

/// The server has no AOF. `save` is that setting, if it could be read.
pub(super) fn has_no_aof(save: Option<&str>) -> Finding {
    let reason = match save {
        Some("") => "it keeps nothing on disk",
        Some(_) => "it keeps only snapshots (save), which can be minutes old",
        None => "it has no append only file (appendonly no)",
    };
    forgets(reason.to_owned(), false)
}

/// The server's AOF can lack its last writes.
pub(super) fn syncs_late(fsync: &str) -> Finding {
    forgets(format!("it answers before a write is on disk (appendfsync {})", Readable(fsync)), true)
}

fn forgets(reason: String, has_aof: bool) -> Finding {
    Code::RestartLosesLocks
        .warning(format!("loses locks when it restarts: {reason}"))
        .with_advice(
            "safe with the restart guard, but costs a quarantine; without it, set appendonly yes and \
             appendfsync always, with io-threads 1, or start the server again only after maxExpiration",
        )
        .with_detail(Detail::Forgets { reason, has_aof })
}

pub(super) fn disk_fails(file: &str) -> Finding {
    Code::DiskFails
        .warning(format!("could not write its {file}, and refuses locks until it can"))
        .with_advice("free up disk space; see its log for the reason")
        .blocking(NodeErrorKind::ReadOnly)
}

pub(super) fn not_permitted(user: &str, missing: &[String]) -> Finding {
    Code::NotPermitted
        .error(format!("does not allow user {user}: {}", missing.join(", ")))
        .with_advice(format!("ACL SETUSER {} {}", Readable(user), permissions::acl_rules(missing)))
        .blocking(NodeErrorKind::Denied)
}

pub(super) fn lacks_commands(commands: &[&str]) -> Finding {
    Code::NotPermitted
        .error(format!("has renamed or disabled commands that locks need: {}", commands.join(", ")))
        .with_advice(RESTORE_COMMANDS)
        .blocking(NodeErrorKind::Unsupported)
}

pub(super) fn no_password() -> Finding {
    Code::NoLogin
        .warning("requires no login (its default user has no password)")
        .with_advice("set requirepass or ACL users there, and log in")
}

pub(super) fn unused_password() -> Finding {
    Code::UnusedPassword
        .warning("has no password and accepts any login, so the configured password protects nothing")
        .with_advice("set requirepass there, or leave the password out here")
}

/// Formats a number of bytes for people.
pub(super) struct Bytes(pub(super) u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        match UNITS.iter().find(|(_, size)| self.0 >= *size) {
            #[allow(clippy::cast_precision_loss, reason = "one digit is shown")]
            Some((unit, size)) => write!(f, "{:.1} {unit}", self.0 as f64 / *size as f64),
            None => write!(f, "{} bytes", self.0),
        }
    }
}

#[test]
fn control_characters_from_a_server_are_escaped() {
    let evil = "\u{1b}[2J";
    for (finding, count) in
        [(super::judge::evicts(evil, Some(1)), 1), (syncs_late(evil), 1), (not_permitted(evil, &[]), 2)]
    {
        let text = finding.to_string();
        assert_eq!(text.matches("\\u{1b}").count(), count, "{text}");
    }
}

#[test]
fn advice_is_the_command_that_grants_missing_permissions() {
    let missing = ["SET", "SCRIPT LOAD", "SET on keys a:*", "GET on keys a:*"].map(str::to_owned);
    assert_eq!(not_permitted("locker", &missing).advice(), Some("ACL SETUSER locker +set +script|load ~a:*"));
}
