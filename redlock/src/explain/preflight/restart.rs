//! Predicts the cost of a node's restart, and names the change that avoids it. Pure code without
//! I/O.
//!
//! The AOF is the append only file of Redis. A marker is the key by which the restart guard notices
//! lost data.

use std::sync::Arc;
use std::time::Duration;

use super::{Criteria, ExaminedNode};
use crate::id::{MemoryStatus, Readable};
use crate::node::{AofSetup, Code, Detail, Durability, Examination, IdStatus, SettingsAccess};

/// The cost of a node's restart for clients with these settings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestartCost {
    /// The node's address, without credentials.
    pub node: Arc<str>,
    /// The consequence of a restart.
    pub effect: RestartEffect,
    /// Why a restart has this effect. The text is meant to be printed after the node's address.
    pub reason: String,
    /// All the steps needed to avoid the cost. `None` if there is no cost, or if it is unknown.
    pub advice: Option<String>,
    /// Whether the node is a Redis without an append only file. It then loses its records of
    /// [`once_per`](crate::Lock::once_per), which no holder restores.
    pub loses_periods: bool,
}

/// The consequence of a node's restart, apart from the time in which it is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestartEffect {
    /// The node keeps its locks, and grants new ones immediately.
    Nothing,
    /// The node refuses new locks for some time.
    Quarantine {
        /// The length of the quarantine.
        lasts: Duration,
        /// The length of the quarantine if too few other nodes reply with their fencing counters.
        at_most: Duration,
    },
    /// The node can forget locks, and grants new ones immediately, so a lock can get a second
    /// holder.
    LostLocks,
    /// Clients with `trustAof` cannot use the node even before a restart, because they cannot read
    /// its settings.
    Unusable,
    /// The node could not be examined.
    Unknown,
}

/// A [`RestartCost`] without its node.
struct Prediction {
    effect: RestartEffect,
    reason: String,
    advice: Option<String>,
}

impl Prediction {
    fn new(effect: RestartEffect, reason: &str) -> Self {
        Self { effect, reason: reason.to_owned(), advice: None }
    }

    fn with_advice(self, advice: &str) -> Self {
        Self { advice: Some(advice.to_owned()), ..self }
    }
}

/// Predicts the cost of restarting this node, from its kind of store, its settings and the client's
/// settings.
pub(super) fn cost(node: &ExaminedNode, criteria: Criteria) -> RestartCost {
    let Prediction { effect, reason, advice } = predict(node, criteria);
    RestartCost { node: Arc::clone(&node.address), effect, reason, advice, loses_periods: lacks_aof(node) }
}

fn lacks_aof(node: &ExaminedNode) -> bool {
    let Ok((_, examination)) = &node.reply else { return false };
    examination.findings.iter().any(|found| matches!(found.detail, Detail::Forgets { has_aof: false, .. }))
}

fn predict(node: &ExaminedNode, criteria: Criteria) -> Prediction {
    if node.durability == Durability::Durable {
        return with_durable_store(node);
    }

    let Ok((_, examination)) = &node.reply else {
        return Prediction::new(RestartEffect::Unknown, "it could not be examined");
    };
    if examination.findings.iter().any(|found| found.is(Code::InProcess)) {
        let reason = "it ends with this process, as the holders of its locks do";
        return Prediction::new(RestartEffect::Nothing, reason);
    }

    if node.status == MemoryStatus::Unguarded {
        return without_guard(examination, criteria);
    }
    with_guard(examination, criteria)
}

fn with_durable_store(node: &ExaminedNode) -> Prediction {
    let id_status = node.reply.as_ref().ok().and_then(|(identity, _)| identity.id_status);
    match id_status {
        None => Prediction::new(RestartEffect::Nothing, "its store keeps locks across restarts"),
        Some(IdStatus::Ignored) => {
            let reason = "it keeps its locks, but without its data it can grant a held lock again";
            Prediction::new(RestartEffect::Nothing, reason)
                .with_advice("set `restartGuard = true` in every client")
        }
        Some(_) => Prediction::new(
            RestartEffect::Nothing,
            "it keeps its locks; without its data it gets a quarantine",
        ),
    }
}

/// Predicts the restart of a node that the restart guard does not cover. It grants again at once,
/// so locks are lost unless its AOF keeps them all.
fn without_guard(examination: &Examination, criteria: Criteria) -> Prediction {
    if let Some(aof) = &examination.aof
        && has_no_known_defect(aof)
    {
        let reason = format!("it writes every change to disk before it replies{}", replay_condition(aof));
        return Prediction::new(RestartEffect::Nothing, &reason);
    }

    // Do not advise turning the restart guard on if it is on already, or if it cannot cover this
    // node. It never covers a node that consists of several servers, such as a Cluster or sharded
    // memcached.
    if criteria.restart_guard || examination.host.is_none() {
        return Prediction::new(RestartEffect::LostLocks, "the restart guard does not cover it")
            .with_advice("use independent servers, each as a node of its own");
    }

    Prediction::new(RestartEffect::LostLocks, "the restart guard is off")
        .with_advice("set `restartGuard = true` in every client")
}

/// Whether the AOF passed every check, ignoring the replay check if it could not be run.
fn has_no_known_defect(aof: &AofSetup) -> bool {
    // The default value describes an AOF without any problem.
    let checked = AofSetup { is_replay_unchecked: false, ..aof.clone() };
    checked == AofSetup::default()
}

/// A node with a marker gets a quarantine after a restart, unless `trustAof` is on and all its
/// conditions hold.
fn with_guard(examination: &Examination, criteria: Criteria) -> Prediction {
    // A quarantine outlasts every lock that the node may have forgotten. The node then needs the
    // fencing counters of other nodes. It waits one more `max_ttl` for those that do not reply.
    let max_ttl = criteria.max_ttl.get();
    let lasts = max_ttl.saturating_add(criteria.drift.allowance(criteria.max_ttl));
    let quarantine = RestartEffect::Quarantine { lasts, at_most: lasts.saturating_add(max_ttl) };

    let Some(aof) = &examination.aof else {
        return Prediction::new(quarantine, "this store cannot prove that its locks survived a restart")
            .with_advice("use Redis servers with `appendfsync always` and trustAof, or lower maxExpiration");
    };

    if aof.access == SettingsAccess::Hidden {
        let effect = if criteria.trust_aof { RestartEffect::Unusable } else { quarantine };
        return Prediction::new(effect, "it does not show its settings (CONFIG GET), which trustAof needs")
            .with_advice("use servers that allow CONFIG GET, or leave trustAof off and lower maxExpiration");
    }

    let advice = trust_aof_advice(aof, criteria.trust_aof);
    if criteria.trust_aof && aof.access != SettingsAccess::Readable {
        let reason = "this user may not read its settings (CONFIG GET), which trustAof needs";
        return Prediction::new(RestartEffect::Unusable, reason).with_advice(&advice);
    }
    if let Some(reason) = reason_to_distrust(examination, aof, criteria.trust_aof) {
        return Prediction::new(quarantine, &reason).with_advice(&advice);
    }

    if examination
        .findings
        .iter()
        .any(|found| matches!(found.detail, Detail::Evicts { maxmemory: Some(1..), .. }))
    {
        return Prediction::new(quarantine, "it can evict locks")
            .with_advice("set `maxmemory-policy noeviction` in its configuration file");
    }

    let reason = format!(
        "it reloads its locks from disk (trustAof). A restart still costs a wait if no client has run for \
         about {max_ttl:?}{}",
        replay_condition(aof)
    );
    Prediction::new(RestartEffect::Nothing, &reason)
}

/// Returns the first reason why a client would not rely on this server's AOF. The caller checks
/// eviction itself. The order only selects the text: each reason predicts the same quarantine.
fn reason_to_distrust(examination: &Examination, aof: &AofSetup, trust_aof: bool) -> Option<String> {
    for finding in &examination.findings {
        if let Detail::Forgets { reason, .. } = &finding.detail {
            return Some(reason.clone());
        }
    }

    if let Some(defect) = aof.defects.first() {
        return Some(defect.cause.to_owned());
    }
    if !trust_aof {
        return Some("trustAof is off".to_owned());
    }
    if aof.drops_locks {
        return Some("its default user is not allowed to replay its append only file".to_owned());
    }
    None
}

/// A caveat to append to the reason if the permissions for replaying the AOF could not be checked.
fn replay_condition(aof: &AofSetup) -> &'static str {
    if !aof.is_replay_unchecked {
        return "";
    }

    ". Its default user must have `~* +@all`; checking that requires `+acl|getuser`"
}

/// Lists everything that `trustAof` still needs, the server's part first.
fn trust_aof_advice(aof: &AofSetup, is_on: bool) -> String {
    let mut steps = Vec::from_iter(aof.defects.iter().map(|defect| defect.remedy.to_owned()));
    if !aof.missing_settings.is_empty() {
        let lines: Vec<_> = aof.missing_settings.iter().map(|line| format!("`{line}`")).collect();
        let verb = if aof.access == SettingsAccess::Readable {
            "start the server"
        } else {
            "check that the server starts"
        };
        steps.push(format!("{verb} with {}", lines.join(", ")));
    }
    if aof.drops_locks {
        steps.push("add `~* +@all` to its default user, which can stay disabled".to_owned());
    }
    if let SettingsAccess::Denied { user } = &aof.access {
        steps.push(format!("allow `+config|get` to user {}", Readable(user)));
    }

    if !is_on {
        steps.push("set trustAof in every client (`--trust-aof`, REDLOCK_TRUST_AOF=true)".to_owned());
    }
    steps.join("; then ")
}
