//! Refuses a node that the restart guard cannot protect, until the user turns the guard off.

use super::{BuildError, NodeConfig};
use crate::engine::settings::Settings;
use crate::node::{GuardGap, Node};

const MOVES_LOCKS: &str = "That moves the locks, so stop every client that has this setting first";

/// Fails if the client relies on a restart guard that this node lacks.
pub(super) fn refuse(node: &dyn Node, settings: &Settings) -> Result<(), BuildError> {
    if !settings.restart_guard {
        return Ok(());
    }
    let abilities = node.abilities();
    let is_too_short = abilities.own_quarantine.is_some_and(|length| length < settings.max_ttl.get());
    let Some(gap) = abilities.guard_gap.or(is_too_short.then_some(GuardGap::ShortQuarantine)) else {
        return Ok(());
    };

    Err(refusal(node.address().to_owned(), gap))
}

/// As [`refuse`], for a node that has not been started.
pub(super) fn refuse_config(config: &NodeConfig, settings: &Settings) -> Result<(), BuildError> {
    match config.guard_gap() {
        Some(gap) if settings.restart_guard => Err(refusal(config.address(), gap)),
        _ => Ok(()),
    }
}

fn refusal(node: String, gap: GuardGap) -> BuildError {
    BuildError::Unguardable { node, problem: problem(gap).to_owned(), remedy: remedy(gap) }
}

fn problem(gap: GuardGap) -> &'static str {
    match gap {
        GuardGap::Cluster => {
            "it is a Redis Cluster (several addrs, or cluster = true), which can grant a held lock again after a \
             restart or failover"
        }
        GuardGap::Shards => {
            "its locks are spread over several addrs, and a server that restarts can grant a held lock again"
        }
        GuardGap::ClearedAtLogout => {
            "systemd removes this directory when its user logs out, even while locks are held"
        }
        GuardGap::PrivateTmp => {
            "this directory is private to one service (PrivateTmp), so other processes can hold the same locks"
        }
        GuardGap::StartedWithout => {
            "it was started without the guard and passed to LocksBuilder::node, so it can grant a held lock \
             again after it has lost its data"
        }
        GuardGap::ShortQuarantine => {
            "it was passed to LocksBuilder::node, so its quarantine lasts only 30 s, which is less than max_ttl"
        }
    }
}

fn remedy(gap: GuardGap) -> String {
    let (safe_way, exception) = match gap {
        GuardGap::Cluster => (
            format!("Use independent masters as the nodes of [lock.redlock]. {MOVES_LOCKS}"),
            "a second holder is harmless",
        ),
        GuardGap::Shards => (
            format!("Use independent servers as the nodes of [lock.redlock], each as memcached://HOST. {MOVES_LOCKS}"),
            "a second holder is harmless",
        ),
        GuardGap::ClearedAtLogout => (
            format!("Choose a directory below /run/lock or /var/lib. {MOVES_LOCKS}"),
            "that user lingers (loginctl enable-linger)",
        ),
        GuardGap::PrivateTmp => (
            format!("Choose a shared directory below /run/lock or /var/lib. {MOVES_LOCKS}"),
            "no other program takes these locks",
        ),
        GuardGap::StartedWithout => (
            "Call restart_guard(true) on its RedisConfig or MemcachedConfig, or pass a directory's FileConfig to \
             LocksBuilder::file"
                .to_owned(),
            "a second holder is harmless",
        ),
        GuardGap::ShortQuarantine => {
            ("Pass its EtcdConfig to LocksBuilder::etcd".to_owned(), "a second holder is harmless")
        }
    };

    format!("{safe_way}. Or, if {exception}, set restartGuard = false (in Rust: restart_guard(false))")
}
