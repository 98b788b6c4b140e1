//! Finds the keys that outlast `maxExpiration`, for the rules of `protocol::safety::long_keys`.
//!
//! Only the client's own prefix is searched. A node that is unable to list its locks, as memcached
//! is, counts as having none.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;

use super::list::{MAX_CONCURRENT_INSPECTIONS, names_of};
use super::{ListError, content};
use crate::engine::dispatch::Rank;
use crate::engine::fleet::Driver;
use crate::id::LockName;
use crate::node::{NodeError, OwnerId};
use crate::protocol::Quorum;
use crate::protocol::safety::long_keys::{long_owners, time_without_spare};
use crate::protocol::safety::query::Content;

/// The time in which a round that is under way reaches all nodes.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// The long keys on one set of nodes.
pub(crate) struct LongKeys<'a> {
    driver: &'a Driver,
    /// The indices of the set's nodes.
    nodes: Vec<usize>,
    quorum: Quorum,
    found: Vec<(LockName, Vec<OwnerId>)>,
}

impl<'a> LongKeys<'a> {
    /// Searches these nodes. Fails unless a quorum replies, because that includes a node of every
    /// key that keeps others out.
    pub(crate) async fn find(
        driver: &'a Driver,
        nodes: Vec<usize>,
        quorum: Quorum,
        max_ttl: Duration,
    ) -> Result<Self, ListError> {
        let mut keys = Self { driver, nodes, quorum, found: Vec::new() };
        let names = keys.names().await?;

        for (name, (contents, errors)) in keys.read_each(names).await {
            keys.require_quorum(errors)?;

            let owners = long_owners(&contents, max_ttl);
            if !owners.is_empty() {
                keys.found.push((name, owners));
            }
        }
        Ok(keys)
    }

    /// Reads the keys again, and returns the lock for which `rule` gives the longest time.
    pub(crate) async fn longest(
        &self,
        rule: impl Fn(OwnerId, &[Content]) -> Option<Duration>,
    ) -> Option<(LockName, Duration)> {
        let names = self.found.iter().map(|(name, _)| name.clone()).collect();
        let readings = self.read_each(names).await;

        let mut times = Vec::new();
        for ((name, (contents, _)), (_, owners)) in readings.into_iter().zip(&self.found) {
            let time = owners.iter().filter_map(|&owner| rule(owner, &contents)).max();
            times.extend(time.map(|time| (name, time)));
        }
        times.into_iter().max_by_key(|&(_, time)| time)
    }

    async fn names(&self) -> Result<Vec<LockName>, ListError> {
        let mut names = BTreeSet::new();
        let mut errors = Vec::new();
        for list in join_all(self.nodes.iter().map(|&node| names_of(self.driver, node))).await {
            match list {
                Ok(listed) => names.extend(listed),
                Err(error) if error.kind.is_transient() => errors.push(error),
                Err(_) => {}
            }
        }

        self.require_quorum(errors)?;
        Ok(names.into_iter().collect())
    }

    /// Reads these names, and keeps their order.
    async fn read_each(&self, names: Vec<LockName>) -> Vec<(LockName, (Vec<Content>, Vec<NodeError>))> {
        let reads = futures::stream::iter(names).map(|name| async move {
            let reading = self.driver.with_capacity(Rank::Query, Box::pin(self.read(&name))).await;
            (name, reading)
        });
        reads.buffered(MAX_CONCURRENT_INSPECTIONS).collect().await
    }

    /// Returns what each node stores under a name, and the errors of those that did not reply.
    async fn read(&self, name: &LockName) -> (Vec<Content>, Vec<NodeError>) {
        let replies = self.driver.inspect(name, self.driver.admin_timeout(), |_| false).await;

        let mut contents = Vec::new();
        let mut errors = Vec::new();
        for (_, reply) in replies.into_iter().filter(|(node, _)| self.nodes.contains(node)) {
            contents.push(reply.as_ref().map_or(Content::Unknown, content));
            errors.extend(reply.err().filter(|error| error.kind.is_transient()));
        }
        (contents, errors)
    }

    fn require_quorum(&self, errors: Vec<NodeError>) -> Result<(), ListError> {
        let listed = self.nodes.len().saturating_sub(errors.len());
        let needed = self.quorum.size();
        if listed < needed {
            return Err(ListError { listed, needed, nodes: errors, found: Vec::new() });
        }

        Ok(())
    }
}

/// The lock that a restart of one node could free early, and how long that remains so.
pub(crate) async fn lock_without_spare(
    driver: &Driver,
    max_ttl: Duration,
) -> Result<Option<(LockName, Duration)>, ListError> {
    let quorum = driver.quorum;
    if quorum.nodes() == 1 {
        return Ok(None);
    }

    let keys = LongKeys::find(driver, Vec::from_iter(0..quorum.nodes()), quorum, max_ttl).await?;
    let rule = |owner, contents: &[Content]| time_without_spare(owner, contents, quorum, max_ttl);
    if keys.longest(rule).await.is_none() {
        return Ok(None);
    }

    // Read again, because the lock may just have been on its way to the nodes, or from them.
    driver.env.sleep_until(driver.env.now().saturating_add(ROUND_TIME)).await;
    Ok(keys.longest(rule).await)
}
