//! Walks the path of `docs/migrating.md`, and follows the advice of each error on it.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, ensure};
use fred::cmd;
use fred::interfaces::{ClientLike as _, LuaInterface as _};
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{LockGroups, LockSource, Locks, LostReason, RunError};
use redlock_testkit::support::{LIMIT, eventually};

use crate::client;

const DELETE_IF_OWNER: &str =
    "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0";

fn cache_server() -> Result<RedisServer> {
    Ok(RedisServer::options().arg("--maxmemory", "100mb").arg("--maxmemory-policy", "allkeys-lru").start()?)
}

async fn with_rslock(url: &str, build_report: impl AsyncFnOnce()) -> Result<()> {
    let manager = rslock::LockManager::new(vec![url]);
    let lock = manager.lock("report", Duration::from_secs(600)).await?;
    build_report().await;
    manager.unlock(&lock).await;
    Ok(())
}

async fn with_set_nx(url: &str, build_report: impl AsyncFnOnce()) -> Result<()> {
    let redis = fred::clients::Client::new(fred::types::config::Config::from_url(url)?, None, None, None);
    redis.init().await?;
    let owner = "random";
    let reply: Option<String> = redis.custom(cmd!("SET"), vec!["report", owner, "NX", "EX", "600"]).await?;
    ensure!(reply.is_some(), "the lock is busy");
    build_report().await;
    let _: i64 = redis.eval(DELETE_IF_OWNER, "report", owner).await?;
    Ok(())
}

async fn with_redlock(locks: &impl LockSource, build_report: impl AsyncFnOnce()) -> Result<()> {
    let lock = locks.lock("report").wait_at_most(Duration::from_secs(5));
    lock.renew_at_most(Duration::from_secs(600)).run(|_held| build_report()).await?;
    Ok(())
}

async fn step_1(url: &str) -> Result<Locks> {
    let cache = Locks::builder()
        .nodes([url])
        .prefix("")
        .restart_guard(false)
        .allow_eviction(true)
        .start_without_quorum()
        .build()
        .await?;
    Ok(cache)
}

async fn step_2(cache: Locks, urls: &str) -> Result<LockGroups> {
    let quorum = Locks::builder().nodes(urls.split(',')).build().await?;
    let (old, new) = (LockGroups::new([("cache", cache)])?, LockGroups::new([("quorum", quorum)])?);
    let locks = LockGroups::changing(&old, &new)?;
    Ok(locks)
}

async fn step_3(urls: &str) -> Result<Locks> {
    let locks = Locks::builder().nodes(urls.split(',')).build().await?;
    Ok(locks)
}

/// Repeats the attempt while a busy machine delays the replies.
async fn is_kept_out(locks: &impl LockSource) -> bool {
    let attempts = async {
        loop {
            match locks.lock("report").try_acquire().await {
                Ok(guard) => return guard.is_none(),
                Err(error) => assert!(error.is_unavailable(), "{error}"),
            }
        }
    };
    tokio::time::timeout(LIMIT, attempts).await.unwrap()
}

/// Returns whether the reminder was sent.
async fn remind(locks: &impl LockSource) -> Result<bool> {
    let is_sent = Cell::new(false);
    let send_reminder = async || is_sent.set(true);
    let reminder = locks.lock("reminder").once_per(Duration::from_secs(60));
    if let Some(guard) = reminder.try_acquire().await? {
        send_reminder().await;
        guard.finish().await;
    }
    Ok(is_sent.get())
}

#[tokio::test]
async fn each_step_excludes_the_previous_one() -> Result<()> {
    let (server, fleet) = (cache_server()?, RedisFleet::start(3)?);
    let (url, urls) = (server.admin_url(), fleet.urls().join(",\n") + ",\n");
    server.command(&["SET", "page", "cached"])?;

    let first = step_1(&url).await?;
    with_rslock(&url, async || assert!(is_kept_out(&first).await)).await?;
    with_set_nx(&url, async || assert!(is_kept_out(&first).await)).await?;
    let old_clients_fail = async || {
        let refused = with_rslock(&url, async || ()).await.unwrap_err();
        assert!(matches!(refused.downcast_ref(), Some(rslock::LockError::Unavailable)), "{refused}");
        assert_eq!(with_set_nx(&url, async || ()).await.unwrap_err().to_string(), "the lock is busy");
    };
    with_redlock(&first, old_clients_fail).await?;

    client(&fleet.urls()).init().await?; // Saves the 30 s of `redlock wait`.
    let second = step_2(step_1(&url).await?, &urls).await?;
    with_redlock(&first, async || assert!(is_kept_out(&second).await)).await?;
    with_redlock(&second, async || assert!(is_kept_out(&first).await)).await?;

    let third = step_3(&urls).await?;
    with_redlock(&second, async || assert!(is_kept_out(&third).await)).await?;
    with_redlock(&third, async || assert!(is_kept_out(&second).await)).await?;

    // Tokens rise across the steps, and step 2 starts a period on both sides.
    let mut last = None;
    for lock in [first.lock("report"), second.lock("report"), third.lock("report")] {
        let token = lock.run(async |held| held.fencing_token()).await?;
        assert!(token > last);
        last = token;
    }
    assert_eq!([remind(&second).await?, remind(&first).await?, remind(&third).await?], [true, false, false]);

    // Skipping step 2 would give two holders.
    with_redlock(&first, async || with_redlock(&third, async || ()).await.unwrap()).await?;

    assert_eq!(server.command(&["GET", "page"])?.text(), Some("cached"));
    server.kill();
    fleet.server(0).kill();
    with_redlock(&third, async || ()).await
}

#[tokio::test]
async fn errors_lead_to_the_settings_for_a_cache() -> Result<()> {
    let server = cache_server()?;
    let builder = client(&[server.admin_url()]);
    let error = builder.clone().build().await.unwrap_err();
    assert!(error.to_string().contains("allow_eviction(true)"), "{error}");

    let builder = builder.allow_eviction(true);
    let error = builder.clone().build().await?.lock("report").try_acquire().await.unwrap_err();
    assert!(error.to_string().contains("restart_guard(false)"), "{error}");

    let builder = builder.restart_guard(false);
    with_redlock(&builder.clone().build().await?, async || ()).await?;
    server.kill();
    let error = builder.clone().build().await.unwrap_err();
    assert!(error.to_string().contains("start_without_quorum()"), "{error}");

    let locks = builder.start_without_quorum().build().await?;
    server.restart()?;
    let _guard = locks.lock("report").wait_at_most(LIMIT).acquire().await?;

    // The price: a flush lets a second holder in.
    server.command(&["FLUSHALL"])?;
    let other = client(&[server.admin_url()]).allow_eviction(true).restart_guard(false).build().await?;
    with_redlock(&other, async || ()).await
}

#[tokio::test]
async fn long_ttl_leads_to_renew_at_most() -> Result<()> {
    let (server, long) = (RedisServer::start()?, Duration::from_secs(600));
    let builder = client(&[server.url()]);
    let error = builder.clone().ttl(long).build().await?.lock("report").try_acquire().await.unwrap_err();
    assert!(
        ["a long TTL raises", "renew_at_most"].iter().all(|text| error.to_string().contains(text)),
        "{error}"
    );
    let builder = builder.max_ttl(Duration::from_secs(30));
    let error = builder.clone().build().await.unwrap_err();
    assert!(error.to_string().contains("redlock init"), "{error}");

    let locks = builder.init().await?;
    let error = locks.lock("report").ttl(long).acquire().await.unwrap_err();
    assert!(error.to_string().contains("renew_at_most"), "{error}");
    with_redlock(&locks, async || ()).await
}

#[tokio::test(start_paused = true)]
async fn renewal_covers_the_old_ttl() -> Result<()> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let work = |seconds| tokio::time::sleep(Duration::from_secs(seconds));
    with_redlock(&locks, async || work(599).await).await?;
    let error = with_redlock(&locks, async || work(611).await).await.unwrap_err();
    assert!(matches!(error.downcast_ref(), Some(RunError::Lost(LostReason::RenewLimit))), "{error}");
    Ok(())
}

#[tokio::test]
async fn throttle_respects_the_old_key_and_its_period() -> Result<()> {
    let server = cache_server()?;
    let locks = step_1(&server.admin_url()).await?;
    server.command(&["SET", "reminder", "1", "NX", "EX", "60"])?;
    assert!(!remind(&locks).await?);
    server.command(&["PEXPIRE", "reminder", "1"])?;
    eventually("the old key expires", || server.lock_keys().unwrap().is_empty());
    assert_eq!([remind(&locks).await?, remind(&locks).await?], [true, false]);
    Ok(())
}
