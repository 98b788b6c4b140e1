//! Jobs that start once per period, while servers are killed and clients vanish.

use std::time::Duration;

use futures::executor::block_on;
use redlock::{AcquireError, Lock, LockGuard, Locks};
use redlock_testkit::network::Direction;
use redlock_testkit::support::LIMIT;

use super::scene::NAME;
use super::{Finding, Result, Scenario, Scene, bad, bad_if, scenario};
use crate::fleet::Action;

pub(super) const SCENARIOS: &[Scenario] = &[
    scenario("period-forgotten", period_forgotten)
        .about("a daily job runs twice, because its host vanishes and each node restarts empty in turn")
        .source("a key with a long TTL on servers without persistence")
        .nodes(3)
        .ttl(1_000),
    scenario("reset-undone", reset_undone)
        .about("a node misses the reset of a job, and its old record makes the next run skip")
        .source("a reset by DEL on a majority")
        .nodes(3),
];

fn job(locks: &Locks) -> Lock {
    locks.lock(NAME).once_per(Duration::from_secs(23 * 3600)).wait_at_most(LIMIT)
}

/// Returns `None` if the job is not due.
fn start(scene: &Scene, locks: &Locks) -> Result<Option<LockGuard>> {
    let mut guard = None;
    scene.eventually("the job is started or skipped", || {
        match block_on(job(locks).acquire()) {
            Err(AcquireError::NotDue(_)) => {}
            Err(error) if error.is_unavailable() => return Ok(false),
            started => guard = Some(started?),
        }
        Ok(true)
    })?;
    Ok(guard)
}

fn period_forgotten(scene: &Scene) -> Result {
    let (first, other) = (scene.locks(0)?, scene.locks(1)?);
    let Some(_guard) = start(scene, &first)? else { return bad("a new job is skipped") };
    scene.cut(0, Direction::Requests);
    for node in 0..scene.nodes() {
        scene.act(node, Action::Kill)?;
        scene.act(node, Action::StartEmpty)?;
        scene.eventually("the client has reconnected", || {
            Ok(block_on(other.nodes()[node].clone().probe()).is_ok())
        })?;
        if start(scene, &other)?.is_some() {
            return bad(format!("the job runs again after the restart of node {node}"));
        }
    }
    Ok(Finding::Good)
}

fn reset_undone(scene: &Scene) -> Result {
    let host = scene.locks(0)?;
    let (operator, links) = scene.locks_over_links(1)?;
    drop(start(scene, &host)?);
    links[0].hang();
    if block_on(job(&operator).reset_period())?.is_none() {
        return bad("the reset finds no period");
    }
    scene.act(1, Action::Kill)?;
    bad_if(start(scene, &host)?.is_none(), "the job is skipped after its reset")
}
