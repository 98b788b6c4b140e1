//! A diagnostic check that locks are protected during a planned failover. It goes through the steps
//! of a renewal, without writing anything.

use std::sync::Arc;

use futures::future::join;

use super::warnings::Risk;
use super::{SentinelState, acks, confirm, suspects};
use crate::backend::examine::diagnosis::on_io_thread;
use crate::backend::redis::session::preflight;
use crate::backend::redis::session::state::Session;
use crate::node::{Cause, Code, Diagnosis, Finding, LockDurations};

pub(super) fn diagnosis(state: &Arc<SentinelState>) -> Diagnosis {
    on_io_thread(&state.node.env, state, |state, locks| {
        Box::pin(async move { diagnose(&state, locks).await })
    })
}

async fn diagnose(state: &SentinelState, locks: LockDurations) -> Vec<Finding> {
    let Some(session) = state.node.session() else {
        return vec![Finding::unreadable("the state of the replicas", "the connection has ended")];
    };

    let master = session.config.endpoint();
    let renewal = async {
        // Requesting acknowledgements also advances the replication stream, so even the replicas of
        // an idle master have something to acknowledge.
        request_acks(state, &session).await;
        confirm::confirm_as_renewal(state, &session, locks.ttl, locks.leeway).await
    };
    // Query the sentinels too, so that a warning is recorded for any that refuses to list the
    // replicas.
    let (confirmed, ()) = join(renewal, suspects::query_sentinels(state, &master, &[])).await;

    let mut findings = Vec::new();
    for cause in state.failover.warnings.current(state.node.env.now()) {
        let what = format!("a planned failover can give a lock a second holder: {}", cause.description());
        findings.push(Code::UnprotectedFailover.warning(what).with_advice(cause.advice()));
    }

    // Missing replicas have a finding of their own.
    if let Err(failure) = confirmed
        && failure.cause != Cause::NoReplicas
    {
        let what = format!("grants no lock now: {}", failure);
        findings.push(Code::UnconfirmedGrants.warning(what).with_advice("check again in a minute"));
    }
    findings
}

async fn request_acks(state: &SentinelState, session: &Session) {
    let command = [vec!["WAIT".into()], acks::wait_arguments()].concat();
    if preflight::may_run(&state.node, session, command).await == Some(preflight::May::No) {
        return acks::give_up(state, Risk::WaitDenied);
    }

    acks::request_on_new_connection(state, &session.config).await;
}
