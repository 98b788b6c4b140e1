//! Reads and writes the record of one name on a quorum of nodes.

mod report;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::NoQuorum;
use crate::engine::dispatch::Rank;
use crate::engine::fleet::release_hold::ReleaseHold;
use crate::engine::fleet::{Driver, IndexedReply, count_validated};
use crate::id::{LockName, PeriodRecord};
use crate::node::{NodeError, NodeErrorKind, NodeFuture, PeriodRequest, PeriodScope, PeriodWrite};
use crate::protocol::RequestKind;
use crate::protocol::safety::period::{
    Reading, awaited_nodes, cancellation, confirms_success, is_outranked, is_quorum,
};
use crate::protocol::safety::validation::{Purpose, Validated};

/// The pauses before a round without a quorum is repeated.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// The pause before the record of a success is written again, after those rounds have failed.
const SUCCESS_PAUSE: Duration = Duration::from_millis(250);

const NOT_STORED: &str = "the node has not stored the period record";

/// The record that each node has after a request, in order of arrival.
type Replies = Vec<IndexedReply<Validated<Option<PeriodRecord>>>>;

/// The record of one name on all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Register {
    pub(super) driver: Arc<Driver>,
    pub(super) name: LockName,
    pub(super) scope: PeriodScope,
    pub(super) timeout: Duration,
    pub(super) kind: RequestKind,
    /// Whether its writes report the success of a job.
    pub(super) writes_success: bool,
}

impl Register {
    pub(crate) fn new(driver: &Arc<Driver>, name: LockName, node_timeout: Duration) -> Self {
        // Double the timeout, because a write takes two round trips on Redis while a vote takes
        // one.
        let timeout = node_timeout.saturating_mul(2);
        Self {
            driver: Arc::clone(driver),
            name,
            scope: PeriodScope::OwnPrefix,
            timeout,
            kind: RequestKind::FollowUp,
            writes_success: false,
        }
    }

    /// A register for a caller that only reads, and does not hold the lock. Its rounds first wait
    /// until the nodes have capacity.
    pub(super) fn for_query(driver: &Arc<Driver>, name: LockName, node_timeout: Duration) -> Self {
        Self { kind: RequestKind::Query, ..Self::new(driver, name, node_timeout) }
    }

    /// The median time of the nodes in microseconds. Falls back to this machine's wall clock if no
    /// node reports its time, as with etcd.
    fn now(&self) -> u64 {
        match self.driver.median_time() {
            0 => self.driver.env.wall_micros(),
            median => median,
        }
    }

    /// Reads the record. Needs a quorum, but also waits for the other nodes, in case only they have
    /// kept it.
    pub(super) async fn read(&self) -> Result<Reading, NoQuorum> {
        let awaited = awaited_nodes(self.driver.quorum, &self.driver.protections);
        let (reading, _) = self.read_awaiting(&awaited).await?;
        Ok(reading)
    }

    /// Reads the record, waiting for a quorum and for the `awaited` nodes. Also returns the errors
    /// of the nodes that failed.
    pub(super) async fn read_awaiting(
        &self,
        awaited: &[usize],
    ) -> Result<(Reading, Vec<(usize, NodeError)>), NoQuorum> {
        let replies = self.run_until_quorum(None, awaited).await;

        let records = replies
            .iter()
            .filter_map(|(node, reply)| Some((*node, reply.clone().ok()?.into_inner())))
            .collect();
        let reading = Reading::new(records, self.driver.quorum, self.now(), self.driver.protections);
        let Some(reading) = reading else { return Err(self.no_quorum(replies)) };

        let failures = replies.into_iter().filter_map(|(node, reply)| Some((node, reply.err()?))).collect();
        Ok((reading, failures))
    }

    /// Sends a record to all nodes. Waits for a quorum and for the `responsive` nodes, which
    /// answered the preceding read. That way a silent node does not cost a second timeout.
    pub(super) async fn write(&self, record: &PeriodRecord, responsive: &[usize]) -> Result<(), NoQuorum> {
        let replies = self.run_until_quorum(Some(record), responsive).await;
        self.confirm(
            replies,
            |stored| stored == record,
            "a later holder of the lock has written the period record",
        )
    }

    /// Sends the record of a job that has succeeded to all nodes. Repeats a failed write for up to
    /// `patience`, because the job would run again if a short outage lost the record.
    pub(super) async fn write_success(
        &self,
        start: &PeriodRecord,
        patience: Duration,
    ) -> Result<(), NoQuorum> {
        let env = &self.driver.env;
        let deadline = env.now().saturating_add(patience);
        let register = Self { writes_success: true, ..self.clone() };

        // Wait for all nodes, because those that were silent at the job's start may be back.
        let all = Vec::from_iter(0..self.driver.nodes().len());
        loop {
            let replies = register.run_until_quorum(Some(start), &all).await;
            let result = self.confirm(replies, |stored| confirms_success(start, stored), NOT_STORED);

            let next_attempt = env.now().saturating_add(SUCCESS_PAUSE);
            if result.is_ok() || next_attempt >= deadline {
                return result;
            }
            env.sleep_until(next_attempt).await;
        }
    }

    /// Sends the cancellation of a start to all nodes. Waits as [`write`](Self::write) does.
    pub(super) async fn cancel(&self, start: &PeriodRecord, responsive: &[usize]) -> Result<(), NoQuorum> {
        let replies = self.run_until_quorum(Some(&cancellation(start)), responsive).await;

        // Accept any stored record that is newer than `start`, even one from another holder,
        // because it ends our period just as the cancellation does.
        self.confirm(replies, |stored| is_outranked(start, stored), NOT_STORED)
    }

    /// Succeeds if a quorum of nodes replied with a record that `is_expected` accepts. Otherwise
    /// the error shows `detail` for each node that replied without such a record.
    fn confirm(
        &self,
        mut replies: Replies,
        is_expected: impl Fn(&PeriodRecord) -> bool,
        detail: &'static str,
    ) -> Result<(), NoQuorum> {
        for (node, reply) in &mut replies {
            let Ok(stored) = reply else { continue };
            if stored.get().as_ref().is_some_and(&is_expected) {
                continue;
            }

            let address = self.driver.nodes()[*node].address().into();
            *reply = Err(NodeError::not_applied(&address, NodeErrorKind::NotReady, detail));
        }

        if self.has_quorum(&replies) { Ok(()) } else { Err(self.no_quorum(replies)) }
    }

    /// Copies the latest record to the nodes that have replied without it. Returns the errors of
    /// the failed copies.
    pub(super) async fn repair(&self, reading: &Reading) -> Vec<NodeError> {
        let Some((record, nodes)) = reading.repair() else { return Vec::new() };
        let replies = self.run_round(&nodes, Some(record), &nodes).await;
        replies.into_iter().filter_map(|(_, reply)| reply.err()).collect()
    }

    /// Runs a round on all nodes, and repeats it a few times while it has no quorum. Returns the
    /// last round's replies.
    async fn run_until_quorum(&self, record: Option<&PeriodRecord>, awaited: &[usize]) -> Replies {
        let env = &self.driver.env;
        let all = Vec::from_iter(0..self.driver.nodes().len());

        for pause in RETRY_PAUSES {
            let replies = self.run_round(&all, record, awaited).await;
            // Do not retry in a forked child, which has neither connections nor a timer.
            if self.has_quorum(&replies) || self.driver.is_forked() {
                return replies;
            }
            env.sleep_until(env.now().saturating_add(pause)).await;
        }

        self.run_round(&all, record, awaited).await
    }

    /// Like [`run_round_now`](Self::run_round_now). A caller without a lock first waits for
    /// capacity.
    fn run_round<'a>(
        &'a self,
        nodes: &'a [usize],
        record: Option<&'a PeriodRecord>,
        awaited: &'a [usize],
    ) -> BoxFuture<'a, Replies> {
        let replies = self.run_round_now(nodes, record, awaited);
        if self.kind != RequestKind::Query {
            return replies;
        }

        Box::pin(self.driver.with_capacity(Rank::Query, replies))
    }

    /// Writes `record` to `nodes`, or reads their stored records if it is `None`. Returns early
    /// once a quorum and the `awaited` nodes have replied. Replies that do not count become errors.
    fn run_round_now<'a>(
        &'a self,
        nodes: &'a [usize],
        record: Option<&'a PeriodRecord>,
        awaited: &'a [usize],
    ) -> BoxFuture<'a, Replies> {
        Box::pin(async move {
            let driver = &self.driver;
            let validator = driver.query_validator(Purpose::Record);
            let write = record.map(|record| PeriodWrite {
                is_success: self.writes_success,
                ..PeriodWrite::new(record.clone(), self.now())
            });
            let request = PeriodRequest { name: self.name.clone(), write };

            let started = driver.time_round();
            let calls: Vec<_> = nodes.iter().map(|&node| (node, self.call(node, request.clone()))).collect();
            let replies = driver
                .dispatch_until(&self.name, self.kind, calls.into_iter(), self.timeout, |replies| {
                    have_all_ended(awaited, replies) && validator.has_quorum(replies)
                })
                .await;
            let replies = validator.validate(replies);

            if let Some(started) = started {
                self.log_round(started, nodes, record, &replies);
            }
            replies
        })
    }

    /// Builds the request for one node.
    fn call(&self, node: usize, mut request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        let hold = match &mut request.write {
            Some(write) => ReleaseHold::attach(&self.driver, node, &mut write.hold),
            None => None,
        };

        let reply = Arc::clone(&self.driver.nodes()[node]).period(self.scope, request);
        let Some(hold) = hold else { return reply };

        // Delay shutdown even if the write returned an error. After a failover, the backend also
        // repeats writes that it reported as unconfirmed.
        let driver = Arc::clone(&self.driver);
        Box::pin(async move {
            let result = reply.await;
            hold.begin(&driver);
            result
        })
    }

    fn has_quorum(&self, replies: &Replies) -> bool {
        is_quorum(count_validated(replies), self.driver.quorum, &self.driver.protections)
    }
}

/// Whether each of these nodes has replied or failed.
fn have_all_ended<T>(nodes: &[usize], replies: &[IndexedReply<T>]) -> bool {
    nodes.iter().all(|node| replies.iter().any(|(sender, _)| sender == node))
}
