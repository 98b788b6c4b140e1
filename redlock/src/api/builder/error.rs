//! Errors from building a [`Locks`](crate::Locks).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::LocksBuilder;
use crate::api::error::{OutdatedNodeSet, describe_long_delay};
use crate::backend::settings::config_error::StoreConfigError;
use crate::engine::fleet::start;
use crate::explain::preflight;
use crate::id::{InvalidTtl, LockName, debug_as_message};
use crate::node::{Cause, Finding, NodeError};
use crate::protocol::{InvalidDriftFactor, InvalidQuorum, Quorum};

/// A [`Locks`](crate::Locks) could not be built. No connections or threads are left behind.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// There are no nodes or too many, or the quorum is not a majority of them.
    #[error(transparent)]
    Quorum(#[from] InvalidQuorum),
    /// The TTL, or the longest TTL, is out of range.
    #[error(transparent)]
    Ttl(#[from] InvalidTtl),
    /// The default TTL is longer than the maximum TTL.
    #[error(
        "a TTL of {ttl:?} is above maxExpiration, which is {max:?}; use a TTL of at most {max:?}. A held \
         lock is renewed, so the work can take longer than the TTL. Limit its duration with renew_at_most \
         (run --max-time), or its frequency with once_per (run --once-per). Or raise maxExpiration on every \
         client (max_ttl, --max-ttl, REDLOCK_MAX_EXPIRATION). Redis and memcached store the value: stop all \
         clients, and run `redlock init --max-ttl={ttl:?}` first (in Rust: `.init()`, once)"
    )]
    TtlAboveMax {
        /// The TTL.
        ttl: Duration,
        /// The maximum TTL.
        max: Duration,
    },
    /// A node cannot keep a lock for the default TTL and the
    /// [takeover delay](crate::LocksBuilder::takeover_delay).
    #[error("{}", describe_long_delay(node, *needed, *limit))]
    #[non_exhaustive]
    DelayTooLong {
        /// The address of the node.
        node: Arc<str>,
        /// The TTL plus the takeover delay.
        needed: Duration,
        /// The longest time for which the node can keep a lock.
        limit: Duration,
    },
    /// The drift factor is out of range.
    #[error(transparent)]
    DriftFactor(#[from] InvalidDriftFactor),
    /// A pause or timeout is so short that it would cause a busy loop.
    #[error("{key} = {value:?} is too short; it must be at least 1 ms")]
    TooShort {
        /// The name of the setting.
        key: &'static str,
        /// Its value.
        value: Duration,
    },
    /// The handoff limit would keep other processes out for too long.
    #[error("handoff = {handoff} is too large; it must be at most {most}, or 0 for none")]
    HandoffTooLarge {
        /// The configured value.
        handoff: u32,
        /// The maximum.
        most: u32,
    },
    /// The settings of a store are invalid.
    #[error(transparent)]
    Store(#[from] StoreConfigError),
    /// The configuration cannot be used.
    #[cfg(feature = "config")]
    #[error(transparent)]
    Config(#[from] crate::api::error::config::ConfigError),
    /// A URL or the configuration names a backend that this program was built without.
    #[error(
        "this program was built without the cargo feature `{feature}` of redlock-quorum, which the configuration needs"
    )]
    NotBuilt {
        /// The feature.
        feature: &'static str,
    },
    /// [`LocksBuilder::prefix`](crate::LocksBuilder::prefix) differs from the prefix in a node's own
    /// configuration.
    #[error(
        "{node} has the prefix {of_node:?} in its own configuration, but LocksBuilder::prefix is {of_builder:?}, \
         which applies only to nodes(). To keep the keys of running clients, remove that call and give each node \
         from nodes() a configuration with the prefix {of_builder:?} (such as RedisConfig::prefix). To use \
         {of_builder:?} on this node too, stop all its clients first, and set it in the node's configuration"
    )]
    #[non_exhaustive]
    PrefixConflict {
        /// The node's address.
        node: String,
        /// The prefix in its configuration.
        of_node: String,
        /// The builder's prefix.
        of_builder: String,
    },
    /// A prefix, a directory or the path of a ZooKeeper URL looks damaged: it has an unexpanded
    /// variable, for example, or a carriage return. The client would not exclude those with the
    /// intended value.
    #[error("{}", explain_damage(setting, value.as_deref(), problem))]
    #[non_exhaustive]
    DamagedLocation {
        /// `prefix`, `directory` or `path`.
        setting: &'static str,
        /// Its value, unless that may contain a secret.
        value: Option<String>,
        /// What is wrong with it.
        problem: String,
    },
    /// The variable `REDLOCK_CA_FILE` asks for TLS, but a node of the configuration has none.
    #[error(
        "REDLOCK_CA_FILE is set, but {node} is configured without TLS, and that variable does not enable it. Ask \
         for TLS in each URL, as in rediss://, or with caFile in a file. Otherwise unset the variable"
    )]
    #[non_exhaustive]
    TlsExpected {
        /// The node's address.
        node: String,
    },
    /// The [restart guard](crate::LocksBuilder::restart_guard) is on, but cannot protect a node: a
    /// Redis Cluster, a sharded memcached, a directory that a logout removes or that is private to
    /// a service, or a built-in node that was started without the guard.
    #[error("the restart guard cannot protect {node}: {problem}. {remedy}")]
    #[non_exhaustive]
    Unguardable {
        /// The node's address.
        node: String,
        /// How the node could give a lock a second holder.
        problem: String,
        /// What to change.
        remedy: String,
    },
    /// The same address was given twice. One node must not have two votes.
    #[error("{address} is given twice; every node must be a separate server")]
    DuplicateNode {
        /// The address.
        address: String,
    },
    /// Two addresses lead to the same server. One node must not have two votes.
    #[error("{}", start::same_server_text(first, second))]
    SameServer {
        /// One address.
        first: String,
        /// The other address.
        second: String,
    },
    /// A setting must be changed, either in this client or on these nodes. Waiting does not help.
    #[error("{} cannot be used: {}", if nodes.len() == 1 { "a node" } else { "nodes" }, list(nodes))]
    Misconfigured {
        /// The error of each affected node.
        nodes: Vec<NodeError>,
    },
    /// The node set was changed, and this client still has the earlier list.
    #[error("{}", OutdatedNodeSet { ours: *ours, theirs: *theirs })]
    NodeSetChanged {
        /// The number of this client's node set.
        ours: u64,
        /// The number of the node set in force.
        theirs: u64,
    },
    /// Too few nodes can be reached.
    #[error(
        "no quorum: {} of {} node{} must answer, and {} did not: {}{}",
        quorum.size(), quorum.nodes(), if quorum.nodes() == 1 { "" } else { "s" }, nodes.len(), list(nodes),
        advice_on_starting(nodes)
    )]
    NoQuorum {
        /// The quorum that is needed.
        quorum: Quorum,
        /// The nodes that did not reply, each with its reason.
        nodes: Vec<NodeError>,
    },
    /// [`init`](crate::LocksBuilder::init) did not reach every node, or could not change its
    /// marker. Repeat it when all nodes can be reached.
    #[error(
        "not every node was initialised; run init again when all of them can be reached: {}",
        list(nodes)
    )]
    InitIncomplete {
        /// The nodes that were not initialised, each with its reason.
        nodes: Vec<NodeError>,
    },
    /// [`init`](crate::LocksBuilder::init) has changed nothing, because a lock is held. A node that
    /// has forgotten this lock could grant it again.
    #[error(
        "init has changed nothing: {}. A service should call build() instead, which admits restarted nodes \
         safely. To change a setting, stop all clients first, and wait until their locks have ended. \
         `redlock init --force` continues anyway, at the risk of a second holder",
        describe_held(names, unlisted)
    )]
    #[non_exhaustive]
    LocksHeld {
        /// The locks that at least one node shows.
        names: Vec<LockName>,
        /// The nodes that did not list their locks in time, each with its reason.
        unlisted: Vec<NodeError>,
        /// The same builder, except that its `init` ignores held locks. **They can then get a second
        /// holder.**
        forced: Box<LocksBuilder>,
    },
    /// Locks could be lost on these nodes. In [strict](crate::LocksBuilder::strict) mode, warnings
    /// also cause this error.
    #[error("preflight: {}", preflight::OneLine(findings))]
    Preflight {
        /// The findings, each with its node and advice.
        findings: Vec<Finding>,
    },
    /// The process lacks threads or file descriptors, or a sandbox refuses a system call that the
    /// client's threads need. In the first case, another attempt may succeed.
    #[error("{}", explain_failed_start(.0))]
    Threads(Arc<io::Error>),
}

debug_as_message!(BuildError);

fn explain_damage(setting: &str, value: Option<&str>, problem: &str) -> String {
    let value = value.map(|value| format!(" {value:?}")).unwrap_or_default();
    let alternative = match setting {
        "directory" => ". If the directory really has this name, reach it through a symbolic link",
        _ => "",
    };
    format!(
        "the {setting}{value} {problem}, so this client would not exclude those with the intended value. \
         Correcting it moves the locks, so stop every client that has this setting first{alternative}"
    )
}

pub(super) fn describe_held(names: &[LockName], unlisted: &[NodeError]) -> String {
    match names {
        [] => format!("locks may be held ({})", list(unlisted)),
        [name] => format!("the lock {name} is held"),
        [name, ..] => format!("{} locks are held, among them {name}", names.len()),
    }
}

fn explain_failed_start(error: &io::Error) -> String {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};

    if matches!(error.kind(), PermissionDenied | Unsupported | InvalidInput) {
        return format!(
            "the system refuses a call that the client needs: {error}; allow it in the system call \
             filter of the sandbox or container"
        );
    }

    format!(
        "the client lacks threads or file descriptors: {error}; try again, or raise the limit \
         (ulimit -u, ulimit -n)"
    )
}

impl BuildError {
    /// Adds the position of a malformed URL to the error. The URL itself is not shown, because it
    /// may contain a password.
    pub(super) fn at_node(mut self, index: usize) -> Self {
        if let Self::Store(StoreConfigError::Url { reason, .. }) = &mut self {
            *reason = format!("node {}: {reason}", index + 1);
        }
        self
    }
}

/// Lists the nodes with their errors. Nodes with the same error are grouped.
fn list(nodes: &[NodeError]) -> String {
    let mut groups: Vec<(String, &str)> = Vec::new();
    for NodeError { node, detail, .. } in nodes {
        match groups.iter_mut().find(|(_, known)| known == detail) {
            Some((addresses, _)) => addresses.extend([", ", node]),
            None => groups.push((node.to_string(), detail)),
        }
    }

    let messages: Vec<_> =
        groups.iter().map(|(addresses, detail)| format!("{addresses}: {detail}")).collect();
    messages.join("; ")
}

/// Suggests a start without a quorum, unless that would only hide a likely mistake in the settings.
fn advice_on_starting(nodes: &[NodeError]) -> &'static str {
    if nodes.iter().any(|error| error.cause == Cause::CertificateInDoubt) {
        return "";
    }
    "; a service can start anyway with start_without_quorum()"
}
