//! The recipes of the guide, on real servers.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::executor::block_on;
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock::{AcquireError, FencingToken, Lock, Locks, RunError};
use redlock_testkit::support::eventually;
use tokio::sync::Notify;

use crate::client;

async fn fresh_redis() -> Result<(RedisFleet, Locks)> {
    let servers = RedisFleet::start(1)?;
    let locks = client(&servers.urls()).init().await?;
    Ok((servers, locks))
}

async fn is_held(locks: &Locks, name: &str) -> Result<bool> {
    Ok(locks.lock(name).try_acquire().await?.is_none())
}

#[tokio::test]
async fn new_servers_grant_after_init() -> Result<()> {
    let servers = redlock::testing::servers::RedisFleet::start(3)?; // Stopped on drop.
    let locks = Locks::builder().nodes(servers.urls()).init().await?;
    assert!(locks.lock("report").wait_at_most(Duration::from_secs(20)).acquire().await?.is_valid());
    Ok(())
}

#[tokio::test]
async fn a_second_client_shares_the_locks() -> Result<()> {
    let (servers, first) = fresh_redis().await?;
    let urls = servers.urls().join(",");
    // For example, "redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3".
    let locks = Locks::builder().nodes(urls.split(',')).build().await?;
    let _guard = locks.lock("report").acquire().await?;
    assert!(is_held(&first, "report").await?);
    Ok(())
}

#[tokio::test]
async fn run_holds_the_lock_during_the_work() -> Result<()> {
    let (_servers, locks) = fresh_redis().await?;
    let build_report = || is_held(&locks, "report");
    let lock = locks.lock("report").wait_at_most(Duration::from_secs(5));
    let report = lock.run(|_held| build_report()).await??; // First the lock's error, then the work's.
    assert!(report);
    lock.acquire().await?.finish().await;
    Ok(())
}

#[tokio::test]
async fn a_guard_holds_the_lock_until_it_is_finished() -> Result<()> {
    let (_servers, locks) = fresh_redis().await?;
    let was_held = Cell::new(false);
    let build_report = async || is_held(&locks, "report").await.map(|held| was_held.set(held));
    let guard = locks.lock("report").wait_at_most(Duration::from_secs(5)).acquire().await?;
    build_report().await?;
    guard.finish().await; // Waits for the release. A dropped guard releases in the background.
    assert!(was_held.get());
    locks.lock("report").acquire().await?.finish().await;
    Ok(())
}

/// Returns the status, the seconds for `Retry-After`, and the body.
fn http_error(error: &RunError) -> (u16, Option<u64>, &'static str) {
    use redlock::AcquireError::{NodeSetChanged, NotDue, ShutDown};

    let seconds = error.retry_after().map_or(1, |wait| wait.as_secs() + 1);
    let (status, retry_after) = match error {
        RunError::Acquire(ShutDown | NodeSetChanged { .. }) => (503, Some(1)), // Try another replica.
        RunError::Acquire(NotDue(_)) => (409, Some(seconds)),
        _ if error.is_busy() => (409, Some(1)), // The usual length of your work.
        _ if error.is_unavailable() => (503, Some(seconds)),
        _ => (500, None), // The request is invalid, or the lock was lost and the work may be half done.
    };
    (status, retry_after, error.public_text())
}

#[tokio::test]
async fn busy_is_409_and_an_outage_is_503() -> Result<()> {
    let (servers, locks) = fresh_redis().await?;
    let request = async |name: &str| {
        let lock = locks.lock(name).wait_at_most(Duration::from_secs(1));
        http_error(&lock.run(|_held| async {}).await.unwrap_err())
    };
    let _guard = locks.lock("held").acquire().await?;
    assert!(matches!(request("held").await, (409, Some(1), "the lock is busy")));
    assert_eq!(request("").await.0, 500);
    let hourly = locks.lock("hourly").once_per(Duration::from_secs(3600));
    hourly.run(|_held| async {}).await?;
    assert!(matches!(http_error(&hourly.run(|_held| async {}).await.unwrap_err()), (409, Some(3000..), _)));
    servers.iter().for_each(RedisServer::kill);
    assert_eq!(request("free").await.0, 503);
    locks.shutdown(Duration::ZERO).await;
    assert_eq!(request("free").await, (503, Some(1), "this program no longer acquires locks"));
    Ok(())
}

#[tokio::test]
async fn several_locks_come_in_the_order_of_the_arguments() -> Result<()> {
    let (_servers, locks) = fresh_redis().await?;
    let [from, to] = Lock::acquire_each([locks.lock("account:9"), locks.lock("account:7")]).await?;
    assert_eq!([from.name().as_bytes(), to.name().as_bytes()], [b"account:9", b"account:7"]);
    Ok(())
}

#[tokio::test]
async fn readers_exclude_a_writer() -> Result<()> {
    let (_servers, locks) = fresh_redis().await?;
    let reader = locks.lock("catalog").shared().acquire().await?;
    assert!(locks.lock("catalog").try_acquire().await?.is_none()); // A writer must wait.
    let second = locks.lock("catalog").shared().acquire().await?;
    assert!(reader.is_valid() && second.is_valid());
    Ok(())
}

#[tokio::test]
async fn a_leader_survives_an_error_and_stops_at_the_shutdown() -> Result<()> {
    let (_servers, locks) = fresh_redis().await?;
    let (started, has_failed) = (&Notify::new(), &Cell::new(false));
    let schedule_jobs = |_: FencingToken| async move {
        ensure!(has_failed.replace(true), "the database is down");
        started.notify_one();
        pending::<Result<()>>().await
    };

    let lead = async {
        locks.election("scheduler").keep_running(|term| schedule_jobs(term.epoch())).await?;
        anyhow::Ok(())
    };
    let stop = async {
        started.notified().await;
        let report = locks.shutdown(Duration::from_secs(5)).await;
        ensure!(report.open_guards == 0, "some work still holds a lock");
        Ok(())
    };

    tokio::try_join!(lead, stop)?;
    assert!(matches!(locks.lock("report").acquire().await, Err(AcquireError::ShutDown)));
    Ok(())
}

#[tokio::test]
async fn stepping_clock_pauses_no_lock_without_the_restart_guard() -> Result<()> {
    let server = RedisServer::options().clock_shim(redlock_testkit::clock_shim()).start()?;
    let locks = client(&[server.url()]).restart_guard(false).build().await?;

    for step in [ClockStep::Forward, ClockStep::Back, ClockStep::Forward] {
        server.step_clock(step(Duration::from_secs(2)))?;
        // The guard would pause the node for 30 s.
        locks.lock("report").wait_at_most(Duration::from_secs(20)).acquire().await?.finish().await;
    }
    Ok(())
}

#[test]
fn blocking_code_needs_no_runtime() -> Result<()> {
    let server = RedisServer::start()?;
    let urls = server.url();
    let other = client(&[server.url()]).init_blocking()?;
    let files = ["a", "b"];
    let copied = RefCell::new(Vec::new());
    let copy = |file| {
        ensure!(other.lock("backup").try_acquire()?.is_none(), "{file} is copied without the lock");
        copied.borrow_mut().push(file);
        Ok(())
    };
    let locks = Locks::builder().nodes(urls.split(',')).build_blocking()?;
    super::spawned_work::back_up(&locks, files, copy)?;
    assert_eq!(copied.take(), files);
    other.lock("backup").acquire()?.finish();
    Ok(())
}

#[tokio::test]
async fn a_service_starts_during_an_outage() -> Result<()> {
    let (servers, _) = fresh_redis().await?;
    let urls = servers.urls().join(",");
    servers.iter().try_for_each(RedisServer::pause)?;
    let locks = Locks::builder().nodes(urls.split(',')).start_without_quorum().build().await?;
    let can_lock = locks.readiness().await.is_ready(); // For a health page.
    assert!(!can_lock);
    servers.iter().try_for_each(RedisServer::resume)?;
    locks.lock("report").acquire().await?.finish().await;
    eventually("the client is ready", || block_on(locks.readiness()).is_ready());
    Ok(())
}
