//! Describes findings in words that follow the address of a node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::{FindingKind, Persistence};
use crate::id::Readable;

impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InProcess => f.write_str("in this process"),
            Self::IndependentMaster => f.write_str("independent master"),
            Self::Version { version } => write!(f, "version {}", Readable(version)),
            Self::NeverEvicts => f.write_str("evicts nothing"),
            Self::Durable => f.write_str("writes to disk before it answers"),
            Self::Permitted => f.write_str("all commands allowed"),
            Self::Encrypted => f.write_str("encrypted"),
            Self::ClockAgrees { off } => {
                write!(f, "clock within {:.1?}", (*off).max(Duration::from_millis(1)))
            }
            Self::Prompt { median } => write!(f, "answers in {median:.1?}"),
            Self::ClosesIdle { after } => {
                write!(f, "closes idle connections after {after:?} (timeout); they are opened again")
            }
            Self::SameHostLocal { nodes } => write!(f, "{} run on this machine", list(nodes)),
            Self::VersionsDiffer { versions } => write!(f, "versions differ: {}", pairs(versions)),
            Self::PoliciesDiffer { policies } => write!(f, "maxmemory-policy differs: {}", pairs(policies)),
            Self::NotExamined => f.write_str("does not report its configuration"),
            Self::Unreadable { what, reason } => {
                write!(f, "{} could not be read: {}", what.join(", "), Readable(reason))
            }
            Self::Unreachable { error } | Self::Unusable { error } => f.write_str(&error.message()),
            Self::HasReplicas { count: 1 } => {
                f.write_str("has a replica, which may miss the latest locks if it is promoted")
            }
            Self::HasReplicas { count } => {
                write!(f, "has {count} replicas, which may miss the latest locks if they are promoted")
            }
            Self::ClusterMember => {
                f.write_str("is part of a Cluster (cluster-enabled yes), which fails over and moves keys")
            }
            Self::Evicts { policy, maxmemory: 0 } => write!(
                f,
                "would evict locks if it had a memory limit (maxmemory-policy {}, maxmemory 0)",
                Readable(policy)
            ),
            Self::Evicts { policy, maxmemory } => write!(
                f,
                "evicts locks when its memory is full (maxmemory-policy {}, maxmemory {})",
                Readable(policy),
                Bytes(*maxmemory)
            ),
            Self::MayEvict { policy } => write!(
                f,
                "evicts locks when its memory is full (maxmemory-policy {}, maxmemory not reported)",
                Readable(policy)
            ),
            Self::EvictionAllowed { policy } => write!(
                f,
                "can evict a held lock and its fencing counter when its memory is full, and then grant the \
                 lock to a second holder (maxmemory-policy {}, allowEviction)",
                Readable(policy)
            ),
            Self::Unidentified { field } => write!(
                f,
                "reports no {field}, so after a restart or failover it can grant a held lock again unnoticed"
            ),
            Self::RefusesWrites { reason, setting } => {
                write!(f, "refuses every write, and so every lock")?;
                if let Some(setting) = setting {
                    write!(f, " ({})", Readable(setting))?;
                }
                write!(f, ": {}", Readable(reason))
            }
            Self::LacksReplicas { setting } => write!(
                f,
                "lacks the replicas that {} requires; from Redis 7.0 on it would refuse all locks",
                Readable(setting)
            ),
            Self::MemoryNearlyFull { used, maxmemory } => {
                write!(
                    f,
                    "uses {} of {} (maxmemory); when full, it refuses or evicts locks",
                    Bytes(*used),
                    Bytes(*maxmemory)
                )
            }
            Self::ForgetsOnRestart { persistence } => {
                write!(f, "loses locks when it restarts: {persistence}")
            }
            Self::DiskFails { file } => {
                write!(f, "could not write its {file}, and refuses locks until it can")
            }
            Self::Loading => f.write_str("is still loading its data"),
            Self::ClientsNearlyFull { connected, limit } => {
                write!(
                    f,
                    "has {connected} of {limit} connections (maxclients); at the limit, it refuses \
                     new clients"
                )
            }
            Self::NotPermitted { user, missing } => {
                write!(f, "does not allow user {}: {}", Readable(user), missing.join(", "))
            }
            Self::PlainText => {
                f.write_str("is reached in plain text: passwords and tokens can be read in transit")
            }
            Self::NoPassword => f.write_str("requires no login (its default user has no password)"),
            Self::UnusedPassword => f.write_str(
                "has no password and accepts any login, so the configured password protects nothing",
            ),
            Self::ClockOff { off, ahead, allowance } => {
                let side = if *ahead { "ahead of" } else { "behind" };
                write!(
                    f,
                    "its clock is {off:.1?} {side} the nodes' median; {allowance:.1?} are allowed for drift"
                )
            }
            Self::Slow { median, timeout } => {
                write!(f, "takes {median:.1?} for a round trip, and nodeTimeout is {timeout:?}")
            }
            Self::SameServer { first, second } => write!(f, "{first} and {second} are the same server"),
            Self::NoQuorum { usable, needed } => {
                write!(f, "no quorum: {needed} of the nodes must grant, but only {usable} can be used")
            }
            Self::SingleNode => f.write_str("there is one server: when it fails, no lock can be acquired"),
            Self::EvenNodes { nodes } => {
                write!(f, "{nodes} nodes tolerate no more failures than {}", nodes.saturating_sub(1))
            }
            Self::SameHost { host, nodes } => {
                write!(f, "{} run on one machine ({}), and fail together", list(nodes), Readable(host))
            }
            Self::Other { what, .. } => Readable(what).fmt(f),
        }
    }
}

impl fmt::Display for Persistence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("it keeps nothing on disk"),
            Self::Snapshots => f.write_str("it keeps only snapshots (save), which can be minutes old"),
            Self::NoAppendOnlyFile => f.write_str("it has no append only file (appendonly no)"),
            Self::AppendOnly { fsync } => {
                write!(f, "it answers before a write is on disk (appendfsync {})", Readable(fsync))
            }
        }
    }
}

/// Formats a number of bytes for people.
struct Bytes(u64);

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

fn list(nodes: &[Arc<str>]) -> String {
    match nodes.split_last() {
        Some((last, [])) => last.to_string(),
        Some((last, rest)) => format!("{} and {last}", rest.join(", ")),
        None => String::new(),
    }
}

fn pairs(pairs: &[(Arc<str>, String)]) -> String {
    let pair = |(node, value): &(Arc<str>, String)| format!("{node} has {}", Readable(value));
    pairs.iter().map(pair).collect::<Vec<_>>().join(", ")
}
