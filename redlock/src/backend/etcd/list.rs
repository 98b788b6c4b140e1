//! Finds the locks of an ensemble, for [`Node::list`](crate::node::Node::list).

use std::sync::Arc;

use etcd_client::{Client, GetOptions};

use super::failure::{Failure, Result};
use super::state::EtcdState;
use super::{EtcdNode, MIN_SCAN_TIMEOUT, keys};
use crate::id::{Instant, LockName};
use crate::node::{NamePage, NodeFuture};

/// The maximum number of keys per page, because the gRPC client limits the size of a reply.
const PAGE_SIZE: i64 = 2_000;

#[derive(Clone, Copy)]
pub(super) enum Listed {
    /// The names that are in use as locks.
    Locks,
    /// The names that have a period record.
    Periods,
}

impl EtcdNode {
    /// Fetches the page that begins at the key `from`, or the first page. The timeout starts when
    /// the future is first polled.
    pub(super) fn page(self: Arc<Self>, listed: Listed, from: Option<Vec<u8>>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let until = self.shared.env.now().saturating_add(self.shared.timeout.max(MIN_SCAN_TIMEOUT));
            let (names, next) =
                Arc::clone(&self).run(None, until, |shared, until| shared.names(listed, from, until)).await?;
            if next.is_some() || matches!(listed, Listed::Periods) {
                return Ok(NamePage::new(names, next.map(|from| self.page(listed, Some(from)))));
            }

            let is_complete = self.run(None, until, |shared, until| async move {
                shared.check_id(shared.if_missing(), until).await?;
                Ok(shared.quarantine.validate_vacancy()?)
            });
            Ok(NamePage::last(names, is_complete.await))
        })
    }
}

impl EtcdState {
    /// Returns the names on one page, and the key at which the next page begins.
    async fn names(
        self: Arc<Self>,
        listed: Listed,
        from: Option<Vec<u8>>,
        until: Instant,
    ) -> Result<(Vec<LockName>, Option<Vec<u8>>)> {
        let mut end = match listed {
            Listed::Locks => keys::listed(&self.prefix),
            Listed::Periods => keys::PERIOD.to_vec(),
        };
        let from = from.unwrap_or_else(|| end.clone());

        // Increment the prefix's final colon, to get the first key after all those with this
        // prefix.
        if let Some(last) = end.last_mut() {
            *last += 1;
        }

        let request = |client: Client| {
            let options = GetOptions::new().with_range(end.clone()).with_limit(PAGE_SIZE).with_keys_only();
            let from = from.clone();
            async move { client.kv_client().get(from, Some(options)).await }
        };
        let reply = self.ensemble.call(until, request).await.map_err(Failure::harmless)?;

        let name_of = match listed {
            Listed::Locks => keys::name_of,
            Listed::Periods => keys::name_of_period,
        };
        let names = reply.kvs().iter().filter_map(|key| name_of(&self.prefix, key.key())).collect();
        if !reply.more() {
            return Ok((names, None));
        }

        // An added zero byte gives the smallest key after the last one.
        let next = reply.kvs().last().map(|last| [last.key(), b"\0"].concat());
        Ok((names, next))
    }
}
