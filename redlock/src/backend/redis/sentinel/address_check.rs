//! A diagnostic check that all sentinels, and all connections to each of them, lead to the same
//! master.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures::future::join;

use super::agreement::WORDING;
use super::failover_check::check_failover;
use super::{SentinelState, claims, query_one};
use crate::backend::connection::addresses;
use crate::backend::examine::diagnosis;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
use crate::node::{Code, Diagnosis, Finding};
use crate::protocol::safety::failover::claims::Claim;
use crate::protocol::safety::shared_name::StoreIdentity;

const ADVICE: &str = "unless a failover is under way, correct its `sentinel monitor` line";

/// What a sentinel claimed about the master on one connection.
struct Sample(Claim<Endpoint>);

impl StoreIdentity for Sample {
    fn is_same_store(&self, other: &Self) -> bool {
        let Self(one) = self;
        let Self(other) = other;

        // Compare process ids even if the addresses are equal, because the master's address may be
        // a load balancer.
        if one.master == other.master && one.is_running() && other.is_running() {
            return one.run_id == other.run_id;
        }
        one.is_same_store(other)
    }
}

pub(super) fn address_check(state: &Arc<SentinelState>) -> Diagnosis {
    diagnosis::on_io_thread(&state.node.env, state, |state, locks| {
        Box::pin(async move {
            // Run both concurrently, because each of them would wait for a sentinel that does not
            // reply.
            let (mut findings, of_failover) =
                join(compare_sentinels(&state), check_failover(&state, locks)).await;
            findings.extend(of_failover);
            findings
        })
    })
}

async fn compare_sentinels(state: &SentinelState) -> Vec<Finding> {
    let sentinels = state.sentinels();

    let warnings = &Mutex::default();
    let mut findings =
        addresses::compare_all(&state.node.dialer, &WORDING, sentinels, |sentinel, address| {
            Box::pin(identify(state, sentinel, address, warnings))
        })
        .await;

    findings
        .extend(lock(warnings).iter().map(|what| Code::SentinelDisagrees.warning(what).with_advice(ADVICE)));
    findings
}

/// Returns a sentinel's claim about the master. If it has no running master, it cannot contradict
/// the others, so this only adds a warning.
async fn identify(
    state: &SentinelState,
    sentinel: &Endpoint,
    address: SocketAddr,
    warnings: &Mutex<BTreeSet<String>>,
) -> Option<Sample> {
    let master_name = &state.master_name;
    let reply = query_one(state, sentinel, true).await.ok()?;
    let Some(master) = reply.master else {
        lock(warnings).insert(format!("the sentinel {sentinel} knows no master called `{master_name}`"));
        return None;
    };

    let replicas = reply.replicas.unwrap_or_default();
    let claim = claims::collect(state, sentinel, vec![address], &master, &replicas).await;
    if claim.is_gone() {
        lock(warnings)
            .insert(format!("the sentinel {sentinel} names {}, which is down or a replica", claim.master));
        return None;
    }
    Some(Sample(claim))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::backend::connection::fixture::local;
    use crate::protocol::safety::failover::claims::Role;

    #[test]
    fn two_processes_at_one_address_are_two_stores() {
        let [one, other] = ["a1", "a2"].map(|run_id| {
            let role = Role::Master { history: String::new(), predecessor: None };
            Sample(Claim {
                master: local(1),
                replicas: Vec::new(),
                epoch: None,
                is_reached: None,
                run_id: Some(run_id.to_owned()),
                role,
            })
        });

        assert!(one.is_same_store(&one));
        assert!(!one.is_same_store(&other));
    }
}
