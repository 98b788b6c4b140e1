//! Adapts the preflight advice for a master that can fail over to a replica, behind Sentinel or in
//! a Cluster.
//!
//! The general advice assumes independent masters. Here it would tell operators to remove the
//! replicas, or the setting that stops an isolated master from granting locks alongside its
//! successor.

use crate::backend::redis::codec::failure::has_reason;
use crate::node::{Code, Detail, Examination, Finding, Severity};

const RESTORE_REPLICAS: &str = "bring its replicas back, and keep min-replicas-to-write: it stops an isolated master \
    from granting locks alongside its successor";

pub(crate) fn adapt_to_replication(examination: &mut Examination) {
    examination.advise = Some(advice);

    // Missing replicas are an outage rather than a misconfiguration, so remove the setting's name
    // from the finding. Clients then keep waiting.
    for finding in &mut examination.findings {
        if let Detail::RefusesWrites { reason, .. } = &finding.detail {
            *finding = Finding::refuses_writes(reason);
        }
    }
}

fn advice(finding: &Finding) -> Option<&'static str> {
    // A note that names the affected masters has the code of their problem, but needs no advice.
    if finding.severity() < Severity::Warning {
        return None;
    }

    let advice = match &finding.detail {
        Detail::RefusesWrites { reason, .. } if has_reason(reason, "NOREPLICAS") => RESTORE_REPLICAS,
        _ if finding.is(Code::MissingReplicas) => RESTORE_REPLICAS,
        _ if finding.is(Code::HasReplicas) => {
            "keep replicas for failover; if work must never overlap, use independent masters instead"
        }
        _ if finding.is(Code::SingleServer) => {
            "locks resume after a failover; to avoid that pause, move them to three independent masters"
        }
        Detail::Evicts { .. } if finding.severity() == Severity::Warning => {
            "set maxmemory-policy to noeviction on every master and replica"
        }
        // Do not advise emptying the server. That would drop held locks, and no other node has a
        // copy of them.
        Detail::Evicts { .. } => {
            "set maxmemory-policy to noeviction on every master and replica; \
             or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)"
        }
        _ => return None,
    };
    Some(advice)
}
