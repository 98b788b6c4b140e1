//! Adapts the preflight advice for a master that can fail over to a replica, behind Sentinel or in
//! a Cluster.
//!
//! The general advice assumes independent masters. Here it would tell operators to remove the
//! replicas, or the setting that stops an isolated master from granting locks alongside its
//! successor.

use crate::backend::redis::codec::failure::has_reason;
use crate::node::{Examination, FindingKind};

const RESTORE_REPLICAS: &str = "bring its replicas back, and keep min-replicas-to-write: it stops an isolated master \
    from granting locks alongside its successor";

pub(crate) fn adapt_to_replication(examination: &mut Examination) {
    examination.advise = Some(advice);

    // Missing replicas are an outage rather than a misconfiguration, so remove the setting's name
    // from the finding. Clients then keep waiting.
    for finding in &mut examination.findings {
        if let FindingKind::RefusesWrites { setting, .. } = finding {
            *setting = None;
        }
    }
}

fn advice(finding: &FindingKind) -> Option<&'static str> {
    let advice = match finding {
        FindingKind::RefusesWrites { reason, .. } if has_reason(reason, "NOREPLICAS") => RESTORE_REPLICAS,
        FindingKind::LacksReplicas { .. } => RESTORE_REPLICAS,
        FindingKind::HasReplicas { .. } => {
            "keep replicas for failover; if work must never overlap, use independent masters instead"
        }
        FindingKind::SingleNode => {
            "locks resume after a failover; to avoid that pause, move them to three independent masters"
        }
        FindingKind::Evicts { maxmemory: 0, .. } | FindingKind::EvictionAllowed { .. } => {
            "set maxmemory-policy to noeviction on every master and replica"
        }
        // Do not advise emptying the server. That would drop held locks, and no other node has a
        // copy of them.
        FindingKind::Evicts { .. } | FindingKind::MayEvict { .. } => {
            "set maxmemory-policy to noeviction on every master and replica; \
             or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)"
        }
        _ => return None,
    };
    Some(advice)
}
