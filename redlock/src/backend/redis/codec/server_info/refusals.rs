//! Explains why a server cannot be a node.

use super::field;
use crate::backend::fault::Fault;
use crate::node::{Cause, NodeErrorKind};

pub(super) fn garnet() -> Fault {
    unsupported(
        "the server is Garnet, whose scripts are not atomic by default, so two clients could get one lock; use \
         Redis or Valkey",
    )
}

pub(super) fn kvrocks() -> Fault {
    unsupported(
        "the server is Kvrocks, which reports no process id and is not known to run the lock's scripts \
         correctly; use Redis or Valkey",
    )
}

pub(super) fn sentinel() -> Fault {
    unsupported(
        "the server is a Sentinel, which stores no locks; give masterName and addrs in [lock.redis] \
         (RedisConfig::sentinel), or the address of a master",
    )
}

pub(super) fn old_version(version: &str) -> Fault {
    unsupported(format!("the server is version {version}; 6.0 or later is needed"))
}

/// The server's `INFO` lacks `field`, which a marker contains.
pub(super) fn unguardable(field: &str) -> Fault {
    let detail = format!(
        "the server's INFO has no {field}, so the restart guard cannot detect a restart or failover; if \
         you can accept a lock being granted twice, use it as the only node with restartGuard = false"
    );
    unsupported(detail).with_cause(Cause::Unguardable)
}

pub(super) fn replica(role: &str, replication: &str) -> Fault {
    let master = match (field(replication, "master_host"), field(replication, "master_port")) {
        (Some(host), Some(port)) => format!(" of {host}:{port}"),
        _ => String::new(),
    };
    let detail = format!("the server is a replica{master} (role:{role}); a lock node must be a master");
    Fault::not_applied(NodeErrorKind::ReadOnly, detail)
}

pub(super) fn active_replica() -> Fault {
    unsupported(
        "the server is an active replica of KeyDB (role:active-replica), so another master could \
         grant the same lock; set active-replica no",
    )
}

pub(super) fn missing(name: &str) -> Fault {
    let detail =
        format!("the server's INFO has no usable {name}; is it Redis or Valkey, version 6.0 or later?");
    Fault::not_applied(NodeErrorKind::Protocol, detail)
}

fn unsupported(detail: impl Into<String>) -> Fault {
    Fault::not_applied(NodeErrorKind::Unsupported, detail)
}
