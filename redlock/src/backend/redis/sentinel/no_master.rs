//! Explains why no sentinel has named a master.

use super::SentinelState;
use crate::backend::fault::{Fault, permanent_kind};
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::server_info::field;
use crate::backend::settings::endpoint::{Endpoint, join};
use crate::compact::join_all;
use crate::env::lock;
use crate::node::NodeErrorKind;

/// The sentinels that did not name a master.
#[derive(Debug, Default)]
pub(super) struct NoMaster {
    /// The sentinels that replied, but do not know a master of that name.
    pub(super) unknown: Vec<Endpoint>,
    pub(super) failed: Vec<(Endpoint, Fault)>,
}

impl NoMaster {
    /// Builds the error for when no sentinel named a master. If the sentinels monitor nothing yet,
    /// they may still be being set up, so the error is transient at first. If they monitor other
    /// masters, the name is wrong.
    pub(super) async fn explain(self, state: &SentinelState) -> Fault {
        let are_empty = self.are_empty(state).await;
        let failure = self.into_failure(&state.master_name, state.sentinels());
        if failure.kind != NodeErrorKind::Unsupported || !are_empty {
            return failure;
        }

        lock(&state.failover.unknown_master).forming.failure(failure.to_string(), state.node.env.now())
    }

    /// Whether the sentinels that do not know our master monitor no other one either. The answer is
    /// cached, because each query opens a connection.
    async fn are_empty(&self, state: &SentinelState) -> bool {
        if self.unknown.is_empty() {
            return false;
        }
        if let Some(known) = lock(&state.failover.unknown_master).are_sentinels_empty {
            return known;
        }

        let queries = self.unknown.iter().map(|sentinel| monitors_no_other(state, sentinel));
        let are_empty = !join_all(queries).await.contains(&false);
        lock(&state.failover.unknown_master).are_sentinels_empty = Some(are_empty);
        are_empty
    }

    fn into_failure(self, master_name: &str, sentinels: &[Endpoint]) -> Fault {
        let failed = Fault::list(&self.failed);

        // An unknown master name is a configuration mistake, so it counts as a permanent error.
        let unknown = std::iter::repeat_n(NodeErrorKind::Unsupported, self.unknown.len());
        let kinds = unknown.chain(self.failed.iter().map(|(_, failure)| failure.kind));
        let kind = permanent_kind(kinds).unwrap_or(NodeErrorKind::Unreachable);

        if !self.unknown.is_empty() {
            let others = if failed.is_empty() { failed } else { format!("; {failed}") };
            let detail = format!(
                "no sentinel knows a master called `{master_name}` (asked: {}{others}); expected the name in their \
                 `sentinel monitor` line",
                join(sentinels)
            );
            return Fault::not_applied(kind, detail);
        }
        let detail = format!("no sentinel has named the master `{master_name}`: {failed}");
        Fault::of_addresses(kind, detail, &self.failed)
    }
}

/// Whether the sentinel monitors no master at all, or has started monitoring ours since its last
/// reply.
async fn monitors_no_other(state: &SentinelState, sentinel: &Endpoint) -> bool {
    let dialer = &state.node.dialer;
    let Ok(addresses) = dialer.resolve(sentinel).await else { return false };

    let config = state.node.config.at_sentinel(sentinel);
    let query =
        state.queries.send_to(&config, dialer, addresses, "INFO", Vec::new(), vec!["sentinel".into()]);
    let Ok((_, frame)) = query.await else { return false };
    let info = reply::text(&frame).unwrap_or_default();

    field(info, "sentinel_masters") == Some("0") || info.contains(&format!(":name={},", state.master_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "h".to_owned(), port }
    }

    #[test]
    fn error_lists_each_sentinel() {
        let unreachable = (address(1), Fault::not_applied(NodeErrorKind::Unreachable, "connection refused"));
        let denied = (address(2), Fault::not_applied(NodeErrorKind::Denied, "NOAUTH"));
        let failed = vec![unreachable.clone(), denied];
        let failure = NoMaster { unknown: Vec::new(), failed }.into_failure("m", &[]);
        assert_eq!(failure.kind, NodeErrorKind::Denied);
        assert_eq!(
            failure.to_string(),
            "no sentinel has named the master `m`: h:1: connection refused; h:2: NOAUTH"
        );
        let failure = NoMaster { unknown: Vec::new(), failed: vec![unreachable] }.into_failure("m", &[]);
        assert_eq!(failure.kind, NodeErrorKind::Unreachable);
    }
}
