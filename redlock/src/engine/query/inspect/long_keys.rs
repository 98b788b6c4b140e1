//! Finds the keys that outlast `maxExpiration`, for the rules of `protocol::safety::long_keys`.
//!
//! Only the client's own prefix is searched. A node that is unable to list its locks, as memcached
//! is, counts as having none.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;

use super::list::{MAX_CONCURRENT_INSPECTIONS, names_of};
use super::{ListError, content};
use crate::compact::join_all;
use crate::engine::dispatch::Rank;
use crate::engine::fleet::Driver;
use crate::id::LockName;
use crate::node::{NodeError, OwnerId};
use crate::protocol::Quorum;
use crate::protocol::safety::long_keys::long_owners;
use crate::protocol::safety::query::Content;

/// The long keys on one set of nodes.
pub(crate) struct LongKeys<'a> {
    driver: &'a Driver,
    /// The indices of the set's nodes.
    nodes: Vec<usize>,
    quorum: Quorum,
    found: Vec<LongLock>,
}

/// What each node stores under a name, and the errors of those that did not reply.
struct Reading {
    name: LockName,
    contents: Vec<Content>,
    errors: Vec<NodeError>,
}

/// A name that had long keys when it was found.
struct LongLock {
    name: LockName,
    /// The owners of those keys.
    owners: Vec<OwnerId>,
    /// What each node stored under the name at the latest read.
    contents: Vec<Content>,
}

impl LongLock {
    /// The longest time that `rule` gives for one of the owners.
    fn time(&self, rule: impl Fn(OwnerId, &[Content]) -> Option<Duration>) -> Option<Duration> {
        self.owners.iter().filter_map(|&owner| rule(owner, &self.contents)).max()
    }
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
        let keys = Self { driver, nodes, quorum, found: Vec::new() };
        let mut readings = keys.read_each(keys.names().await?);

        let mut found = Vec::new();
        while let Some(Reading { name, contents, errors }) = readings.next().await {
            keys.require_quorum(errors)?;

            let owners = long_owners(&contents, max_ttl);
            if !owners.is_empty() {
                found.push(LongLock { name, owners, contents });
            }
        }
        drop(readings);

        Ok(Self { found, ..keys })
    }

    /// Reads the keys that were found once more.
    pub(crate) async fn read_again(&mut self) {
        let names = self.found.iter().map(|lock| lock.name.clone()).collect();
        let readings: Vec<_> = self.read_each(names).collect().await;

        for (lock, reading) in self.found.iter_mut().zip(readings) {
            lock.contents = reading.contents;
        }
    }

    /// Keeps only the locks for which `rule` gives a time, and returns their names.
    pub(crate) fn retain(&mut self, rule: impl Fn(OwnerId, &[Content]) -> Option<Duration>) -> Vec<LockName> {
        self.found.retain(|lock| lock.time(&rule).is_some());
        self.found.iter().map(|lock| lock.name.clone()).collect()
    }

    /// The lock for which `rule` gives the longest time, as of the latest read.
    pub(crate) fn longest(
        &self,
        rule: impl Fn(OwnerId, &[Content]) -> Option<Duration>,
    ) -> Option<(LockName, Duration)> {
        let times = self.found.iter().filter_map(|lock| Some((lock.name.clone(), lock.time(&rule)?)));
        times.max_by_key(|&(_, time)| time)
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
    fn read_each(&self, names: Vec<LockName>) -> BoxStream<'_, Reading> {
        let reads = futures::stream::iter(names)
            .map(|name| self.driver.with_capacity(Rank::Query, Box::pin(self.read(name))));
        reads.buffered(MAX_CONCURRENT_INSPECTIONS).boxed()
    }

    async fn read(&self, name: LockName) -> Reading {
        let replies = self.driver.inspect(&name, self.driver.admin_timeout(), |_| false).await;

        let mut contents = Vec::new();
        let mut errors = Vec::new();
        for (_, reply) in replies.into_iter().filter(|(node, _)| self.nodes.contains(node)) {
            // These rules need no age of a key, and so no wall clock.
            contents.push(reply.as_ref().map_or(Content::Unknown, |reply| content(reply, 0)));
            errors.extend(reply.err().filter(|error| error.kind.is_transient()));
        }
        Reading { name, contents, errors }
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
