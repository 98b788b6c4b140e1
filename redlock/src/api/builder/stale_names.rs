//! Retries startup while a host name may resolve to a stale address.
//!
//! A restarted server can get the former IP address of another server. Both host names then resolve
//! to it until a DNS cache expires. Retrying is safe, because the client does not exist yet and
//! cannot acquire locks.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{BuildError, LocksBuilder, NodeConfig, WaitFor};
use crate::backend::settings::endpoint::Endpoint;
use crate::engine::fleet::Driver;
use crate::engine::settings::Settings;
use crate::node::is_this_machine;
use crate::telemetry::events;

/// Twice as long as Kubernetes caches a DNS answer.
const MAX_WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(2);

impl LocksBuilder {
    /// Connects to a quorum. With `start_without_quorum`, retries for up to [`MAX_WAIT`] while a
    /// host name may be stale.
    pub(super) fn connect_patiently(&self) -> BoxFuture<'_, Result<(Arc<Driver>, Settings), BuildError>> {
        Box::pin(async move {
            let mut result = self.connect(WaitFor::Quorum).await;
            let Some(names) = self.stale_names(&result) else { return result };

            let advice = format!("a host name may be stale, so startup waits for up to {MAX_WAIT:?}");
            events::stale_name(&format!("{names} are the same server"), &advice);

            let env = self.environment()?;
            let deadline = env.now().saturating_add(MAX_WAIT);
            while env.now() < deadline && self.stale_names(&result).is_some() {
                env.sleep_until(env.now().saturating_add(PAUSE)).await;
                result = self.connect(WaitFor::Quorum).await;
            }
            result
        })
    }

    /// If startup failed because two addresses lead to the same server, and a stale host name may
    /// be the cause, returns both addresses for the log. Returns `None` if startup should not
    /// retry.
    fn stale_names<T>(&self, result: &Result<T, BuildError>) -> Option<String> {
        let Err(BuildError::SameServer { first, second }) = result else { return None };
        if !self.start_without_quorum {
            return None;
        }

        let server_of =
            |address: &str| single_server(&self.node_configs().find(|node| node.address() == address)?);
        may_be_stale(&server_of(first)?, &server_of(second)?).then(|| format!("{first} and {second}"))
    }
}

/// The node's only server, or `None` if it consists of several. If two such nodes turn out to be
/// the same ensemble, the list is wrong, and retrying does not help.
fn single_server(node: &NodeConfig) -> Option<Endpoint> {
    match node {
        #[cfg(feature = "redis")]
        NodeConfig::Redis(config) => config.single_server(),
        #[cfg(feature = "memcached")]
        NodeConfig::Memcached(config) if !config.is_sharded() => config.server.endpoints.first().cloned(),
        _ => None,
    }
}

/// Whether a reused IP address can explain why both endpoints lead to the same server.
fn may_be_stale(one: &Endpoint, other: &Endpoint) -> bool {
    if one.port != other.port || one.host == other.host {
        return false;
    }

    [one, other].iter().any(|server| server.is_name() && !is_this_machine(&server.host))
}

#[test]
fn only_a_name_in_dns_can_be_stale() {
    for (one, other, expected) in [
        ("a", "b", true),
        ("10.0.0.1", "b", true),
        ("a", "a", false),
        ("a:1", "b:2", false),
        ("10.0.0.1", "10.0.0.2", false),
        ("localhost", "127.0.0.1", false),
    ] {
        let [one, other] = [one, other].map(|text| Endpoint::parse(text, 1).unwrap());
        assert_eq!(may_be_stale(&one, &other), expected, "{one} {other}");
    }
}
