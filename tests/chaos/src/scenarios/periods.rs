//! Jobs that start once per period, while servers are killed and clients vanish.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::executor::block_on;
use futures::future::{Either, select};
use redlock::node::{Node, NodeFuture, PeriodRecord, PeriodRequest, PeriodScope, wrapper};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::{AcquireError, Instant, Lock, LockGuard, Locks};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::fixture::{NAME, RECORD, arrivals};
use super::{Finding, Fixture, Result, Scenario, bad, bad_if, scenario};
use crate::fleet::Action;

const SOURCE: &str = "docs/internals/protocol.md: once per period";
/// A link applies the faults of these operations to period records.
const READ: Op = Op::Inspect;
const WRITE: Op = Op::Release;
/// This is longer than a stall of the machine, and shorter than the node timeout of a patient
/// fixture.
const SLOW_REPLY_DELAY: Duration = Duration::from_secs(5);

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("period-forgotten", period_forgotten)
        .about("a daily job runs twice, because its host vanishes and each node restarts empty in turn")
        .source("a key with a long TTL on servers without persistence")
        .ttl(1_000)
        .kills(&["period_repair"])
        .needs_real_time(),
    scenario("reset-undone", reset_undone)
        .about("a node misses the reset of a job, and its old record makes the next run skip")
        .source("a reset by DEL on a majority")
        .patient()
        .kills(&["period_latest"]),
    scenario("record-on-minority", record_on_minority)
        .about("a start reaches one node of three, and the job then runs twice or not at all")
        .source(SOURCE)
        .patient()
        .kills(&["period_quorum", "period_rollback", "period_token"])
        .not_in_containers(),
    scenario("record-on-slowest", record_on_slowest)
        .about("two nodes have lost the record of a job, and reply before the third")
        .source(SOURCE)
        .patient()
        .kills(&["period_read_all"])
        .not_in_containers(),
    scenario("late-record", late_record)
        .about("the write of a reset arrives again after the next start, and the job runs once more")
        .source(SOURCE)
        .patient()
        .kills(&["period_order"])
        .not_in_containers(),
    scenario("paused-starter", paused_starter)
        .about("a client finds a job due and is paused, the next holder finds it due too, and both start it")
        .source(SOURCE)
        .ttl(1_000)
        .kills(&["period_recheck"])
        .not_in_containers()
        .needs_real_time(),
    scenario("schedule-after-a-pause", schedule_after_a_pause)
        .about("a schedule resumes after a pause, and counts its period from the end of the last one")
        .source("any schedule that avoids creeping by adding the period to the last due time")
        .patient()
        .kills(&["period_slack"]),
];

fn job(locks: &Locks) -> Lock {
    locks.lock(NAME).once_per(Duration::from_secs(20 * 3600)).wait_at_most(LIMIT)
}

/// Returns `None` if the job is not due.
fn start_job(fixture: &Fixture, locks: &Locks) -> Result<Option<LockGuard>> {
    let mut guard = None;
    fixture.eventually("the job is started or skipped", || {
        match block_on(job(locks).acquire()) {
            Err(AcquireError::NotDue(_)) => {}
            Err(error) if error.is_unavailable() => return Ok(false),
            started => guard = Some(started?),
        }
        Ok(true)
    })?;
    Ok(guard)
}

fn await_record_everywhere(fixture: &Fixture) -> Result<()> {
    for node in 0..fixture.nodes() {
        fixture.eventually("every node has the record", || fixture.has_key(node, RECORD))?;
    }
    Ok(())
}

fn period_forgotten(fixture: &Fixture) -> Result {
    let first = fixture.client(0)?;
    let other = fixture.client(1)?;
    let Some(_guard) = start_job(fixture, &first)? else { return bad("a new job is skipped") };
    fixture.cut(0, Direction::Requests);

    for node in 0..fixture.nodes() {
        fixture.act(node, Action::Kill)?;
        fixture.act(node, Action::StartEmpty)?;
        fixture.eventually("the client has reconnected", || {
            Ok(block_on(other.nodes()[node].clone().probe()).is_ok())
        })?;

        if start_job(fixture, &other)?.is_some() {
            return bad(format!("the job runs again after the restart of node {node}"));
        }
    }
    Ok(Finding::Good)
}

fn reset_undone(fixture: &Fixture) -> Result {
    let host = fixture.client(0)?;
    let (operator, links) = fixture.client_over_links(1)?;
    drop(start_job(fixture, &host)?);
    await_record_everywhere(fixture)?;

    links[0].set(Fault::refuse());
    if block_on(job(&operator).reset_period())?.is_none() {
        return bad("the reset finds no period");
    }

    // The remaining majority includes the node that has missed the reset.
    fixture.act(1, Action::Kill)?;
    bad_if(start_job(fixture, &host)?.is_none(), "the job is skipped after its reset")
}

fn record_on_minority(fixture: &Fixture) -> Result {
    let (host, links) = fixture.client_over_links(0)?;
    for link in &links[1..] {
        link.set_for(WRITE, Fault::refuse());
    }

    let has_run = block_on(job(&host).acquire()).is_ok();
    for link in &links {
        link.set(Fault::none());
    }

    if !has_run && block_on(host.period(NAME)).is_ok_and(|period| period.is_some()) {
        return bad("a start that has failed uses up the period");
    }

    // The next start does not see the first record, or its cancellation.
    links[0].set(Fault::refuse());
    if start_job(fixture, &host)?.is_some() && has_run {
        return bad("the job runs twice, because one node was enough for its first start");
    }

    links[0].set(Fault::none());
    bad_if(
        start_job(fixture, &host)?.is_some(),
        "the job runs twice, because an old cancellation outranks its start",
    )
}

fn record_on_slowest(fixture: &Fixture) -> Result {
    let (host, links) = fixture.client_over_links(0)?;
    drop(start_job(fixture, &host)?);
    await_record_everywhere(fixture)?;

    for node in 1..fixture.nodes() {
        fixture.command(node, &["DEL", RECORD])?;
    }

    links[0].set_for(READ, Fault::delay(Duration::ZERO, SLOW_REPLY_DELAY));
    bad_if(start_job(fixture, &host)?.is_some(), "the job runs twice, although a node still has its record")
}

/// A node, and its first write of a period record.
#[derive(Debug)]
struct Recorder {
    node: Arc<dyn Node>,
    first_write: OnceLock<PeriodRequest>,
}

impl wrapper::NodeWrapper for Recorder {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        if request.write.is_some() {
            self.first_write.get_or_init(|| request.clone());
        }

        Arc::clone(&self.node).period(scope, request)
    }
}

fn late_record(fixture: &Fixture) -> Result {
    let (host, recorders) =
        fixture.client_over(0, |node| Arc::new(Recorder { node, first_write: OnceLock::new() }))?;
    // A write waits only for the nodes whose reads have counted.
    fixture
        .eventually("every node counts", || Ok(block_on(host.readiness()).granting() == fixture.nodes()))?;

    block_on(job(&host).reset_period())?;
    let has_run = start_job(fixture, &host)?.is_some();

    // The write of the reset arrives a second time.
    for recorder in &recorders {
        let Some(write) = recorder.first_write.get() else { return bad("the reset has left out a node") };
        block_on(Arc::clone(&recorder.node).period(PeriodScope::OwnPrefix, write.clone()))?;
    }

    bad_if(has_run && start_job(fixture, &host)?.is_some(), "the job runs twice after one reset")
}

/// Polls an acquisition until its reads have reached the nodes.
/// The returned future says whether the job starts.
fn paused_after_read(
    fixture: &Fixture,
    (locks, links): &(Locks, Vec<Arc<FaultyNode>>),
) -> Result<impl Future<Output = bool> + use<>> {
    const DELAY: Duration = Duration::from_millis(100);

    for link in links {
        link.set_for(READ, Fault::delay(Duration::ZERO, DELAY));
    }

    let attempt = job(locks).renew_at_most(Duration::from_nanos(1)).acquire();
    let starts = attempt.map(|result| result.is_ok()).shared();
    fixture.eventually("the record is read", || {
        if links.iter().any(|link| !arrivals(link, READ).is_empty()) {
            return Ok(true);
        }

        // The acquisition advances only while it is polled.
        Ok(starts.clone().now_or_never().is_some())
    })?;

    thread::sleep(DELAY);
    Ok(starts)
}

fn paused_starter(fixture: &Fixture) -> Result {
    let host = fixture.client_over_links(0)?;
    let other = fixture.client_over_links(1)?;

    let first = paused_after_read(fixture, &host)?;
    fixture.eventually("the first lock has expired", || Ok(fixture.nodes_with_lock()? == 0))?;
    let second = paused_after_read(fixture, &other)?;

    bad_if(block_on(first) && block_on(second), "two clients start the job in one period")
}

fn schedule_after_a_pause(fixture: &Fixture) -> Result {
    const PAUSE: Duration = Duration::from_secs(3);

    let locks = fixture.client(0)?;
    drop(block_on(job(&locks).once_per(Duration::from_millis(10)).acquire())?);
    thread::sleep(PAUSE);

    // The job keeps its turn, and the loop is dropped with it.
    let resumed = Instant::now();
    let (started, start) = oneshot::channel();
    let mut started = Some(started);
    let replica = job(&locks).keep_running(|_| {
        started.take().map(|started| started.send(()));
        pending::<std::result::Result<(), String>>()
    });
    if let Either::Left((Err(error), _)) = block_on(select(Box::pin(replica), start)) {
        return Err(error.into());
    }

    let Some(period) = block_on(locks.period(NAME))? else { return bad("the job has no period") };
    let early = period.elapsed.saturating_sub(Instant::now().saturating_since(resumed));
    bad_if(early > PAUSE / 2, format!("the period has begun {early:.0?} before its job"))
}
