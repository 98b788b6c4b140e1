//! The operator's check that every connection to every address leads to the same cluster.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;

use super::channel;
use super::failure::Doubt;
use super::identity::{LeaseTest, Membership, WORDING};
use super::state::EtcdState;
use crate::backend::connection::addresses::compare_all;
use crate::backend::connection::task::within;
use crate::backend::settings::endpoint::Endpoint;
use crate::node::{Finding, Severity};
use crate::protocol::safety::shared_name::StoreIdentity;

/// The identity of the cluster that one connection has reached.
struct Sample {
    cluster_id: u64,
    /// The result of the [`LeaseTest`]. `None` if the test failed, for example because the
    /// cluster's storage is full.
    twin: Option<i64>,
}

impl StoreIdentity for Sample {
    fn is_same_store(&self, other: &Self) -> bool {
        let are_twins = self.twin.zip(other.twin).is_some_and(|(one, other)| one != other);
        self.cluster_id == other.cluster_id && !are_twins
    }
}

impl EtcdState {
    pub(super) async fn check_addresses(self: Arc<Self>) -> Vec<Finding> {
        let admission = &self.ensemble.admission;
        let dialer = &self.ensemble.transport.dialer;
        let test = LeaseTest::new(&*self.env).ok();
        let identify = |server, resolved| self.sample(server, resolved, test.as_ref()).boxed();
        let mut findings = compare_all(dialer, &WORDING, &admission.endpoints, identify).await;

        // `examine` has already warned about stray addresses, so drop the warnings here.
        if (0..admission.endpoints.len()).any(|index| admission.stray_reason(index).is_some()) {
            findings.retain(|finding| finding.severity() > Severity::Warning);
        }
        findings
    }

    async fn sample(
        &self,
        server: &Endpoint,
        resolved: SocketAddr,
        test: Option<&LeaseTest>,
    ) -> Option<Sample> {
        let dialer = &self.ensemble.transport.dialer;
        let client = channel::connect(dialer, server, Some(resolved), Doubt::None).await.ok()?.client;
        let membership = within(&*self.env, self.timeout, Membership::read(client.clone())).await?.ok()?;

        let twin = match test {
            Some(test) => within(&*self.env, self.timeout, test.run(client)).await.and_then(Result::ok),
            None => None,
        };
        Some(Sample { cluster_id: membership.cluster_id, twin })
    }
}
