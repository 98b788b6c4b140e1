//! Predicts the cost of a node's restart, and names the change that avoids it. Pure code without I/O.

use std::sync::Arc;
use std::time::Duration;

use super::{Criteria, ExaminedNode};
use crate::id::{MemoryStatus, Readable};
use crate::node::{AofSetup, Durability, Examination, FindingKind, SettingsAccess};

/// The cost of a node's restart for clients with these settings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestartCost {
    /// The node's address, without credentials.
    pub node: Arc<str>,
    /// The consequence of a restart.
    pub effect: RestartEffect,
    /// The cause of the effect, in words that follow the address.
    pub reason: String,
    /// The change that avoids the cost, with all its parts. `None` if there is no cost, or if it is unknown.
    pub advice: Option<String>,
}

/// The consequence of a node's restart, apart from the time in which it is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestartEffect {
    /// The node keeps its locks, and grants at once.
    Nothing,
    /// The node grants no new locks for some time.
    Quarantine {
        /// The length of the quarantine.
        lasts: Duration,
        /// Its length while too few other nodes reply.
        at_most: Duration,
    },
    /// The node can forget locks, and grants at once. So a lock can get a second holder.
    LostLocks,
    /// Clients with `trustAof` cannot use the node even before a restart, because they cannot read its settings.
    Unusable,
    /// The node could not be examined.
    Unknown,
}

/// The effect, the reason and the advice.
type Prediction = (RestartEffect, String, Option<String>);

pub(super) fn cost(
    node: &ExaminedNode,
    durability: Durability,
    status: MemoryStatus,
    criteria: Criteria,
) -> RestartCost {
    let free = |reason: &str| (RestartEffect::Nothing, reason.to_owned(), None);
    let (effect, reason, advice) = match &node.reply {
        _ if durability == Durability::Durable => free("its store keeps locks over a restart"),
        Err(_) => (RestartEffect::Unknown, "it could not be examined".to_owned(), None),
        Ok((_, examination))
            if examination.findings.iter().any(|kind| matches!(kind, FindingKind::InProcess)) =>
        {
            free("it ends with this process, as the holders of its locks do")
        }
        Ok((_, examination)) if status == MemoryStatus::Unguarded => without_guard(examination, criteria),
        Ok((_, examination)) => with_guard(examination, criteria),
    };
    RestartCost { node: Arc::clone(&node.address), effect, reason, advice }
}

fn without_guard(examination: &Examination, criteria: Criteria) -> Prediction {
    if let Some(aof) = &examination.aof
        && (AofSetup { is_replay_unchecked: false, ..aof.clone() }) == AofSetup::default()
    {
        let reason = format!("it writes every change to disk before it replies{}", replay_condition(aof));
        return (RestartEffect::Nothing, reason, None);
    }
    // A node of several servers has no guard: a Cluster, or memcached servers that divide the keys.
    let (reason, advice) = match criteria.restart_guard || examination.host.is_none() {
        true => ("the restart guard does not cover it", "use independent servers, each as a node of its own"),
        false => ("the restart guard is off", "set `restartGuard = true` in every client"),
    };
    (RestartEffect::LostLocks, reason.to_owned(), Some(advice.to_owned()))
}

fn with_guard(examination: &Examination, criteria: Criteria) -> Prediction {
    const ALTERNATIVES: &str =
        "use Redis servers with `appendfsync always` and trustAof, or lower maxExpiration";
    let max_ttl = criteria.max_ttl.get();
    let lasts = max_ttl.saturating_add(criteria.drift.allowance(criteria.max_ttl));
    let quarantine = RestartEffect::Quarantine { lasts, at_most: lasts.saturating_add(max_ttl) };
    let Some(aof) = &examination.aof else {
        return (
            quarantine,
            "its store cannot show that it has kept its locks".to_owned(),
            Some(ALTERNATIVES.to_owned()),
        );
    };
    let forgets = examination.findings.iter().find_map(|kind| match kind {
        FindingKind::ForgetsOnRestart { persistence } => Some(persistence.to_string()),
        _ => None,
    });
    if aof.access == SettingsAccess::Hidden {
        let reason = "it does not show its settings (CONFIG GET), which trustAof needs".to_owned();
        let effect = if criteria.trust_aof { RestartEffect::Unusable } else { quarantine };
        let advice = "use servers that allow CONFIG GET, or leave trustAof off and lower maxExpiration";
        return (effect, reason, Some(advice.to_owned()));
    }
    let (effect, reason) = match forgets.or_else(|| Some(aof.defect?.cause.to_owned())) {
        _ if criteria.trust_aof && aof.access != SettingsAccess::Readable => (
            RestartEffect::Unusable,
            "this user may not read its settings (CONFIG GET), which trustAof needs".to_owned(),
        ),
        Some(cause) => (quarantine, cause),
        None if !criteria.trust_aof => (quarantine, "trustAof is off".to_owned()),
        None if aof.drops_locks => {
            (quarantine, "its default user may not replay its append only file".to_owned())
        }
        None if examination
            .findings
            .iter()
            .any(|kind| matches!(kind, FindingKind::Evicts { maxmemory: 1.., .. })) =>
        {
            let advice = "set `maxmemory-policy noeviction` in its configuration file";
            return (quarantine, "it can evict locks".to_owned(), Some(advice.to_owned()));
        }
        None => {
            let reason = format!(
                "it reloads its locks from disk (trustAof). After about {max_ttl:?} without any client, a restart \
                 still costs a wait{}",
                replay_condition(aof)
            );
            return (RestartEffect::Nothing, reason, None);
        }
    };
    (effect, reason, Some(trust_aof_advice(aof, criteria.trust_aof)))
}

/// The end of a reason, if the prediction rests on permissions that are not known.
fn replay_condition(aof: &AofSetup) -> &'static str {
    match aof.is_replay_unchecked {
        true => ". Its default user must have `~* +@all`, which only a user with `+acl|getuser` can check",
        false => "",
    }
}

/// Lists everything that `trustAof` still needs, the server's part first.
fn trust_aof_advice(aof: &AofSetup, is_on: bool) -> String {
    let mut steps = Vec::from_iter(aof.defect.map(|defect| defect.remedy.to_owned()));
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
        steps.push("add `~* +@all` to its default user, which can stay off".to_owned());
    }
    if let SettingsAccess::Denied { user } = &aof.access {
        steps.push(format!("allow `+config|get` to user {}", Readable(user)));
    }
    if !is_on {
        steps.push("set trustAof in every client (`--trust-aof`, REDLOCK_TRUST_AOF=true)".to_owned());
    }
    steps.join("; then ")
}
